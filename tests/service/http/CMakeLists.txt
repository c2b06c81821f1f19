coord_test_library(test_http_client SOURCES client.cc DEPS service_http test_api GTest::gtest)

coord_test(
  service_http_test
  SOURCES api_test.cc connection_test.cc parser_test.cc routes_test.cc watch_test.cc
  DEPS test_http_client
  LABELS unit)
