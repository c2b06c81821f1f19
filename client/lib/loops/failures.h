// What the loops do about errors: those that they outlast, and those of the caller's work.
#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>

#include "raft/base/backoff.h"
#include "raft/base/result.h"
#include "schema/limits.h"

namespace coord::internal {

// Calls an option `on_retry`, if it is set.
inline void report_retry(const std::function<void(const Error&)>& on_retry,
                         const Error& error) noexcept {
  if (on_retry) on_retry(error);
}

// Finds the temporary errors that one grant's work keeps returning.
class Relapses final {
 public:
  // Returns whether this one counts as a failure. An outage explains it for up to `outage_max`.
  bool add(Instant now, Duration outage_max) {
    if (count_ == 0 || now > last_ + kGapMax) {
      count_ = 0;
      first_ = now;
    }
    last_ = now;
    return ++count_ >= kCountMin && now >= first_ + std::max(kPatience, outage_max);
  }

 private:
  static constexpr std::uint64_t kCountMin = 3;
  static constexpr Duration kPatience = seconds(10);
  static constexpr Duration kGapMax = seconds(60);  // twice the longest pause after a failure

  std::uint64_t count_ = 0;
  Instant first_;
  Instant last_;
};

// The recent failures of one work. Thread-safe.
class Failures final {
 public:
  struct Streak {
    std::string reason;       // of the last failure
    Instant until;            // it ends then, unless the work fails again
    std::uint64_t count = 0;  // of all failures so far
  };

  // Returns the pause before the work runs again.
  milliseconds add(std::string_view reason, Instant now, std::uint64_t random) {
    const std::lock_guard lock(mutex_);
    if (now >= streak_.until) backoff_.reset();
    const Duration longest = backoff_.next();
    const auto pause = std::chrono::ceil<milliseconds>(longest - longest * (random % 26) / 100);
    streak_ = {std::string(shorten(reason)), now + pause + kRecoveryTime, streak_.count + 1};
    return pause;
  }

  // Replaces the time at which add() expected the work to run again. Nothing: not known yet.
  void set_next_run(std::optional<Instant> time) {
    const std::lock_guard lock(mutex_);
    streak_.until = time ? *time + kRecoveryTime : Instant::max();
  }

  std::optional<Streak> streak(Instant now) const {
    const std::lock_guard lock(mutex_);
    return now < streak_.until ? std::optional(streak_) : std::nullopt;
  }

 private:
  static constexpr seconds kRecoveryTime{10};

  // Cuts before a character of UTF-8, not within one.
  static std::string_view shorten(std::string_view text) {
    std::size_t size = limits::kShardReasonBytesMax;
    if (text.size() <= size) return text;
    while (size > 0 && (static_cast<unsigned char>(text[size]) & 0xC0) == 0x80) --size;
    return text.substr(0, size);
  }

  mutable std::mutex mutex_;
  Backoff backoff_{milliseconds(250), seconds(30)};
  Streak streak_{.reason = {}, .until = Instant::min()};
};

}  // namespace coord::internal
