// The stored data that writes read when they are applied. An entry is applied in one piece, so that
// data is measured before the entry is proposed, and fetched from the disk before it is applied.
//
// Loop thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>

#include "raft/node/node.h"
#include "service/admission/scheduler.h"
#include "service/api/writes/changed_keys.h"
#include "service/api/writes/plan.h"
#include "service/state/command_reader.h"
#include "service/state/state.h"

namespace coord::service {

// Copying this many bytes, for each of kBulkRecords, takes as long as reading those. Their product
// is just above the largest default value.
inline constexpr std::size_t kCopiedBytesPerRecord = 1600;
// This many reads of single keys take some tens of milliseconds at worst: if each has the largest
// value, or waits for the disk.
inline constexpr std::size_t kSingleReadsMax = 16;

// Runs the reads of some writes in slices, and keeps nothing. What is added must outlive it.
class StoredReads final {
 public:
  struct Options {
    std::size_t cost_max = kBulkRecords;  // it stops there
    bool reads_values = false;            // rather than only their sizes
  };
  StoredReads(const State& state, Options options) : state_(state), options_(options) {}

  // Call one of these, once. `writes` is a part of the plan's, and not empty.
  void add(const CallPlan& plan, std::span<const WritePlan> writes);
  void add(const PlannedRead& read) { left_ = {&read, 1}; }
  Scheduler::Slice advance(const SliceTimer& timer);

  // Of the keys and values that the results may have.
  std::size_t bytes() const { return bytes_; }
  // The records of ranges and leases, and the bytes as records.
  std::size_t cost() const { return records_ + bytes_ / kCopiedBytesPerRecord; }

 private:
  bool done() const { return left_.empty() || cost() >= options_.cost_max; }
  std::size_t read_next(const SliceTimer& timer);

  const State& state_;
  const Options options_;
  std::span<const PlannedRead> left_;
  // Within the first of those.
  std::string cursor_;
  ChangeId resume_;
  std::size_t items_ = 0;
  std::size_t records_ = 0;
  std::size_t bytes_ = 0;
};

// Brings what a command reads and changes into the page cache, in slices, because an entry is
// applied in one piece. A leader does so before it proposes the command: a committed entry that
// waited for the disk would hold up the read barriers, and so the renewals. Other members do so
// before they apply the entry.
class Prefetcher final {
 public:
  Prefetcher(const State& state, const raft::Node& node, Clock clock)
      : state_(state), node_(node), clock_(std::move(clock)) {}

  // Implements raft::StateMachine::prepare(). An entry that reads stored data ends its batch.
  std::size_t prepare(std::span<const raft::Entry> entries);
  // Returns whether the command is ready. If not, call again in the next turn. The commands of one
  // turn share a slice.
  bool fetch(const Bytes& command);

 private:
  enum class Goal : std::uint8_t { kPlan, kFetch };
  bool decode(const Bytes& payload, Goal goal);
  void begin(schema::Command::Reader command);
  bool reads_much() const;

  const State& state_;
  const raft::Node& node_;
  const Clock clock_;
  SliceTimer timer_{clock_.boot_clock};
  Instant turn_{};
  Duration spent_{0};  // in that turn
  // While a command is being fetched, each of these points into those before it.
  Bytes payload_;
  std::optional<CommandReader> command_;
  CallPlan plan_{0};
  bool goes_on_ = false;  // with a large delete
  bool has_begun_ = false;
  ChangedKeys changed_{state_, timer_};
  std::string removal_next_;
  PlannedRead removal_;
  std::optional<StoredReads> reads_;
};

}  // namespace coord::service
