coord_library(service_frontend
  SOURCES connection.cc memory_budget.cc
  DEPS service_api schema_rpc)
