// Finds the operation of a write to the tree that caused a refusal.
#include "service/api/tree/hub.h"
#include "service/state/access/access_control.h"
#include "service/state/tree/nodes.h"

namespace coord::service {

TreeFeed::Blame TreeConnection::blame(schema::Write::Reader write, ErrorCode refusal) const {
  const auto operations = write.getTree();
  if (refusal == ErrorCode::kQuotaExceeded) return {api_.prefix_quotas.first_beyond(operations)};
  const CallerPtr who = caller();
  if (refusal != ErrorCode::kPermissionDenied || who == nullptr) return {};
  const State& state = api_.deps.state;
  AccessList accesses;
  for (std::uint32_t i = 0; i < operations.size(); ++i) {
    accesses.clear();
    list_accesses(operations[i], accesses);
    if (state.access().check({.user = who->user}, accesses).ok()) continue;
    // Many programs create each ancestor of their nodes, and go on only if it exists.
    const std::string_view path = view(operations[i].getPath());
    return {.position = i,
            .node_exists = operations[i].getKind() == schema::TreeOperation::Kind::CREATE &&
                           !is_sequential(operations[i].getFlags()) &&
                           !api_.gate.may_read_node(*who, path).ok() &&
                           state.access().may_read_below(who->user, path) &&
                           state.nodes().find(path).has_value()};
  }
  return {};
}

}  // namespace coord::service
