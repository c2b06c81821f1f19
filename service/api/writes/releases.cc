#include "service/api/writes/releases.h"

#include <algorithm>
#include <string>
#include <variant>
#include <vector>

#include "raft/base/hash.h"
#include "service/api/tree/hub.h"
#include "service/state/access/access_control.h"
#include "service/state/groups/groups.h"
#include "service/state/leases.h"
#include "service/state/locks/jobs.h"
#include "service/state/records.h"
#include "service/state/tree/nodes.h"

namespace coord::service {

namespace {

using Release = WritePlan::Release;

// A client batches the releases of its threads, and some of those may have lost their holds.
constexpr std::size_t kOthersPerPass = 8;

// Finds the holds that a call would end in this member's state. Getting each was subject to the
// rate, so its one free pass lets nothing escape.
struct HoldSearch {
  Context& api;
  const CallPlan& plan;
  const Caller& caller;
  const State& state = api.deps.state;
  std::vector<const WritePlan*> unmatched = {};
  std::size_t passes = 0;
  bool is_in_doubt = false;  // a write without a pass may still be needed to end a hold

  rpc::Task<void> run() {
    auto next = unmatched.begin();
    static_cast<void>(co_await api.scheduler.estimate(caller.author, api.deadline(0), [&] {
      if (would_run(**next) && search(**next)) *next = nullptr;
      return Scheduler::Slice{.done = ++next == unmatched.end(), .records = 1};
    }));
    passes += std::erase(unmatched, nullptr);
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

  // Returns whether the write has got a pass.
  bool search(const WritePlan& write) {
    const schema::Write::Reader message = write.message;
    switch (write.release) {
      case Release::kNone:
        break;
      case Release::kLock: {
        const auto release = message.getLockRelease();
        return search_lock(write, decode(release.getLock()), release.getLease(),
                           release.getToken());
      }
      case Release::kWait:
        return search_wait(write, decode(message.getLockCancel().getLock()),
                           LeaseId(message.getLockCancel().getLease()));
      case Release::kJob: {
        const auto job = message.getJob();
        const LockName name{.election = false, .name = std::string(view(job.getName()))};
        const auto run = state.jobs().find_run(name.name, view(job.getFinish().getId()));
        return run && !run->token.is_zero() && run->token.value() == job.getFinish().getToken() &&
               search_lock(write, name, job.getLease(), run->token.value());
      }
      case Release::kShards:
        return search_group(write, message.getGroup());
      case Release::kLease: {
        const auto lease = state.lease_without_locks(LeaseId(message.getLeaseRevoke()));
        return lease && take_pass(write, {}, lease->id, lease->granted_at_ms);
      }
      case Release::kKey:
        return search_key(write);
      case Release::kNode:
        return search_node(write, message.getTree()[0]);
    }
    return false;
  }

  bool search_lock(const WritePlan& write, const LockName& name, std::uint64_t lease,
                   std::uint64_t token) {
    const LockStanding standing = state.lock_standing(name, LeaseId(lease));
    const auto* granted = std::get_if<Granted>(&standing);
    return granted != nullptr && (token == 0 || granted->token == LockToken(token)) &&
           take_pass(write, name.name, LeaseId(lease), granted->token.value());
  }

  // Reads only this waiter's record, because all of a long queue may give up at once.
  bool search_wait(const WritePlan& write, const LockName& name, LeaseId lease) {
    const auto claim = state.tables().get(Table::kLeaseKeys, LeaseTable::claim_key(lease, name));
    if (!claim) return false;
    if (const ClaimId id = claim_id(*claim); !id.holds) {
      const auto waiter = state.tables().get(Table::kLocks, claim_key(name, id));
      return waiter && take_pass(write, name.name, lease, hash64(*waiter));
    }
    // A waiter that gives up learns only from its cancel that it must release a grant.
    is_in_doubt = true;
    return false;
  }

  bool search_group(const WritePlan& write, schema::GroupWrite::Reader request) {
    const LeaseId lease(request.getLease());
    const GroupRecord* group = state.groups().find(view(request.getName()));
    if (group == nullptr || !group->workers.contains(lease)) return false;
    if (request.isLeave()) {
      const WorkerRecord& worker = group->workers.at(lease);
      const auto first =
          worker.shards.empty() ? 0 : group->slots[*worker.shards.begin()].token.value();
      return !worker.leaving && take_pass(write, group->name, lease, first);
    }
    for (const auto shard : request.getRelease()) {
      const std::uint32_t number = shard.getNumber();
      if (number < group->shard_count && group->slots[number].owner == lease &&
          group->slots[number].token == LockToken(shard.getToken())) {
        return take_pass(write, fmt::format("{}/{}", group->name, number), lease, shard.getToken());
      }
    }
    return false;
  }

  bool search_key(const WritePlan& write) {
    const KeyRange key = std::ranges::find_if(plan.accesses(write), &Access::writes_one_key)->range;
    const auto stored = state.range({.range = key, .keys_only = true});
    if (!stored.ok() || stored->items.empty() || stored->items[0].lease.is_zero()) return false;
    if (write.message.isTxn() && !write.is_open_ended) {
      for (const auto compare : write.message.getTxn().getCompares()) {
        if (!state.holds(compare)) return false;
      }
    }
    return take_pass(write, key.begin, stored->items[0].lease,
                     stored->items[0].mod_revision.value());
  }

  bool search_node(const WritePlan& write, schema::TreeOperation::Reader erase) {
    const std::string_view path = view(erase.getPath());
    const auto node = path.starts_with('/') ? state.nodes().find(path) : std::nullopt;
    if (!node || node->owner != LeaseId(write.message.getSession())) return false;
    if (erase.getVersion() != -1 && erase.getVersion() != node->version) return false;
    const auto parent = state.nodes().find(parent_path(path));
    return parent && acl_admits(api, caller, parent->acl, NodePermission::kDelete) &&
           take_pass(write, path, node->owner, static_cast<std::uint64_t>(node->czxid));
  }

  // `which` tells the hold from the lease's earlier ones. A new leader may have dropped the write
  // that took a pass, so each term has its own.
  bool take_pass(const WritePlan& write, std::string_view name, LeaseId lease,
                 std::uint64_t which) {
    const bool may_fail =
        write.message.hasGuard() || (write.release == Release::kKey && write.is_open_ended);
    const std::string hold = fmt::format("{} {} {} {} {}", static_cast<int>(write.release),
                                         api.deps.node.term(), lease, which, name);
    if (!may_fail && api.client_quotas.take_pass(hash64(hold))) return true;
    is_in_doubt = true;
    return false;
  }
};

}  // namespace

rpc::Task<bool> admit_release(Context& api, const CallPlan& plan, CallerPtr caller) {
  // Only etcd's locks are keys. One release admits a batch of its calls, which is at most what the
  // rate allows in 10 ms.
  const bool is_etcd = caller->origin->getEtcd();
  HoldSearch search{api, plan, *caller};
  for (const WritePlan& write : plan.writes()) {
    const bool releases =
        write.release != Release::kNone && (write.release != Release::kKey || is_etcd);
    if (releases && write.form.ok()) {
      search.unmatched.push_back(&write);
    } else if (!is_etcd) {
      co_return false;
    }
  }
  if (search.unmatched.empty()) co_return false;
  co_await search.run();
  if (!search.unmatched.empty()) {
    // This member may not have applied the grants yet.
    const Status current = co_await api.barrier.wait(api.deps.clock.now() + seconds(1));
    search.is_in_doubt = !current.ok();
    if (current.ok()) co_await search.run();
  }
  if (search.passes == 0 && !search.is_in_doubt) co_return false;
  const std::size_t others = plan.writes().size() - search.passes;
  const bool is_covered =
      search.passes > 0 && (is_etcd || others <= kOthersPerPass * search.passes);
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
