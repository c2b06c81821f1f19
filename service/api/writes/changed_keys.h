// The keys that a command changes. Applying it reads the record of each one, so Prefetcher
// (stored_reads.h) first brings those into the page cache. A missed or needless key costs only
// time.
//
// Loop thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/slice_timer.h"
#include "schema/log.capnp.h"
#include "service/api/writes/plan.h"
#include "service/state/state.h"

namespace coord::service {

class ChangedKeys final {
 public:
  ChangedKeys(const State& state, const SliceTimer& timer);

  // Goes on to the next command, which must outlive the calls of fetch(). Throws kj::Exception if
  // the command is malformed.
  void begin(schema::Command::Reader command, const CallPlan& plan);
  // Instead of a command: only the keys that these name. The writes must outlive fetch().
  void begin(std::span<const Access> accesses);
  // Reads keys until the timer's slice is over. Returns whether none remain.
  bool fetch();

 private:
  // A part of a table in which each record names a key.
  struct Listing {
    Table table = Table::kLeaseKeys;
    std::string next = {};
    std::string end = {};
    std::size_t left = 0;  // records that the command can reach
  };

  static Listing keys_of(LeaseId lease, std::string_view from, std::size_t count);
  bool fetch(Listing& listing);
  void fetch_key(std::string_view key) const;

  const State& state_;
  const SliceTimer& timer_;
  std::uint64_t clock_ms_ = 0;  // the command's
  std::vector<Access> named_;
  std::vector<LeaseId> ending_;
  Listing removed_;  // the keys of one lease
  // These keep their position, because a leader fetches for a command before the earlier ones are
  // applied.
  Listing expired_;
  Listing tombstones_{.table = Table::kDeletes};
};

}  // namespace coord::service
