#include "service/api/writes/releases.h"

#include <algorithm>
#include <string>
#include <variant>

#include "raft/base/hash.h"
#include "service/api/tree/hub.h"
#include "service/state/access/access_control.h"
#include "service/state/groups/groups.h"
#include "service/state/locks/jobs.h"
#include "service/state/tree/nodes.h"

namespace coord::service {

namespace {

using Release = WritePlan::Release;

// Finds the holds that a call would end in this member's state. Getting each was subject to the
// rate, so its one free pass lets nothing escape.
struct HoldSearch {
  Context& api;
  const CallPlan& plan;
  const Caller& caller;
  const State& state = api.deps.state;
  std::size_t passes = 0;
  bool is_in_doubt = false;  // a write without a pass may still be needed to end a hold

  rpc::Task<void> run() {
    auto next = plan.writes().begin();
    auto searching = api.scheduler.estimate(caller.author, api.deadline(0), [&] {
      if (is_candidate(*next) && would_run(*next)) search(*next);
      return Scheduler::Slice{.done = ++next == plan.writes().end(), .records = 1};
    });
    static_cast<void>(co_await std::move(searching));
  }

  // Only etcd's locks are keys.
  bool is_candidate(const WritePlan& write) const {
    return write.form.ok() && write.release != Release::kNone &&
           (write.release != Release::kKey || caller.origin->getEtcd());
  }

  bool would_run(const WritePlan& write) const {
    const LeaseId session(write.message.getSession());
    if (!session.is_zero() &&
        (!state.lease_without_locks(session) ||
         state.was_answered(session, Sequence(write.message.getSequence())))) {
      return false;
    }
    return !api.gate.enabled() ||
           state.access().check({.user = caller.user}, plan.accesses(write)).ok();
  }

  void search(const WritePlan& write) {
    const schema::Write::Reader message = write.message;
    switch (write.release) {
      case Release::kNone:
        return;
      case Release::kLock: {
        const auto release = message.getLockRelease();
        return search_lock(write, decode(release.getLock()), release.getLease(),
                           release.getToken());
      }
      case Release::kWait: {
        const LockName name = decode(message.getLockCancel().getLock());
        const LeaseId lease(message.getLockCancel().getLease());
        const LockStanding standing = state.lock_standing(name, lease);
        // A waiter that gives up learns only from its cancel that it must release a grant.
        if (std::holds_alternative<Granted>(standing)) is_in_doubt = true;
        if (!std::holds_alternative<Queued>(standing)) return;
        for (const LockHolder& waiter : state.lock(name).value_or(LockRecord()).waiters) {
          if (waiter.lease == lease) found(write, name.name, lease, waiter.since_ms);
        }
        return;
      }
      case Release::kJob: {
        const auto job = message.getJob();
        const LockName name{.election = false, .name = std::string(view(job.getName()))};
        const auto run = state.jobs().find_run(name.name, view(job.getFinish().getId()));
        if (!run || run->token != LockToken(job.getFinish().getToken())) return;
        if (!run->token.is_zero()) search_lock(write, name, job.getLease(), run->token.value());
        return;
      }
      case Release::kShards:
        return search_group(write, message.getGroup());
      case Release::kLease:
        if (const auto lease = state.lease_without_locks(LeaseId(message.getLeaseRevoke())))
          found(write, {}, lease->id, lease->granted_at_ms);
        return;
      case Release::kKey:
        return search_key(write);
      case Release::kNode:
        return search_node(write, message.getTree()[0]);
    }
  }

  void search_lock(const WritePlan& write, const LockName& name, std::uint64_t lease,
                   std::uint64_t token) {
    const LockStanding standing = state.lock_standing(name, LeaseId(lease));
    const auto* granted = std::get_if<Granted>(&standing);
    if (granted != nullptr && (token == 0 || granted->token == LockToken(token)))
      found(write, name.name, LeaseId(lease), granted->token.value());
  }

