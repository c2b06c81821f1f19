// Writes ZooKeeper's files, as service/backup/zookeeper_import/formats.h describes them.
#pragma once

#include <string>
#include <vector>

#include "service/backup/zookeeper_import/formats.h"
#include "service/backup/zookeeper_import/import.h"

namespace coord::service::zookeeper {

struct JuteRaw {
  std::string_view bytes;
};

// Encodes each field by its type.
template <class... Fields>
std::string jute_of(const Fields&... fields) {
  std::string bytes;
  struct {
    JuteWriter out;
    void operator()(bool field) { out.boolean(field); }
    void operator()(std::int32_t field) { out.int32(field); }
    void operator()(std::int64_t field) { out.int64(field); }
    void operator()(std::uint64_t field) { out.int64(static_cast<std::int64_t>(field)); }
    void operator()(const char* field) { out.string(field); }
    void operator()(std::optional<std::string_view> field) { out.buffer(field); }
    void operator()(JuteRaw field) { out.raw(field.bytes); }
  } write{JuteWriter(bytes)};
  (write(fields), ...);
  return bytes;
}

inline std::string snapshot_node(const std::string& path, const SourceNode& node = {},
                                 std::int64_t acl = -1) {
  return jute_of(path == "/" ? "" : path, node.data, acl, node.czxid, node.mzxid, node.ctime_ms,
                 node.mtime_ms, node.version, node.creates, node.aversion, node.owner, node.pzxid);
}

inline std::string with_seal(const std::string& bytes) {
  return bytes + jute_of(adler_of(bytes), "/");
}

// `contents` are the sessions, the ACLs and the nodes.
inline std::string snapshot_with(std::string_view contents) {
  return with_seal(jute_of(JuteRaw{kSnapshotFileStart}, 0L, JuteRaw{contents}, "/"));
}

// By the session 7, at a time equal to the zxid.
inline std::string logged(std::int64_t zxid, std::int32_t type, std::string_view body) {
  return jute_of(7L, 0, zxid, zxid, type, JuteRaw{body});
}

// The start of the body of each kind of create.
inline std::string new_node(const std::string& path, const std::string& data = "") {
  return jute_of(path, data, 1, 31, "world", "anyone");
}

inline constexpr std::size_t kLogPaddingBytes = 300;

inline std::string log_with(const std::vector<std::string>& transactions) {
  std::string bytes = jute_of(JuteRaw{kLogFileStart}, 0L);
  for (const auto& each : transactions) bytes += jute_of(adler_of(each), each) + kEndOfRecord;
  return bytes.append(kLogPaddingBytes, '\0');
}

inline DataFiles files_of(const std::string& snapshot, const std::string& log,
                          std::int64_t snapshot_zxid = 0) {
  DataFiles files;
  files.snapshots.emplace(snapshot_zxid,
                          DataFile{"snapshot", [snapshot] { return FileContents{snapshot}; }});
  files.logs.emplace(1, DataFile{"log", [log] { return FileContents{log}; }});
  return files;
}

}  // namespace coord::service::zookeeper
