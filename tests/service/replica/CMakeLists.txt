coord_test(replica_test SOURCES applier_test.cc commands_test.cc
           DEPS service_replica test_state LABELS unit property)
