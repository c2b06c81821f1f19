coord_test(raft_base_test SOURCES base_test.cc bytes_test.cc text_test.cc DEPS raft_base LABELS unit threads)
