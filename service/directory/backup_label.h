// The backup file format: a snapshot file (service/store/record_file.h) followed by a text label:
//
//   coord-backup 1
//   cluster 0123456789abcdef     the cluster that it was taken from
//   id 0123456789abcdef          random; a restored cluster's id is derived from it
//   saved 1767225600000          when it was taken, in ms since 1970
//   checksum 0123456789abcdef    of the lines above
//
// Every byte of the file is covered by a checksum. Any thread.
#pragma once

#include <cstdint>
#include <string>

#include "raft/base/result.h"
#include "raft/base/types.h"

namespace coord::service {

struct BackupLabel {
  ClusterId cluster;
  std::uint64_t id = 0;
  std::uint64_t saved_ms = 0;

  friend bool operator==(const BackupLabel&, const BackupLabel&) = default;
};

// A label for a backup of that cluster, taken now.
BackupLabel new_label(ClusterId cluster);
// What must follow a snapshot to make it a backup.
std::string label_text(const BackupLabel& label);
// `file` is for errors. With `is_padded`, other bytes may follow. Errors: kCorrupt, kUnsupported.
Result<BackupLabel> parse_label(const std::string& text, const std::string& file, bool is_padded);

}  // namespace coord::service
