// A buffer of recent changes, shared by all watches that keep up. It holds only revisions that
// match some watch, so unwatched changes cost nothing.
//
// Loop thread.
#pragma once

#include <deque>
#include <memory>
#include <span>
#include <vector>

#include "service/state/state.h"

namespace coord::service {

class ChangeRing {
 public:
  struct Entry {
    Revision revision;
    std::vector<Change> changes;  // views into `bytes`
    std::unique_ptr<char[]> bytes;
    std::size_t size = 0;
  };

  explicit ChangeRing(Revision complete_from) : complete_from_(complete_from) {}

  void push(Revision revision, std::span<const Change> changes);
  void pop();
  // Drops all entries.
  void reset(Revision complete_from);

  bool empty() const { return entries_.empty(); }
  const Entry& front() const { return entries_.front(); }
  std::size_t bytes() const { return bytes_; }

  // No matching revision at or after this one has been dropped.
  Revision complete_from() const { return complete_from_; }
  // The first entry at or after `revision`, or null.
  const Entry* find(Revision revision) const;

 private:
  std::deque<Entry> entries_;
  Revision complete_from_;
  std::size_t bytes_ = 0;
};

}  // namespace coord::service
