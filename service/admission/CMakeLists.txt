coord_library(service_admission
  SOURCES client_quotas.cc pools.cc prefix_quotas.cc quota_checks.cc request_stats.cc scheduler.cc
          write_window.cc
  DEPS service_replica)
