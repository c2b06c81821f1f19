coord_library(service_replica
  SOURCES applier.cc commands.cc digest_checker.cc leader_tracker.cc read_barrier.cc
  DEPS service_state raft_node schema schema_rpc)
