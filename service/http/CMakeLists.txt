coord_library(service_http
  SOURCES server.cc
  DEPS service_api CapnProto::kj-http nlohmann_json::nlohmann_json)
