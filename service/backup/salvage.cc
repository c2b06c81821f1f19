#include "service/backup/salvage.h"

#include <capnp/message.h>
#include <fmt/format.h>

#include <algorithm>
#include <functional>
#include <map>
#include <set>
#include <utility>

#include "raft/base/printable.h"
#include "schema/model.h"
#include "schema/tree.h"
#include "service/state/access/accounts.h"
#include "service/state/keys/expiries.h"
#include "service/state/locks/job_records.h"
#include "service/state/records.h"
#include "service/state/tree/node_records.h"

namespace coord::service {

namespace {

// The inverse of node_record_key().
std::string path_of_record(std::string key) {
  key[key.find('\0')] = '/';
  return key.starts_with("//") ? key.substr(1) : key;
}

class Salvage {
 public:
  explicit Salvage(StateView& state) : state_(state) {}

  std::vector<std::string> run() && {
    const auto bytes = state_.get(Table::kMeta, kMetaKey);
    if (!bytes) {
      throw DatabaseFailure{make_error(ErrorCode::kCorrupt, "the record of the revision is lost")};
    }
    Meta meta = read_record<Meta>(Table::kMeta, kMetaKey, *bytes);
    list_gaps(Table::kMeta, "settings and other records of the cluster");
    list_gaps(Table::kKeys, "keys");
    list_gaps(Table::kLeases, "leases");
    list_gaps(Table::kAuth, "users, roles, tokens and revocations of logins");
    list_gaps(Table::kNodes, "nodes");
    drop_incomplete_keys();
    repair_tree();
    repair_locks_and_sessions(meta.level);
    meta.leases = repair_leases();
    if (is_damaged(Table::kAuth)) repair_accounts();
    drop_history();
    meta.compacted = meta.revision;
    store(Table::kMeta, kMetaKey, meta);
    return std::move(losses_);
  }

 private:
  using Text = const std::string&;

  bool is_damaged(Table table) const { return state_.damage(table).any(); }
  bool has(Table table, std::string_view key) const { return state_.get(table, key).has_value(); }
  template <class Record>
  void store(Table table, std::string_view key, const Record& record) {
    std::string bytes;
    encode(record, bytes);
    state_.put(table, key, bytes);
  }
  // Erases the records with that prefix for which `keep` returns false. It may write to any table.
  void filter(Table table, std::string_view prefix, const std::function<bool(Text, Text)>& keep) {
    for (std::string key(prefix);; key += '\0') {
      const auto at = state_.seek(table, key);
      if (!at->valid() || !at->key().starts_with(prefix)) return;
      key = at->key();
      if (!keep(key, std::string(at->value()))) state_.erase(table, key);
    }
  }
  void clear(Table table, std::string_view prefix = {}) {
    filter(table, prefix, [](Text, Text) { return false; });
  }
  // Returns false, for filter().
  bool drop(std::string_view kind, std::string_view name, std::string_view why) {
    losses_.push_back(fmt::format("the {} {}: {}", kind, quote(name), why));
    return false;
  }

  void list_gaps(Table table, std::string_view what) {
    const TableDamage& damage = state_.damage(table);
    const auto name = [table](Text key) {
      if (table == Table::kLeases) return std::to_string(number_of_key(key));
      return quote(table == Table::kNodes && key < kDueNodePrefix ? path_of_record(key) : key);
    };
    for (const TableDamage::Gap& gap : damage.gaps) {
      losses_.push_back(fmt::format("the {} between {} and {}: unreadable ({} in all)", what,
                                    gap.after.empty() ? "the start" : name(gap.after),
                                    gap.before ? name(*gap.before) : "the end",
                                    damage.records_lost));
    }
    if (!damage.anywhere) return;
    losses_.push_back(
        fmt::format("unknown changes of {}: any may be missing, or have an OLDER value", what));
  }

  void drop_incomplete_keys() {
    filter(Table::kKeys, {}, [&](Text key, Text bytes) {
      const auto record = read_record<KeyRecord>(Table::kKeys, key, bytes);
      if (record.deleted) return false;
      if (!record.value.is_inline() && !has(Table::kValues, ChangeKey(record.value.id()))) {
        return drop("key", key, "its value is damaged");
      }
      // A lost record in kMeta may be that of an ended lease whose keys were being deleted.
      const std::string lease = number_key(record.lease.value());
      const bool is_orphan =
          !record.lease.is_zero() && !has(Table::kLeases, lease) &&
          (state_.damage(Table::kLeases).affects(lease) || is_damaged(Table::kMeta));
      return !is_orphan || drop("key", key, "its lease is lost");
    });
  }

