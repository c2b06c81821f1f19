coord_library(service_frontend
  SOURCES
  DEPS service_api schema_rpc)
