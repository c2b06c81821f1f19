coord_library(service_state
  SOURCES command_reader.cc history.cc keyspace.cc leases.cc locks.cc members.cc range.cc records.cc
          removals.cc sessions.cc state.cc txn.cc writes.cc
  DEPS raft_core raft_base schema CapnProto::capnp)
