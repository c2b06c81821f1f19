// Membership changes on the leader: validates a change, has the core append the new configuration,
// and waits until it is committed.
#pragma once

#include <string>

#include "raft/base/result.h"
#include "schema/coord.capnp.h"
#include "schema/rpc/task.h"
#include "service/api/context.h"

namespace coord::service {

struct ChangedMembers {
  MemberId member;    // the member that the change is about
  bool made = false;  // false: the change was already in effect
};

// A caller's change must not contradict the cluster file, or the leader would undo it.
enum class ChangeSource { kCaller, kClusterFile };

// `change` must outlive the task. Every result describes a committed configuration, so a leader
// that is deposed without knowing it returns none. Errors, with nothing changed: kNotLeader,
// kNoQuorum (no usable leader yet), kInvalidArgument, kMemberNotFound, kMemberExists,
// kMemberRemoved, kUnreachable, kWrongCluster, kWrongMember, kChangeInFlight, kNotCaughtUp,
// kWouldLoseQuorum, kDeadlineExceeded. The last can also have outcome unknown.
rpc::Task<Result<ChangedMembers>> change_members(Context& api, schema::MemberChange::Reader change,
                                                 Instant deadline,
                                                 ChangeSource source = ChangeSource::kCaller);

// Gives the id of the learner that is reserved at `address` to the server that answers there with
// this incarnation. No other incarnation ever gets that id, so it is as safe as one that the server
// has drawn itself. Leader only. Errors: kMemberNotFound (nothing is reserved there), kMemberExists
// (the place or the name is taken), kUnsupported, and others after which the call may be repeated.
rpc::Task<Result<raft::Place>> claim_place(Context& api, std::string address,
                                           Incarnation incarnation);

// Fetches the identity of the server at a peer address. Each probe takes a connection, so their
// number is limited. Errors: kUnreachable, kOverloaded.
rpc::Task<Result<raft::Identification>> probe(Context& api, std::string address);

// Rejects wildcards, and what cannot be stored as a member's address.
Status check_peer_address(const std::string& address);

}  // namespace coord::service
