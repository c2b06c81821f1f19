#include "service/api/tree/sweeper.h"

#include <capnp/message.h>

#include <map>
#include <string_view>
#include <variant>
#include <vector>

#include "schema/codec.h"
#include "service/state/access/access_control.h"
#include "service/state/command_reader.h"
#include "service/state/limits.h"
#include "service/state/tree/nodes.h"

namespace coord::service {

namespace {

constexpr seconds kSweepInterval{2};
// Of the nodes that one turn examines, and so of one command.
constexpr std::size_t kSweepSliceNodes = 256;
constexpr std::size_t kSweepSliceBytes = 128 * limits::kKiB;

// An entry of the parent's ACL that allows a delete. An imported IPv6 address matches nobody.
std::optional<AclEntry> find_deleter(const NodeRecord& parent) {
  for (const AclEntry& entry : decode_acl(parent.acl)) {
    const bool is_ipv6 = entry.scheme == "ip" && entry.id.contains(':');
    if ((entry.permissions & NodePermission::kDelete) != 0 && !is_ipv6) return entry;
  }
  return std::nullopt;
}

// With access control on, the state applies no write without a user. The history shows no author.
std::string find_administrator(const AccessControl& access) {
  std::string after;
  for (bool more = access.enabled(); more;) {
    const AccountPage<UserRecord> page = access.users(after);
    for (const UserRecord& user : page.items) {
      if (access.is_admin(user.name)) return user.name;
      after = user.name;
    }
    more = page.more;
  }
  return {};
}

Bytes encode_node_deletes(Context& api, const std::vector<std::string_view>& paths,
                          const AclEntry& deleter, const std::string& user) {
  capnp::MallocMessageBuilder message;
  auto command = begin_command(message, api.deps.applier.stamp());
  command.setUser(to_text(user));
  auto id = command.initIds(1)[0];
  id.setScheme(to_data(deleter.scheme));
  id.setId(to_data(deleter.id));

  const std::uint64_t session = api.random.between(1, INT64_MAX);
  auto writes = command.initWrites(list_size(paths.size() + 2));
  auto grant = writes[0].initLeaseGrant();
  grant.setId(session);
  grant.setTtlMs(1);
  grant.setSession(true);
  for (unsigned i = 1; i <= paths.size(); ++i) {
    writes[i].setSession(session);
    writes[i].setSequence(i);
    writes[i].setFirstOutstanding(i);
    auto operation = writes[i].initTree(1)[0];
    operation.setKind(schema::TreeOperation::Kind::DELETE);
    operation.setPath(to_data(paths[i - 1]));
    operation.setVersion(-1);
  }
  writes[writes.size() - 1].setLeaseRevoke(session);
  return to_flat_bytes(message);
}

// Removes the paths of the nodes that the command may change.
void spare_written(const Bytes& command, std::set<std::string, std::less<>>& paths) {
  CommandReader reader(command);
  if (!reader.get().isWrites()) return;
  for (const auto write : reader.get().getWrites()) {
    if (!write.isTree()) continue;
    for (const auto operation : write.getTree()) {
      const std::string_view path = view(operation.getPath());
      for (const std::string_view changed : {path, parent_path(path)}) {
        if (const auto found = paths.find(changed); found != paths.end()) paths.erase(found);
      }
    }
  }
}

}  // namespace

void NodeSweeper::on_fact(const raft::Fact& fact) {
  if (std::holds_alternative<raft::LeadershipConfirmed>(fact)) {
    running_ = run();
  } else if (std::holds_alternative<raft::SteppedDown>(fact) ||
             std::holds_alternative<raft::BecameFollower>(fact)) {
    shut_down();
  }
}

void NodeSweeper::on_proposal(const Bytes& command) {
  if (candidates_ != nullptr) spare_written(command, *candidates_);
}

rpc::Task<void> NodeSweeper::run() {
  const Clock& clock = api_.deps.clock;
  // After an outage, clients get the whole time to return to their containers.
  samples_.clear();
  horizon_ = -1;
  Instant unblocked = clock.now();  // when no ACL last kept a node
  while (true) {
    co_await clock.timer.afterDelay(to_kj(kSweepInterval));
    advance_horizon();
    const std::size_t left = co_await sweep();
    if (left > 0 && clock.now() - unblocked < keep()) continue;
    unblocked = clock.now();
    // No more commands than these nodes need: a further one would take their parents.
    for (std::size_t swept = 0; swept < left; swept += limits::kSweptNodesMax) {
      const bool committed = co_await commit(encode_sweep_nodes(api_.deps.applier.stamp()));
      if (!committed) break;
    }
  }
}

void NodeSweeper::advance_horizon() {
  const State& state = api_.deps.state;
  const Instant now = api_.deps.clock.now();
  const std::uint64_t zxid = state.nodes().zxid_base() + state.revision().value();
  samples_.emplace_back(now, static_cast<std::int64_t>(zxid));
  for (; !samples_.empty() && now - samples_.front().first >= keep(); samples_.pop_front()) {
    horizon_ = samples_.front().second;
  }
}

// Returns how many nodes Command.sweepNodes must delete to reach the last one that an ACL keeps.
rpc::Task<std::size_t> NodeSweeper::sweep() {
  std::size_t kept = 0;
  std::size_t left = 0;
  std::string position;
  for (bool complete = false; !complete;) {
    const Nodes& nodes = api_.deps.state.nodes();
    Paths ripe;
    std::size_t count = 0;
    std::size_t bytes = 0;
    complete = nodes.visit_due(api_.deps.clock.wall_ms(), position, [&](std::string_view path) {
      const NodeRecord node = nodes.find(path).value();
      bytes += path.size() + node.acl.size();
      const auto parent = is_ripe(node) ? nodes.find(parent_path(path)) : std::nullopt;
      if (parent) bytes += parent->acl.size();
      if (!parent) {
        ++kept;
      } else if (find_deleter(*parent)) {
        ripe.emplace(path);
      } else {
        left = ++kept;
      }
      return ++count < kSweepSliceNodes && bytes < kSweepSliceBytes;
    });
    const bool erased = co_await erase(std::move(ripe));
    if (!erased) break;
    if (!complete) co_await api_.deps.clock.timer.afterDelay(1 * kj::MILLISECONDS);
  }
  co_return left;
}

bool NodeSweeper::is_ripe(const NodeRecord& node) const {
  return node.due_ms().value_or(UINT64_MAX) <= api_.deps.clock.wall_ms() &&
         (!node.container || node.pzxid <= horizon_);
}

// A write in flight may replace a node by one that must stay, and a delete has no condition for
// that. So an empty command goes first: the state then shows the writes before it, and those after
// it were observed.
rpc::Task<bool> NodeSweeper::erase(Paths paths) {
  if (paths.empty()) co_return true;
  Applier& applier = api_.deps.applier;
  {
    candidates_ = &paths;
    KJ_DEFER(candidates_ = nullptr);
    const bool flushed = co_await commit(encode_compact(Revision(), applier.stamp()));
    if (!flushed) co_return false;
  }
  // No co_await until all deletes are proposed.
  const Nodes& nodes = api_.deps.state.nodes();
  std::map<AclEntry, std::vector<std::string_view>> by_deleter;
  for (const std::string& path : paths) {
    if (const auto node = nodes.find(path); !node || !is_ripe(*node)) continue;
    const auto deleter = find_deleter(nodes.find(parent_path(path)).value());
    if (deleter) by_deleter[*deleter].push_back(path);
  }
  const std::string user = find_administrator(api_.deps.state.access());
  kj::Promise<bool> last = true;
  for (const auto& [deleter, group] : by_deleter) {
    last = commit(encode_node_deletes(api_, group, deleter, user));
  }
  co_return co_await kj::mv(last);
}

kj::Promise<bool> NodeSweeper::commit(Bytes command) {
  if (!api_.finisher.has_room()) return false;
  return api_.deps.applier.commit(std::move(command), api_.deadline(0))
      .then([](const Result<CommandResults>& result) { return result.ok() && !result->failure; });
}

}  // namespace coord::service
