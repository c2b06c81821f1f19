// The order of the checks in each operation decides its error, and so is part of the protocol.
#include "service/state/tree/tree_writer.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "service/state/command_reader.h"

namespace coord::service {

namespace {

// What TreeOperation.flags say, apart from is_sequential().
enum class NodeKind : std::uint8_t { kPlain, kEphemeral, kContainer, kTimed };

// Nothing for unknown flags, or a TTL that does not go with them.
std::optional<NodeKind> node_kind(std::int32_t flags, std::int64_t ttl_ms) {
  if (flags == 5 || flags == 6) {
    const bool in_range = ttl_ms > 0 && static_cast<std::uint64_t>(ttl_ms) <= limits::kNodeTtlMsMax;
    return in_range ? std::optional(NodeKind::kTimed) : std::nullopt;
  }
  if (flags < 0 || flags > 4 || ttl_ms >= 0) return std::nullopt;
  if (flags == 4) return NodeKind::kContainer;
  return flags % 2 == 1 ? NodeKind::kEphemeral : NodeKind::kPlain;
}

bool names_a_parent(std::string_view path) {
  return path.contains('/') && !path.contains('\0');
}

constexpr std::int32_t kAnyNodeVersion = -1;

bool has_version(std::int32_t version, schema::TreeOperation::Reader operation) {
  return operation.getVersion() == kAnyNodeVersion || operation.getVersion() == version;
}

// Wraps around, and skips the version that a client cannot ask for.
std::int32_t next_node_version(std::int32_t version) {
  const auto next = static_cast<std::int32_t>(static_cast<std::uint32_t>(version) + 1);
  return next == kAnyNodeVersion ? 0 : next;
}

}  // namespace

TreeWriter::TreeWriter(const Parts& parts)
    : parts_(parts),
      zxid_(
          static_cast<std::int64_t>(parts.keys.next_revision().value() + parts.nodes.zxid_base())),
      totals_(parts.nodes.totals_) {}

Result<TreeResult> TreeWriter::write(const Request& request) {
  const std::uint32_t count = request.operations.size();
  if (count > limits::kTreeOperationsMax) {
    return make_error(ErrorCode::kTooManyOperations, "the write has {} operations, {} are allowed",
                      count, limits::kTreeOperationsMax);
  }
  TreeResult result;
  result.results.resize(count);
  events_.reserve(2 * count);
  for (std::uint32_t i = 0; i < count; ++i) {
    const Result<NodeError> error = run(request, request.operations[i], result.results[i]);
    if (!error.ok()) return error.error();
    if (*error != NodeError::NONE) return TreeResult{.error = *error, .failed = i};
    // A single delete must succeed even on a full disk.
    if (count == 1) break;
    if (Status status = parts_.keys.check_atomic_bytes(bytes_); !status.ok()) return status.error();
  }
  write_keys();
  finish();
  return result;
}

Result<NodeError> TreeWriter::run(const Request& request, Operation operation, NodeResult& result) {
  switch (operation.getKind()) {
    case schema::TreeOperation::Kind::CREATE:
      return create(request, operation, result);
    case schema::TreeOperation::Kind::DELETE:
      return erase(request, operation);
    case schema::TreeOperation::Kind::SET_DATA:
      return set_data(request, operation, result);
    case schema::TreeOperation::Kind::SET_ACL:
      return set_acl(request, operation, result);
    case schema::TreeOperation::Kind::CHECK:
      return check(request, operation);
  }
  return unsupported("operation on a node");
}

NodeError TreeWriter::create(const Request& request, Operation operation, NodeResult& result) {
  std::string_view path = to_view(operation.getPath());
  const auto kind = node_kind(operation.getFlags(), operation.getTtlMs());
  if (!kind || !names_a_parent(path)) return NodeError::BAD_ARGUMENTS;
  auto acl = resolve_acl(operation.getAcl(), request.caller);
  if (!acl) return NodeError::INVALID_ACL;
  Entry& parent = entry(parent_path(path));
  const NodeError access = check_access(request, parent, NodePermission::kCreate);
  if (access != NodeError::NONE) return access;
  std::string numbered;
  if (is_sequential(operation.getFlags())) {
    result.suffix = fmt::format("{:010}", static_cast<std::int32_t>(parent.node->creates));
    path = numbered.append(path).append(result.suffix);
  }
  if (path.size() > limits::kNodePathBytesMax || !is_valid_path(path)) {
    return NodeError::BAD_ARGUMENTS;
  }
  Entry& child = entry(path);
  if (child.node) return NodeError::NODE_EXISTS;
  if (!parent.node->owner.is_zero()) return NodeError::NO_CHILDREN_FOR_EPHEMERALS;

  child.node = NodeRecord{
      .czxid = zxid_,
      .pzxid = zxid_,
      .ctime_ms = static_cast<std::int64_t>(request.time_ms),
      .owner = kind == NodeKind::kEphemeral ? request.session : LeaseId(),
      .container = kind == NodeKind::kContainer,
      .ttl_ms = kind == NodeKind::kTimed ? static_cast<std::uint64_t>(operation.getTtlMs()) : 0,
      .acl = keep_acl(std::move(*acl))};
  assign_data(request, operation, child);
  ++totals_.nodes;
  if (kind == NodeKind::kEphemeral) ++totals_.ephemerals;
  ++parent.node->creates;
  ++parent.node->children;
  events_.push_back({NodeEventType::kCreated, child.path, child.node->acl});
  note_children_changed(parent);
  result.stat = child.node->stat();
  return NodeError::NONE;
}

NodeError TreeWriter::erase(const Request& request, Operation operation) {
  const std::string_view path = to_view(operation.getPath());
  if (!names_a_parent(path) || is_built_in(path)) return NodeError::BAD_ARGUMENTS;
  const NodeError access = check_access(request, entry(parent_path(path)), NodePermission::kDelete);
  if (access != NodeError::NONE) return access;
  Entry& at = entry(path);
  if (!at.node) return NodeError::NO_NODE;
  if (!has_version(at.node->version, operation)) return NodeError::BAD_VERSION;
  if (at.node->children != 0) return NodeError::NOT_EMPTY;
  remove(at);
  return NodeError::NONE;
}

NodeError TreeWriter::set_data(const Request& request, Operation operation, NodeResult& result) {
  const std::string_view path = to_view(operation.getPath());
  if (!is_valid_path(path)) return NodeError::BAD_ARGUMENTS;
  // Also for an administrator: clients would replace their list of servers with its data.
  if (path == kConfigPath) return NodeError::NO_AUTH;
  Entry& at = entry(path);
  const NodeError access = check_access(request, at, NodePermission::kWrite);
  if (access != NodeError::NONE) return access;
  if (!has_version(at.node->version, operation)) return NodeError::BAD_VERSION;
  at.node->version = next_node_version(at.node->version);
  assign_data(request, operation, at);
  events_.push_back({NodeEventType::kDataChanged, at.path, at.node->acl});
  result.stat = at.node->stat();
  return NodeError::NONE;
}

NodeError TreeWriter::set_acl(const Request& request, Operation operation, NodeResult& result) {
  const std::string_view path = to_view(operation.getPath());
  if (!is_valid_path(path)) return NodeError::BAD_ARGUMENTS;
  auto acl = resolve_acl(operation.getAcl(), request.caller);
  if (!acl) return NodeError::INVALID_ACL;
  Entry& at = entry(path);
  const NodeError access = check_access(request, at, NodePermission::kAdmin);
  if (access != NodeError::NONE) return access;
  if (!has_version(at.node->aversion, operation)) return NodeError::BAD_VERSION;
  at.node->aversion = next_node_version(at.node->aversion);
  at.node->acl = keep_acl(std::move(*acl));
  at.changed = true;
  result.stat = at.node->stat();
  return NodeError::NONE;
}

NodeError TreeWriter::check(const Request& request, Operation operation) {
  const std::string_view path = to_view(operation.getPath());
  if (!is_valid_path(path)) return NodeError::BAD_ARGUMENTS;
  const Entry& at = entry(path);
  const NodeError access = check_access(request, at, NodePermission::kRead);
  if (access != NodeError::NONE) return access;
  return has_version(at.node->version, operation) ? NodeError::NONE : NodeError::BAD_VERSION;
}

void TreeWriter::sweep(std::uint64_t time_ms) {
  // Nothing is written before write_keys(), so the cursor stays valid.
  std::size_t swept = 0;
  for (const auto at = parts_.keys.tables().seek(Table::kNodes, kDueNodePrefix);
       at->valid() && swept < limits::kSweptNodesMax && bytes_ < limits::kSweptBytesMax;
       at->next(), ++swept) {
    const DueNode due = due_node(at->key());
    if (due.due_ms > time_ms) break;
    remove(entry(due.path));
  }
  write_keys();
  finish();
}

void TreeWriter::remove_ephemeral(std::string_view key) {
  const std::string_view path = node_path(key);
  Entry& at = entry(path);
  const std::size_t acl_bytes = at.node ? at.node->acl.size() : 0;
  const Entry& parent = entry(parent_path(path));
  const std::size_t parent_bytes = parent.node && !parent.changed ? parent.node->acl.size() : 0;
  remove(at);
  // The keyspace counts only the key.
  const std::size_t left = parts_.keys.bytes_left();
  parts_.keys.limit_bytes(left - std::min(left, acl_bytes + parent_bytes));
}

TreeWriter::Entry& TreeWriter::entry(std::string_view path) {
  auto place = entries_.lower_bound(path);
  if (place != entries_.end() && place->first == path) return place->second;
  place = entries_.emplace_hint(place, std::piecewise_construct, std::forward_as_tuple(path),
                                std::forward_as_tuple());
  Entry& at = place->second;
  at.path = place->first;
  at.node = parts_.nodes.find(path);
  bytes_ += change_cost(path, KeyRecord());
  if (!at.node) return at;
  at.existed = true;
  at.stored_due_ms = at.node->due_ms();
  at.node->acl = keep_acl(std::string(at.node->acl));
  if (at.node->data_bytes <= limits::kInlineValueBytesMax) bytes_ += at.node->data_bytes;
  return at;
}

NodeError TreeWriter::check_access(const Request& request, const Entry& at,
                                   std::uint32_t permission) {
  if (!at.node) return NodeError::NO_NODE;
  bytes_ += at.node->acl.size();
  return acl_allows(at.node->acl, request.caller, permission) ? NodeError::NONE
                                                              : NodeError::NO_AUTH;
}

std::string_view TreeWriter::keep_acl(std::string acl) {
  if (acl.empty()) return {};
  bytes_ += acl.size();
  return acls_.emplace_front(std::move(acl));
}

void TreeWriter::assign_data(const Request& request, Operation operation, Entry& at) {
  at.data = operation.getNullData() ? std::string_view() : to_view(operation.getData());
  at.changed = true;
  at.node->null_data = operation.getNullData();
  at.node->data_bytes = static_cast<std::uint32_t>(at.data->size());
  at.node->mzxid = zxid_;
  at.node->mtime_ms = static_cast<std::int64_t>(request.time_ms);
}

// The node must have no children.
void TreeWriter::remove(Entry& at) {
  Entry& parent = entry(parent_path(at.path));
  if (!at.node || !parent.node) unreadable_record(Table::kNodes, at.path);
  --totals_.nodes;
  if (!at.node->owner.is_zero()) --totals_.ephemerals;
  --parent.node->children;
  events_.push_back({NodeEventType::kDeleted, at.path, at.node->acl});
  note_children_changed(parent);
  at.node.reset();
  at.data.reset();
  at.changed = at.removed = true;
}

void TreeWriter::note_children_changed(Entry& parent) {
  parent.node->pzxid = zxid_;
  parent.changed = true;
  events_.push_back({NodeEventType::kChildrenChanged, parent.path, parent.node->acl});
}

// Each key changes once, to its final value.
void TreeWriter::write_keys() {
  Keyspace& keys = parts_.keys;
  bool changes_node = false;
  bool changes_key = false;
  for (auto& [path, at] : entries_) {
    changes_node = changes_node || at.changed;
    if (!at.data && !(at.existed && at.removed)) continue;
    changes_key = true;
    at.key = node_key(path);
    if (!at.data) {
      keys.erase(at.key);
    } else if (!at.existed) {
      keys.put(at.key, *at.data, at.node->owner, keys.tombstone(at.key));
    } else if (at.removed) {
      keys.recreate(at.key, *at.data, at.node->owner);
    } else {
      keys.put(at.key, *at.data, at.node->owner);
    }
  }
  if (changes_node && !changes_key) keys.put(kTreeRevisionKey, {}, LeaseId());
}

void TreeWriter::write_record(const Entry& at, std::string& buffer) {
  TableWriter& tables = parts_.tables;
  if (at.node) {
    encode(*at.node, buffer);
    tables.put(Table::kNodes, node_record_key(at.path), buffer);
  } else if (at.existed) {
    tables.erase(Table::kNodes, node_record_key(at.path));
  }
  const auto due_ms = at.node ? at.node->due_ms() : std::nullopt;
  if (due_ms == at.stored_due_ms) return;
  if (at.stored_due_ms) tables.erase(Table::kNodes, due_node_key(*at.stored_due_ms, at.path));
  if (due_ms) tables.put(Table::kNodes, due_node_key(*due_ms, at.path), {});
}

void TreeWriter::finish() {
  std::string buffer;
  for (const auto& [path, at] : entries_) {
    if (at.changed) write_record(at, buffer);
  }
  parts_.nodes.totals_ = totals_;
  parts_.keys.finish();
  if (!events_.empty()) parts_.observer.on_node_events(parts_.keys.revision(), events_);
}

}  // namespace coord::service
