// The state digest: a running hash of every entry and of everything that it wrote, in order.
// Members that applied the same log have the same digest (P8), however often they were restarted.
#pragma once

#include <bit>
#include <cstdint>
#include <string_view>

#include "raft/base/hash.h"

namespace coord::service {

// Increase when the digest's input changes. The first release has no format number, and compares
// its digest with that of every member.
inline constexpr std::uint16_t kDigestFormat = 3;

class Digest {
 public:
  explicit Digest(std::uint64_t value) : value_(value) {}

  std::uint64_t value() const { return value_; }

  // Each step is a bijection of the digest and of `n`, so two runs that diverge once stay
  // different, unless a later difference cancels the first exactly.
  void mix(std::uint64_t n) {
    value_ = (std::rotl(value_, 29) ^ n) * 0x9e3779b97f4a7c15u;
    value_ ^= value_ >> 32;
  }
  void mix(std::string_view bytes) { mix(hash64(bytes)); }

 private:
  std::uint64_t value_;
};

}  // namespace coord::service
