// The records of jobs in Table::kLocks, in the notation of records.h:
//
//   space u8 (9), name rest ->
//       version u8, newest bytes, oldest bytes, runs u32, salt u64, expect every u64
//       (ms), done at u64 (ms), expected since: wall u64, clock u64 (ms); token u64, running u8,
//       failures u32; in version 2: generation began u64 (ms), 2 times number u64, ids u64
//   space u8 (10), name bytes, id rest ->
//       version u8, id bytes, key bytes, outcome u8, attempts u32, no retry u8, started u64 (ms),
//       ended u64 (ms), host bytes, pid u32, reason bytes, started clock u64 (ms), token u64,
//       older bytes, newer bytes; the version is 2 if the id is the time of a window
//
// A job's runs are a list that is linked by their ids, so adding or removing one takes no scan.
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <string_view>

#include "schema/jobs.h"
#include "service/state/lease_time.h"

namespace coord::service {

using JobTime = LeaseTime::Reading;

// The cluster clock omits outages, and the wall clock may be set back. So the greater one counts.
std::uint64_t ms_since(JobTime then, JobTime now);

// See older_ids.h.
struct IdGeneration {
  std::uint64_t number = 0;  // unique among all jobs; zero: it has never had an id
  std::uint64_t ids = 0;
};

struct JobRecord {
  std::string newest = {};  // the ends of the list; empty: it has no run
  std::string oldest = {};
  std::uint32_t runs = 0;
  std::uint64_t salt = 0;  // for the keys of new runs; changes when one is forgotten
  std::uint64_t expect_every_ms = 0;
  std::uint64_t done_ms = 0;
  JobTime expected_since = {};  // when a run was last done, or else the first call
  LockToken token = {};         // of its last attempt
  bool running = false;
  std::uint32_t failures = 0;  // of consecutive attempts; only members of version 0.7 report it
  std::array<IdGeneration, 2> generations = {};  // the newer one first
  std::uint64_t generation_began_ms = 0;         // the newer one, by the cluster clock

  // Derived from Jobs::recent_runs(), so that a scrape reads no run. It is not stored, and no
  // command's result may depend on it.
  struct Recent {
    std::uint32_t undone = 0;
    // Of the runs after the newest one that is done.
    std::uint64_t attempts = 0;
    bool running = false;
  } recent = {};

  bool has_generations() const { return generations[0].number + generations[1].number != 0; }
  std::uint64_t older_ids() const { return generations[0].ids + generations[1].ids; }
  // Taking over from a dead host is normal. But a job that keeps failing must not look healthy
  // during each attempt.
  bool failed() const { return recent.attempts > (recent.running ? 2u : 0u); }
  // A run without an attempt may only be waiting for the one that is running.
  bool counts_as_undone(const JobRun& run) const {
    return !run.done() && run.outcome != JobRun::Outcome::kRunning &&
           (run.attempts > 0 || !running);
  }
  bool overdue(JobTime now) const {
    return expect_every_ms != 0 && ms_since(expected_since, now) > expect_every_ms;
  }
};

struct RunRecord : JobRun {
  std::uint64_t started_clock_ms = 0;
  LockToken token = {};  // of its last attempt
  std::string older = {};
  std::string newer = {};
  bool is_window = false;  // no caller has chosen its id; known from level 10 on
};

std::string job_table_key(std::string_view name);
std::string run_table_key(std::string_view name, std::string_view id);

void encode(const JobRecord& record, std::string& out);
void encode(const RunRecord& record, std::string& out);
[[nodiscard]] bool decode(std::string_view bytes, JobRecord& record);
[[nodiscard]] bool decode(std::string_view bytes, RunRecord& record);

}  // namespace coord::service
