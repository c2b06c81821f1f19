// The Lease service, with get and list. These run on the leader, because only the leader knows a
// lease's remaining time.
#include <capnp/orphan.h>

#include <algorithm>
#include <string>
#include <type_traits>
#include <utility>
#include <vector>

#include "service/api/calls.h"
#include "service/api/codec.h"
#include "service/api/forward.h"
#include "service/api/service.h"
#include "service/upkeep/lease_keeper.h"

namespace coord::service {

namespace {

using LeaseGetCall = capnp::CallContext<schema::Lease::GetParams, schema::Lease::GetResults>;
using LeaseListCall = capnp::CallContext<schema::Lease::ListParams, schema::Lease::ListResults>;

constexpr std::size_t kLeasesPerPage = 1000;
constexpr std::size_t kClaimsPerPage = 10'000;
constexpr std::size_t kRecordsPerLease = 2;  // seeking the next lease also reads the previous one
// Limit on the keys listed for one lease. The key count is always exact.
constexpr std::size_t kLeaseKeysMax = 10'000;

Error no_lease(LeaseId id) {
  return make_error(ErrorCode::kLeaseNotFound, "there is no lease {}", id);
}

std::size_t claims_of(const LeaseRecord& lease) {
  return lease.held.size() + lease.awaited.size();
}

// The lease's remaining time. Fails if this member is no longer the leader.
Result<milliseconds> remaining(Context& api, const LeaseRecord& lease) {
  const auto left = api.leases.remaining(lease.id);
  if (!left) return api.not_leader();
  return *left;
}

struct KeyPage {
  std::vector<std::string> keys = {};
  bool more = false;
};

KeyPage read_keys(const State& state, schema::Lease::GetParams::Reader wanted,
                  const std::string& after) {
  if (wanted.getWithoutKeys()) return {};
  const bool paged = wanted.getLimit() != 0;
  const std::size_t limit =
      paged ? std::min<std::size_t>(wanted.getLimit(), kLeaseKeysMax) : kLeaseKeysMax;
  const std::string from = after.empty() ? after : after + '\0';
  KeyPage page{.keys = state.lease_keys(LeaseId(wanted.getId()), limit + 1, from)};
  std::size_t count = 0;
  for (std::size_t bytes = 0; count < std::min(limit, page.keys.size()); ++count) {
    if (paged && bytes >= limits::kResponseBytesMax) break;
    bytes += page.keys[count].size();
  }
  page.more = count < page.keys.size();
  page.keys.resize(count);
  return page;
}

// Returns how many records were read.
Result<std::size_t> answer_get(Context& api, LeaseGetCall& call, const std::string& after) {
  const LeaseId id(call.getParams().getId());
  const auto lease = api.deps.state.lease(id);
  if (!lease) return no_lease(id);
  const auto left = remaining(api, *lease);
  if (!left) return left.error();
  const KeyPage page = read_keys(api.deps.state, call.getParams(), after);
  const auto& keys = page.keys;
  auto out = respond(api, call);
  out.setMore(page.more);
  encode(*lease, *left, out.initInfo());
  auto list = out.initKeys(static_cast<unsigned>(keys.size()));
  for (unsigned i = 0; i < keys.size(); ++i) list.set(i, to_data(keys[i]));
  return 1 + keys.size() + claims_of(*lease);
}

rpc::Task<Status> get_locally(Context& api, Flow& flow, LeaseGetCall call, std::string after,
                              Instant deadline) {
  Status found;
  const Status status = co_await read_linearizably(api, flow, deadline, Lane::kListings, [&] {
    const auto records = answer_get(api, call, after);
    if (records) return answered(call, *records);
    found = records.error();
    return Scheduler::Slice{.records = 1};
  });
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

  Scheduler::Slice fill(Context& api) {
    std::size_t records = 0;
    while (records == 0 ||
           (records < api.options.limits.scan_keys_per_slice && !api.scheduler.timer().is_over())) {
      auto next = api.deps.state.leases({.after = after, .limit = 1});
      if (next.empty()) return {.records = records};
      after = next.front().id;
      records += kRecordsPerLease + claims_of(next.front());
      if (sessions_only && !next.front().session) continue;
      more = leases.size() == kLeasesPerPage || locks >= kClaimsPerPage;
      const auto left = remaining(api, next.front());
      if (!left) status = left.error();
      if (more || !left) return {.records = records};
      locks += claims_of(next.front());
      leases.emplace_back(std::move(next.front()), *left);
    }
    return {.done = false, .records = records};
  }
};

rpc::Task<Status> list_locally(Context& api, Flow& flow, LeaseListCall call, Instant deadline) {
  LeasePage page{.after = LeaseId(call.getParams().getAfter()),
                 .sessions_only = call.getParams().getSessionsOnly()};
  const Status status = co_await read_linearizably(api, flow, deadline, Lane::kListings,
                                                   [&] { return page.fill(api); });
  if (!status.ok()) co_return status;
  if (!page.status.ok()) co_return page.status;
  auto out = respond(api, call);
  out.setMore(page.more);
  auto list = out.initLeases(static_cast<unsigned>(page.leases.size()));
  for (unsigned i = 0; i < list.size(); ++i)
    encode(page.leases[i].first, page.leases[i].second, list[i]);
  co_return Status::success();
}

// --- What a user who is not an administrator sees ------------------------------------------------

// Removes the elements that `may` refuses. `init(size)` replaces the list.
template <class List, class May, class Init>
void keep_allowed(const capnp::Orphan<List> all, May may, Init init) {
  std::vector<unsigned> kept;
  const auto elements = all.getReader();
  for (unsigned i = 0; i < elements.size(); ++i) {
    if (may(elements[i]).ok()) kept.push_back(i);
  }
  auto list = init(list_size(kept.size()));
  for (unsigned i = 0; i < kept.size(); ++i) {
    if constexpr (std::is_same_v<List, capnp::List<capnp::Data>>) {
      list.set(i, elements[kept[i]]);
    } else {
      list.setWithCaveats(i, elements[kept[i]]);
    }
  }
}

// The name alone could be an earlier user's, and this member may not have the lease yet.
bool is_own(const Gate& gate, const Caller& caller, schema::LeaseInfo::Reader lease) {
  return view(lease.getOwner()) == caller.user && gate.may_use(caller, LeaseId(lease.getId())).ok();
}

// An administrator can attach any key or lock to a user's lease, and rights can be revoked.
void hide_locks(const Gate& gate, const Caller& caller, schema::LeaseInfo::Builder info) {
  const auto may = [&](schema::LockName::Reader lock) {
    return gate.may_lock(caller, {.begin = view(lock.getName())}, lock.getElection());
  };
  keep_allowed(info.disownLocks(), may, [&](unsigned size) { return info.initLocks(size); });
  keep_allowed(info.disownWaitsFor(), may, [&](unsigned size) { return info.initWaitsFor(size); });
}

void hide_names(const Context& api, const Caller& caller, schema::Lease::GetResults::Builder out) {
  hide_locks(api.gate, caller, out.getInfo());
  keep_allowed(
      out.disownKeys(),
      [&](capnp::Data::Reader key) { return api.gate.may_read(caller, {.begin = view(key)}); },
      [&](unsigned size) { return out.initKeys(size); });
}

// Reads the leader's pages until one has a lease of the caller's: a client continues after the last
// lease that it was given, so a page with `more` must not be empty.
rpc::Task<Status> list_own(Context& api, LeaseListCall call, const Caller& caller,
                           schema::Forward::Client leader, Instant deadline) {
  try {
    for (std::uint64_t after = call.getParams().getAfter();;) {
      auto request = leader.listRequest();
      request.setSessionsOnly(call.getParams().getSessionsOnly());
      request.setAfter(after);
      const auto page = co_await until<capnp::Response<schema::Lease::ListResults>>(api, deadline,
                                                                                    request.send());
      if (page.hasFailure()) co_return decode(page.getFailure());
      std::vector<schema::LeaseInfo::Reader> own;
      for (const auto lease : page.getLeases()) {
        if (is_own(api.gate, caller, lease)) own.push_back(lease);
        after = lease.getId();
      }
      if (own.empty() && page.getMore()) {
        if (api.deps.clock.now() >= deadline) co_return leader_timed_out();
        continue;
      }
      auto out = call.getResults();
      out.setHeader(page.getHeader());
      out.setMore(page.getMore());
      auto list = out.initLeases(list_size(own.size()));
      for (unsigned i = 0; i < list.size(); ++i) {
        list.setWithCaveats(i, own[i]);
        hide_locks(api.gate, caller, list[i]);
      }
      co_return Status::success();
    }
  } catch (const kj::Exception& exception) {
    co_return rpc_failure(exception);
  }
}

// --- The service ---------------------------------------------------------------------------------

// Runs a query on the leader. A forwarded result shares its connection with the results of writes,
// so it needs room in their window. `records` is about how many it has.
rpc::Task<Status> query_leader(Context& api, Flow& flow, std::size_t records, Forwarder::Job job) {
  std::optional<WriteWindow::Permit> permit;
  if (!api.leader.is_local() && job.forwarding == Forwarding::kAllowed) {
    const auto in_flow = co_await api.scheduler.lock(
        flow.reads[static_cast<std::size_t>(Lane::kListings)], ErrorCause::kListings, job.deadline);
    if (!in_flow) co_return in_flow.error();
    permit.emplace(
        api.scheduler.window(),
        WriteWindow::Call{.bytes = records * Scheduler::kBytesPerRecord, .sender = flow.sender});
    const Status granted = co_await api.scheduler.await_grant(*permit, job.deadline);
    if (!granted.ok()) co_return granted;
  }
  const Status status =
      co_await api.forwarder.run_on_leader(job.deadline, job.forwarding, job.local, job.remote);
  if (permit) permit->finish();
  co_return status;
}

rpc::Task<void> serve_lease_get(Context& api, Flow& flow, LeaseGetCall call, CallerPtr caller) {
  const Instant deadline = api.deadline(0);
  const LeaseId id(call.getParams().getId());
  Status status = api.gate.record(*caller, "Lease.get", api.gate.may_use(*caller, id));
  const bool restricted = api.gate.restricts(*caller);
  // The gate lets a missing lease pass, but another user could grant it before the leader answers.
  if (status.ok() && restricted && !api.deps.state.lease_without_locks(id)) status = no_lease(id);
  std::string after(view(call.getParams().getAfter()));
  if (status.ok() && after.size() > limits::kConfigurableKeyBytesMax) {
    status = make_error(ErrorCode::kKeyTooLarge, "`after` has {} bytes, more than any key",
                        after.size());
  }
  if (!status.ok()) co_return refuse(api, call, status.error());
  auto local = [&] { return get_locally(api, flow, call, after, deadline); };
  auto remote = [&](const schema::Forward::Client&) {
    auto request = bulk_leader(api).getRequest();
    request.setId(id.value());
    request.setWithoutKeys(call.getParams().getWithoutKeys());
    request.setLimit(call.getParams().getLimit());
    request.setAfter(to_data(after));
    return forward_call(api, call, deadline, kj::mv(request));
  };
  // A client continues after the last key that it was given, so a page with `more` must not be
  // empty, even if the caller may read none of its keys.
  // Each skipped page stays allocated in the response, which limits their number.
  constexpr int kPagesMax = 8;
  const std::size_t limit = call.getParams().getLimit();
  const auto known =
      call.getParams().getWithoutKeys() ? std::nullopt : api.deps.state.lease_without_locks(id);
  const std::size_t records = known ? std::min<std::size_t>({known->attached_keys, kLeaseKeysMax,
                                                             limit == 0 ? SIZE_MAX : limit})
                                    : 0;
  for (int page = 0; page < kPagesMax; ++page) {
    status = co_await query_leader(
        api, flow, records, {deadline, forwarding_for(*caller), std::ref(local), std::ref(remote)});
    if (!status.ok()) co_return refuse(api, call, status.error());
    if (!restricted) co_return;
    auto out = call.getResults();
    const auto keys = out.asReader().getKeys();
    if (keys.size() > 0) after = view(keys[keys.size() - 1]);
    hide_names(api, *caller, out);
    if (!out.getMore() || out.getKeys().size() > 0 || call.getParams().getLimit() == 0) co_return;
  }
  refuse(api, call,
         make_error(ErrorCode::kPermissionDenied,
                    "the lease has too many keys that this user may not read"));
}

rpc::Task<void> serve_lease_list(Context& api, Flow& flow, LeaseListCall call, CallerPtr caller) {
  const Instant deadline = api.deadline(0);
  const bool own_only = api.gate.restricts(*caller);
  auto local = [&] {
    if (own_only) return list_own(api, call, *caller, api.peer_capability(), deadline);
    return list_locally(api, flow, call, deadline);
  };
  auto remote = [&](const schema::Forward::Client&) {
    if (own_only) return list_own(api, call, *caller, bulk_leader(api), deadline);
    auto request = bulk_leader(api).listRequest();
    request.setSessionsOnly(call.getParams().getSessionsOnly());
    request.setAfter(call.getParams().getAfter());
    return forward_call(api, call, deadline, kj::mv(request));
  };
  const Status status =
      co_await query_leader(api, flow, std::min(api.deps.state.lease_count(), kLeasesPerPage),
                            {deadline, forwarding_for(*caller), std::ref(local), std::ref(remote)});
  if (!status.ok()) refuse(api, call, status.error());
}

class LeaseService final : public Service<schema::Lease> {
 public:
  using Service::Service;
  kj::Promise<void> renew(RenewContext call) override {
    return api().calls.wrap(admit_renew(*connection_, RenewCall(call)));
  }
  kj::Promise<void> get(GetContext call) override {
    const auto rule = user_rule("Lease.get", 1, RuleBarrier::kAlways);
    return pass(call, rule, serve_lease_get, {.timed_as = Operation::kLeaseRead});
  }
  kj::Promise<void> list(ListContext call) override {
    const auto rule = user_rule("Lease.list", 1, RuleBarrier::kAlways);
    return pass(call, rule, serve_lease_list, {.timed_as = Operation::kLeaseRead});
  }
  kj::Promise<void> evict(EvictContext call) override {
    const auto serve = [connection = connection_](Context& context, Flow& flow, EvictCall admitted,
                                                  const CallerPtr&) {
      return serve_evict(context, flow, admitted, kv_service(connection));
    };
    return pass(call, admin_rule("Lease.evict"), serve, {.audited = true, .for_peers = false});
  }
};

}  // namespace

kj::Own<schema::Lease::Server> lease_service(std::shared_ptr<ApiConnection> connection) {
  return kj::heap<LeaseService>(std::move(connection));
}

}  // namespace coord::service
