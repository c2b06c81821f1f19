#include "service/state/tree/nodes.h"

#include <algorithm>
#include <vector>

#include "service/state/keys/keyspace.h"

namespace coord::service {

namespace {

std::vector<std::string_view> built_in_children(std::string_view path) {
  std::vector<std::string_view> names;
  for (const std::string_view child : kBuiltInPaths) {
    if (child != kRootPath && parent_path(child) == path) {
      names.push_back(child.substr(child.rfind('/') + 1));
    }
  }
  return names;
}

// Of a built-in node that has no record.
NodeRecord initial_node(std::string_view path) {
  // world:anyone may read.
  static constexpr char kReadOnly[] = "\1\0\0\0\5\0\0\0world\6\0\0\0anyone";
  if (path == kConfigPath) return {.aversion = -1, .acl = {kReadOnly, sizeof(kReadOnly) - 1}};
  return {.children = static_cast<std::uint32_t>(built_in_children(path).size())};
}

// Any other invalid path has a key that no node has.
bool may_name_node(std::string_view path) {
  return path.starts_with('/') && !path.starts_with("//") &&
         path.size() <= limits::kNodePathBytesMax && !path.contains('\0');
}

}  // namespace

Nodes::Nodes(const Keyspace& keys) : keys_(keys) {
  if (const auto bytes = keys_.tables().get(Table::kMeta, kTreeKey)) {
    totals_ = read_record<TreeRecord>(Table::kMeta, kTreeKey, *bytes);
  }
}

void Nodes::save(Tables& tables) const {
  if (totals_ != TreeRecord()) {
    std::string record;
    encode(totals_, record);
    tables.put(Table::kMeta, kTreeKey, record);
  } else if (tables.get(Table::kMeta, kTreeKey)) {
    tables.erase(Table::kMeta, kTreeKey);
  }
}

std::optional<NodeRecord> Nodes::find(std::string_view path) const {
  if (!may_name_node(path)) return std::nullopt;
  const std::string key = node_record_key(path);
  if (const auto bytes = keys_.tables().get(Table::kNodes, key)) {
    return read_record<NodeRecord>(Table::kNodes, key, *bytes);
  }
  if (is_built_in(path)) return initial_node(path);
  return std::nullopt;
}

std::string_view Nodes::data(std::string_view path, const NodeRecord& node) const {
  if (node.data_bytes == 0) return {};
  const std::string key = node_key(path);
  const auto record = keys_.find(key);
  if (!record) unreadable_record(Table::kKeys, key);
  return keys_.read(record->value);
}

bool Nodes::visit_children(std::string_view path, std::string_view after,
                           const std::function<bool(std::string_view name)>& visit) const {
  // A cursor that passes the last child steps over all erased records that follow, so count.
  const auto node = find(path);
  std::uint32_t left = node ? node->children : 0;
  if (left == 0) return true;
  const std::vector<std::string_view> built_in = built_in_children(path);
  auto next_built_in = std::ranges::upper_bound(built_in, after);
  const std::string prefix = std::string(path) + '\0';
  const auto at = keys_.tables().seek(Table::kNodes, prefix + std::string(after) + '\0');
  for (;;) {
    const bool has_stored = at->valid() && at->key().starts_with(prefix);
    const std::string_view stored = has_stored ? at->key().substr(prefix.size()) : "";
    std::string_view name = stored;
    if (next_built_in != built_in.end() && (!has_stored || *next_built_in <= stored)) {
      name = *next_built_in++;
    }
    if (name.empty()) return true;
    if (!visit(name)) return false;
    if (--left == 0) return true;
    if (name == stored) at->next();
  }
}

bool Nodes::count_descendants(std::string_view path, std::size_t records_max,
                              Descendants& so_far) const {
  if (path == kRootPath) {
    so_far.count = count() - 1;
    return true;
  }
  // The records with this prefix are those below the children.
  const std::string prefix = descendants_prefix(path);
  if (so_far.next.empty()) {
    const auto node = find(path);
    so_far = {.count = node ? node->children : 0, .next = prefix};
    if (so_far.count == 0) return true;
  }
  const auto at = keys_.tables().seek(Table::kNodes, so_far.next);
  for (; at->valid() && at->key().starts_with(prefix); at->next(), ++so_far.count) {
    if (records_max-- == 0) {
      so_far.next = at->key();
      return false;
    }
  }
  return true;
}

bool Nodes::visit_due(std::uint64_t time_ms, std::string& position,
                      const std::function<bool(std::string_view path)>& visit) const {
  if (totals_.nodes == 0) return true;
  if (position.empty()) position = kDueNodePrefix;
  for (const auto at = keys_.tables().seek(Table::kNodes, position); at->valid(); at->next()) {
    const DueNode due = due_node(at->key());
    if (due.due_ms > time_ms) break;
    if (visit(due.path)) continue;
    position = std::string(at->key()) + '\0';
    return false;
  }
  return true;
}

}  // namespace coord::service
