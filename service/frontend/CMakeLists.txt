coord_library(service_frontend
  SOURCES batcher.cc connection.cc event_cache.cc logins.cc memory_budget.cc request_queue.cc retry.cc
          watch_reader.cc zoned_time.cc
  DEPS service_api schema_rpc OpenSSL::Crypto absl::time)
