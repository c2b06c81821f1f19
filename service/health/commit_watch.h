// Measures for how long a leader's entries have waited while none was committed and applied.
//
// Slow commits do not count, because load causes them too. Pure: time is an input.
#pragma once

#include <optional>

#include "raft/core/core.h"

namespace coord::service {

class CommitWatch final {
 public:
  // `round` is the planned time since the last call, so a pause of this process does not count.
  // Returns whether an entry was applied meanwhile.
  bool note(const raft::CoreStatus& core, Duration round) {
    const bool has_applied = core.applied != applied_;
    applied_ = core.applied;
    if (has_applied || core.role != raft::RoleName::kLeader || core.applied == core.last.index) {
      waited_.reset();
    } else {
      waited_ = waited_ ? *waited_ + round
                        : -kTimePerByte * static_cast<Duration::rep>(core.uncommitted_bytes);
    }
    return has_applied;
  }

  // Beyond the time that the entries may need on a slow link.
  bool has_waited(Duration time) const { return waited_ && *waited_ >= time; }

 private:
  // Four followers that share 30 Mbit/s get about 1 MB/s each.
  static constexpr Duration kTimePerByte = microseconds(1);

  Index applied_;
  std::optional<Duration> waited_;
};

}  // namespace coord::service
