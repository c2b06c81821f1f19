// Pending linearizable reads (Raft §6.4). Each waits first for the leader to confirm a read index,
// then for the state machine to apply it. Owned by the node.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <vector>

#include "raft/base/result.h"
#include "raft/core/output.h"

namespace coord::raft {

class ReadBarriers {
 public:
  // Gets the read index, once this member has applied it.
  using Done = std::function<void(Result<Index>)>;

  void add(Done done) { batch_.push_back(std::move(done)); }
  // Assigns one ID to all reads added since the last call; nullopt if there are none. The leader's
  // confirmation round must start after the reads arrived, so no earlier than this call.
  std::optional<ReadId> close_batch();
  // The ID that close_batch() will assign next.
  ReadId open_batch() const { return last_id_.next(); }
  // Records the core's answer for one batch of reads.
  void answer(const ReadAnswer& answer);
  // The reads that can complete at `applied`, with their results. The caller runs the callbacks,
  // which may re-enter it.
  struct Ready {
    Done done;
    Result<Index> answer;
  };
  std::vector<Ready> take_ready(Index applied);
  // Removes and returns all pending reads.
  std::vector<Done> take_all();
  bool any_ready(Index applied) const;

 private:
  using Group = std::vector<Done>;

  ReadId last_id_{};
  Group batch_;
  std::map<ReadId, Group> requested_;
  std::map<Index, std::vector<Group>> waiting_;
  std::vector<Ready> refused_;
};

// The error for a refused read or proposal.
Error to_error(Refusal refusal);

}  // namespace coord::raft
