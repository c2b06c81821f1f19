// The other voters' wall clocks. They replace this member's while a majority agrees that it is
// wrong, because one timestamp from the future spoils all later ones, and tokens expire by it.
//
// Their clocks are kept relative to the boot clock, so a jump is corrected from its first moment.
//
// Loop thread.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <vector>

#include "raft/base/types.h"

namespace coord::service {

class PeerClocks final {
 public:
  // Clocks that differ by no more than this agree.
  static constexpr milliseconds kTolerance{5000};

  struct Time {
    std::uint64_t wall_ms;
    Instant boot;  // this member's
  };

  // `voters` includes this member, if it is one.
  void note(MemberId peer, Time time, const std::vector<MemberId>& voters);
  // By how much this member's clock is ahead of the majority's. Zero unless that is known and
  // beyond the tolerance.
  milliseconds skew(Time own) const;
  std::uint64_t corrected(Time own) const {
    return own.wall_ms - static_cast<std::uint64_t>(skew(own).count());
  }

 private:
  struct Reading {
    milliseconds offset;  // of the wall clock from the boot clock
    Instant expires;
  };

  std::map<MemberId, Reading> readings_;
  std::optional<Reading> majority_;
};

}  // namespace coord::service