  void repair_tree() {
    TreeRecord totals;
    if (const auto bytes = state_.get(Table::kMeta, kTreeKey)) {
      totals.zxid_base = read_record<TreeRecord>(Table::kMeta, kTreeKey, *bytes).zxid_base;
    }
    clear(Table::kNodes, kDueNodePrefix);
    // By the path of each node that stays.
    std::map<std::string, std::uint32_t, std::less<>> children;
    for (const std::string_view path : kBuiltInPaths) {
      children.emplace(path, 0);
      if (path != kRootPath) ++children.find(parent_path(path))->second;
    }
    // A parent's record precedes those of its children.
    filter(Table::kNodes, {}, [&](Text key, Text bytes) {
      const std::string path = path_of_record(key);
      if (is_built_in(path)) return true;
      const auto node = read_record<NodeRecord>(Table::kNodes, key, bytes);
      const auto parent = children.find(parent_path(path));
      if (parent == children.end()) return drop("node", path, "its parent is lost");
      if (node.children == 0 && !has(Table::kKeys, node_key(path))) {
        return drop("node", path, "its key is lost");
      }
      ++parent->second;
      ++totals.nodes;
      if (!node.owner.is_zero()) ++totals.ephemerals;
      return children.emplace(path, 0).second;
    });
    filter(Table::kKeys, node_key(kRootPath), [&](Text key, Text) {
      return children.contains(node_path(key)) || drop("key", key, "its node is lost");
    });
    for (const auto& [path, count] : children) repair_node(path, count);
    if (totals != TreeRecord() || has(Table::kMeta, kTreeKey))
      store(Table::kMeta, kTreeKey, totals);
  }

  void repair_node(Text path, std::uint32_t children) {
    const std::string key = node_record_key(path);
    const auto bytes = state_.get(Table::kNodes, key);
    if (!bytes) {  // a built-in node
      if (path == kConfigPath || !state_.damage(Table::kNodes).affects(key)) return;
      drop("data and ACL of the node", path, "it is now open to everybody");
      state_.erase(Table::kKeys, node_key(path));
      return store(Table::kNodes, key, NodeRecord{.creates = children, .children = children});
    }
    const auto before = read_record<NodeRecord>(Table::kNodes, key, *bytes);
    NodeRecord node = before;
    node.children = children;
    if (node.data_bytes != 0 && !has(Table::kKeys, node_key(path))) {
      drop("data of the node", path, "the node stays, with null data");
      node.data_bytes = 0;
      node.null_data = true;
    }
    if (node != before) store(Table::kNodes, key, node);
    if (const auto due = node.due_ms()) state_.put(Table::kNodes, due_node_key(*due, path), {});
  }

  void repair_locks_and_sessions(std::uint16_t level) {
    const bool lacks_leases = is_damaged(Table::kLeases) || is_damaged(Table::kMeta);
    if (lacks_leases || is_damaged(Table::kSessions)) {
      clear(Table::kSessions);
      losses_.emplace_back("the replies that sessions keep for retries");
    }
    if (!lacks_leases && !is_damaged(Table::kLocks) && !is_damaged(Table::kLeaseKeys)) return;
    losses_.emplace_back(
        "all holders and waiters of locks and elections, and the workers of groups");
    const bool keeps_jobs = !is_damaged(Table::kLocks);
    if (!keeps_jobs && level >= kJobsLevel) {
      losses_.emplace_back("all jobs: their runs that were done can run again");
    }
    filter(Table::kLocks, {},
           [&](Text key, Text bytes) { return keeps_jobs && keep_job_record(key, bytes); });
    clear(Table::kKeys, kLockMirrorPrefix);
    clear(Table::kKeys, kElectionMirrorPrefix);
    clear(Table::kKeys, kGroupMirrorPrefix);
    filter(Table::kLeaseKeys, {}, [](Text key, Text) { return attaches_key(key); });
  }

