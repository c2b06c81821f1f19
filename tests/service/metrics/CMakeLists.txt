coord_test(metrics_test
  SOURCES exposition_test.cc key_counter_test.cc process_test.cc
  DEPS service_metrics schema_rpc test_state
  LABELS unit property)
