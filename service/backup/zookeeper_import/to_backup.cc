// Checks that Coord can hold ZooKeeper's tree, and adds it to a state, by default an empty one. The
// result is the backup of a cluster that has never run, in which every session is a lease.
#include <fmt/format.h>
#include <openssl/sha.h>

#include <algorithm>
#include <array>
#include <map>
#include <optional>
#include <utility>
#include <vector>

#include "raft/base/printable.h"
#include "service/backup/import.h"
#include "service/backup/zookeeper_import/import.h"
#include "service/backup/zookeeper_import/principals.h"
#include "service/backup/zookeeper_import/remarks.h"
#include "service/backup/zookeeper_import/source_tree.h"
#include "service/state/access/access_control.h"
#include "service/state/tree/acl.h"
#include "service/state/tree/nodes.h"
#include "service/store/database.h"

namespace coord::service::zookeeper {

namespace {

// The highest value of zookeeper-max-packet-bytes.
constexpr std::size_t kImportedDataBytesMax = 7 * limits::kMiB;
// Leaves room for all revisions.
constexpr std::int64_t kImportedZxidMax = INT64_MAX - 2 * std::int64_t{limits::kRevisionMax};

// Of a backup that has only the tree.
constexpr raft::LogId kEmptyPosition{Term(1), Index(1)};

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
  TreeConverter(SourceTree& tree, const BaseState& base, ImportReport& report)
      : tree_(tree), base_(base), report_(report) {}

  Status run() {
    if (report_.zxid > kImportedZxidMax) {
      return make_error(ErrorCode::kUnsupported, "the zxid {:#x} is too high", report_.zxid);
    }
    if (Status counted = count_children(); !counted) return counted;
    if (Status vacant = check_no_tree(); !vacant) return vacant;
    if (Status distinct = check_lease_ids(); !distinct) return distinct;
    if (!base_restored_) clear_passwords();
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
      if (base_.spill) base_.spill();
    }
    report_.nodes = totals_.nodes + kBuiltInPaths.size();
    report_.sessions = tree_.sessions.size();
    remarks_.append_to(report_.notes);
    principals_.append_to(report_.notes);
    if (base_.tables.get(Table::kAuth, kEnabledKey)) {
      report_.notes.emplace_back("access control is on, so ZooKeeper's clients need a user");
    }
    add_meta();
    return {};
  }

 private:
  template <class Record>
  std::optional<Record> base_record(std::string_view key) const {
    const auto bytes = base_.tables.get(Table::kMeta, key);
    return bytes ? std::optional(read_record<Record>(Table::kMeta, key, *bytes)) : std::nullopt;
  }

  // The id of the first key's change, which must follow all others. Revisions that continue must
  // not advance, so the keys then join the last one.
  ChangeId first_change() const {
    if (!base_.continues) return {meta_.revision.next(), 0};
    ChangeId id{meta_.revision, 0};
    for (const auto at = base_.tables.seek(Table::kChanges, ChangeKey(id)); at->valid();
         at->next()) {
      id.number = change_id(at->key()).number + 1;
    }
    return id;
  }

  // A tree whose nodes were all deleted again is none.
  Status check_no_tree() const {
    const Nodes nodes(keys_);
    std::string found;
    for (const std::string_view path : kBuiltInPaths) {
      const NodeRecord node = nodes.find(path).value();
      if (node.data_bytes != 0 || (path != kConfigPath && !node.acl.empty())) {
        found = fmt::format("data or an ACL of {}", path);
      }
      nodes.visit_children(path, "", [&](std::string_view name) {
        const std::string child = descendants_prefix(path).append(name);
        if (!is_built_in(child)) found = "the node " + printable(child);
        return is_built_in(child);
      });
    }
    if (found.empty()) return {};
    return make_error(ErrorCode::kInUse,
                      "{} has a tree already, with {}, and two trees cannot be merged: delete the "
                      "nodes in that cluster, and save it again",
                      base_.name, found);
  }

  Status check_lease_ids() const {
    std::optional<std::uint64_t> taken;
    for (const auto& [id, timeout_ms] : tree_.sessions) {
      if (leases_.exists(LeaseId(id))) taken = id;
    }
    for (const auto& [owner, path] : tree_.owned) {
      if (leases_.exists(LeaseId(owner))) taken = owner;
    }
    if (!taken) return {};
    return make_error(ErrorCode::kInUse,
                      "ZooKeeper's session {0:#x} has the id of the lease {0:016x} in {1}: end one "
                      "of them at its source",
                      *taken, base_.name);
  }

