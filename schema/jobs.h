// Jobs and their runs, as JobInfo and JobRun in coord.capnp. Part of libcoord's public interface.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "raft/base/types.h"

namespace coord {

// Times are in ms since 1970, and zero if there is none.
struct JobRun {
  // An attempt is lost if its hold ends without a report. The numbers are stored.
  enum class Outcome : std::uint8_t { kPending, kRunning, kDone, kFailed, kLost };

  std::string id = {};
  std::string key = {};  // the same for all attempts
  Outcome outcome = Outcome::kPending;
  std::uint32_t attempts = 0;
  bool no_retry = false;
  std::uint64_t started_ms = 0;  // of the first attempt; the rest is about the last one
  std::uint64_t ended_ms = 0;
  std::string host = {};
  std::uint32_t pid = 0;
  std::string reason = {};

  bool done() const { return outcome == Outcome::kDone; }
  // Whether no attempt runs, and none may follow.
  bool settled() const { return done() || (no_retry && outcome > Outcome::kDone); }
  const char* outcome_name() const {
    constexpr const char* kNames[] = {"pending", "running", "done", "failed", "lost"};
    return outcome <= Outcome::kLost ? kNames[static_cast<int>(outcome)] : "unknown";
  }
};

struct JobInfo {
  std::string name = {};
  bool running = false;
  bool failed = false;  // a run after the newest done one has failed; during an attempt, twice
  bool overdue = false;
  milliseconds expect_every{0};
  std::uint64_t done_ms = 0;  // when a run was last done
  std::uint32_t run_count = 0;
  std::vector<JobRun> runs = {};    // newest first
  std::vector<JobRun> undone = {};  // of the latest 20 runs
  std::uint64_t older_ids = 0;      // of earlier runs, of which only the outcome is remembered
};

}  // namespace coord
