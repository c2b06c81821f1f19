// The storage of a member in a test cluster: a state machine that records its commands, and a disk
// that holds a log and a checkpoint.
#pragma once

#include <optional>
#include <span>
#include <string>
#include <vector>

#include "raft/core/core.h"

namespace coord::raft {

// The state machine at one log position. Also the contents of a snapshot.
struct State {
  LogId last;
  Configuration configuration;
  std::vector<std::string> commands;

  void apply(const Entry& entry);

  friend bool operator==(const State&, const State&) = default;
};
Bytes encode(const State& state);
std::optional<State> decode_state(std::span<const std::byte> bytes);
std::uint64_t checksum(std::span<const std::byte> bytes);

// What survives a crash of a member.
struct Disk {
  HardState hard_state;
  std::vector<Entry> entries;  // after `base`
  LogId base{};                // earlier entries were cut
  State state;                 // as of the last flush

  LogId last() const { return entries.empty() ? base : entries.back().id; }
  // Null if the index is not in the log.
  const Entry* find(Index index) const;
  // The log agrees with `id` or begins after it, or the state contains it.
  bool holds(LogId id) const;
  // False if the batch does not fit the log.
  [[nodiscard]] bool write(const Durable& batch);
  // Removes entries up to there; the state contains them.
  void cut(Index through);
  // Returns the state that a core starts from. A crash between installing a snapshot and resetting
  // the log leaves a log that ends before the state or conflicts with it. Such a log is discarded.
  Restored restore();
};

}  // namespace coord::raft
