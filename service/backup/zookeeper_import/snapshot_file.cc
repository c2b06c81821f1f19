// Reads a snapshot: see formats.h.
#include <algorithm>
#include <map>
#include <memory>
#include <utility>

#include "schema/tree.h"
#include "service/backup/zookeeper_import/formats.h"

namespace coord::service::zookeeper {

namespace {

void read_snapshot_nodes(JuteReader& in, SnapshotFile& snapshot) {
  std::map<std::int64_t, SharedAcl> acls = {{kOpenAclId, std::make_shared<const std::string>()}};
  for (std::size_t left = in.count(12); left > 0; --left) {
    const std::int64_t id = in.int64();
    acls[id] = read_shared_acl(in);
  }
  for (auto path = in.string(); in.ok() && path != kEndOfSection; path = in.string()) {
    SourceNode node{.data = std::optional<std::string>(in.buffer()),
                    .acl = acls[in.int64()],
                    .czxid = in.int64(),
                    .mzxid = in.int64(),
                    .ctime_ms = in.int64(),
                    .mtime_ms = in.int64(),
                    .version = in.int32(),
                    .creates = in.int32(),
                    .aversion = in.int32(),
                    .owner = static_cast<std::uint64_t>(in.int64()),
                    .pzxid = in.int64()};
    // The server sets that node without a transaction.
    if (path != kConfigPath) {
      snapshot.end_zxid = std::max({snapshot.end_zxid, node.czxid, node.mzxid, node.pzxid});
    }
    snapshot.tree.put(path.empty() ? kRootPath : path, std::move(node));
  }
}

Status read_seal(JuteReader& in, std::string_view file) {
  const std::int64_t computed = adler_of(file.substr(0, file.size() - in.rest().size()));
  const std::int64_t stored = in.int64();
  if (in.string() == kEndOfSection && stored == computed) return {};
  if (in.ok()) return make_error(ErrorCode::kCorrupt, "is damaged: its checksum is wrong");
  return make_error(ErrorCode::kCorrupt, "is cut short or damaged: it ends after {} bytes",
                    file.size());
}

}  // namespace

Result<SnapshotFile> read_snapshot_file(std::string_view bytes) {
  if (bytes.starts_with("\x1f\x8b")) {
    return make_error(ErrorCode::kUnsupported, "is compressed: unpack it with gunzip");
  }
  if (bytes.starts_with("\x82SNAPPY")) {
    return make_error(ErrorCode::kUnsupported,
                      "is compressed with Snappy: run ZooKeeper without "
                      "snapshot.compression.method until it has written another");
  }
  JuteReader in(bytes);
  if (!in.raw(kFileHeaderBytes).starts_with(kSnapshotFileStart) && in.ok()) {
    return make_error(ErrorCode::kCorrupt, "is damaged: it lacks the header of a snapshot");
  }
  SnapshotFile snapshot;
  for (std::size_t left = in.count(12); left > 0; --left) {
    const auto id = static_cast<std::uint64_t>(in.int64());
    snapshot.tree.sessions[id] = in.int32();
  }
  read_snapshot_nodes(in, snapshot);
  if (Status sealed = read_seal(in, bytes); !sealed) return sealed.error();
  if (in.rest().empty()) return snapshot;

  const std::int64_t zxid = in.int64();
  snapshot.end_zxid = std::max(snapshot.end_zxid, zxid);
  // With digests turned off, ZooKeeper 3.9 ends with only a zxid and its seal.
  if (constexpr std::size_t kSealBytes = 13; in.rest().size() != kSealBytes) {
    const std::int32_t version = in.int32();
    const std::int64_t digest = in.int64();
    if (version == kTreeDigestVersion && zxid != 0) snapshot.tree.digest = digest;
  }
  if (Status sealed = read_seal(in, bytes); !sealed) return sealed.error();
  return snapshot;
}

}  // namespace coord::service::zookeeper
