coord_library(service_membership
  SOURCES applicant_step.cc first_start.cc incarnations.cc join.cc local_membership.cc
          peer_contact.cc peer_health.cc rebuild.cc reserved_place.cc roster.cc roster_step.cc
  DEPS service_api service_directory service_settings service_tls raft_transport spdlog::spdlog)
