coord_test(
  service_etcd_test
  SOURCES fixture.cc
  DEPS service_etcd test_api
  LABELS unit)
