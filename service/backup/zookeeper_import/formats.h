// Readers of ZooKeeper's two kinds of file, which are encoded in jute. They take untrusted bytes.
//
//   header       magic, version int32 (2), database id int64
//   snapshot     header "ZKSN"; list of session int64, timeout int32; list of id int64, ACL; nodes;
//                the string "/"; seal. From 3.6: zxid int64, digest, seal. More may follow
//   node         path (empty for the root), then as SourceNode, with the ACL's id (-1: open)
//   seal         Adler-32 of all preceding bytes int64, the string "/"
//   log          header "ZKLG"; records; zeros, because the file is preallocated
//   record       Adler-32 of the transaction int64, the transaction as a buffer, the byte "B"
//   transaction  session int64, cxid int32, zxid int64, time int64, type int32, body; from 3.6
//                a digest, unless it is an error
//   digest       version int32, value int64
//
// The message of an error continues the file's name.
#pragma once

#include <zlib.h>

#include <cstdint>
#include <functional>
#include <string_view>

#include "raft/base/result.h"
#include "service/backup/zookeeper_import/source_tree.h"

namespace coord::service::zookeeper {

inline constexpr std::string_view kSnapshotFileStart{"ZKSN\0\0\0\2", 8};
inline constexpr std::string_view kLogFileStart{"ZKLG\0\0\0\2", 8};
inline constexpr std::size_t kFileHeaderBytes = 16;
inline constexpr char kEndOfRecord = 'B';
inline constexpr std::string_view kEndOfSection = "/";
inline constexpr std::int64_t kOpenAclId = -1;

// `so_far` is the checksum of any preceding bytes.
inline std::int64_t adler_of(std::string_view bytes, std::int64_t so_far = 1) {
  return static_cast<std::int64_t>(::adler32_z(
      static_cast<uLong>(so_far), reinterpret_cast<const Bytef*>(bytes.data()), bytes.size()));
}

struct SnapshotFile {
  SourceTree tree;
  std::int64_t end_zxid = 0;  // the highest of which it has a trace
};
Result<SnapshotFile> read_snapshot_file(std::string_view bytes);

struct LoggedTransaction {
  std::uint64_t session = 0;
  std::int64_t zxid = 0;
  std::int64_t time_ms = 0;
  std::int32_t type = 0;
  std::string_view body = {};  // with the digest
};

enum class LogEnd : std::uint8_t {
  kWhole,     // zeros follow the last record, unless it has outgrown them
  kTorn,      // the zeros begin within the last record, as after a crash
  kUnpadded,  // the file ends with a small record: it was cut, possibly by ZooKeeper
  kCut,       // the file ends within a record
};
Result<LogEnd> read_log_file(std::string_view bytes,
                             const std::function<Status(const LoggedTransaction&)>& visit);

// After an error, the tree must be discarded.
Status replay(const LoggedTransaction& transaction, SourceTree& tree);

}  // namespace coord::service::zookeeper
