coord_test(
  service_server_test
  SOURCES data_directory_test.cc lifecycle_test.cc log_queue_test.cc
  DEPS service_server
  LABELS unit threads)

coord_test(
  coordd_test
  SOURCES coordd_test.cc
  DEPS test_support
  LABELS integration
  SLOW WhileStatusIsRequested
  TIMING WithinASecond ClosesExcessConnections)
add_dependencies(coordd_test coordd)
