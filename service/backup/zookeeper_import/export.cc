// The format is in formats.h. The snapshot ends with its first seal, as before ZooKeeper 3.6: later
// versions accept that whether their digests are on or off.
#include "service/backup/zookeeper_import/export.h"

#include <fmt/ranges.h>

#include <algorithm>
#include <functional>
#include <map>

#include "schema/tree.h"
#include "service/backup/import.h"
#include "service/backup/zookeeper_import/formats.h"
#include "service/backup/zookeeper_import/remarks.h"
#include "service/state/access/access_control.h"
#include "service/state/state.h"
#include "service/state/tree/nodes.h"
#include "service/store/database.h"

namespace coord::service::zookeeper {

namespace {

class TreeExporter final {
 public:
  TreeExporter(Tables& tables, const ByteSink& sink)
      : tables_(tables), state_(tables, observer_), sink_(sink) {}

  Result<ExportReport> run(ExportOptions options) {
    for (const auto at = tables_.seek(Table::kLeases, {}); at->valid(); at->next()) {
      const auto lease = read_record<LeaseRecord>(Table::kLeases, at->key(), at->value());
      if (!lease.password_hash.empty()) add_session(LeaseId(number_of_key(at->key())));
    }
    for_each_node(&TreeExporter::survey);
    std::vector<std::string> risks;
    risks_.append_to(risks);
    if (!risks.empty() && !options.force) {
      return make_error(ErrorCode::kUnsupported,
                        "the backup has {}. Change these nodes and save a new backup, or prepare "
                        "ZooKeeper for them and add --force",
                        fmt::join(risks, "; and "));
    }
    write_header();
    for_each_node(&TreeExporter::write_node);
    out_.string(kEndOfSection);
    flush();
    out_.int64(checksum_).string(kEndOfSection);
    flush();
    if (!status_) return status_.error();

    // ZooKeeper refuses a client that has seen a higher zxid. The whole epoch between covers the
    // revisions that followed the backup.
    const std::uint64_t last = state_.nodes().zxid_base() + state_.revision().value();
    report_.zxid = static_cast<std::int64_t>(((last >> 32) + 2) << 32);
    report_.file_name = fmt::format("snapshot.{:x}", report_.zxid);
    report_.sessions = sessions_.size();
    remarks_.append_to(report_.notes);
    return report_;
  }

 private:
  // Parents come before their children, as ZooKeeper requires: the table is in that order.
  void for_each_node(void (TreeExporter::*visit)(std::string_view, const NodeRecord&)) {
    // These may have no record.
    for (const auto path : kBuiltInPaths) (this->*visit)(path, state_.nodes().find(path).value());
    for (const auto at = tables_.seek(Table::kNodes, "/");
         status_ && at->valid() && at->key().starts_with('/'); at->next()) {
      std::string path(at->key());
      std::ranges::replace(path, '\0', '/');
      if (path.starts_with("//")) path.erase(0, 1);
      if (is_built_in(path)) continue;
      (this->*visit)(path, read_record<NodeRecord>(Table::kNodes, at->key(), at->value()));
    }
  }

  // Also for a session that its client cannot resume there: its nodes must outlast the client's
  // belief in them. And for one that has ended here, because only an expiry deletes the remaining
  // nodes on all servers of an ensemble.
  void add_session(LeaseId id) {
    const auto lease = state_.lease_without_locks(id);
    const milliseconds timeout = lease ? lease->ttl : kEndedSessionTimeout;
    sessions_[id] = static_cast<std::int32_t>(std::min<std::int64_t>(timeout.count(), INT32_MAX));
  }

  void survey(std::string_view path, const NodeRecord& node) {
    ++report_.nodes;
    if (!node.owner.is_zero()) add_session(node.owner);
    if (!node.acl.empty()) acls_.emplace(node.acl, std::ssize(acls_) + 1);
    if (node.ttl_ms != 0) {
      risks_.add("with a TTL, which ZooKeeper deletes unless it starts with extendedTypesEnabled",
                 path);
    }
    if (node.data_bytes >= limits::kMiB) remarks_.add("that need a higher jute.maxbuffer", path);
    const std::vector<AclEntry> acl = decode_acl(node.acl);
    if (std::ranges::contains(acl, "sasl", &AclEntry::scheme)) {
      remarks_.add("whose ACL has sasl, which in ZooKeeper matches only a login by SASL", path);
    }
    if (state_.access().enabled() && !is_built_in(path) &&
        std::ranges::contains(acl, "world", &AclEntry::scheme)) {
      risks_.add("whose ACL admits anyone, and which lose the protection of Coord's users", path);
    }
  }

  void write_header() {
    constexpr std::int64_t kDatabaseId = -1;
    out_.raw(kSnapshotFileStart).int64(kDatabaseId).count(sessions_.size());
    for (const auto& [id, timeout_ms] : sessions_) {
      out_.int64(static_cast<std::int64_t>(id.value())).int32(timeout_ms);
    }
    out_.count(acls_.size());
    for (const auto& [acl, id] : acls_) {
      const std::vector<AclEntry> entries = decode_acl(acl);
      out_.int64(id).count(entries.size());
      for (const AclEntry& entry : entries) {
        out_.int32(static_cast<std::int32_t>(entry.permissions));
        out_.string(entry.scheme).string(entry.id);
      }
    }
  }

  void write_node(std::string_view path, const NodeRecord& node) {
    const std::uint64_t owner = node.container     ? kContainerOwner
                                : node.ttl_ms != 0 ? kTtlOwner | node.ttl_ms
                                                   : node.owner.value();
    out_.string(path == kRootPath ? std::string_view() : path);
    out_.buffer(node.null_data ? std::nullopt : std::optional(state_.nodes().data(path, node)));
    out_.int64(node.acl.empty() ? kOpenAclId : acls_.find(node.acl)->second);
    out_.int64(node.czxid).int64(node.mzxid).int64(node.ctime_ms).int64(node.mtime_ms);
    out_.int32(node.version).int32(static_cast<std::int32_t>(node.creates)).int32(node.aversion);
    out_.int64(static_cast<std::int64_t>(owner)).int64(node.pzxid);
    if (bytes_.size() >= limits::kMiB) flush();
  }

  void flush() {
    checksum_ = adler_of(bytes_, checksum_);
    if (status_) status_ = sink_(bytes_);
    bytes_.clear();
  }

  const Tables& tables_;
  NoObserver observer_;
  const State state_;
  const ByteSink& sink_;
  std::map<LeaseId, std::int32_t> sessions_;               // their timeouts in ms
  std::map<std::string, std::int64_t, std::less<>> acls_;  // their ids; without the open one
  Remarks remarks_;
  Remarks risks_;  // of a loss or a leak
  ExportReport report_;

  std::string bytes_;  // not yet in the sink or the checksum
  JuteWriter out_{bytes_};
  std::int64_t checksum_ = adler_of("");
  Status status_;  // the sink's first error
};

}  // namespace

Result<ExportReport> export_tree(Tables& tables, const ByteSink& sink, ExportOptions options) try {
  return TreeExporter(tables, sink).run(options);
} catch (const DatabaseFailure& failure) {
  return failure.error;
}

}  // namespace coord::service::zookeeper
