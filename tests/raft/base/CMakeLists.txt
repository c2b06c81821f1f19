coord_test(raft_base_test SOURCES base_test.cc text_test.cc DEPS raft_base LABELS unit)
coord_test(raft_base_bytes_test SOURCES bytes_test.cc DEPS raft_base LABELS threads)
