// Checks that Coord can hold ZooKeeper's tree, and writes it as the backup of a cluster that has
// never run: every key is at revision 1, and every session is a lease.
#include <fmt/format.h>
#include <openssl/sha.h>

#include <algorithm>
#include <array>
#include <map>
#include <utility>

#include "raft/base/printable.h"
#include "service/backup/import.h"
#include "service/state/tree/acl.h"
#include "service/state/tree/node_records.h"
#include "service/zookeeper_import/import.h"
#include "service/zookeeper_import/source_tree.h"

namespace coord::service::zookeeper {

namespace {

// The highest value of zookeeper-max-packet-bytes.
constexpr std::size_t kImportedDataBytesMax = 7 * limits::kMiB;
// Leaves room for all revisions.
constexpr std::int64_t kImportedZxidMax = INT64_MAX - 2 * std::int64_t{limits::kRevisionMax};

// ZooKeeper stores no password. It takes 16 bytes from java.util.Random, seeded from the id.
std::string imported_password_hash(std::uint64_t session) {
  constexpr std::uint64_t kMultiplier = 0x5deece66d;
  std::uint64_t state = session ^ 0xb3415c00 ^ kMultiplier;
  std::array<unsigned char, 16> password{};
  for (std::size_t i = 0; i < password.size(); ++i) {
    if (i % 4 == 0) state = state * kMultiplier + 11;
    password[i] = static_cast<unsigned char>(state >> (16 + 8 * (i % 4)));
  }
  std::string hash(kPasswordHashBytes, '\0');
  ::SHA256(password.data(), password.size(), reinterpret_cast<unsigned char*>(hash.data()));
  return hash;
}

// Keeps records in the order of a backup. The import erases none, and seeks only at its start.
class BackupRecords final : public NoTables {
 public:
  std::optional<std::string_view> get(Table table, std::string_view key) const override {
    const auto found = records_.find({table, std::string(key)});
    if (found == records_.end()) return std::nullopt;
    return found->second;
  }
  void put(Table table, std::string_view key, std::string_view value) override {
    records_[{table, std::string(key)}] = value;
  }

  Status write(raft::LogId position, const ByteSink& sink) const {
    auto file = RecordFileWriter::create(
        sink, {.kind = RecordFileHeader::Kind::kSnapshot, .position = position, .base = {}});
    if (!file) return file.error();
    for (const auto& [place, value] : records_) {
      if (Status written = file->put(place.first, place.second, value); !written) return written;
    }
    if (const auto finished = file->finish(); !finished) return finished.error();
    return sink(label_text(new_label(ClusterId())));
  }

 private:
  std::map<std::pair<Table, std::string>, std::string> records_;
};

Status check_source_node(std::string_view path, const SourceNode& node) {
  if (node.acl == nullptr) {
    return make_error(ErrorCode::kCorrupt, "the files lack the ACL of {}", printable(path));
  }
  const auto too_large = [path](std::string_view what, std::size_t limit) {
    return make_error(ErrorCode::kUnsupported,
                      "the {} of {} has more than {} bytes: change that in ZooKeeper first", what,
                      printable(path), limit);
  };
  if (path.size() > limits::kNodePathBytesMax) return too_large("path", limits::kNodePathBytesMax);
  if (node.acl->size() > limits::kAclBytesMax) return too_large("ACL", limits::kAclBytesMax);
  if (node.data && node.data->size() > kImportedDataBytesMax) {
    return too_large("data", kImportedDataBytesMax);
  }
  return {};
}

class TreeConverter final {
 public:
  TreeConverter(SourceTree& tree, ImportReport& report) : tree_(tree), report_(report) {}

  Status write(const ByteSink& sink) {
    if (report_.zxid > kImportedZxidMax) {
      return make_error(ErrorCode::kUnsupported, "the zxid {:#x} is too high", report_.zxid);
    }
    if (Status counted = count_children(); !counted) return counted;
    for (const auto& [id, timeout_ms] : tree_.sessions) {
      if (id == 0 || timeout_ms <= 0) {
        return make_error(ErrorCode::kCorrupt, "the session {:#x} is invalid", id);
      }
      add_lease(LeaseId(id), milliseconds(timeout_ms), imported_password_hash(id));
    }
    // Clients would take its data for the list of servers.
    if (SourceNode* const config = tree_.find(kConfigPath)) config->data.emplace();
    // Frees each node, so that the tree is not in memory twice.
    for (auto at = tree_.nodes.begin(); at != tree_.nodes.end(); at = tree_.nodes.erase(at)) {
      if (Status added = add_node(at->first, at->second); !added) return added;
    }
    report_.nodes = totals_.nodes + kBuiltInPaths.size();
    report_.sessions = tree_.sessions.size();
    for (const auto& [what, nodes] : remarks_) {
      report_.notes.push_back(
          fmt::format("nodes {}: {}, such as {}", what, nodes.count, printable(nodes.first)));
    }
    return records_.write(add_meta(), sink);
  }

 private:
  struct Remark {
    std::uint64_t count = 0;
    std::string first;
  };

  Status count_children() {
    for (const auto& [path, node] : tree_.nodes) {
      if (!is_valid_path(path) || tree_.find(parent_path(path)) == nullptr) {
        return make_error(ErrorCode::kCorrupt, "the node {} has an invalid path or no parent",
                          printable(path));
      }
      if (!is_built_in(path)) ++children_[std::string(parent_path(path))];
    }
    // These exist here even if the files lack them.
    for (const std::string_view path : kBuiltInPaths) {
      if (path != kRootPath) ++children_[std::string(parent_path(path))];
    }
    return {};
  }

