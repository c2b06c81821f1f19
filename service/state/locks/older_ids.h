// The ids of runs that have left their job's list (feature level 10). They are only in the table,
// and count for no quota, because their owner could make room only by repeating finished work.
//
// A job has two generations of ids. A call moves its id to the newer one. Once that generation is
// limits::kOlderIdsMs old, it replaces the other. So an id lasts at least that long after its last
// call, and the size levels off. The age is on the cluster clock, which no wrong clock advances.
//
// A generation that is dropped cannot be found any more, and later commands erase its records.
//
// In Table::kLocks, in the notation of records.h:
//
//   space u8 (11), generation u64, the id's hash 2 times u64 ->
//       version u8, key bytes, outcome u8, attempts u32, no retry u8, started u64, ended u64 (ms)
//   space u8 (12), generation u64 -> version u8, the next key to erase rest
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>

#include "service/state/digest.h"
#include "service/state/locks/job_records.h"

namespace coord::service {

// The caller saves a JobRecord that it has passed.
class OlderIds final {
 public:
  explicit OlderIds(TableWriter& writer);
  // Call for each stored job.
  void load(const JobRecord& job);

  // The run has no host, no reason and no neighbours.
  std::optional<RunRecord> find(const JobRecord& job, std::string_view id) const;
  // Adds the run to the newer generation, or moves it there.
  void keep(JobRecord& job, const RunRecord& run, std::uint64_t clock_ms);
  // Returns whether the job had that id.
  bool erase(JobRecord& job, std::string_view id);
  // Drops the older generation if its time is over.
  void age(JobRecord& job, std::uint64_t clock_ms);
  void drop(IdGeneration& generation);

  bool has_dropped() const { return !dropped_.empty(); }
  // Erases the next records of a dropped generation.
  void sweep();

 private:
  void save_dropped(std::uint64_t generation, std::string next);

  TableWriter& writer_;
  std::set<std::uint64_t> numbers_;               // of all generations, also the dropped ones
  std::map<std::uint64_t, std::string> dropped_;  // also stored in the table
};

}  // namespace coord::service
