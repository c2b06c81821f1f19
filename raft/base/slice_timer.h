// Ends a slice of work on the event loop by elapsed time. A count of records cannot do that: a
// record takes a thousand times longer from a disk than from memory.
//
// Slices keep a limit on their size too. It bounds their memory, and ends them in virtual time.
#pragma once

#include <functional>
#include <optional>
#include <utility>

#include "raft/base/types.h"

namespace coord {

class SliceTimer final {
 public:
  static constexpr Duration kSliceTime = milliseconds(1);

  // `clock` must advance within a turn of the loop.
  explicit SliceTimer(std::function<Instant()> clock = [] { return Instant(); })
      : clock_(std::move(clock)) {}

  void start() { started_ = clock_(); }
  Instant now() const { return clock_(); }
  // Returns the time since start().
  Duration stop() { return clock_() - std::exchange(started_, {}).value(); }
  // False outside a slice. Ask after a step, so that every slice makes progress.
  bool is_over() const { return started_ && clock_() - *started_ >= kSliceTime; }

 private:
  std::function<Instant()> clock_;
  std::optional<Instant> started_;
};

}  // namespace coord