  // A restore does this for a state that has run, but keeps the passwords of one that has not.
  void clear_passwords() {
    std::vector<LeaseId> sessions;
    for (const auto at = base_.tables.seek(Table::kLeases, {}); at->valid(); at->next()) {
      if (read_record<LeaseRecord>(Table::kLeases, at->key(), at->value()).password_hash.empty()) {
        continue;
      }
      sessions.emplace_back(number_of_key(at->key()));
    }
    for (const LeaseId id : sessions) {
      LeaseRecord lease = leases_.find(id).value();
      lease.password_hash.clear();
      leases_.update(lease);
    }
  }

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
    // ZooKeeper does not know a session's user. Without an owner, no user could resume it.
    if (base_.tables.get(Table::kAuth, kEnabledKey)) lease.owner = std::string(kAnyWriter);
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
    const ChangeId modified{needs_history_ ? next_.revision : Revision(1), next_.number};
    keys_.load(next_, node_key(path),
               {.create_revision = modified.revision,
                .modified = modified,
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
      if (!leases_.exists(LeaseId(owner))) add_lease(LeaseId(owner), kEndedSessionTimeout, {});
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
      return entry.scheme == "world" || entry.scheme == "x509" || entry.scheme == kUserScheme ||
             (entry.scheme == "ip" && !entry.id.contains(':'));
    };
    const std::vector<AclEntry> acl = decode_acl(record.acl);
    if (std::ranges::contains(acl, kUserScheme, &AclEntry::scheme)) {
      remark("whose ACL has sasl, which needs zookeeper-keytab or zookeeper-jaas-file", path);
    }
    for (const AclEntry& entry : acl) {
      if (entry.scheme == kUserScheme) principals_.add(entry.id);
    }
    if (!std::ranges::all_of(acl, is_served)) {
      remark(
          "whose ACL has IPv6, a custom scheme or a digest other than SHA-1, which matches "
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

  void remark(std::string_view what, std::string_view path) { remarks_.add(what, path); }

  void add_meta() {
    const auto add = [this](std::string_view key, const auto& record) {
      std::string bytes;
      encode(record, bytes);
      base_.tables.put(Table::kMeta, key, bytes);
    };
    // As after an election, new zxids exceed all old ones.
    totals_.zxid_base = std::max(Nodes(keys_).zxid_base(),
                                 static_cast<std::uint64_t>((report_.zxid >> 32) + 1) << 32);
    add(kTreeKey, totals_);
    // A state without times is raised from level 1, which starts its clocks. The record also makes
    // a restore keep the passwords.
    const std::uint16_t level = meta_.raised_ms == 0 ? 1 : meta_.level;
    add(kRestoredKey, RestoredRecord{.level = base_restored_ ? base_restored_->level : level,
                                     .skip = base_.continues ? kContinuingSkip : 0});
    meta_.revision = next_.revision;
    if (!base_.continues) meta_.compacted = meta_.revision;
    meta_.leases = leases_.count();
    meta_.change_bytes = keys_.change_bytes();
    meta_.level = std::max(meta_.level, kTreeLevel);
    add(kMetaKey, meta_);
  }

  SourceTree& tree_;
  const BaseState& base_;
  ImportReport& report_;
  std::map<std::string, std::uint32_t> children_;  // of the nodes that have any
  Remarks remarks_;
  Principals principals_;
  TreeRecord totals_;

  Meta meta_ = base_record<Meta>(kMetaKey).value_or(Meta{.applied = kEmptyPosition});
  const std::optional<RestoredRecord> base_restored_ = base_record<RestoredRecord>(kRestoredKey);
  // The keys are at revision 1, before the history, so that no watch must read past them. But a
  // history that was never compacted must have the change of every key.
  const bool needs_history_ = base_.continues && meta_.compacted <= Revision(1);
  ChangeId next_ = first_change();  // of the next key

  Digest unused_digest_{0};  // all members start from the same digest
  TableWriter writer_{base_.tables, unused_digest_};
  LeaseTable leases_{writer_, meta_};
  NoObserver observer_;
  const Origin origin_{.level = kTreeLevel};
  Keyspace keys_{writer_, leases_, observer_, origin_,
                 Meta{.compacted = needs_history_ ? meta_.compacted : Revision::max(),
                      .change_bytes = meta_.change_bytes}};
};

}  // namespace

Status write_as_backup(SourceTree tree, const ByteSink& sink, ImportReport& report) {
  BackupRecords records;
  const Status added = add_to_state(std::move(tree), {.tables = records}, report);
  return added ? records.write(kEmptyPosition, sink) : added;
}

Status add_to_state(SourceTree tree, const BaseState& base, ImportReport& report) try {
  return TreeConverter(tree, base, report).run();
} catch (const DatabaseFailure& failure) {
  return failure.error;
}

}  // namespace coord::service::zookeeper
