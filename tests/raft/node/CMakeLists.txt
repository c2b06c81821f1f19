coord_test(raft_node_test SOURCES node_test.cc restore_test.cc snapshot_test.cc writer_log_test.cc
           DEPS raft_node fault_file_system LABELS unit threads)
coord_test(raft_node_cluster_test SOURCES cluster_test.cc DEPS raft_node fault_file_system LABELS sim)
