// Reads the entries after a checkpoint from the log of a stopped member, for disaster recovery. It
// writes nothing, and reads past damage: what precedes the checkpoint is not needed.
#pragma once

#include <filesystem>
#include <optional>
#include <string>
#include <vector>

#include "raft/storage/log.h"

namespace coord::raft {

struct LogTail {
  std::vector<Entry> entries;  // consecutive, from the one after the checkpoint
  LogId last;                  // the last entry that the log is known to have had
  bool has_segments = false;
  std::string problem;  // why `entries` may end before the log does; empty: they do not
};

// `applied` and `installed` are as for restore() in raft/node. Errors: kWrongCluster, kWrongMember,
// kUnsupported, kIo.
Result<LogTail> read_log_tail(FileSystem& files, const LogOptions& options, LogId applied,
                              LogId installed);

// The cluster and the member in the first intact segment header of that directory.
std::optional<LogOptions> identify_log(FileSystem& files, const std::filesystem::path& directory);

}  // namespace coord::raft
