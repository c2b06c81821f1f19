#include "service/state/locks/jobs.h"

#include <algorithm>
#include <chrono>
#include <utility>

#include "raft/base/hash.h"
#include "raft/base/printable.h"
#include "service/state/command_reader.h"
#include "service/state/locks/locks.h"

namespace coord::service {

namespace {

constexpr std::uint64_t kExpectedAsBefore = UINT64_MAX;

LockName lock_of_job(schema::JobWrite::Reader write) {
  return {.election = false, .name = std::string(to_view(write.getName()))};
}

Error run_not_found(std::string_view name, std::string_view id) {
  return make_error(ErrorCode::kLockNotFound, "the job {} does not remember a run {}",
                    printable(name), printable(id));
}

Status validate_run_id(capnp::Data::Reader id) {
  if (id.size() > 0 && id.size() <= limits::kRunTextBytesMax) return Status::success();
  return make_error(ErrorCode::kInvalidArgument, "the run's id has {} bytes, 1 to {} are allowed",
                    id.size(), limits::kRunTextBytesMax);
}

Status validate_job_call(schema::JobWrite::Call::Reader call) {
  if ((call.getId().size() == 0) == (call.getWindowMs() == 0)) {
    return make_error(ErrorCode::kInvalidArgument,
                      "a call of a job needs either an id that is not empty or a window above 0");
  }
  for (const auto id : {call.getId(), call.getResume()}) {
    if (id.size() > limits::kRunTextBytesMax) return validate_run_id(id);
  }
  const auto every = call.getExpectEveryMs() == kExpectedAsBefore ? 0 : call.getExpectEveryMs();
  if (std::max({call.getWindowMs(), call.getElapsedMs(), every}) > limits::kJobPeriodMsMax) {
    return make_error(ErrorCode::kInvalidArgument, "a job's durations are limited to ten years");
  }
  return validate_delay(call.getDelayMs());
}

// Not format_time(): with a time zone that has leap seconds, the C library's result differs.
std::string time_as_run_id(std::uint64_t ms) {
  const std::chrono::year_month_day date{std::chrono::sys_days(std::chrono::days(ms / 86'400'000))};
  return fmt::format("{}-{:02}-{:02}T{:02}:{:02}:{:02}.{:03}Z", static_cast<int>(date.year()),
                     static_cast<unsigned>(date.month()), static_cast<unsigned>(date.day()),
                     ms / 3'600'000 % 24, ms / 60'000 % 60, ms / 1000 % 60, ms % 1000);
}

// Does not split a character of UTF-8.
std::string_view cut_run_text(std::string_view text) {
  std::size_t size = limits::kRunTextBytesMax;
  while (size > 0 && size < text.size() && (text[size] & 0xc0) == 0x80) --size;
  return text.substr(0, size);
}

}  // namespace

Status validate_job_write(schema::JobWrite::Reader write) {
  if (write.getName().size() == 0) {
    return make_error(ErrorCode::kEmptyKey, "the name of the job is empty");
  }
  if ((write.isCall() || write.isFinish()) && write.getLease() == 0) {
    return make_error(ErrorCode::kInvalidArgument, "running a job requires a lease");
  }
  switch (write.which()) {
    case schema::JobWrite::CALL:
      return validate_job_call(write.getCall());
    case schema::JobWrite::FINISH:
      write.getFinish().getReason();  // throws if its pointer is malformed
      return validate_run_id(write.getFinish().getId());
    case schema::JobWrite::FORGET_RUN:
      return validate_run_id(write.getForgetRun());
    case schema::JobWrite::FORGET_JOB:
      return Status::success();
  }
  return unsupported("request to a job");
}

Jobs::Jobs(TableWriter& writer, const Keyspace& keys, const LeaseTable& leases,
           const Origin& origin)
    : writer_(writer), keys_(keys), leases_(leases), origin_(origin) {
  const auto at = writer_.tables().seek(Table::kLocks, std::string_view(&kJobSpace, 1));
  for (; at->valid() && at->key().front() == kJobSpace; at->next()) {
    jobs_.emplace(at->key().substr(1),
                  read_record<JobRecord>(Table::kLocks, at->key(), at->value()));
  }
  for (const auto& [name, record] : jobs_) {
    older_ids_.load(record);
    summarize(name);
  }
}

// --- Writes --------------------------------------------------------------------------------------

Result<decltype(WriteResult::value)> Jobs::write(schema::Write::Reader write, Locks& locks) {
  const auto request = write.getJob();
  if (Status status = validate_job_write(request); !status.ok()) return status.error();
  if (request.isCall()) {
    auto result = call(write, locks);
    if (!result.ok()) return result.error();
    return decltype(WriteResult::value)(std::move(*result));
  }
  const Status status = request.isFinish() ? finish(request, locks) : forget(request, locks);
  if (!status.ok()) return status.error();
  return decltype(WriteResult::value)(LockReleaseResult());
}

Result<JobCallResult> Jobs::call(schema::Write::Reader write, Locks& locks) {
  const auto terms = write.getJob().getCall();
  LockRequest request = *to_lock_request(write);
  const std::string& name = request.names.front().name;
  // A repetition stays with its run, although the window may be over.
  const std::string claimed =
      request.run.empty() ? locks.run_of(request.names.front(), request.lease) : std::string();
  auto run = claimed.empty() ? run_of_call(write.getJob(), now()) : find_run(name, claimed);
  const bool is_listed = run && find_run(name, run->id);
  JobCallResult result{.standing = NotQueued()};
  if (!run || !run->settled()) {
    if (!run && terms.getResume().size() > 0)
      return run_not_found(name, to_view(terms.getResume()));
    const auto id = is_listed ? Result<std::string>(run->id) : id_to_add(write.getJob(), locks);
    if (!id.ok()) return id.error();
    request.run = *id;
    const auto standing = locks.acquire(request, origin_.time_ms);
    if (!standing.ok()) return standing.error();
    result.standing = *standing;
    if (!is_listed) {
      RunRecord added = run.value_or(RunRecord());
      added.id = *id;
      added.is_window = named_run(terms).empty() && origin_.level >= kOlderIdsLevel;
      // Only now, because a refused call must leave no run behind.
      add_run(name, std::move(added), locks);
      if (const auto* granted = std::get_if<Granted>(&result.standing)) {
        on_granted(name, *id, {.lease = request.lease, .token = granted->token});
      }
    }
    run = find_run(name, *id);
    if (terms.getNoRetry() && run->outcome < JobRun::Outcome::kDone && !run->no_retry) {
      run->no_retry = true;
      store(name, *run);
    }
  } else if (!is_listed) {
    // Not `run`, which has this call's noRetry.
    older_ids_.keep(job(name), *recall_run(name, run->id), origin_.clock_ms);
  }
  older_ids_.age(job(name), origin_.clock_ms);
  if (terms.getExpectEveryMs() != kExpectedAsBefore) {
    job(name).expect_every_ms = terms.getExpectEveryMs();
  }
  save(name);
  encode(*run, result.run);
  return result;
}

Status Jobs::finish(schema::JobWrite::Reader write, Locks& locks) {
  const auto report = write.getFinish();
  const LockName lock = lock_of_job(write);
  const LeaseId lease(write.getLease());
  const LockToken token(report.getToken());
  const auto outcome = report.getDone() ? JobRun::Outcome::kDone : JobRun::Outcome::kFailed;
  locks.let_go(lock, lease, token, origin_.time_ms);
  auto run = find_run(lock.name, to_view(report.getId()));
  if (run && run->token == token && run->outcome == outcome) return Status::success();
  if (!run || run->token != token || run->outcome != JobRun::Outcome::kRunning) {
    return make_error(ErrorCode::kStaleToken,
                      "token {} does not belong to a current attempt of run {} of the job {}",
                      token, printable(to_view(report.getId())), printable(lock.name));
  }
  if (const auto claim = leases_.claim(lease, lock); claim && claim->holds) {
    if (!report.getDone()) run->reason = cut_run_text(to_view(report.getReason()));
    end_attempt(lock.name, *run, outcome);
  }
  return locks.release(lock, lease, token, origin_.time_ms);  // which refuses another lease
}

Status Jobs::forget(schema::JobWrite::Reader write, const Locks& locks) {
  const std::string name(to_view(write.getName()));
  const std::string_view id = write.isForgetRun() ? to_view(write.getForgetRun()) : "";
  if (find(name) == nullptr) {
    return make_error(ErrorCode::kLockNotFound, "there is no job {}", printable(name));
  }
  if (locks.has_callers(lock_of_job(write), id)) {
    return make_error(ErrorCode::kLockBusy,
                      "{}the job {} has an attempt or waiting callers: let them end, or stop them",
                      id.empty() ? "" : "that run of ", printable(name));
  }
  if (write.isForgetJob()) {
    for (auto run = find_run(name, job(name).newest); run; run = find_run(name, run->older)) {
      writer_.erase(Table::kLocks, run_table_key(name, run->id));
    }
    for (IdGeneration& generation : job(name).generations) older_ids_.drop(generation);
    writer_.erase(Table::kLocks, job_table_key(name));
    jobs_.erase(name);
    return Status::success();
  }
  if (const auto run = find_run(name, id)) {
    remove_run(name, *run);
    if (run->token == job(name).token) job(name).failures = 0;
  } else if (!older_ids_.erase(job(name), id)) {
    return run_not_found(name, id);
  }
  change_salt(name);
  save(name);
  return Status::success();
}

// --- Attempts ------------------------------------------------------------------------------------

void Jobs::on_granted(std::string_view name, std::string_view id, const LockHolder& holder) {
  auto run = find_run(name, id);
  if (!run) return;  // call() has yet to add it
  if (run->attempts++ == 0) {
    run->started_ms = now().wall_ms;
    run->started_clock_ms = now().clock_ms;
  }
  // A lease with very many claims loses them some entries after its record.
  const LeaseRecord lease = leases_.find(holder.lease).value_or(LeaseRecord());
  run->host = cut_run_text(lease.host);
  run->pid = lease.pid;
  run->outcome = JobRun::Outcome::kRunning;
  run->ended_ms = 0;
  run->reason.clear();
  run->token = job(name).token = holder.token;
  job(name).running = true;
  store(name, *run);
  save(name);
}

bool Jobs::on_hold_ended(std::string_view name, std::string_view id) {
  auto run = find_run(name, id);
  if (run && run->outcome == JobRun::Outcome::kRunning) {
    end_attempt(name, *run, JobRun::Outcome::kLost);
  }
  return run && run->settled();
}

void Jobs::end_attempt(std::string_view name, RunRecord& run, JobRun::Outcome outcome) {
  run.outcome = outcome;
  run.ended_ms = now().wall_ms;
  JobRecord& record = job(name);
  record.running = false;
  record.failures = run.done() ? 0 : record.failures + 1;
  if (run.done()) {
    record.done_ms = run.ended_ms;
    record.expected_since = now();
  }
  store(name, run);
  save(name);
}

// --- The list of runs ----------------------------------------------------------------------------

const JobRecord* Jobs::find(std::string_view name) const {
  const auto found = jobs_.find(name);
  return found == jobs_.end() ? nullptr : &found->second;
}

std::optional<RunRecord> Jobs::find_run(std::string_view name, std::string_view id) const {
  if (id.empty() || id.size() > limits::kRunTextBytesMax) return std::nullopt;
  const std::string key = run_table_key(name, id);
  const auto bytes = writer_.tables().get(Table::kLocks, key);
  if (!bytes) return std::nullopt;
  return read_record<RunRecord>(Table::kLocks, key, *bytes);
}

std::optional<RunRecord> Jobs::recall_run(std::string_view name, std::string_view id) const {
  if (auto run = find_run(name, id)) return run;
  const JobRecord* record = find(name);
  return record == nullptr || id.empty() ? std::nullopt : older_ids_.find(*record, id);
}

std::vector<RunRecord> Jobs::recent_runs(std::string_view name) const {
  std::vector<RunRecord> runs;
  while (runs.size() < kRecentRuns) {
    auto run = find_run(name, runs.empty() ? find(name)->newest : runs.back().older);
    if (!run) break;
    runs.push_back(*std::move(run));
  }
  return runs;
}

std::optional<RunRecord> Jobs::run_of_call(schema::JobWrite::Reader write, JobTime now) const {
  const std::string_view name = to_view(write.getName());
  const auto terms = write.getCall();
  const JobRecord* record = find(name);
  if (record == nullptr) return std::nullopt;
  const std::string_view id = named_run(terms);
  auto run = id.empty() ? find_run(name, record->newest) : recall_run(name, id);
  if (!run) return std::nullopt;
  const std::uint64_t age_ms = ms_since({run->started_ms, run->started_clock_ms}, now);
  if (id.empty() && run->attempts > 0 && age_ms >= terms.getWindowMs() + terms.getElapsedMs()) {
    return std::nullopt;
  }
  run->no_retry = run->no_retry || terms.getNoRetry();
  return run;
}

// Fails if the call may not add a run.
Result<std::string> Jobs::id_to_add(schema::JobWrite::Reader write, const Locks& locks) const {
  const std::string_view name = to_view(write.getName());
  const auto terms = write.getCall();
  const JobRecord* record = find(name);
  if (record == nullptr && jobs_.size() >= limits::kJobsMax) {
    return make_error(ErrorCode::kTooManyOperations,
                      "the cluster has {} jobs, which is the limit: forget some, and put what "
                      "varies into a run's id instead of the job's name",
                      jobs_.size());
  }
  if (record != nullptr && record->runs >= limits::kJobRunsMax &&
      locks.has_callers(lock_of_job(write), record->oldest)) {
    return make_overload(ErrorCause::kLocks, {},
                         "the job {} has {} runs, and the oldest still has callers",
                         printable(name), record->runs);
  }
  if (!named_run(terms).empty()) return std::string(named_run(terms));
  std::string id = time_as_run_id(now().wall_ms);
  // A clock that was set back can repeat a time.
  for (std::uint64_t suffix = keys_.revision().value(); find_run(name, id); ++suffix) {
    id = fmt::format("{}-{}", time_as_run_id(now().wall_ms), suffix);
  }
  return id;
}

// The run is new, or one of the older ids.
void Jobs::add_run(const std::string& name, RunRecord run, const Locks& locks) {
  if (find(name) == nullptr) {
    jobs_[name] = {.expected_since = now()};
    change_salt(name);
  }
  JobRecord& record = job(name);
  const std::string& id = run.id;
  if (run.key.empty()) {
    // By the id, so that a run that a restore has lost gets its former key.
    run.key = fmt::format("{:016x}{:016x}", hash64(id, record.salt), hash64(id, ~record.salt));
  } else {
    older_ids_.erase(record, id);
  }
  run.older = std::exchange(record.newest, id);
  store(name, run);
  if (auto older = find_run(name, run.older)) {
    older->newer = id;
    store(name, *older);
  }
  if (record.runs++ == 0) record.oldest = id;
  // Two, so that a list that has grown behind a run with callers shrinks again.
  for (int i = 0; i < 2 && record.runs > limits::kJobRunsKept; ++i) {
    if (locks.has_callers({.election = false, .name = name}, record.oldest)) break;
    const RunRecord oldest = find_run(name, record.oldest).value();
    remove_run(name, oldest);
    if (origin_.level >= kOlderIdsLevel && oldest.attempts > 0 && !oldest.is_window)
      older_ids_.keep(record, oldest, origin_.clock_ms);
  }
}

void Jobs::remove_run(std::string_view name, const RunRecord& run) {
  if (auto older = find_run(name, run.older)) {
    older->newer = run.newer;
    store(name, *older);
  } else {
    job(name).oldest = run.newer;
  }
  if (auto newer = find_run(name, run.newer)) {
    newer->older = run.older;
    store(name, *newer);
  } else {
    job(name).newest = run.older;
  }
  writer_.erase(Table::kLocks, run_table_key(name, run.id));
  --job(name).runs;
}

// Every attempt takes a revision, and a restore repeats none. The time distinguishes clusters.
void Jobs::change_salt(std::string_view name) {
  job(name).salt =
      hash64(fmt::format("{} {} {}", keys_.revision(), now().wall_ms, name), job(name).salt);
}

void Jobs::store(std::string_view name, const RunRecord& run) {
  encode(run, buffer_);
  writer_.put(Table::kLocks, run_table_key(name, run.id), buffer_);
}

void Jobs::save(std::string_view name) {
  encode(job(name), buffer_);
  writer_.put(Table::kLocks, job_table_key(name), buffer_);
  summarize(name);
}

void Jobs::summarize(std::string_view name) {
  JobRecord::Recent recent;
  bool is_after_done = true;
  for (const RunRecord& run : recent_runs(name)) {
    recent.undone += job(name).counts_as_undone(run);
    is_after_done = is_after_done && !run.done();
    if (!is_after_done) continue;
    recent.attempts += run.attempts;
    recent.running = recent.running || run.outcome == JobRun::Outcome::kRunning;
  }
  job(name).recent = recent;
}

}  // namespace coord::service
