// Jobs: running the work, recording its outcome, and administration. The call itself is the
// acquisition of a lock, in locks.cc.
#include <algorithm>
#include <exception>
#include <iterator>

#include "client/lib/handles.h"
#include "client/lib/holds/implied_guards.h"
#include "client/lib/perform/perform.h"
#include "client/lib/routing/convert.h"
#include "coord/client.h"
#include "raft/base/printable.h"
#include "schema/limits.h"

namespace coord {
namespace {

Error attempt_timed_out(std::string_view job, milliseconds max_time) {
  return make_error(ErrorCode::kDeadlineExceeded, "the attempt at the job {} took more than {} ms",
                    printable(job), max_time.count());
}

}  // namespace

Result<bool> Client::run_once(std::string job, const std::function<Status(const JobAttempt&)>& work,
                              JobOptions options) {
  const std::stop_token stop = options.stop;
  const std::optional<milliseconds> max_time = options.max_time;
  const bool unguarded = options.unguarded;
  const Error cancelled =
      make_error(ErrorCode::kCancelled, "the call of the job {} was cancelled", printable(job));
  if (stop.stop_requested()) return cancelled;
  auto called = internal::call(engine_, op::CallJob{std::move(job), std::move(options)});
  if (!called.ok()) return called.error();
  if (!called->has_value()) return false;
  JobAttempt& attempt = **called;
  const std::shared_ptr<internal::HoldState>& state = internal::Access::state(attempt);
  internal::LiveLock& hold = *state->live;
  const std::stop_callback forward(stop, [&hold] { hold.stop.request_stop(); });
  if (!attempt.held())
    return make_error(ErrorCode::kLockNotHeld, "the attempt was lost before its start");
  Status outcome;
  try {
    const internal::GuardedWork guarded(*state->engine, state->live,
                                        unguarded ? Guard::unguarded() : attempt.guard());
    if (!stop.stop_requested()) outcome = work(attempt);
  } catch (const std::exception& exception) {
    (void)attempt.finish(make_error(ErrorCode::kInternal, "{}", exception.what()));
    throw;
  } catch (...) {
    (void)attempt.finish(make_error(ErrorCode::kInternal, "the work has thrown an exception"));
    throw;
  }
  // Work that was asked to stop may have returned early.
  if (outcome.ok() && stop.stop_requested()) outcome = cancelled;
  if (hold.timed_out.load()) {
    Error late = attempt_timed_out(attempt.name(), *max_time);
    if (!outcome.ok()) late.message += ": " + outcome.error().message;
    outcome = std::move(late);
  }
  const Status recorded = attempt.finish(outcome);
  if (!outcome.ok()) return outcome.error();
  if (!recorded.ok()) return recorded.error();
  return true;
}

Result<JobInfo> Client::job_show(std::string job, std::size_t runs_max, milliseconds timeout) {
  return internal::call(engine_, op::ShowJob{std::move(job), runs_max, timeout});
}

Result<std::vector<JobInfo>> Client::job_list(std::string prefix, milliseconds timeout) {
  return internal::call(engine_, op::ListJobs{std::move(prefix), timeout});
}

Status Client::job_forget(std::string job, milliseconds timeout) {
  return internal::call(engine_, op::ForgetJob{std::move(job), std::nullopt, timeout});
}

Status Client::job_forget_run(std::string job, std::string run_id, milliseconds timeout) {
  return internal::call(engine_, op::ForgetJob{std::move(job), std::move(run_id), timeout});
}

Status JobAttempt::finish(Status outcome) {
  return internal::call(internal::engine_of(state_), finishing(std::move(outcome)));
}

op::FinishAttempt JobAttempt::finishing(Status outcome) const {
  return {state_, run_.id, std::move(outcome), options_};
}

namespace internal {
namespace {

constexpr std::size_t kRunsPerPageMax = 256;

// After these errors, a caller would assume that its work has not run.
bool implies_no_work(ErrorCode code) {
  return code == ErrorCode::kUnauthenticated || code == ErrorCode::kPermissionDenied ||
         code == ErrorCode::kOverloaded || code == ErrorCode::kQuotaExceeded ||
         code == ErrorCode::kStorageFull || code == ErrorCode::kKeyTooLarge ||
         code == ErrorCode::kRequestTooLarge;
}

// It has no sequence number, so that a repetition gets its result after the session has ended.
kj::Promise<Status> send_finish(Attempt attempt, const op::FinishAttempt& op) {
  const LiveLock& hold = *op.hold->live;
  auto request = attempt.connection.kv().writeRequest();
  request.setDeadlineMs(attempt.deadline_ms);
  auto job = request.initWrites(1)[0].initJob();
  job.setName(to_data(hold.lock.name));
  job.setLease(hold.session->id.value());
  auto finish = job.initFinish();
  finish.setId(to_data(op.run_id));
  finish.setToken(hold.token.value());
  finish.setDone(op.outcome.ok());
  if (!op.outcome.ok())
    finish.setReason(to_data(op.outcome.error().message.substr(0, limits::kRunTextBytesMax)));
  return attempt.send_raw(kj::mv(request), [](auto answer) -> Status {
    if (answer.hasFailure()) return to_error(answer.getFailure());
    const auto results = answer.getResults();
    if (results.size() != 1)
      return make_error(ErrorCode::kInternal, "1 write, {} results", results.size());
    return results[0].isFailure() ? Status(to_error(results[0])) : Status();
  });
}

}  // namespace

// The hold stays in use meanwhile, so its session is not revoked. An outage does not count against
// the TTL, so the report can still prevent a second attempt when the session seems long lost.
rpc::Task<Status> perform(Core& core, op::FinishAttempt& op, NoValue&) {
  const std::shared_ptr<LiveLock> hold = op.hold->live;
  co_await core.locks().await_writes(*hold);
  const Instant began = core.environment().clock();
  if (!hold->held(began)) {
    (void)co_await core.locks().release(hold, core.options().timeout);
    co_return make_error(ErrorCode::kLockNotHeld,
                         "the attempt at the job {} was lost, or has ended",
                         printable(hold->lock.name));
  }
  const bool too_late = op.outcome.ok() && hold->timed_out.load();
  if (too_late) op.outcome = attempt_timed_out(hold->lock.name, *op.options.max_time);
  const milliseconds patience =
      std::max(op.options.wait.value_or(milliseconds::max()), hold->session->ttl);
  const Send send = [&op](Attempt attempt) { return send_finish(attempt, op); };
  for (bool in_doubt = false;;) {
    const Call call{.deadline = core.deadline(milliseconds(0)), .changes = true, .urgent = true};
    Status status = co_await core.calls().retry(call, send);
    if (!status.ok()) {
      Error error = status.error();
      in_doubt = !is_definitive(error.code) && (in_doubt || error.outcome != Outcome::kNotApplied);
      const bool may_pass = is_outage(error.code) ||
                            (is_undecided(error.code) && hold->held(core.environment().clock()));
      if (may_pass && op.outcome.ok() && !op.options.stop.stop_requested() &&
          !core.sessions().closed() &&
          std::chrono::floor<milliseconds>(core.environment().clock() - began) < patience) {
        co_await core.environment().timer.afterDelay(to_kj(pause_after(error)));
        continue;
      }
      error.outcome = in_doubt ? Outcome::kUnknown : Outcome::kNotApplied;
      if (implies_no_work(error.code)) error.code = ErrorCode::kLockNotHeld;
      error.message = fmt::format("cannot record the outcome of the job {}, whose work has run: {}",
                                  printable(hold->lock.name), error.message);
      status = std::move(error);
    }
    core.locks().end(*hold, status);
    if (too_late) status = op.outcome;
    co_return status;
  }
}

rpc::Task<Status> perform(Core& core, op::ShowJob& op, JobInfo& result) {
  const Call call{.deadline = core.deadline(op.timeout)};
  return core.calls().read_pages(call, [&](Attempt attempt, Calls::Position& position) {
    auto request = attempt.connection.lock().showJobRequest();
    request.setName(to_data(op.name));
    request.setLimit(
        static_cast<std::uint32_t>(std::min(op.runs_max - result.runs.size(), kRunsPerPageMax)));
    request.setCursor(to_data(position.cursor));
    return attempt.send(kj::mv(request), [&](auto answer) {
      JobInfo page = to_job_info(answer.getJob());
      position.cursor = to_string(answer.getCursor());
      page.runs.insert(page.runs.begin(), result.runs.begin(), result.runs.end());
      result = std::move(page);
      position.more = !position.cursor.empty() && result.runs.size() < op.runs_max;
    });
  });
}

rpc::Task<Status> perform(Core& core, op::ListJobs& op, std::vector<JobInfo>& result) {
  const Call call{.deadline = core.deadline(op.timeout)};
  return core.calls().read_pages(call, [&](Attempt attempt, Calls::Position& position) {
    auto request = attempt.connection.lock().listJobsRequest();
    request.setPrefix(to_data(op.prefix));
    request.setCursor(to_data(position.cursor));
    return attempt.send(kj::mv(request), [&](auto answer) {
      auto page = decode_all(answer.getJobs(), to_job_info);
      position.cursor = to_string(answer.getCursor());
      position.more = !position.cursor.empty();
      std::ranges::move(page, std::back_inserter(result));
    });
  });
}

}  // namespace internal
}  // namespace coord
