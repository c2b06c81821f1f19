coord_test(
  service_tls_test
  SOURCES member_tls_test.cc
  DEPS service_tls
  LABELS unit threads)
