coord_test(
  service_disk_test
  SOURCES disk_space_test.cc snapshot_test.cc
  DEPS service_disk test_state
  LABELS unit threads)
