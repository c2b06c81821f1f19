coord_test(
  service_settings_test
  SOURCES cluster_file_test.cc config_test.cc initial_cluster_test.cc quota_lists_test.cc
          resource_limits_test.cc settings_file_test.cc
  DEPS service_settings test_state
  LABELS unit)
