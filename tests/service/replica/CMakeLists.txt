coord_test(replica_test SOURCES commands_test.cc events_test.cc fitness_test.cc
               lease_keeper_test.cc lease_property_test.cc pools_test.cc scheduler_test.cc
               write_window_test.cc DEPS service_replica test_api test_state LABELS unit property)
