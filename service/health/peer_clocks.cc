#include "service/health/peer_clocks.h"

#include <algorithm>
#include <chrono>

namespace coord::service {

namespace {

// Short enough that no drift exceeds the tolerance.
constexpr seconds kReadingLifetime{30};
constexpr std::size_t kOffsetsMax = 16;

milliseconds offset_of(PeerClocks::Time time) {
  return milliseconds(time.wall_ms) -
         std::chrono::floor<milliseconds>(time.boot.time_since_epoch());
}

auto close_to(milliseconds offset) {
  return [offset](milliseconds other) {
    return std::chrono::abs(other - offset) <= PeerClocks::kTolerance;
  };
}

}  // namespace

void PeerClocks::note(MemberId peer, Time time, const std::vector<MemberId>& voters) {
  constexpr std::uint64_t kYear3000Ms = 32'503'680'000'000;
  if (time.wall_ms == 0 || time.wall_ms > kYear3000Ms) return;
  readings_[peer] = {.offset = offset_of(time), .expires = time.boot + kReadingLifetime};
  std::erase_if(readings_, [&](const auto& entry) {
    return entry.second.expires <= time.boot || !std::ranges::contains(voters, entry.first);
  });
  majority_.reset();
  for (const auto& [member, reading] : readings_) {
    const auto agrees = [&offset = reading.offset](const auto& other) {
      return std::chrono::abs(other.second.offset - offset) <= kTolerance / 2;
    };
    if (2 * std::ranges::count_if(readings_, agrees) > std::ssize(voters)) majority_ = reading;
  }
  if (!majority_) return;
  offsets_.erase(std::ranges::find_if(offsets_, close_to(majority_->offset)), offsets_.end());
  if (offsets_.size() == kOffsetsMax) offsets_.pop_back();
  offsets_.push_back(majority_->offset);
}

milliseconds PeerClocks::skew(Time own) const {
  if (!majority_ || majority_->expires <= own.boot) return {};
  const milliseconds ahead = offset_of(own) - majority_->offset;
  return std::chrono::abs(ahead) > kTolerance ? ahead : milliseconds(0);
}

std::uint64_t PeerClocks::corrected(Time own) const {
  if (std::ranges::any_of(offsets_, close_to(offset_of(own)))) return own.wall_ms;
  return own.wall_ms - static_cast<std::uint64_t>(skew(own).count());
}

}  // namespace coord::service
