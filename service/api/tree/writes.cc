// Looks into the operations of a write to the tree: which feature level they need, and which of
// them caused a refusal.
#include <algorithm>
#include <vector>

#include "service/api/tree/hub.h"
#include "service/state/access/access_control.h"
#include "service/state/tree/nodes.h"

namespace coord::service {

namespace {

using NodeWrite = schema::TreeOperation;

// Whether the operation sets an ACL that names any user, or must pass one that names this user.
bool depends_on_users(const State& state, std::string_view user, NodeWrite::Reader operation) {
  for (const auto entry : operation.getAcl()) {
    if (view(entry.getScheme()) == kUserScheme && entry.getId().size() != 0) return true;
  }
  const std::string_view path = view(operation.getPath());
  if (user.empty() || !path.starts_with('/')) return false;
  const bool of_parent = operation.getKind() == NodeWrite::Kind::CREATE ||
                         operation.getKind() == NodeWrite::Kind::DELETE;
  const auto node = state.nodes().find(of_parent ? parent_path(path) : path);
  if (!node || node->acl.empty()) return false;
  return std::ranges::any_of(decode_acl(node->acl), [user](const AclEntry& entry) {
    return entry.scheme == kUserScheme && entry.id == user;
  });
}

}  // namespace

NeededLevel level_for_users(const State& state, schema::Origin::Reader origin,
                            schema::Write::Reader write) {
  const std::string_view user = view(origin.getUser());
  if (write.isSessionAttach()) {
    const auto session = state.lease_without_locks(LeaseId(write.getSessionAttach().getSession()));
    if (session && state.access().takes_over({.user = user}, *session)) {
      return {kTreeUsersLevel, "a login in an imported session, or one of the default user"};
    }
  }
  if (!write.isTree()) return {};
  bool has_login = !user.empty();
  for (const auto id : origin.getIds()) has_login |= view(id.getScheme()) == kUserScheme;
  if (!has_login) return {};  // such a client must not end the way back
  for (const auto operation : write.getTree()) {
    if (depends_on_users(state, user, operation)) return {kTreeUsersLevel, "an ACL with sasl"};
  }
  return {};
}

TreeFeed::Blame TreeConnection::blame(schema::Write::Reader write, ErrorCode refusal) const {
  const auto operations = write.getTree();
  if (refusal == ErrorCode::kQuotaExceeded) return {api_.prefix_quotas.first_beyond(operations)};
  const CallerPtr who = caller();
  if (refusal != ErrorCode::kPermissionDenied || who == nullptr) return {};
  const State& state = api_.deps.state;
  std::vector<Access> accesses;
  for (std::uint32_t i = 0; i < operations.size(); ++i) {
    accesses.clear();
    list_accesses(operations[i], accesses);
    if (state.access().check({.user = who->user}, accesses).ok()) continue;
    // Many programs create each ancestor of their nodes, and go on only if it exists.
    const std::string_view path = view(operations[i].getPath());
    return {.position = i,
            .node_exists = operations[i].getKind() == NodeWrite::Kind::CREATE &&
                           !is_sequential(operations[i].getFlags()) &&
                           !api_.gate.may_read_node(*who, path).ok() &&
                           state.access().may_read_below(who->user, path) &&
                           state.nodes().find(path).has_value()};
  }
  return {};
}

}  // namespace coord::service
