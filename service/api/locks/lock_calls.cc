// The Lock service: await, show, list and history, also for jobs. Acquire and release are writes
// (writes/). Each call waits for the read barrier, and so sees every write acknowledged before it.
#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/printable.h"
#include "service/api/codec.h"
#include "service/api/service.h"
#include "service/state/command_reader.h"
#include "service/state/locks/jobs.h"

namespace coord::service {

namespace {

using LockAwaitCall = capnp::CallContext<schema::Lock::AwaitParams, schema::Lock::AwaitResults>;
using LockShowCall = capnp::CallContext<schema::Lock::ShowParams, schema::Lock::ShowResults>;
using LockListCall = capnp::CallContext<schema::Lock::ListParams, schema::Lock::ListResults>;
using LockHistoryCall =
    capnp::CallContext<schema::Lock::HistoryParams, schema::Lock::HistoryResults>;
using JobShowCall = capnp::CallContext<schema::Lock::ShowJobParams, schema::Lock::ShowJobResults>;
using JobListCall = capnp::CallContext<schema::Lock::ListJobsParams, schema::Lock::ListJobsResults>;

// Limits on one page: locks, and holders plus waiters. The lock that reaches a limit is included.
constexpr std::size_t kLocksPerPage = 256;
constexpr std::size_t kQueueEntriesPerPage = 4096;
constexpr std::size_t kRunsPerPage = 256;
constexpr std::size_t kRunsShown = 20;  // by default
// Short, because without it the write follows, which has the request's whole timeout.
constexpr std::uint32_t kRepeatBarrierMs = 250;

Error lock_not_found(const LockName& name) {
  if (name.election) {
    return make_error(ErrorCode::kNoLeaderElected,
                      "the election {} has no leader and no candidates", name.name);
  }
  return make_error(ErrorCode::kLockNotFound, "the lock {} has no holder and no waiters",
                    name.name);
}

// Only during the delay of its last leader. Clients rely on a shown election having a leader.
bool is_leaderless(const LockRecord& lock) {
  return lock.name.election && lock.holders.empty();
}

std::size_t entries_of(const LockRecord& lock) {
  return lock.holders.size() + lock.waiters.size() + lock.delayed.size();
}

// These return how many records were read: two per holder or waiter (its entry and its lease).
std::size_t answer_show(const Context& api, LockShowCall& call) {
  const State& state = api.deps.state;
  const LockName name = decode(call.getParams().getLock());
  const auto lock =
      call.getParams().getHoldersOnly() ? state.lock_without_waiters(name) : state.lock(name);
  if (!lock) {
    refuse(api, call, lock_not_found(name));
    return 1;
  }
  if (is_leaderless(*lock)) {
    refuse(api, call,
           make_error(ErrorCode::kNoLeaderElected,
                      "the election {} has no leader until the last one has stopped, and its "
                      "delay is over",
                      name.name));
  } else {
    auto out = respond(api, call);
    encode(*lock, state, out.initInfo());
  }
  return 2 * entries_of(*lock);
}

std::size_t answer_list(const Context& api, LockListCall& call) {
  const auto params = call.getParams();
  std::vector<LockRecord> locks;
  std::size_t queue_entries = 0;
  std::size_t value_bytes = 0;
  bool more = false;
  for (std::string cursor(view(params.getCursor()));; cursor = locks.back().name.name) {
    auto next = api.deps.state.locks(params.getElections(), view(params.getPrefix()), cursor, 1);
    if (next.empty()) break;
    more = locks.size() == kLocksPerPage || queue_entries >= kQueueEntriesPerPage ||
           value_bytes >= limits::kResponseBytesMax;
    if (more) break;
    queue_entries += entries_of(next.front());
    value_bytes += next.front().value.size();
    locks.push_back(std::move(next.front()));
  }
  auto out = respond(api, call);
  out.setMore(more);
  if (more) out.setCursor(to_data(locks.back().name.name));
  std::erase_if(locks, is_leaderless);
  encode(locks, api.deps.state, out.initLocks(list_size(locks.size())));
  return 2 * queue_entries;
}

std::size_t answer_history(const Context& api, LockHistoryCall& call) {
  const auto changes =
      api.hold_history.read(call.getParams(), api.scheduler.timer(), respond(api, call));
  if (!changes) refuse(api, call, changes.error());
  return changes ? 1 + *changes : 1;
}

// With up to `limit` runs, starting at `from`. Returns the id of the next older one.
std::string encode_job(const Context& api, const Jobs::ByName::value_type& named, std::string from,
                       std::size_t limit, schema::JobInfo::Builder out) {
  const auto& [name, job] = named;
  out.setName(to_data(name));
  out.setRunning(job.running);
  out.setFailed(job.failed());
  out.setOverdue(job.overdue({api.deps.clock.wall_ms(), api.deps.state.clock_ms()}));
  out.setExpectEveryMs(job.expect_every_ms);
  out.setDoneMs(job.done_ms);
  out.setRunCount(job.runs);
  out.setOlderIds(job.older_ids());
  std::vector<RunRecord> runs;
  while (runs.size() < limit && !from.empty()) {
    auto run = api.deps.state.jobs().find_run(name, from);
    from = run ? runs.emplace_back(*std::move(run)).older : std::string();
  }
  auto list = out.initRuns(list_size(runs.size()));
  for (unsigned i = 0; i < list.size(); ++i) encode(runs[i], list[i]);
  if (job.recent.undone == 0) return from;
  runs = api.deps.state.jobs().recent_runs(name);
  std::erase_if(runs, [&](const RunRecord& run) { return !named.second.counts_as_undone(run); });
  list = out.initUndone(list_size(runs.size()));
  for (unsigned i = 0; i < list.size(); ++i) encode(runs[i], list[i]);
  return from;
}

std::size_t answer_job_show(const Context& api, JobShowCall& call) {
  const auto params = call.getParams();
  const Jobs::ByName& jobs = api.deps.state.jobs().all();
  const auto job = jobs.find(view(params.getName()));
  if (job == jobs.end()) {
    refuse(api, call,
           make_error(ErrorCode::kLockNotFound, "there is no job {}",
                      printable(view(params.getName()))));
    return 1;
  }
  const std::size_t limit = std::min<std::size_t>(params.getLimit(), kRunsPerPage);
  const std::string from(view(params.getCursor()));
  auto out = respond(api, call);
  const std::string next = encode_job(api, *job, from.empty() ? job->second.newest : from,
                                      limit == 0 ? kRunsShown : limit, out.initJob());
  out.setCursor(to_data(next));
  return 1 + out.getJob().getRuns().size();
}

std::size_t answer_job_list(const Context& api, JobListCall& call) {
  const Jobs::ByName& jobs = api.deps.state.jobs().all();
  const std::string_view prefix = view(call.getParams().getPrefix());
  auto job = jobs.lower_bound(std::max(prefix, view(call.getParams().getCursor())));
  const auto is_listed = [&](auto at) { return at != jobs.end() && at->first.starts_with(prefix); };
  unsigned count = 0;
  std::size_t runs = 0;
  for (auto at = job; count < kRunsPerPage && is_listed(at); ++at, ++count) {
    runs += at->second.recent.undone == 0 ? 1 : Jobs::kRecentRuns;  // as many are read
  }
  auto out = respond(api, call);
  auto list = out.initJobs(count);
  for (unsigned i = 0; i < count; ++i, ++job) encode_job(api, *job, job->second.newest, 1, list[i]);
  if (is_listed(job)) out.setCursor(to_data(job->first));
  return 1 + runs;
}

Status may_inspect(const Gate& gate, const Caller& caller, schema::LockName::Reader lock) {
  return gate.may_lock(caller, {.begin = view(lock.getName())}, lock.getElection());
}

Status check_await(Context& api, const Caller& caller, schema::Lock::AwaitParams::Reader params) {
  Status status = api.gate.authenticate(caller);
  if (status.ok()) status = may_inspect(api.gate, caller, params.getLock());
  if (status.ok()) status = api.gate.may_use(caller, LeaseId(params.getLease()));
  return api.gate.record(caller, "Lock.await", std::move(status));
}

rpc::Task<void> serve_lock_await(Context& api, Flow&, LockAwaitCall call, CallerPtr caller) {
  const auto params = call.getParams();
  const Instant deadline = api.deadline(params.getDeadlineMs());
  Status status = api.validator.check_lock(params.getLock());
  if (status.ok() && params.getLease() == 0) {
    status = make_error(ErrorCode::kInvalidArgument, "waiting for a lock requires a lease");
  }
  if (!status.ok()) co_return refuse(api, call, status.error());
  const LockName name = decode(params.getLock());
  const LeaseId lease(params.getLease());
  // The leader acknowledged the acquire, but this member may not have applied it yet.
  status = co_await api.barrier.wait(deadline);
  if (status.ok()) status = check_await(api, *caller, params);
  if (!status.ok()) co_return refuse(api, call, status.error());
  status = co_await api.locks.wait(name, lease, LockToken(params.getHeldToken()), deadline,
                                   caller->holder);
  if (status.ok()) status = check_await(api, *caller, params);
  if (!status.ok()) co_return refuse(api, call, status.error());
  auto out = respond(api, call);
  const LockStanding standing = api.deps.state.lock_standing(name, lease);
  encode(standing, out.initResult());
  const auto run = api.deps.state.jobs().recall_run(name.name, view(params.getRun()));
  if (run && !name.election) encode(*run, out.getResult().initRun());
  if (!std::holds_alternative<Queued>(standing)) co_return;
  auto blockers = api.deps.state.lock_blockers({.names = {name}, .lease = lease});
  std::erase_if(blockers, [&](const LockRecord& lock) {
    return !api.gate.may_lock(*caller, {.begin = lock.name.name}, lock.name.election).ok();
  });
  encode(blockers, api.deps.state, out.initBlockedBy(list_size(blockers.size())));
}

rpc::Task<void> serve_lock_show(Context& api, Flow& flow, LockShowCall call, CallerPtr caller) {
  Status status = api.validator.check_lock(call.getParams().getLock());
  if (!status.ok()) co_return refuse(api, call, status.error());
  const Lane lane = call.getParams().getHoldersOnly() ? Lane::kSmall : Lane::kListings;
  co_await read_if_allowed(
      api, flow, call, *caller, "Lock.show", api.deadline(0), lane,
      [&] { return may_inspect(api.gate, *caller, call.getParams().getLock()); },
      [&] { return answered(call, answer_show(api, call)); });
}

rpc::Task<void> serve_lock_list(Context& api, Flow& flow, LockListCall call, CallerPtr caller) {
  const KeyRange names{.kind = KeyRange::Kind::kPrefix,
                       .begin = view(call.getParams().getPrefix())};
  co_await read_if_allowed(
      api, flow, call, *caller, "Lock.list", api.deadline(0), Lane::kListings,
      [&] { return api.gate.may_lock(*caller, names, call.getParams().getElections()); },
      [&] { return answered(call, answer_list(api, call)); });
}

rpc::Task<void> serve_lock_history(Context& api, Flow& flow, LockHistoryCall call,
                                   CallerPtr caller) {
  Status status = api.validator.check_lock(call.getParams().getLock());
  if (!status.ok()) co_return refuse(api, call, status.error());
  co_await read_if_allowed(
      api, flow, call, *caller, "Lock.history", api.deadline(0), Lane::kListings,
      [&] { return may_inspect(api.gate, *caller, call.getParams().getLock()); },
      [&] { return answered(call, answer_history(api, call)); });
}

rpc::Task<void> serve_job_show(Context& api, Flow& flow, JobShowCall call, CallerPtr caller) {
  const KeyRange name{.begin = view(call.getParams().getName())};
  if (name.begin.empty()) {
    co_return refuse(api, call, make_error(ErrorCode::kEmptyKey, "the name of the job is empty"));
  }
  co_await read_if_allowed(
      api, flow, call, *caller, "Lock.showJob", api.deadline(0), Lane::kListings,
      [&] { return api.gate.may_lock(*caller, name, false); },
      [&] { return answered(call, answer_job_show(api, call)); });
}

rpc::Task<void> serve_job_list(Context& api, Flow& flow, JobListCall call, CallerPtr caller) {
  const KeyRange names{.kind = KeyRange::Kind::kPrefix,
                       .begin = view(call.getParams().getPrefix())};
  co_await read_if_allowed(
      api, flow, call, *caller, "Lock.listJobs", api.deadline(0), Lane::kListings,
      [&] { return api.gate.may_lock(*caller, names, false); },
      [&] { return answered(call, answer_job_list(api, call)); });
}

class LockService final : public Service<schema::Lock> {
 public:
  using Service::Service;
  kj::Promise<void> await(AwaitContext call) override {
    return pass(call, user_rule("Lock.await", kFree), serve_lock_await);
  }
  kj::Promise<void> show(ShowContext call) override {
    return pass(call, user_rule("Lock.show"), serve_lock_show, {.timed_as = Operation::kLockRead});
  }
  kj::Promise<void> list(ListContext call) override {
    return pass(call, user_rule("Lock.list"), serve_lock_list, {.timed_as = Operation::kLockRead});
  }
  kj::Promise<void> history(HistoryContext call) override {
    return pass(call, user_rule("Lock.history"), serve_lock_history,
                {.timed_as = Operation::kLockRead});
  }
  kj::Promise<void> showJob(ShowJobContext call) override {
    return pass(call, user_rule("Lock.showJob"), serve_job_show,
                {.timed_as = Operation::kLockRead});
  }
  kj::Promise<void> listJobs(ListJobsContext call) override {
    return pass(call, user_rule("Lock.listJobs"), serve_job_list,
                {.timed_as = Operation::kLockRead});
  }
};

}  // namespace

rpc::Task<bool> is_queued_acquire(Context& api, schema::Write::Reader acquire) {
  const auto request = to_lock_request(acquire);
  if (!request.ok() || acquire.hasGuard()) co_return false;
  const LeaseId session(acquire.getSession());
  if (!session.is_zero() && session != request->lease) co_return false;
  const auto is_queued = [&] {
    return api.deps.state.lock_is_queued(*request) &&
           !api.deps.state.was_answered(session, Sequence(acquire.getSequence()));
  };
  // A first request must not pay for the barrier.
  if (!is_queued()) co_return false;
  const Status current = co_await api.barrier.wait(api.deadline(kRepeatBarrierMs));
  co_return current.ok() && is_queued();
}

kj::Own<schema::Lock::Server> lock_service(std::shared_ptr<ApiConnection> connection) {
  return kj::heap<LockService>(std::move(connection));
}

}  // namespace coord::service