  void search_group(const WritePlan& write, schema::GroupWrite::Reader request) {
    const LeaseId lease(request.getLease());
    const GroupRecord* group = state.groups().find(view(request.getName()));
    if (group == nullptr || !group->workers.contains(lease)) return;
    if (request.isLeave()) {
      if (!group->workers.at(lease).leaving) found(write, group->name, lease, 0);
      return;
    }
    for (const auto shard : request.getRelease()) {
      const std::uint32_t number = shard.getNumber();
      if (number < group->shard_count && group->slots[number].owner == lease &&
          group->slots[number].token == LockToken(shard.getToken())) {
        return found(write, fmt::format("{}/{}", group->name, number), lease, shard.getToken());
      }
    }
  }

  void search_key(const WritePlan& write) {
    const KeyRange key = std::ranges::find_if(plan.accesses(write), &Access::writes_one_key)->range;
    const auto stored = state.range({.range = key, .keys_only = true});
    if (!stored.ok() || stored->items.empty() || stored->items[0].lease.is_zero()) return;
    if (write.message.isTxn() && !write.is_open_ended) {
      for (const auto compare : write.message.getTxn().getCompares()) {
        if (!state.holds(compare)) return;
      }
    }
    found(write, key.begin, stored->items[0].lease, stored->items[0].mod_revision.value());
  }

  void search_node(const WritePlan& write, schema::TreeOperation::Reader erase) {
    const std::string_view path = view(erase.getPath());
    const auto node = path.starts_with('/') ? state.nodes().find(path) : std::nullopt;
    if (!node || node->owner != LeaseId(write.message.getSession())) return;
    if (erase.getVersion() != -1 && erase.getVersion() != node->version) return;
    const auto parent = state.nodes().find(parent_path(path));
    if (parent && acl_admits(api, caller, parent->acl, NodePermission::kDelete))
      found(write, path, node->owner, static_cast<std::uint64_t>(node->czxid));
  }

  // `since` tells the hold from the lease's earlier ones. A new leader may have dropped the write
  // that took a pass, so each term has its own.
  void found(const WritePlan& write, std::string_view name, LeaseId lease, std::uint64_t since) {
    const bool may_fail =
        write.message.hasGuard() || (write.release == Release::kKey && write.is_open_ended);
    const std::string hold = fmt::format("{} {} {} {} {}", static_cast<int>(write.release),
                                         api.deps.node.term(), lease, since, name);
    if (!may_fail && api.client_quotas.take_pass(hash64(hold))) {
      ++passes;
    } else {
      is_in_doubt = true;
    }
  }
};

}  // namespace

rpc::Task<bool> admit_release(Context& api, const CallPlan& plan, CallerPtr caller) {
  HoldSearch search{api, plan, *caller};
  const auto is_candidate = [&](const WritePlan& write) { return search.is_candidate(write); };
  // One release admits a batch of etcd's calls, which is at most what the rate allows in 10 ms.
  const bool is_batch = caller->origin->getEtcd();
  if (std::ranges::none_of(plan.writes(), is_candidate)) co_return false;
  if (!is_batch && !std::ranges::all_of(plan.writes(), is_candidate)) co_return false;
  co_await search.run();
  if (search.passes == 0) {
    // This member may not have applied the grant yet.
    auto barrier = api.barrier.wait(api.deps.clock.now() + seconds(1));
    const Status current = co_await std::move(barrier);
    search.is_in_doubt = !current.ok();
    if (current.ok()) co_await search.run();
  }
  if (search.passes == 0 && !search.is_in_doubt) co_return false;
  const std::size_t others = plan.writes().size() - search.passes;
  const bool is_covered = search.passes > 0 && (is_batch || others <= search.passes);
  if (!is_covered && !api.client_quotas.take_spare(caller->account, others)) co_return false;
  co_return api.client_quotas
      .take_operations(caller->account, others, caller->address, caller->program,
                       ClientQuotas::WhenUsedUp::kOwe)
      .ok();
}

bool has_form_of_release(schema::Write::Reader write) {
  CallPlan plan(1);
  plan.add_unchecked(write);
  return plan.writes()[0].release != Release::kNone;
}

}  // namespace coord::service
