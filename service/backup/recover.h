// Disaster recovery: makes a backup from one member's data directory after the majority is
// permanently lost. It contains the last checkpoint and the whole log after it, committed or not,
// because no quorum is left to decide that.
#pragma once

#include <cstdint>
#include <filesystem>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "raft/base/result.h"
#include "raft/core/types.h"
#include "service/store/record_file.h"

namespace coord::service {

// What the data directory holds, and how much of it may be uncommitted.
struct SurvivingState {
  std::string name;  // of the member
  ClusterId cluster;
  raft::LogId last;  // the last entry; of several members, the greatest has the most data
  Revision revision;
  std::uint64_t changed_ms = 0;  // the newest time in the log, since 1970; zero: unknown
  // Changes after this revision may be uncommitted: their clients may have received an error or no
  // answer.
  Revision committed;
  std::uint64_t entries_in_doubt = 0;
  std::string warning;  // why the member stopped using its data; empty if it did not

  std::string damage;  // the first that was found in the state; empty: none
  std::optional<Revision> history_dropped_from;  // up to `revision`
  std::vector<std::string> losses;               // of current data, one line each
};

// Reads everything, calls `confirm`, and writes the backup to `sink` unless that fails. The member
// must not be running. Its directory may be damaged, or marked as damaged or removed, and is only
// read. Errors: kInUse, kCorrupt, kUnsupported, kIo, kStorageFull.
Result<SurvivingState> recover_state(const std::filesystem::path& data_directory,
                                     const ByteSink& sink,
                                     const std::function<Status(const SurvivingState&)>& confirm);

}  // namespace coord::service
