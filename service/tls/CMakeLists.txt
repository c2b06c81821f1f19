coord_library(service_tls
  SOURCES member_tls.cc tls_on_demand.cc tls_trial.cc
  DEPS service_settings raft_transport spdlog::spdlog)
