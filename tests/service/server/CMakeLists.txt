coord_test(
  service_server_test
  SOURCES cluster_file_test.cc config_test.cc data_directory_test.cc disk_space_test.cc
          first_start_test.cc incarnations_test.cc lifecycle_test.cc log_queue_test.cc
          initial_cluster_test.cc local_membership_test.cc member_tls_test.cc peer_health_test.cc
          quota_lists_test.cc
          resource_limits_test.cc roster_test.cc settings_file_test.cc snapshot_test.cc
  DEPS service_server test_state
  LABELS unit threads)

coord_test(
  coordd_test
  SOURCES coordd_test.cc
  DEPS test_support
  LABELS integration
  SLOW WhileStatusIsRequested
  TIMING WithinASecond ClosesExcessConnections)
add_dependencies(coordd_test coordd)
