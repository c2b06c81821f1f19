#include "service/replica/peer_clocks.h"

#include <algorithm>
#include <chrono>

namespace coord::service {

namespace {

// Short enough that no drift exceeds the tolerance.
constexpr seconds kReadingLifetime{30};

milliseconds offset_of(PeerClocks::Time time) {
  return milliseconds(time.wall_ms) -
         std::chrono::floor<milliseconds>(time.boot.time_since_epoch());
}

}  // namespace

void PeerClocks::note(MemberId peer, Time time, const std::vector<MemberId>& voters) {
  constexpr std::uint64_t kYear3000Ms = 32'503'680'000'000;
  if (time.wall_ms == 0 || time.wall_ms > kYear3000Ms) return;
  readings_[peer] = {.offset = offset_of(time), .expires = time.boot + kReadingLifetime};
  std::erase_if(readings_, [&](const auto& entry) {
    return entry.second.expires <= time.boot || std::ranges::count(voters, entry.first) == 0;
  });
  majority_.reset();
  for (const auto& [member, reading] : readings_) {
    const auto agrees = [&offset = reading.offset](const auto& other) {
      return std::chrono::abs(other.second.offset - offset) <= kTolerance / 2;
    };
    if (2 * std::ranges::count_if(readings_, agrees) > std::ssize(voters)) majority_ = reading;
  }
}

milliseconds PeerClocks::skew(Time own) const {
  if (!majority_ || majority_->expires <= own.boot) return {};
  const milliseconds ahead = offset_of(own) - majority_->offset;
  return std::chrono::abs(ahead) > kTolerance ? ahead : milliseconds(0);
}

}  // namespace coord::service
