// Counts the keys for metrics, without the reserved ones. The state stores no such number.
//
// The first count() starts a scan in slices, so a member that nobody scrapes never scans. Each
// slice reads the current revision, and changes to the keys before the scan's position are counted
// as they are applied. So neither writes nor compactions make the scan start again.
//
// Loop thread.
#pragma once

#include <kj/async.h>
#include <kj/timer.h>

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <utility>

#include "raft/base/limits.h"
#include "schema/rpc/task.h"
#include "service/state/keys/range.h"
#include "service/state/state.h"

namespace coord::service {

class KeyCounter final {
 public:
  KeyCounter(const State& state, kj::Timer& timer, SliceTimer slice = SliceTimer())
      : state_(state), timer_(timer), slice_(std::move(slice)) {}
  KeyCounter(const KeyCounter&) = delete;
  KeyCounter& operator=(const KeyCounter&) = delete;

  // Nullopt while the scan runs. A state that fits in one slice is counted at once.
  std::optional<std::uint64_t> count() {
    if (!scan_) scan_.emplace(scan());
    return complete_ ? std::optional(count_) : std::nullopt;
  }

  // As in StateObserver.
  void on_changes(std::span<const Change> changes) {
    for (const Change& change : changes) {
      if ((!complete_ && change.key >= next_) || is_reserved(change.key)) continue;
      if (!change.deleted) ++count_;
      if (!change.previous_mod_revision.is_zero()) --count_;
    }
  }
  void on_reloaded() {
    scan_.reset();
    next_.clear();
    complete_ = false;
    count_ = 0;
  }

 private:
  rpc::Task<void> scan() {
    while (!count_slice()) co_await timer_.afterDelay(1 * kj::MILLISECONDS);
    complete_ = true;
  }

  // Returns true after the last slice.
  bool count_slice() {
    slice_.start();
    const RangeResult slice = state_
                                  .range({.range = {.kind = KeyRange::Kind::kToEnd, .begin = next_},
                                          .keys_only = true,
                                          .bytes_max = 64 * limits::kKiB,
                                          .scan_max = 512,
                                          .timer = &slice_})
                                  .value();
    for (const KeyValue& item : slice.items) count_ += is_reserved(item.key) ? 0 : 1;
    if (slice.more) next_ = decode_cursor(slice.cursor).value().key;
    return !slice.more;
  }

  const State& state_;
  kj::Timer& timer_;
  SliceTimer slice_;
  std::string next_;  // the scan's position
  bool complete_ = false;
  std::uint64_t count_ = 0;  // of the keys before `next_`, or of all once complete
  std::optional<rpc::Task<void>> scan_;
};

}  // namespace coord::service
