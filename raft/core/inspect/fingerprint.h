// A hash of all state that determines a core's future behaviour. Two cores with the same
// fingerprint and options behave the same from now on, so a search can skip states that it has
// visited. Times are hashed relative to now, tickets relative to the newest.
#pragma once

#include <cstdint>
#include <optional>
#include <string_view>

#include "raft/core/types.h"

namespace coord::raft {

class Fingerprint {
 public:
  // Events older than `memory` no longer affect behaviour.
  Fingerprint(Instant now, Duration memory) : now_(now), memory_(memory) {}

  void add(std::uint64_t word) {
    // Mix after each word, so that order matters.
    std::uint64_t mixed = (value_ ^ word) * 0x9fb21c651e98df25u;
    mixed ^= mixed >> 32;
    mixed *= 0xd6e8feb86659fd93u;
    value_ = mixed ^ (mixed >> 29);
  }
  template <class Tag>
  void add(Strong<Tag> number) {
    add(number.value());
  }
  void add(LogId id) {
    add(id.term);
    add(id.index);
  }
  void add(const Entry& entry);
  void add_text(std::string_view bytes);
  template <class T>
  void add(const std::optional<T>& value) {
    add(std::uint64_t{value.has_value()});
    if (value) add(*value);
  }

  // A deadline. All expired deadlines hash the same.
  void add_until(Instant time) { add_duration(time > now_ ? time - now_ : Duration{}); }
  // A time in the past.
  void add_since(Instant time) { add_duration(now_ - time < memory_ ? now_ - time : memory_); }

  std::uint64_t value() const { return value_; }

 private:
  void add_duration(Duration duration) { add(static_cast<std::uint64_t>(duration.count())); }

  Instant now_;
  Duration memory_;
  std::uint64_t value_ = 0x243f6a8885a308d3u;
};

}  // namespace coord::raft
