// A small deterministic random generator (SplitMix64). A seed gives the same sequence on every
// machine, so simulations can be replayed. Not cryptographically secure.
#pragma once

#include <cstdint>

#include "raft/base/check.h"

namespace coord {

class Prng {
 public:
  explicit Prng(std::uint64_t seed) : state_(seed) {}

  std::uint64_t next() {
    std::uint64_t z = (state_ += 0x9e3779b97f4a7c15u);
    z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9u;
    z = (z ^ (z >> 27)) * 0x94d049bb133111ebu;
    return z ^ (z >> 31);
  }
  // Uniform in [0, bound); bound must not be 0. The modulo bias is below 2^-32 for the bounds in
  // use, too small to affect any timing or fault rate.
  std::uint64_t below(std::uint64_t bound) {
    CHECK_GT(bound, 0u);
    return next() % bound;
  }
  // Uniform in [low, high].
  std::uint64_t between(std::uint64_t low, std::uint64_t high) {
    CHECK_LE(low, high);
    const std::uint64_t width = high - low;
    return width == UINT64_MAX ? next() : low + below(width + 1);
  }
  // True with probability numerator / denominator.
  bool chance(std::uint64_t numerator, std::uint64_t denominator) {
    return below(denominator) < numerator;
  }
  // Determines all future output.
  std::uint64_t state() const { return state_; }
  // Returns an independent generator, so that one consumer's draws do not shift another's.
  Prng split() { return Prng(next()); }

 private:
  std::uint64_t state_;
};

}  // namespace coord
