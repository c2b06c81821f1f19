coord_test(
  service_auth_test
  SOURCES audit_log_test.cc auth_to_local_test.cc jwt_test.cc passwords_test.cc sasl_test.cc
  DEPS service_auth
  LABELS unit property threads)
