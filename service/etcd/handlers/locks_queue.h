// The queue behind etcd's locks and elections. Loop thread.
//
// Each contender puts the key NAME/LEASE, attached to its lease, and the oldest key under NAME/
// wins. Clients such as etcdctl follow the same recipe by themselves, and share the queue.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "raft/base/backoff.h"
#include "schema/rpc/task.h"
#include "service/etcd/call.h"

namespace coord::service::etcd {

struct Contender {
  std::string name;
  std::int64_t lease = 0;  // 0: a new one of 60 s, which nothing renews
  // Nullopt: empty in a new key, and unchanged in an existing one.
  std::optional<std::string> value = {};
  KnownError lost;  // the status if the key is deleted, or its lease ends, while it waits
};

// Returns when the contender's key is the oldest: after one write, if the queue was empty. A lease
// that is in the queue keeps its place. If the wait fails or the task is dropped, the key is
// removed in the background. As in etcd, it may stay until the lease ends if the outcome of its put
// is unknown.
rpc::Task<CallStatus> contend(Call& call, const Contender& contender, pb::CampaignResponse& won);

// Reads the oldest key of the queue.
pb::RangeRequest first_in_queue(const std::string& name);

// Adds the condition that the key exists, and was created at that revision.
void require_created(const std::string& key, std::int64_t revision, pb::TxnRequest& txn);

// Whether a wait should continue after this failure. It outlasts an overload, and the loss of a
// quorum unless its client requires a leader.
bool wait_continues(const Call& call, const CallStatus& status);

// Between the attempts of a wait.
inline constexpr Backoff kQueueBackoff{milliseconds(50), milliseconds(800)};

// For a member that has drained and is about to stop. Waits until the keys of its waiters are
// removed or taken over by repeated calls, but at most 3 s, and only while there is a leader.
rpc::Task<void> finish_withdrawals(Shared& shared);

}  // namespace coord::service::etcd
