// The other voters' wall clocks. They replace this member's while a majority agrees that it is
// wrong, because one timestamp from the future spoils all later ones, and tokens expire by it.
//
// Their clocks are kept relative to the boot clock, so a jump is corrected from its first moment.
// But a majority that has jumped away from this member's time does not replace it: machines that
// share a time source go wrong together.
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
  std::uint64_t corrected(Time own) const;

 private:
  struct Reading {
    milliseconds offset;  // of the wall clock from the boot clock
    Instant expires;
  };

  std::map<MemberId, Reading> readings_;
  std::optional<Reading> majority_;
  // The majority's newest offset, after those that it has jumped from and not returned to.
  std::vector<milliseconds> offsets_;
};

}  // namespace coord::service
