#include "client/lib/handles.h"
#include "schema/rpc/sync.h"
#include "tests/sim/cluster/client.h"

namespace coord::sim::cluster {

namespace {

constexpr milliseconds kOperatorTimeout{5000};

rpc::Task<bool> change(ClientHost& host, op::ChangeMembers request) {
  request.timeout = kOperatorTimeout;
  const auto changed = co_await answer<Result<MemberChanged>>([&](auto handler) {
    internal::async(host.engine(), std::move(request), std::move(handler));
  });
  if (!changed.ok())
    host.simulation().log_event("membership change failed: {}", changed.error().message);
  co_return changed.ok();
}

// Adds a learner, and promotes it when it has caught up.
rpc::Task<void> add_member(ClientHost& host, const ClusterOperator& cluster) {
  const auto added = cluster.add();
  if (!added) co_return;
  op::ChangeMembers adding{op::AddLearner{added->name, added->peer_address}, {}};
  if (!co_await change(host, std::move(adding))) co_return;
  host.simulation().reached(Situation::kClusterMemberAdded);
  for (int tries = 0; tries < 5; ++tries) {
    if (!co_await host.think(milliseconds(500))) co_return;
    op::ChangeMembers promoting{op::PromoteMember{added->id}, {}};
    if (!co_await change(host, std::move(promoting))) continue;
    host.simulation().reached(Situation::kClusterMemberPromoted);
    co_return;
  }
}

rpc::Task<void> remove_member(ClientHost& host, const ClusterOperator& cluster) {
  const MemberId member = cluster.random_member(host.rng());
  host.simulation().leaving.insert(member);
  op::ChangeMembers removing{op::RemoveMember{member}, {}};
  if (co_await change(host, std::move(removing)))
    host.simulation().reached(Situation::kClusterMemberRemoved);
}

rpc::Task<void> transfer(ClientHost& host) {
  const auto leader = co_await answer<Result<MemberId>>([&](auto handler) {
    host.client().async_transfer_leadership(MemberId(), kOperatorTimeout, std::move(handler));
  });
  if (leader.ok()) host.simulation().reached(Situation::kClusterTransferred);
}

}  // namespace

rpc::Task<void> operate(ClientHost& host, ClusterOperator cluster) {
  Simulation& simulation = host.simulation();
  while (true) {
    if (!co_await host.think(cluster.every) || simulation.healed) break;
    const std::uint64_t what = cluster.changes ? host.rng().below(3) : 0;
    if (!simulation.plan.troubles.has(++simulation.troubles)) continue;
    simulation.log_event("trouble {}: {}", simulation.troubles,
                         what == 0   ? "a transfer"
                         : what == 1 ? "a new member"
                                     : "a removal");
    auto doing = what == 0   ? transfer(host)
                 : what == 1 ? add_member(host, cluster)
                             : remove_member(host, cluster);
    co_await std::move(doing);
  }
}

}  // namespace coord::sim::cluster
