// Tracks the approximate size of the log, to decide how many of the newest entries to retain for
// lagging members. Accurate to `step_bytes`. Owned by the node.
#pragma once

#include <cstdint>
#include <deque>

#include "raft/base/types.h"

namespace coord::raft {

class LogBudget {
 public:
  // Entries up to and including `first` count as zero bytes.
  LogBudget(Index first, std::uint64_t step_bytes) : step_bytes_(step_bytes), marks_{{first, 0}} {}

  // Records that the new entries up to `through` take `bytes`.
  void add(Index through, std::size_t bytes) {
    total_ += bytes;
    if (total_ - marks_.back().total >= step_bytes_) marks_.push_back({through, total_});
  }

  // The last index that lies outside the newest `bytes_kept` bytes.
  Index beyond(std::uint64_t bytes_kept) {
    Index beyond;
    for (const Mark& mark : marks_) {
      if (total_ - mark.total < bytes_kept) break;
      beyond = mark.through;
    }
    return beyond;
  }

  // The log now starts after `through`.
  void cut(Index through) {
    while (marks_.size() > 1 && marks_[1].through <= through) marks_.pop_front();
  }

 private:
  struct Mark {
    Index through;
    std::uint64_t total;  // cumulative bytes up to `through`
  };
  std::uint64_t step_bytes_;
  std::deque<Mark> marks_;  // never empty
  std::uint64_t total_ = 0;
};

}  // namespace coord::raft
