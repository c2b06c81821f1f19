coord_library(service_metrics DEPS raft_base)
