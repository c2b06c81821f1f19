coord_test(health_test SOURCES events_test.cc fitness_test.cc peer_table_test.cc
           DEPS service_health test_api LABELS unit property)
