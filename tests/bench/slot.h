// Slot: one closed loop of a load generator. It keeps one operation outstanding and starts the next
// when that completes.
//
// The slot chooses the operation and key, identically for every system; a subclass sends it. The
// slot's number is its random seed. Everything except the first start() runs on the thread that
// owns the client's meter.
#pragma once

#include <cstdint>
#include <deque>
#include <latch>
#include <memory>
#include <string>
#include <vector>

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
  struct Place {
    const Options& options;
    Meter& meter;
    std::latch& done;  // counts the slots that have stopped
    std::uint64_t number;
  };

  explicit Slot(const Place& place);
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
  const std::uint64_t number_;
  Prng prng_;
  const std::string value_;
  const std::string lock_name_;
  Action action_{};
  Clock::time_point started_;
};

// The slots and meters of all clients. It must outlive their connections, whose callbacks use them.
class Slots final {
 public:
  explicit Slots(const Options& options)
      : options_(options), done_(std::ptrdiff_t{options.clients} * options.outstanding) {}

  // Call once for each client, before start(). Returns the client's meter.
  template <class SlotType, class Connection>
  Meter& add_client(Connection& connection) {
    const int client = static_cast<int>(meters_.size());
    Meter& meter = meters_.emplace_back();
    for (int i = 0; i < options_.outstanding; ++i) {
      const Slot::Place place{options_, meter, done_, Slot::number(client, i)};
      slots_.push_back(std::make_unique<SlotType>(place, connection));
    }
    return meter;
  }

  // Returns a latch that opens when all slots have stopped.
  const std::latch& start();
  // The connections' threads must have stopped.
  Measurement result() const;

 private:
  const Options& options_;
  std::latch done_;
  std::deque<Meter> meters_;
  std::vector<std::unique_ptr<Slot>> slots_;
};

}  // namespace coord::bench
