// Queue of committed entries that the state machine has not applied yet. Owned by the node.
#pragma once

#include <cstddef>
#include <iterator>
#include <span>
#include <utility>
#include <vector>

#include "raft/core/types.h"

namespace coord::raft {

class ApplyQueue {
 public:
  bool empty() const { return next_ == entries_.size(); }

  void push(std::vector<Entry> entries) {
    if (empty()) {
      entries_ = std::move(entries);
    } else {
      entries_.erase(entries_.begin(), entries_.begin() + static_cast<std::ptrdiff_t>(next_));
      entries_.insert(entries_.end(), std::make_move_iterator(entries.begin()),
                      std::make_move_iterator(entries.end()));
    }
    next_ = 0;
  }

  // Returns the next entries within both limits, but at least one. Valid until push().
  std::span<const Entry> peek(std::size_t entries_max, std::size_t bytes_max) const {
    std::size_t count = 0;
    for (std::size_t bytes = 0; next_ + count < entries_.size() && count < entries_max; ++count) {
      bytes += entries_[next_ + count].payload.size();
      if (bytes > bytes_max && count > 0) break;
    }
    return std::span(entries_).subspan(next_, count);
  }
  void pop(std::size_t count) { next_ += count; }

 private:
  std::vector<Entry> entries_;
  std::size_t next_ = 0;
};

}  // namespace coord::raft
