// Lease.renew. The leader decides a renewal, with its rights, so that a member which lags can still
// pass it on.
#include <chrono>
#include <map>
#include <utility>
#include <vector>

#include "service/api/forward.h"
#include "service/api/service.h"

namespace coord::service {

namespace {

constexpr CallRule kRenewRule = user_rule("Lease.renew", kFree);

// A fleet's renewals arrive one by one, and each would cost the leader a request. So those that are
// not urgent pass the gate together, at a tick. The leader does not know of them until then, so a
// lease that is near its end takes the short tick, and gathers with others there.
constexpr milliseconds kLongTick{100};
using ShortTick = std::chrono::duration<std::int64_t, std::centi>;
using Pace = LeaseKeeper::Pace;

struct Renewals {
  CallerPtr caller;
  std::vector<LeaseId> leases;
  Pace pace;
  Instant deadline;
};

rpc::Task<Status> commit_renewals(Context& api, RenewCall call, const Renewals& renewals) {
  const Term term = api.deps.node.term();
  const auto renewed = co_await api.leases.renew(renewals.leases, renewals.pace);
  if (!renewed) co_return renewed.error();
  if (api.deps.node.term() != term) co_return api.not_leader();  // its rules may have been outdated
  auto results = respond(api, call).initResults(list_size(renewed->size()));
  for (unsigned i = 0; i < renewed->size(); ++i) {
    const LeaseKeeper::Renewal& renewal = (*renewed)[i];
    if (renewal.ok()) {
      results[i].setTtlMs(static_cast<std::uint64_t>(renewal->count()));
      // Read in the same turn as the header's revision, from which the client may continue.
      const auto lease = api.deps.state.lease_without_locks(renewals.leases[i]);
      if (lease && lease->lost_at) results[i].setLostAt(lease->lost_at->value());
    } else {
      api.fail(renewal.error(), results[i].initFailure());
    }
  }
  co_return Status::success();
}

// Renews the leases that this member's rules allow. A denied renewal keeps its place with id 0,
// which no lease has.
rpc::Task<Status> renew_allowed(Context& api, RenewCall call, Renewals renewals) {
  const Caller& caller = *renewals.caller;
  // P9: a leader has applied every acknowledged revocation, and the renewal proves that it led.
  if (caller.kind == Caller::Kind::kClient && !api.gate.is_certainly_off() &&
      !(api.gate.leads_and_is_current() && api.gate.authenticate(caller).ok())) {
    Status status = co_await api.barrier.wait(renewals.deadline);
    if (status.ok()) status = api.gate.authenticate(caller);
    if (!status.ok()) co_return status;
  }
  std::map<unsigned, Error> denied;
  for (unsigned i = 0; i < renewals.leases.size(); ++i) {
    const Status status = api.gate.may_renew(caller, renewals.leases[i]);
    if (status.ok()) continue;
    renewals.leases[i] = LeaseId();
    denied.emplace(i, status.error());
  }
  const Status status = co_await commit_renewals(api, call, renewals);
  if (!status.ok()) co_return status;
  auto results = call.getResults().getResults();
  for (const auto& [position, error] : denied) {
    if (position < results.size()) api.fail(error, results[position].initFailure());
  }
  co_return status;
}

rpc::Task<Status> forward_renewals(Context& api, RenewCall call, const Renewals& renewals) {
  auto leader = api.leader.service();
  if (!leader) co_return api.not_leader();
  // Otherwise the leader checks the client's rights.
  const bool is_allowed =
      renewals.caller->kind == Caller::Kind::kMember || api.gate.is_certainly_off();
  const auto fill = [&](schema::Lease::RenewParams::Builder params) {
    params.setUrgent(renewals.pace == Pace::kUrgent);
    const unsigned count = list_size(renewals.leases.size());
    auto ids = is_allowed ? params.initIds(count) : params.initUndecided().initIds(count);
    for (unsigned i = 0; i < count; ++i) ids.set(i, renewals.leases[i].value());
    if (is_allowed) return;
    auto out = params.getUndecided();
    out.setUser(renewals.caller->origin->getUser());
    out.setTokenHash(renewals.caller->origin->getTokenHash());
    out.setPasswordHash(to_data(renewals.caller->password_hash));
    out.setByDefault(renewals.caller->by_default);
    out.setCertificate(to_data(renewals.caller->certificate));
  };
  // A blocked client would have to wait for the answers to the others.
  const RenewalRelay::Outgoing outgoing{.deadline = renewals.deadline,
                                        .bytes = renewals.leases.size() * sizeof(LeaseId),
                                        .may_share = !call.getParams().getUrgent()};
  co_return co_await api.renewal_relay.forward(kj::mv(*leader), call, outgoing, std::cref(fill));
}

rpc::Task<Status> renew_on_leader(Context& api, RenewCall call, const Renewals& renewals,
                                  Forwarding forwarding) {
  auto local = [&] { return renew_allowed(api, call, renewals); };
  auto remote = [&](const schema::Forward::Client&) {
    return forward_renewals(api, call, renewals);
  };
  co_return co_await api.forwarder.run_on_leader(renewals.deadline, forwarding, std::ref(local),
                                                 std::ref(remote));
}

CallerPtr caller_of(schema::UndecidedRenewals::Reader forwarded) {
  return std::make_shared<Caller>(
      Caller{.user = std::string(view(forwarded.getUser())),
             .token_hash = std::string(view(forwarded.getTokenHash())),
             .password_hash = std::string(view(forwarded.getPasswordHash())),
             .by_default = forwarded.getByDefault(),
             .certificate = std::string(view(forwarded.getCertificate()))});
}

// The locks of etcd and ZooKeeper are keys. Their leaked clients renew leases that have none.
bool may_hold_lock(const State& state, const Caller& caller, LeaseId id) {
  if (!caller.origin->getEtcd() && !caller.origin->getTree()) return true;
  const auto lease = state.lease_without_locks(id);
  return lease && lease->attached_keys > 0;
}

rpc::Task<void> serve_renew(Context& api, RenewCall call, CallerPtr caller, Pace pace) {
  const auto params = call.getParams();
  const bool is_client = caller->kind == Caller::Kind::kClient;
  const bool undecided = !is_client && params.hasUndecided();
  const auto ids = undecided ? params.getUndecided().getIds() : params.getIds();
  Status status = api.validator.check_call_size(ids.size(), 0);
  if (!status.ok()) co_return refuse(api, call, status.error());
  Renewals renewals{
      undecided ? caller_of(params.getUndecided()) : caller, {}, pace, api.deadline(0)};
  Duration longer(0);
  for (const std::uint64_t id : ids) {
    longer = std::max(longer, api.leases.extra_wait(renewals.leases.emplace_back(id)));
    if (caller->holder && may_hold_lock(api.deps.state, *caller, LeaseId(id)))
      caller->holder->spare_connection();
  }
  renewals.deadline += longer;
  status = co_await renew_on_leader(api, call, renewals, forwarding_for(*caller));
  if (is_client) status = api.gate.record(*caller, kRenewRule.method, status);
  if (!status.ok()) co_return refuse(api, call, status.error());
  for (const auto result : call.getResults().asReader().getResults()) {
    if (is_client && result.isFailure())
      (void)api.gate.record(*caller, kRenewRule.method, decode(result.getFailure()));
  }
}

bool have_time_to_spare(const Context& api, capnp::List<std::uint64_t>::Reader ids) {
  bool all = ids.size() <= limits::kCallOperationsMax;
  for (unsigned i = 0; all && i < ids.size(); ++i) all = !api.leases.ends_soon(LeaseId(ids[i]));
  return all;
}

// On the wall clock, so that the ticks of all members coincide, and share log entries.
Instant next_long_tick(Context& api) {
  const Clock& clock = api.deps.clock;
  if (api.renewal_tick <= clock.now()) {
    api.renewal_tick = clock.now() + kLongTick - milliseconds(clock.wall_ms()) % kLongTick;
  }
  return api.renewal_tick;
}

}  // namespace

kj::Promise<void> admit_renew(ApiConnection& connection, RenewCall call) {
  Context& api = connection.api;
  PassOptions options{.timed_as = Operation::kLeaseRenew};
  Pace pace = call.getParams().getUrgent() ? Pace::kUrgent : Pace::kBatched;
  const bool gathers = connection.caller->kind == Caller::Kind::kClient && pace == Pace::kBatched &&
                       !api.leader.is_local();
  if (gathers && have_time_to_spare(api, call.getParams().getIds())) {
    options.not_before = next_long_tick(api);
    pace = Pace::kUrgent;  // it must not wait twice
  } else if (gathers) {
    options.not_before = std::chrono::ceil<ShortTick>(api.deps.clock.now());
  }
  TypedCall typed(call, [pace](Context& context, Flow&, RenewCall admitted, const CallerPtr& who) {
    return serve_renew(context, admitted, who, pace);
  });
  return pass_gate(connection, typed, kRenewRule, options);
}

rpc::Task<Status> renew_unchecked(Context& api, LeaseId lease, Instant deadline) {
  DirectRenew call(0);
  call.params().setUrgent(true);
  const Renewals renewals{std::make_shared<Caller>(Caller{.kind = Caller::Kind::kMember}),
                          {lease},
                          Pace::kUrgent,
                          deadline};
  const Status status =
      co_await renew_on_leader(api, RenewCall(call), renewals, Forwarding::kAllowed);
  if (!status.ok()) co_return status;
  const auto result = call.results().getResults()[0];
  co_return result.isFailure() ? Status(decode(result.getFailure())) : Status::success();
}

kj::Promise<void> ApiConnection::send(DirectRenew& call) {
  return admit_renew(*this, RenewCall(call));
}

}  // namespace coord::service
