// The backup file format: a snapshot file (service/store/record_file.h) followed by a text label:
//
//   coord-backup 1
//   cluster 0123456789abcdef     the cluster that it was taken from
//   id 0123456789abcdef          random; a restored cluster's id is derived from it
//   saved 1767225600000          when it was taken, in ms since 1970
//   checksum 0123456789abcdef    of the lines above
//
// Every byte of the file is covered by a checksum. Any thread; blocks on the disk.
#pragma once

#include <cstdint>
#include <functional>
#include <string>

#include "raft/base/result.h"
#include "raft/core/types.h"
#include "service/state/tables.h"
#include "service/store/record_file.h"

namespace coord::service {

struct BackupLabel {
  ClusterId cluster;
  std::uint64_t id = 0;
  std::uint64_t saved_ms = 0;

  friend bool operator==(const BackupLabel&, const BackupLabel&) = default;
};

struct BackupSummary {
  BackupLabel label;
  raft::LogId position;  // the last entry that the backup includes
  Revision revision;
  Revision compacted;
  std::uint64_t epoch = 0;
  std::uint16_t level = 1;       // the feature level in force
  std::uint64_t changed_ms = 0;  // time of the last key change, since 1970; zero: unknown
  std::uint64_t keys = 0;
  std::uint64_t bytes = 0;  // of the file
};

// A label for a backup of that cluster, taken now.
BackupLabel new_label(ClusterId cluster);
// What must follow a snapshot to make it a backup.
std::string label_text(const BackupLabel& label);

// A backup that is read once, from its start.
struct BackupSource {
  ByteSource read;
  std::string name;        // for errors
  bool is_padded = false;  // other bytes follow the label, as on a block device
};

// Reads and verifies the whole backup. Errors: kCorrupt, kUnsupported, kIo. `visit` receives the
// records up to the first that this version cannot decode, and must discard them if there is an
// error.
using VisitRecord = std::function<void(Table table, std::string_view key, std::string_view value)>;
Result<BackupSummary> read_backup(const BackupSource& source, const VisitRecord& visit = {});

}  // namespace coord::service
