// Deletes the nodes whose TTL is over, and the containers that have stayed empty for
// TreeLimits::container_keep_ms. Clients expect a container that they have just used to be there.
//
// Command.sweepNodes takes every empty container, however young. So the leader chooses the nodes,
// and proposes ordinary deletes, in a session that begins and ends within their command. It uses
// sweepNodes only for nodes whose parent's ACL lets nobody delete them.
//
// Loop thread.
#pragma once

#include <cstddef>
#include <cstdint>
#include <deque>
#include <functional>
#include <optional>
#include <set>
#include <string>
#include <utility>

#include "schema/rpc/task.h"
#include "service/api/context.h"
#include "service/state/tree/node_records.h"

namespace coord::service {

class NodeSweeper final {
 public:
  explicit NodeSweeper(Context& api) : api_(api) {}
  ~NodeSweeper() noexcept {}

  void on_fact(const raft::Fact& fact);
  void on_proposal(const Bytes& command);
  void shut_down() { running_.reset(); }

 private:
  using Paths = std::set<std::string, std::less<>>;

  rpc::Task<void> run();
  void advance_horizon();
  rpc::Task<std::size_t> sweep();
  bool is_ripe(const NodeRecord& node) const;
  // These two return false if a command has failed, or the disk has no room for it.
  rpc::Task<bool> erase(Paths paths);
  kj::Promise<bool> commit(Bytes command);
  Duration keep() const { return milliseconds(api_.options.limits.tree.container_keep_ms); }

  Context& api_;
  // The newest zxid at each recent sweep of this leader. A record has no time for its pzxid.
  std::deque<std::pair<Instant, std::int64_t>> samples_;
  std::int64_t horizon_ = -1;               // changes up to this zxid are older than keep()
  Paths* candidates_ = nullptr;             // while erase() observes the proposals
  std::optional<rpc::Task<void>> running_;  // while this member leads
};

}  // namespace coord::service
