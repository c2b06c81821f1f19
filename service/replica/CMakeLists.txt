coord_library(
  service_replica
  SOURCES
    applier.cc
    commands.cc
    compactor.cc
    digest_watch.cc
    feature_levels.cc
    finisher.cc
    leader_door.cc
    lease_book.cc
    lease_keeper.cc
    lock_waiters.cc
    read_gate.cc
    scheduler.cc
  DEPS service_state raft_node schema schema_rpc)
