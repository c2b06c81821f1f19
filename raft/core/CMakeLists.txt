coord_library(raft_core
  SOURCES configuration.cc configuration_history.cc core.cc inspect/describe.cc durability.cc election.cc
          inspect/fingerprint.cc follower.cc inspect/invariants.cc leader.cc membership.cc memory_log.cc
          old_copies.cc progress.cc quorum.cc read_index.cc read_queues.cc receive.cc snapshot.cc transfer.cc
  DEPS raft_base)
