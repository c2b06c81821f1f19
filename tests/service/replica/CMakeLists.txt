coord_test(replica_test SOURCES commands_test.cc
           DEPS service_replica test_state LABELS unit property)
