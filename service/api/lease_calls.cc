// The Lease service: renew, get and list. These run on the leader, because only the leader knows a
// lease's remaining time.
#include <utility>
#include <vector>

#include "service/api/calls.h"
#include "service/api/codec.h"
#include "service/api/forward.h"
#include "service/replica/lease_keeper.h"

namespace coord::service {

namespace {

constexpr std::size_t kLeasesPerPage = 1000;
constexpr std::size_t kHeldLocksPerPage = 10'000;
constexpr std::size_t kRecordsPerLease = 2;  // seeking the next lease also reads the previous one
// Limit on the keys listed for one lease. The key count is always exact.
constexpr std::size_t kLeaseKeysMax = 10'000;

rpc::Task<Status> renew_locally(Context& api, RenewCall call) {
  std::vector<LeaseId> leases;
  leases.reserve(call.getParams().getIds().size());
  for (const std::uint64_t id : call.getParams().getIds()) leases.emplace_back(id);
  auto renewing = api.deps.leases.renew(std::move(leases));
  const auto renewed = co_await kj::mv(renewing);
  if (!renewed) co_return renewed.error();
  auto out = call.getResults();
  api.fill(out.initHeader());
  auto results = out.initResults(static_cast<unsigned>(renewed->size()));
  for (unsigned i = 0; i < renewed->size(); ++i) {
    const LeaseKeeper::Renewal& renewal = (*renewed)[i];
    if (renewal.ok()) {
      results[i].setTtlMs(static_cast<std::uint64_t>(renewal->count()));
    } else {
      api.fail(renewal.error(), results[i].initFailure());
    }
  }
  co_return Status::success();
}

// The lease's remaining time. Fails if this member is no longer the leader.
Result<milliseconds> remaining(const Context& api, const LeaseRecord& lease) {
  const auto left = api.deps.leases.remaining(lease.id);
  if (!left) return api.not_leader();
  return *left;
}

// Returns how many records were read.
Result<std::size_t> answer_get(const Context& api, LeaseGetCall& call) {
  const LeaseId id(call.getParams().getId());
  const auto lease = api.deps.state.lease(id);
  if (!lease) return make_error(ErrorCode::kLeaseNotFound, "there is no lease {}", id);
  const auto left = remaining(api, *lease);
  if (!left) return left.error();
  const auto keys = api.deps.state.lease_keys(id, kLeaseKeysMax);
  auto out = call.getResults();
  api.fill(out.initHeader());
  encode(*lease, *left, out.initInfo());
  auto list = out.initKeys(static_cast<unsigned>(keys.size()));
  for (unsigned i = 0; i < keys.size(); ++i) list.set(i, to_data(keys[i]));
  return 1 + keys.size() + lease->held.size();
}

rpc::Task<Status> get_locally(Context& api, Flow& flow, LeaseGetCall call, Instant deadline) {
  Status found;
  auto reading = read_linearizably(api, flow, deadline, Lane::kListings, [&] {
    const auto records = answer_get(api, call);
    if (records) return answered(call, *records);
    found = records.error();
    return Scheduler::Slice{.records = 1};
  });
  const Status status = co_await std::move(reading);
  if (!status.ok()) co_return status;
  co_return found;
}

// One page of leases. Filled in slices, because a few sessions may be among many other leases.
struct LeasePage {
  LeaseId after;
  bool sessions_only = false;
  std::vector<std::pair<LeaseRecord, milliseconds>> leases = {};
  std::size_t locks = 0;
  bool more = false;
  Status status = {};

  Scheduler::Slice fill(const Context& api) {
    std::size_t records = 0;
    while (records < api.options.limits.scan_keys_per_slice) {
      auto next = api.deps.state.leases({.after = after, .limit = 1});
      if (next.empty()) return {.records = records};
      after = next.front().id;
      records += kRecordsPerLease + next.front().held.size();
      if (sessions_only && !next.front().session) continue;
      more = leases.size() == kLeasesPerPage || locks >= kHeldLocksPerPage;
      const auto left = remaining(api, next.front());
      if (!left) status = left.error();
      if (more || !left) return {.records = records};
      locks += next.front().held.size();
      leases.emplace_back(std::move(next.front()), *left);
    }
    return {.done = false, .records = records};
  }
};

rpc::Task<Status> list_locally(Context& api, Flow& flow, LeaseListCall call, Instant deadline) {
  LeasePage page{.after = LeaseId(call.getParams().getAfter()),
                 .sessions_only = call.getParams().getSessionsOnly()};
  auto reading =
      read_linearizably(api, flow, deadline, Lane::kListings, [&] { return page.fill(api); });
  const Status status = co_await std::move(reading);
  if (!status.ok()) co_return status;
  if (!page.status.ok()) co_return page.status;
  auto out = call.getResults();
  api.fill(out.initHeader());
  out.setMore(page.more);
  auto list = out.initLeases(static_cast<unsigned>(page.leases.size()));
  for (unsigned i = 0; i < list.size(); ++i)
    encode(page.leases[i].first, page.leases[i].second, list[i]);
  co_return Status::success();
}

}  // namespace

rpc::Task<void> serve_renew(Context& api, RenewCall call, Forwarding forwarding) {
  call.allowCancellation();
  const Instant deadline = api.deadline(0);
  Status status = api.validator.check_call_size(call.getParams().getIds().size(), 0);
  if (status.ok()) {
    auto local = [&] { return renew_locally(api, call); };
    auto remote = [&](schema::Forward::Client leader) {
      auto request = leader.renewRequest();
      request.setIds(call.getParams().getIds());
      return forward_call(api, call, deadline, kj::mv(request));
    };
    auto done = api.forwarder.run_on_leader(deadline, forwarding, local, remote);
    status = co_await std::move(done);
  }
  if (!status.ok()) refuse(api, call, status.error());
}

rpc::Task<void> serve_lease_get(Context& api, Flow& flow, LeaseGetCall call,
                                Forwarding forwarding) {
  call.allowCancellation();
  const Instant deadline = api.deadline(0);
  auto local = [&] { return get_locally(api, flow, call, deadline); };
  auto remote = [&](schema::Forward::Client leader) {
    auto request = leader.getRequest();
    request.setId(call.getParams().getId());
    return forward_call(api, call, deadline, kj::mv(request));
  };
  auto done = api.forwarder.run_on_leader(deadline, forwarding, local, remote);
  const Status status = co_await std::move(done);
  if (!status.ok()) refuse(api, call, status.error());
}

rpc::Task<void> serve_lease_list(Context& api, Flow& flow, LeaseListCall call,
                                 Forwarding forwarding) {
  call.allowCancellation();
  const Instant deadline = api.deadline(0);
  auto local = [&] { return list_locally(api, flow, call, deadline); };
  auto remote = [&](schema::Forward::Client leader) {
    auto request = leader.listRequest();
    request.setSessionsOnly(call.getParams().getSessionsOnly());
    request.setAfter(call.getParams().getAfter());
    return forward_call(api, call, deadline, kj::mv(request));
  };
  auto done = api.forwarder.run_on_leader(deadline, forwarding, local, remote);
  const Status status = co_await std::move(done);
  if (!status.ok()) refuse(api, call, status.error());
}

}  // namespace coord::service
