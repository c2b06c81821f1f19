// Tracks which writes were submitted to this member's disk and which completed. Owned by the core.
//
// The disk completes batches in ticket order. An entry is durable only once the batch that wrote
// its current version completes. Comparing the index or term of a completion is not enough: an
// entry can be overwritten and then restored with its old term while its first write is still in
// flight, and the batch in between removes it from the disk again. So a truncation also lowers the
// index that each in-flight batch will prove durable.
#pragma once

#include <algorithm>
#include <deque>
#include <optional>

#include "raft/core/memory_log.h"
#include "raft/core/output.h"

namespace coord::raft {

class Durability {
 public:
  // At startup the log on disk equals the log in memory.
  Durability(const MemoryLog& log, HardState hard_state);

  // Every entry up to here is durable as it is in the log, and will stay so.
  Index durable() const { return std::max(durable_, in_state_); }

  // Every entry up to here is in the log on disk, or was removed because the state contains it.
  Index written() const { return durable_; }

  // The log was truncated from that index on.
  void truncated(Index from);

  // The log restarts after `last`.
  void reset(LogId last);
  // Entries up to `through` are durable as part of the state, even if not yet in the log on disk.
  void state_holds(Index through) { in_state_ = std::max(in_state_, through); }

  // The ticket after which the current log and hard state are durable; nullopt if they already are.
  // Votes and acknowledgements wait for it.
  std::optional<Ticket> barrier(const MemoryLog& log, const HardState& hard_state) const;

  // Returns all changes since the last call as one batch; nullopt if there are none.
  std::optional<Durable> submit(const MemoryLog& log, const HardState& hard_state, Instant now);

  void persisted(Ticket ticket, Instant now);

  // When the oldest incomplete batch was submitted.
  std::optional<Instant> waiting_since() const;
  // Whether an incomplete batch has a term or a vote.
  bool writes_hard_state() const;
  // How long the last write took, without its wait for earlier ones.
  Duration last_write() const { return last_write_; }

  // The ticket of the batch that was submitted last.
  Ticket newest() const { return last_ticket_; }
  void add_to(Fingerprint& fingerprint) const;

 private:
  struct Batch {
    Ticket ticket;
    Index through;  // what its completion proves durable; zero: no entries
    Instant since;
  };

  Index durable_;
  Index in_state_;
  Index submitted_;                // entries up to here were submitted as they are in the log
  Index disk_last_;                // last index on disk once all batches complete
  HardState hard_state_;           // as last submitted
  std::optional<LogId> reset_to_;  // to be submitted
  Ticket last_ticket_{};
  Ticket hard_state_ticket_{};  // of the last batch that had one
  std::deque<Batch> batches_;   // in flight, in order
  Instant completed_at_{};      // the last completion
  Duration last_write_{0};
};

}  // namespace coord::raft
