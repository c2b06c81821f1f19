coord_library(raft_node
  SOURCES durable_log.cc fact_log.cc node.cc read_barriers.cc snapshot_transfer.cc
  DEPS raft_core raft_storage raft_base spdlog::spdlog)
