coord_library(service_state
  SOURCES access/access_control.cc access/accesses.cc access/accounts.cc access/cut_off.cc
          alarms.cc command_reader.cc
          keys/compare.cc keys/draft.cc groups/assignment.cc groups/group_records.cc groups/groups.cc
          groups/loans.cc groups/shares.cc keys/history.cc keys/keyspace.cc leases.cc locks/lock_queries.cc
          locks/locks.cc locks/job_records.cc locks/jobs.cc locks/older_ids.cc members.cc keys/range.cc
          keys/clock_jumps.cc charges.cc records.cc removals.cc access/rules.cc sessions.cc state.cc access/tokens.cc
          tree/acl.cc tree/node_records.cc tree/nodes.cc tree/tree_writer.cc keys/expiries.cc txn.cc writes.cc
  DEPS raft_core raft_base schema CapnProto::capnp)
