coord_test(watch_test
  SOURCES state_watch_test.cc watch_hub_test.cc watch_property_test.cc
  DEPS service_watch test_state
  LABELS unit property)
