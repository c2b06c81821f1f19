#include "service/backup/zookeeper_import/source_tree.h"

#include <zlib.h>

#include <algorithm>
#include <vector>

#include "schema/tree.h"
#include "service/state/tree/acl.h"

namespace coord::service::zookeeper {

namespace {

enum class PathCharset : std::uint8_t { kUtf8, kAscii };

// The sum of each node's CRC-32.
std::int64_t compute_digest(const SourceTree& tree, PathCharset charset) {
  const std::string excluded = descendants_prefix(kSystemPath);
  std::int64_t sum = 0;
  std::string bytes;
  for (const auto& [path, node] : tree.nodes) {
    if (path.starts_with(excluded)) continue;
    bytes = path == kRootPath ? std::string_view() : path;
    if (charset == PathCharset::kAscii) {
      std::erase_if(bytes, [](char c) { return (c & 0xc0) == 0x80; });
      for (char& c : bytes) c = (c & 0x80) == 0 ? c : '?';
    }
    if (node.data) bytes += *node.data;
    JuteWriter out(bytes);
    out.int64(node.czxid).int64(node.mzxid).int64(node.pzxid);
    out.int64(node.ctime_ms).int64(node.mtime_ms);
    out.int32(node.version).int32(node.creates).int32(node.aversion);
    out.int64(static_cast<std::int64_t>(node.owner));
    sum += static_cast<std::int64_t>(
        ::crc32_z(0, reinterpret_cast<const Bytef*>(bytes.data()), bytes.size()));
  }
  return sum;
}

}  // namespace

SharedAcl read_shared_acl(JuteReader& in) {
  std::vector<AclEntry> entries(in.count(12));
  for (AclEntry& entry : entries) {
    entry = {static_cast<std::uint32_t>(in.int32()), in.string(), in.string()};
  }
  return std::make_shared<const std::string>(encode_acl(entries));
}

SourceNode* SourceTree::find(std::string_view path) {
  const auto found = nodes.find(path);
  return found == nodes.end() ? nullptr : &found->second;
}

void SourceTree::put(std::string_view path, SourceNode node) {
  SourceNode& place = nodes[std::string(path)];
  if (place.owner != 0) owned.erase({place.owner, std::string(path)});
  if (node.owner != 0) owned.emplace(node.owner, path);
  place = std::move(node);
}

void SourceTree::create(std::string_view path, SourceNode node, std::int32_t parent_creates) {
  SourceNode* const parent = find(parent_path(path));
  if (parent != nullptr && parent_creates > parent->creates) {
    parent->creates = parent_creates;
    parent->pzxid = node.czxid;
  }
  // If the snapshot has a later state of the node, the rest of the log leads there again.
  put(path, std::move(node));
}

void SourceTree::erase(std::string_view path, std::int64_t zxid) {
  if (SourceNode* const parent = find(parent_path(path))) {
    parent->pzxid = std::max(parent->pzxid, zxid);
  }
  const auto found = nodes.find(path);
  if (found == nodes.end()) return;
  owned.erase({found->second.owner, found->first});
  nodes.erase(found);
}

void SourceTree::close_session(std::uint64_t session, std::int64_t zxid) {
  sessions.erase(session);
  for (auto at = owned.lower_bound({session, ""}); at != owned.end() && at->first == session;) {
    const std::string path = (at++)->second;
    erase(path, zxid);
  }
}

// ZooKeeper hashes a path in the JVM's default charset, which is ASCII without a locale.
bool SourceTree::has_digest(std::int64_t expected) const {
  return compute_digest(*this, PathCharset::kUtf8) == expected ||
         compute_digest(*this, PathCharset::kAscii) == expected;
}

}  // namespace coord::service::zookeeper