  void add_lease(LeaseId id, milliseconds ttl, std::string password_hash) {
    LeaseRecord lease;
    lease.id = id;
    lease.ttl = ttl;
    lease.session = true;
    lease.name = "zookeeper";
    lease.password_hash = std::move(password_hash);
    leases_.add(lease);
  }

  Status add_node(const std::string& path, const SourceNode& node) {
    if (Status fits = check_source_node(path, node); !fits) return fits;
    const std::string_view data = node.data ? *node.data : std::string_view();
    const auto children = children_.find(path);
    NodeRecord record{.czxid = node.czxid,
                      .mzxid = node.mzxid,
                      .pzxid = node.pzxid,
                      .ctime_ms = node.ctime_ms,
                      .mtime_ms = node.mtime_ms,
                      .version = node.version,
                      .aversion = node.aversion,
                      .creates = static_cast<std::uint32_t>(node.creates),
                      .children = children == children_.end() ? 0 : children->second,
                      .data_bytes = static_cast<std::uint32_t>(data.size()),
                      .null_data = !node.data,
                      .acl = *node.acl};
    if (node.owner != 0) {
      set_owner(path, node.owner, record);
      if (is_built_in(path) || (!record.owner.is_zero() && record.children != 0)) {
        return make_error(ErrorCode::kCorrupt, "the node {} cannot be ephemeral", printable(path));
      }
    }
    note_differences(path, record);
    store_node(writer_, path, record);
    if (!is_built_in(path)) ++totals_.nodes;
    if (is_built_in(path) && data.empty()) return {};
    keys_.load(next_, node_key(path),
               {.create_revision = next_.revision,
                .modified = next_,
                .version = 1,
                .lease = record.owner,
                .value = data});
    ++next_.number;
    return {};
  }

  void set_owner(std::string_view path, std::uint64_t owner, NodeRecord& record) {
    // The id of a session starts with that of its server, and so may look like a TTL.
    if (!tree_.sessions.contains(owner)) {
      record.container = owner == kContainerOwner;
      if ((owner & ~limits::kNodeTtlMsMax) == kTtlOwner) record.ttl_ms = owner - kTtlOwner;
      if (record.container || record.ttl_ms != 0) return;
      // ZooKeeper deletes such a node when it starts. An expiry also notifies the watchers.
      remark("of ended sessions, which will be deleted", path);
      if (!leases_.exists(LeaseId(owner))) add_lease(LeaseId(owner), milliseconds(1000), {});
    }
    record.owner = LeaseId(owner);
    ++totals_.ephemerals;
  }

  void note_differences(std::string_view path, const NodeRecord& record) {
    const auto is_served = [](const AclEntry& entry) {
      // ZooKeeper's other digestAlg give longer hashes.
      constexpr std::size_t kSha1Base64Bytes = 28;
      if (entry.scheme == "digest") {
        return entry.id.substr(entry.id.find(':') + 1).size() <= kSha1Base64Bytes;
      }
      return entry.scheme == "world" || entry.scheme == "x509" ||
             (entry.scheme == "ip" && entry.id.find(':') == std::string_view::npos);
    };
    if (!std::ranges::all_of(decode_acl(record.acl), is_served)) {
      remark(
          "whose ACL has sasl, IPv6, a custom scheme or a digest other than SHA-1, which matches "
          "nobody here",
          path);
    }
    if (path.starts_with("/zookeeper/quota/") && path.ends_with("/zookeeper_limits")) {
      remark("that set a quota, which Coord ignores", path);
    }
    if (record.data_bytes >= limits::kMiB) {
      remark("that need a higher zookeeper-max-packet-bytes", path);
    }
  }

  void remark(std::string_view what, std::string_view path) {
    if (Remark& nodes = remarks_[what]; nodes.count++ == 0) nodes.first = path;
  }

  // Returns the state's position.
  raft::LogId add_meta() {
    const auto add = [this](std::string_view key, const auto& record) {
      std::string bytes;
      encode(record, bytes);
      records_.put(Table::kMeta, key, bytes);
    };
    // As after an election, new zxids exceed all old ones.
    totals_.zxid_base = static_cast<std::uint64_t>((report_.zxid >> 32) + 1) << 32;
    add(kTreeKey, totals_);
    // As at level 1, the keys have no times. The record also makes a restore keep the passwords.
    add(kRestoredKey, RestoredRecord{.level = 1});
    const Meta meta{.applied = {Term(1), Index(1)},
                    .revision = next_.revision,
                    .compacted = next_.revision,
                    .leases = leases_.count(),
                    .level = origin_.level};
    add(kMetaKey, meta);
    return meta.applied;
  }

  SourceTree& tree_;
  ImportReport& report_;
  std::map<std::string, std::uint32_t> children_;  // of the nodes that have any
  std::map<std::string_view, Remark> remarks_;     // by a string literal
  TreeRecord totals_;
  ChangeId next_{Revision(1), 0};  // of the next key

  BackupRecords records_;
  Digest unused_digest_{0};  // the cluster's first command restarts it
  TableWriter writer_{records_, unused_digest_};
  LeaseTable leases_{writer_, Meta()};
  NoObserver observer_;
  const Origin origin_{.level = kTreeLevel};
  Keyspace keys_{writer_, leases_, observer_, origin_, Meta{.compacted = Revision::max()}};
};

}  // namespace

Status write_as_backup(SourceTree tree, const ByteSink& sink, ImportReport& report) {
  return TreeConverter(tree, report).write(sink);
}

}  // namespace coord::service::zookeeper
