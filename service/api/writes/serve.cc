// The Kv service's write call: validates the writes, then proposes them or forwards them to the
// leader.
#include <algorithm>
#include <functional>
#include <optional>
#include <utility>
#include <variant>

#include "service/api/activity/client_activity.h"
#include "service/api/writes/steps.h"

namespace coord::service {

namespace {

// For a call of which nothing is proposed. Without a commit, only a barrier shows that no other
// leader has granted the missing right.
rpc::Task<Status> refuse_all(Context& api, WriteRequest& request,
                             const ValidatedWrites& validated) {
  if (std::ranges::any_of(validated.refused, is_refusal, &ValidatedWrites::Refused::error)) {
    const Term term = api.deps.node.term();
    auto catching_up = api.gate.catch_up();
    const Status current = co_await kj::mv(catching_up);
    if (api.deps.node.term() != term || !api.leader.is_local()) co_return api.not_leader();
    if (!current.ok()) co_return current;
  }
  answer_writes(api, request, validated, {});
  co_return Status::success();
}

rpc::Task<Status> write_locally(Context& api, Flow* flow, WriteRequest& request, Instant deadline) {
  if (validation_reads_keys(api) || api.validating.locked()) {
    auto ordering = api.scheduler.lock(api.validating, ErrorCause::kDisk, deadline);
    if (!ordering.done()) request.reads_little = false;
    const auto guard = co_await std::move(ordering);
    if (!guard) co_return guard.error();
    co_await fetch_for_validation(api, request);
  }
  Result<ValidatedWrites> validated = validate_writes(api, request);
  if (!validated) co_return validated.error();
  if (validated->valid.empty()) {
    auto refusing = refuse_all(api, request, *validated);
    co_return co_await std::move(refusing);
  }
  if (auto refusal = api.deps.disk.write_refusal()) co_return std::move(*refusal);
  KJ_DEFER(request.timer().enter(Stage::kFindingLeader));
  auto committing = commit_writes(api, flow, request, *validated, deadline);
  auto applied = co_await kj::mv(committing);
  if (!applied) co_return applied.error();
  if (applied->failure) co_return *applied->failure;
  std::vector<WriteResult>& results = applied->writes;
  for (std::size_t i = 0; i < results.size(); ++i) {
    if (!std::holds_alternative<Unfinished>(results[i].value)) continue;
    auto finishing = finish_delete(api, request, validated->valid[i], results[i], deadline);
    Status status = co_await std::move(finishing);
    if (!status.ok()) co_return status;
  }
  std::size_t bytes = 0;
  if (results.size() > 1) trim_results(results, bytes);
  answer_writes(api, request, *validated, results);
  co_return Status::success();
}

// Returns their number. A malformed call is left to validation.
std::size_t add_operations(Context& api, WriteCall& call, const CallerPtr& caller,
                           RequestTimer& timer) {
  std::size_t count = 0;
  kj::runCatchingExceptions([&] {
    const auto writes = call.getParams().getWrites();
    for (const auto write : writes) {
      const auto operation = traits_of(write).operation;
      if (operation) timer.add(*operation);
      if (caller->holder &&
          (operation == Operation::kLockAcquire || operation == Operation::kGroup))
        caller->holder->spare_connection();
      api.activity->count_write(caller, write, api.etcd_validator);
    }
    count = writes.size();
  });
  return count;
}

bool is_failure_to_commit(ErrorCode code) {
  return code == ErrorCode::kNoQuorum || code == ErrorCode::kNotLeader ||
         code == ErrorCode::kUnreachable || code == ErrorCode::kDeadlineExceeded ||
         code == ErrorCode::kOverloaded;
}

// The leader answers a call whose writes are all invalid without a commit.
bool has_committed(WriteCall& call) {
  for (const auto result : call.getResults().asReader().getResults()) {
    if (!result.isFailure()) return true;
  }
  return false;
}

// The member that forwards a call has admitted it to its own window.
rpc::Task<void> serve_forwarded(Context& api, WriteCall call, CallerPtr caller) {
  if (!api.leader.is_local()) co_return refuse(api, call, api.not_leader());
  const auto params = call.getParams();
  RequestTimer timer(api.requests, caller->author);
  WriteRequest request(call, params.getOrigin(), timer);
  request.is_bulk = params.getBulk();
  request.tag = params.getTag();
  auto writing = write_locally(api, nullptr, request, api.deadline(params.getDeadlineMs()));
  const Status status = co_await std::move(writing);
  if (!status.ok()) refuse(api, call, status.error());
}

rpc::Task<void> serve_client(Context& api, Flow& flow, WriteCall call, CallerPtr caller) {
  const Instant deadline = api.deadline(call.getParams().getDeadlineMs());
  const Result<CallSize> size = measure_call(api, call);
  if (!size) co_return refuse(api, call, size.error());
  RequestTimer timer(api.requests, caller->author);
  const std::size_t writes = add_operations(api, call, caller, timer);
  WriteRequest request(call, *caller->origin, timer);
  const auto fail = [&](const Error& error) {
    if (is_failure_to_commit(error.code)) api.requests.count_failed_writes(writes);
    refuse(api, call, error);
  };
  Entered entered;
  auto entering = enter_window(api, flow, request, *size, deadline, entered);
  Status status = co_await std::move(entering);
  if (!status.ok()) co_return fail(status.error());

  timer.enter(Stage::kFindingLeader);
  auto local = [&] { return write_locally(api, &flow, request, deadline); };
  auto remote = [&](const schema::Forward::Client&) {
    return forward_write(api, flow, request, caller, deadline);
  };
  const Forwarder::Job job{deadline, Forwarding::kAllowed, std::ref(local), std::ref(remote)};
  auto attempt = api.forwarder.attempt(job);
  entered.until_begun.reset();
  status = co_await std::move(attempt);
  if (!status.ok()) {
    auto retrying = api.forwarder.retry(job, status);
    status = co_await std::move(retrying);
  } else if (has_committed(call)) {
    entered.permit->measure();
  }
  if (status.ok() || status.error().code != ErrorCode::kDeadlineExceeded) {
    entered.permit->finish();
  } else {
    api.requests.count_timeout(ErrorCause::kProposals, entered.permit->age());
  }
  if (!status.ok()) fail(status.error());
}

}  // namespace

rpc::Task<void> serve_write(Context& api, Flow& flow, WriteCall call, CallerPtr caller) {
  if (caller->kind == Caller::Kind::kClient)
    return serve_client(api, flow, call, std::move(caller));
  return serve_forwarded(api, call, std::move(caller));
}

}  // namespace coord::service
