coord_test(
  service_http_test
  SOURCES client.cc api_test.cc connection_test.cc parser_test.cc routes_test.cc watch_test.cc
  DEPS service_http test_api
  LABELS unit)
