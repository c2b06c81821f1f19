#include "tests/bench/slot.h"

#include <string_view>

namespace coord::bench {

Slot::Slot(const Place& place)
    : options_(place.options),
      meter_(place.meter),
      done_(place.done),
      number_(place.number),
      prng_(place.number),
      value_(options_.value_bytes, 'v'),
      lock_name_(options_.op == "lock-contended" ? shared_lock_name()
                                                 : own_lock_name(place.number)) {}

void Slot::start() {
  action_ = next_action();
  started_ = Clock::now();
  begin(action_);
}

Action Slot::next_action() {
  const std::string_view op = options_.op;
  if (op == "get") return Action::kGet;
  if (op == "get-stale") return Action::kGetStale;
  if (op == "lock" || op == "lock-contended") return Action::kLockCycle;
  if (op == "watch") return Action::kStampedPut;
  if (op == "mixed" && !prng_.chance(1, 5)) return Action::kGet;
  // Where responses keep the order of the requests, the slots take turns.
  if (op == "alternate" && number_ % 2 == 1) return Action::kGetStale;
  return Action::kPut;
}

void Slot::ended(bool succeeded) {
  const Clock::time_point now = Clock::now();
  if (!succeeded) {
    meter_.failed(now);
  } else if (action_ != Action::kStampedPut) {
    meter_.succeeded(started_, now);
  }
  if (meter_.over(now)) {
    done_.count_down();
  } else {
    start();
  }
}

const std::latch& Slots::start() {
  const Clock::time_point begin = Clock::now() + options_.warmup;
  for (Meter& meter : meters_) meter.open({begin, begin + options_.duration});
  for (const auto& slot : slots_) slot->start();
  return done_;
}

Measurement Slots::result() const {
  Measurement sum;
  for (const Meter& meter : meters_) {
    sum.latencies.merge(meter.latencies());
    sum.fails += meter.fails();
  }
  return sum;
}

}  // namespace coord::bench
