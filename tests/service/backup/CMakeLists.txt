coord_test(backup_test SOURCES archive_test.cc backup_test.cc etcd_file_test.cc moments_test.cc
  DEPS service_archive service_etcd_snapshot memory_database test_state LABELS unit property
  SLOW Moments.AfterClockJumps_)
coord_test(zookeeper_import_test SOURCES zookeeper_import_test.cc
  DEPS service_zookeeper_import LABELS unit property)
