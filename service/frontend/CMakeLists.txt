coord_library(service_frontend
  SOURCES batcher.cc connection.cc memory_budget.cc
  DEPS service_api schema_rpc)