  // An attempt is lost with its lock.
  bool keep_job_record(Text key, Text bytes) {
    if (key.front() == kJobSpace) {
      auto job = read_record<JobRecord>(Table::kLocks, key, bytes);
      if (std::exchange(job.running, false)) ++job.failures;
      store(Table::kLocks, key, job);
    } else if (key.front() == kRunSpace) {
      auto run = read_record<RunRecord>(Table::kLocks, key, bytes);
      if (std::exchange(run.outcome, JobRun::Outcome::kLost) == JobRun::Outcome::kRunning) {
        store(Table::kLocks, key, run);
      }
    }
    return key.front() >= kJobSpace;
  }

  static LeaseId lease_of(Text holding) {
    return LeaseId(number_of_key(holding.substr(0, sizeof(std::uint64_t))));
  }
  static bool attaches_key(Text holding) {
    return holding.starts_with(holding_key(lease_of(holding), HoldingKind::kKey, {}));
  }

  // Returns the number of leases.
  std::uint64_t repair_leases() {
    clear(Table::kLeaseKeys, kExpiryPrefix);
    filter(Table::kKeys, {}, [&](Text key, Text bytes) {
      const auto record = read_record<KeyRecord>(Table::kKeys, key, bytes);
      if (record.expires_ms != 0)
        state_.put(Table::kLeaseKeys, expiry_key(record.expires_ms, key), {});
      const LeaseId lease = record.lease;
      if (lease.is_zero() || (is_reserved(key) && !is_node_key(key))) return true;
      const std::string holding = holding_key(lease, HoldingKind::kKey, key);
      if (state_.damage(Table::kLeaseKeys).affects(holding)) {
        state_.put(Table::kLeaseKeys, holding, {});
      }
      return true;
    });
    std::map<LeaseId, std::uint64_t> attached;
    filter(Table::kLeaseKeys, {}, [&](Text holding, Text) {
      if (!attaches_key(holding)) return true;
      const std::string_view key = holding_name(holding);
      const auto bytes = state_.get(Table::kKeys, key);
      const LeaseId lease = lease_of(holding);
      if (!bytes || read_record<KeyRecord>(Table::kKeys, key, *bytes).lease != lease) return false;
      ++attached[lease];
      return true;
    });
    std::uint64_t count = 0;
    filter(Table::kLeases, {}, [&](Text key, Text bytes) {
      auto lease = read_record<LeaseRecord>(Table::kLeases, key, bytes);
      lease.attached_keys = attached[LeaseId(number_of_key(key))];
      store(Table::kLeases, key, lease);
      ++count;
      return true;
    });
    return count;
  }

  void repair_accounts() {
    filter(Table::kAuth, kUserPrefix, [&](Text key, Text bytes) {
      UserRecord user;
      const auto exists = [&](Text role) {
        return role == kAdminRole || has(Table::kAuth, std::string(kRolePrefix) + role);
      };
      return (decode_user(bytes, user) && std::ranges::all_of(user.roles, exists)) ||
             drop("user", key.substr(kUserPrefix.size()), "one of its roles is lost");
    });
    const bool was_on = has(Table::kAuth, kEnabledKey);
    if (!was_on && !state_.damage(Table::kAuth).affects(kEnabledKey)) return;
    state_.erase(Table::kAuth, kEnabledKey);
    Digest unused(0);
    TableWriter writer(state_, unused);
    capnp::MallocMessageBuilder message;
    auto change = message.initRoot<schema::AuthChange>();
    change.setEnable();
    if (!Accounts(writer).apply(change, state_.applied().index).ok()) {
      state_.erase(Table::kAuth, kDisabledKey);
      state_.put(Table::kMeta, kAdminLostKey, "1");
      losses_.emplace_back(
          "ACCESS CONTROL, if it was on: no administrator is left. The restored members serve no "
          "client until first-admin has turned it on");
    } else if (!was_on) {
      losses_.emplace_back("the record of whether access control was on: it is on");
    }
  }

  void drop_history() {
    for (const Table queue : kQueues) state_.erase_before(queue, "\xff");
    clear(Table::kTombstones);
    std::set<ChangeId> current;
    for (const auto at = state_.seek(Table::kKeys, {}); at->valid(); at->next()) {
      current.insert(read_record<KeyRecord>(Table::kKeys, at->key(), at->value()).value.id());
    }
    filter(Table::kValues, {}, [&](Text key, Text) { return current.contains(change_id(key)); });
  }

  StateView& state_;
  std::vector<std::string> losses_;
};

}  // namespace

std::vector<std::string> salvage(StateView& state) {
  return Salvage(state).run();
}

}  // namespace coord::service
