// The stored data that writes read when they are applied. An entry is applied in one piece, so that
// data is measured before the entry is proposed, and fetched from the disk before it is applied.
//
// Loop thread. Functions throw kj::Exception on a malformed write.
#pragma once

#include <cstddef>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "raft/node/node.h"
#include "schema/coord.capnp.h"
#include "service/admission/scheduler.h"
#include "service/api/writes/changed_keys.h"
#include "service/state/command_reader.h"
#include "service/state/state.h"

namespace coord::service {

// Applying entries that read this many records takes about a millisecond.
inline constexpr std::size_t kBulkRecords = 1000;
// So does copying this many bytes for each of them, which is just above the largest default value.
inline constexpr std::size_t kCopiedBytesPerRecord = 1600;
// This many reads of single keys take some tens of milliseconds at worst: if each has the largest
// value, or waits for the disk.
inline constexpr std::size_t kSingleReadsMax = 16;

// What a write may read, in all branches of a transaction.
struct ReadShape {
  std::size_t reads = 0;
  bool has_values = false;
  // It has a range of keys, reads the past, keeps a value, or names kBulkRecords nodes.
  bool is_open_ended = false;
  bool ends_lease = false;  // with all of its keys

  bool may_be_bulk() const { return is_open_ended || ends_lease; }
};
ReadShape read_shape(schema::Write::Reader write);

// Whether the leader may queue the write even in a call that is not marked as bulk. The member that
// forwards it must agree, and may be of an older version.
inline bool may_be_bulk(schema::Write::Reader write) {
  return read_shape(write).may_be_bulk();
}

// Runs the reads of some writes in slices, and keeps nothing. The writes must outlive it.
class StoredReads final {
 public:
  struct Options {
    std::size_t cost_max = kBulkRecords;  // it stops there
    bool reads_values = false;            // rather than only their sizes
  };
  StoredReads(const State& state, Options options) : state_(state), options_(options) {}

  void add(schema::Write::Reader write);
  void add(const RangeQuery& query) { queries_.push_back(query); }
  Scheduler::Slice advance(const SliceTimer& timer);

  // Of the keys and values that the results may have.
  std::size_t bytes() const { return bytes_; }
  // The records of ranges and leases, and the bytes as records.
  std::size_t cost() const { return records_ + bytes_ / kCopiedBytesPerRecord; }

 private:
  bool done() const { return next_ == queries_.size() || cost() >= options_.cost_max; }
  std::size_t read_next(const SliceTimer& timer);

  const State& state_;
  const Options options_;
  std::vector<RangeQuery> queries_;
  std::size_t next_ = 0;
  std::string cursor_;  // within that query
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
  bool begin(const Bytes& payload);

  const State& state_;
  const raft::Node& node_;
  const Clock clock_;
  SliceTimer timer_{clock_.boot_clock};
  Instant turn_{};
  Duration spent_{0};  // in that turn
  // While a command is being fetched, each of these points into those before it.
  Bytes payload_;
  std::optional<CommandReader> command_;
  ChangedKeys changed_{state_, timer_};
  std::string removal_next_;
  std::optional<StoredReads> reads_;
};

}  // namespace coord::service
