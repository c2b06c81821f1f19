// Slot: one closed loop of a load generator. It keeps one operation outstanding and starts the next
// when that completes.
//
// The slot chooses the operation and key, identically for every system; a subclass sends it. The
// slot's number is its random seed. Everything except the first start() runs on the thread that
// owns the client's meter.
#pragma once

#include <cstdint>
#include <latch>
#include <string>

#include "raft/base/prng.h"
#include "tests/bench/measurement.h"
#include "tests/bench/options.h"

namespace coord::bench {

enum class Action : std::uint8_t {
  kPut,
  kGet,         // linearizable
  kGetStale,    // from the contacted member's local state
  kLockCycle,   // acquire and release
  kStampedPut,  // a put whose latency is measured at the watcher
};

class Slot {
 public:
  // `done` counts the slots that have stopped.
  Slot(const Options& options, Meter& meter, std::latch& done, std::uint64_t number);
  virtual ~Slot() = default;
  Slot(const Slot&) = delete;
  Slot& operator=(const Slot&) = delete;

  // Starts the first operation; the others follow until the measurement is over.
  void start();

  static std::uint64_t number(int client, int slot) {
    return static_cast<std::uint64_t>(client) * 65536 + static_cast<std::uint64_t>(slot);
  }

 protected:
  virtual void begin(Action action) = 0;
  void ended(bool succeeded);

  std::string next_key() { return key_name(prng_.below(options_.keys)); }
  const std::string& value() const { return value_; }
  const std::string& lock_name() const { return lock_name_; }
  Clock::time_point started() const { return started_; }

 private:
  Action next_action();

  const Options& options_;
  Meter& meter_;
  std::latch& done_;
  Prng prng_;
  const std::string value_;
  const std::string lock_name_;
  Action action_{};
  Clock::time_point started_;
};

}  // namespace coord::bench
