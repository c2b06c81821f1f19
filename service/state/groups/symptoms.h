// What this member has noticed about a group's shards while it applied the log. It is not part of
// the replicated state: a restart or a snapshot clears it, and no command's result may depend on
// it. So it needs no feature level. Times are State::clock_ms().
#pragma once

#include <algorithm>
#include <cstdint>
#include <vector>

#include "service/state/groups/assignment.h"

namespace coord::service {

// Detects a crash loop among the successive owners of one shard.
class OwnerDeaths final {
 public:
  struct Death {
    Revision joined;       // of the worker
    LockToken token;       // of its hold
    bool expired = false;  // otherwise it has left, which a deploy causes too
  };

  void add(const Death& death, std::uint64_t now_ms) {
    if (score_ == 0 || now_ms > last_ms_ + (death.expired ? kExpiryGapMsMax : kLeaveGapMsMax)) {
      *this = {};
      first_ms_ = last_ms_ = now_ms;
    }
    // Not a restart: when a whole fleet ends, a shard passes through many of its workers.
    if (death.joined.value() < token_.value()) return;
    score_ = std::min(score_ + (death.expired ? 2 : 1), kLoopScore);
    if (score_ == kLoopScore) until_ms_ = now_ms + (now_ms - last_ms_) + kOverdueMs;
    last_ms_ = now_ms;
    token_ = death.token;
  }

  bool is_looping(std::uint64_t now_ms) const { return now_ms < until_ms_; }
  std::uint64_t first_ms() const { return first_ms_; }

 private:
  static constexpr int kLoopScore = 6;  // three expiries, or six exits in order
  static constexpr std::uint64_t kExpiryGapMsMax = 600'000;  // twice Kubernetes' longest backoff
  static constexpr std::uint64_t kLeaveGapMsMax = 60'000;    // faster than anybody deploys
  static constexpr std::uint64_t kOverdueMs = 30'000;  // a loop is over if a death is this late

  int score_ = 0;
  LockToken token_;  // of the last death that counted
  std::uint64_t first_ms_ = 0;
  std::uint64_t last_ms_ = 0;
  std::uint64_t until_ms_ = 0;
};

class Symptoms final {
 public:
  struct OfShard {
    OwnerDeaths deaths;
  };

  OfShard of(std::uint32_t number) const {
    return number < shards_.size() ? shards_[number] : OfShard();
  }
  OfShard& change(std::uint32_t number) {
    if (number >= shards_.size()) shards_.resize(number + 1);
    return shards_[number];
  }

 private:
  std::vector<OfShard> shards_;
};

}  // namespace coord::service
