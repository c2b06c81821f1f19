coord_library(
  service_replica
  SOURCES
    applier.cc
    commands.cc
    compactor.cc
    delete_finisher.cc
    digest_checker.cc
    feature_levels.cc
    leader_tracker.cc
    lease_deadlines.cc
    lease_keeper.cc
    lock_waiters.cc
    read_barrier.cc
    scheduler.cc
  DEPS service_state raft_node schema schema_rpc)
