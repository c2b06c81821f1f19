// Session, lock and election operations.
#include <algorithm>

#include "client/lib/handles.h"
#include "client/lib/perform/perform.h"
#include "client/lib/routing/convert.h"

namespace coord::internal {
namespace {

Error no_session() {
  return make_error(ErrorCode::kSessionExpired,
                    "the session is empty or belongs to another client");
}

// Returns the caller's session, null if none was given, or an error if it is another client's.
Result<std::shared_ptr<LiveSession>> chosen(const Core& core, const Session& session) {
  const auto& state = Access::state(session);
  if (state == nullptr) return std::shared_ptr<LiveSession>();
  if (state->engine != core.engine()) return no_session();
  return state->live;
}

Session handle_of(const Core& core, const Session& chosen, std::shared_ptr<LiveSession> live) {
  if (chosen) return chosen;
  return Access::session(std::make_shared<SessionState>(core.engine(), std::move(live)));
}

rpc::Task<Result<std::shared_ptr<HoldState>>> acquire(Core& core, Locks::Acquire wanted,
                                                      Session session, std::stop_token stop) {
  auto live = chosen(core, session);
  if (!live.ok()) co_return live.error();
  wanted.session = std::move(live).value();
  wanted.stop = std::make_shared<StopSignal>();
  // Forwards a stop request from any thread to the I/O thread.
  const auto on_stop = [engine = core.engine(), signal = std::weak_ptr(wanted.stop)] {
    engine->submit(make_lambda_job([signal](Core&) {
      if (auto live_signal = signal.lock()) live_signal->request();
    }));
  };
  const std::stop_callback<decltype(on_stop)> callback(std::move(stop), on_stop);
  auto hold = co_await core.locks().acquire(std::move(wanted));
  if (!hold.ok()) co_return hold.error();
  auto held_by = handle_of(core, session, hold.value()->session);
  co_return std::make_shared<HoldState>(core.engine(), std::move(hold).value(), std::move(held_by));
}

enum class Show { kHolders, kHoldersAndWaiters };

rpc::Task<Status> show(Core& core, const LockName& lock, Show what, Instant deadline,
                       LockInfo& result) {
  return core.calls().retry({.deadline = deadline}, [&, what](Attempt attempt) {
    auto request = attempt.connection.lock().showRequest();
    request.setHoldersOnly(what == Show::kHolders);
    encode(request.initLock(), lock);
    return attempt.send(kj::mv(request),
                        [&](auto answer) { result = to_lock_info(answer.getInfo()); });
  });
}

rpc::Task<Status> leader(Core& core, std::string election, Instant deadline, LeaderInfo& result) {
  const LockName lock{.name = election, .election = true};
  LockInfo info;
  const Status shown = co_await show(core, lock, Show::kHolders, deadline, info);
  if (!shown.ok() && shown.error().code != ErrorCode::kLockNotFound) co_return shown;
  if (info.holders.empty())
    co_return make_error(ErrorCode::kNoLeaderElected, "nobody leads {}", election);
  const LockHolder& holder = info.holders.front();
  result = {.election = election,
            .value = info.value,
            .token = holder.token,
            .session = holder.session,
            .name = holder.name,
            .host = holder.host,
            .pid = holder.pid};
  co_return Status();
}

// Minimum timeout of the leader lookup. Without it, polling with a zero timeout would never
// succeed.
constexpr Duration kLeaderLookupTimeoutMin = milliseconds(50);

Instant deadline_within(Core& core, std::optional<Instant> until) {
  const Instant own = core.deadline(milliseconds(0));
  if (!until.has_value()) return own;
  return std::min(own, std::max(*until, core.environment().clock() + kLeaderLookupTimeoutMin));
}

std::optional<milliseconds> left(Core& core, std::optional<Instant> until) {
  if (!until.has_value()) return std::nullopt;
  return std::chrono::ceil<milliseconds>(
      std::max(Duration(0), *until - core.environment().clock()));
}

// Sleeps in steps, so that the timers of finished attempts do not pile up.
rpc::Task<void> limit_attempt(Environment& environment, std::shared_ptr<LiveLock> hold,
                              milliseconds max_time) {
  const Instant began = environment.clock();
  while (!hold->gone.load()) {
    const milliseconds left =
        max_time - std::chrono::floor<milliseconds>(environment.clock() - began);
    if (left.count() <= 0) {
      hold->timed_out.store(true);
      hold->stop.request_stop();
      break;
    }
    const Duration step = std::min(left, milliseconds(1000));
    co_await environment.timer.afterDelay(to_kj(step));
  }
}

}  // namespace

rpc::Task<Status> perform(Core& core, op::OpenSession& op, Session& result) {
  const Instant deadline = core.deadline(op.options.timeout);
  auto live = co_await core.sessions().open(std::move(op.options), deadline);
  if (!live.ok()) co_return live.error();
  auto state = std::make_shared<SessionState>(core.engine(), std::move(live).value());
  state->closes = true;
  result = Access::session(std::move(state));
  co_return Status();
}

rpc::Task<Status> perform(Core& core, op::DefaultSession& op, Session& result) {
  auto live = co_await core.sessions().wait_for_default(core.deadline(op.timeout));
  if (!live.ok()) co_return live.error();
  result = Access::session(std::make_shared<SessionState>(core.engine(), std::move(live).value()));
  co_return Status();
}

rpc::Task<Status> perform(Core& core, op::CloseSession& op, NoValue&) {
  if (op.session == nullptr) co_return no_session();
  if (op.abandon) {
    core.sessions().lose(*op.session->live, Sessions::Loss::kByClock);
    co_return Status();
  }
  co_return co_await core.sessions().close(op.session->live, core.deadline(milliseconds(0)));
}

rpc::Task<Status> perform(Core& core, op::AcquireLock& op, Lock& result) {
  Locks::Acquire wanted;
  wanted.lock = {.name = std::move(op.name), .election = false};
  wanted.mode = op.options.mode;
  wanted.terms = {.others = std::move(op.others),
                  .permits = op.options.permits,
                  .take = op.options.take,
                  .delay = op.options.delay};
  wanted.on_wait = op.options.on_wait;
  wanted.wait = op.options.wait;
  wanted.timeout = core.timeout_or_default(op.options.timeout);
  auto hold = co_await acquire(core, std::move(wanted), op.options.session, op.options.stop);
  if (!hold.ok()) co_return hold.error();
  result = Access::lock(std::move(hold).value());
  co_return Status();
}

rpc::Task<Status> perform(Core& core, op::Campaign& op, Leadership& result) {
  Locks::Acquire wanted;
  wanted.lock = {.name = std::move(op.election), .election = true};
  wanted.value = std::move(op.value);
  wanted.terms.delay = op.options.delay;
  wanted.on_wait = op.options.on_wait;
  wanted.wait = op.options.wait;
  wanted.timeout = core.timeout_or_default(op.options.timeout);
  auto hold = co_await acquire(core, std::move(wanted), op.options.session, op.options.stop);
  if (!hold.ok()) co_return hold.error();
  result = Access::leadership(std::move(hold).value());
  co_return Status();
}

rpc::Task<Status> perform(Core& core, op::CallJob& op, std::optional<JobAttempt>& result) {
  const JobOptions& options = op.options;
  if (options.id.empty() == (options.window.count() == 0) || options.window.count() < 0 ||
      options.expect_every.value_or(milliseconds(0)).count() < 0) {
    co_return make_error(
        ErrorCode::kInvalidArgument,
        "a job needs either an id that is not empty or a window, and no negative duration");
  }
  if (options.max_time.has_value() && options.max_time->count() <= 0) {
    co_return make_error(ErrorCode::kInvalidArgument, "max_time must be above 0, or unset");
  }
  const auto job = std::make_shared<JobCall>();
  job->options = options;
  job->elapsed = [&core, began = core.environment().clock()] {
    return core.environment().clock() - began;
  };
  Locks::Acquire wanted;
  wanted.lock = {.name = std::move(op.name), .election = false};
  wanted.terms.delay = options.delay;
  wanted.on_wait = options.on_wait;
  wanted.wait = options.wait;
  wanted.timeout = core.timeout_or_default(milliseconds(0));
  wanted.job = job;
  auto hold = co_await acquire(core, std::move(wanted), Session(), options.stop);
  if (job->run.done()) co_return Status();
  if (!hold.ok()) co_return hold.error();
  if (options.max_time.has_value()) {
    core.spawn(limit_attempt(core.environment(), hold.value()->live, *options.max_time));
  }
  result = Access::attempt(std::move(hold).value(), job->run, options);
  co_return Status();
}

rpc::Task<Status> perform(Core& core, op::Release& op, NoValue&) {
  return core.locks().release(op.hold->live, core.options().timeout);
}

rpc::Task<Status> perform(Core& core, op::Proclaim& op, NoValue&) {
  return core.locks().proclaim(op.hold->live, std::move(op.value));
}

rpc::Task<Status> perform(Core& core, op::ShowLock& op, LockInfo& result) {
  return show(core, op.lock, Show::kHoldersAndWaiters, core.deadline(op.timeout), result);
}

rpc::Task<Status> perform(Core& core, op::ShowLockHistory& op, LockHistory& result) {
  const Call call{.deadline = core.deadline(op.timeout)};
  return core.calls().read_pages(call, [&](Attempt attempt, Calls::Position& position) {
    auto request = attempt.connection.lock().historyRequest();
    encode(request.initLock(), op.lock);
    request.setLimit(static_cast<std::uint32_t>(
        std::min<std::size_t>(op.holds_max - result.holds.size(), UINT32_MAX)));
    request.setCursor(to_data(position.cursor));
    return attempt.send(kj::mv(request), [&](auto answer) {
      for (const auto hold : answer.getHolds()) result.holds.push_back(to_past_hold(hold));
      position.cursor = to_string(answer.getCursor());
      result.since_ms = answer.getSinceMs();
      result.unlisted += answer.getUnlisted();
      result.more = !position.cursor.empty();
      position.more = result.more && result.holds.size() < op.holds_max;
    });
  });
}

rpc::Task<Status> perform(Core& core, op::ListLocks& op, std::vector<LockInfo>& result) {
  const Call call{.deadline = core.deadline(op.timeout)};
  return core.calls().read_pages(call, [&](Attempt attempt, Calls::Position& position) {
    auto request = attempt.connection.lock().listRequest();
    request.setElections(op.elections);
    request.setPrefix(to_data(op.prefix));
    if (!position.cursor.empty()) request.setCursor(to_data(position.cursor));
    return attempt.send(kj::mv(request), [&](auto answer) {
      auto page = decode_all(answer.getLocks(), to_lock_info);
      position = {.cursor = to_string(answer.getCursor()), .more = answer.getMore()};
      std::move(page.begin(), page.end(), std::back_inserter(result));
    });
  });
}

rpc::Task<Status> perform(Core& core, op::Leader& op, LeaderInfo& result) {
  return leader(core, std::move(op.election), core.deadline(op.timeout), result);
}

rpc::Task<Status> perform(Core& core, op::ObserverNext& op, std::optional<LeaderInfo>& result) {
  const std::shared_ptr<LiveObserver> live = op.observer->live;
  // Drop our reference, so that destroying the handle cancels the watch during this wait.
  op.observer.reset();
  LiveObserver& observer = *live;
  const std::optional<Instant> until = op.timeout.has_value()
                                           ? std::optional(core.environment().clock() + *op.timeout)
                                           : std::nullopt;
  while (true) {
    // The watch only signals a change; the current leader is then read from the servers.
    if (!observer.stale) {
      auto update = co_await core.next(observer.watch, left(core, until));
      if (!update.ok()) co_return update.error();
      observer.stale =
          update->kind == WatchUpdate::Kind::kListEnd || update->kind == WatchUpdate::Kind::kEvents;
      continue;
    }
    LeaderInfo current;
    const Status found =
        co_await leader(core, observer.election, deadline_within(core, until), current);
    if (!found.ok() && found.error().code != ErrorCode::kNoLeaderElected) co_return found;
    std::optional<LeaderInfo> leads;
    if (found.ok()) leads = std::move(current);
    observer.stale = false;
    const bool same = observer.last_result.has_value() &&
                      observer.last_result->has_value() == leads.has_value() &&
                      (!leads.has_value() || ((*observer.last_result)->token == leads->token &&
                                              (*observer.last_result)->value == leads->value));
    if (same) continue;
    observer.last_result = leads;
    result = leads;
    co_return Status();
  }
}

}  // namespace coord::internal
