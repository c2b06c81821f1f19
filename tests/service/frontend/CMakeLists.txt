coord_test(
  service_frontend_test
  SOURCES event_cache_test.cc logins_test.cc memory_budget_test.cc request_queue_test.cc retry_test.cc
          zoned_time_test.cc
  DEPS service_frontend test_api
  LABELS unit)
