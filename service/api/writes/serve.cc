// The Kv service's write call: plans the writes, then validates and proposes them, or forwards them
// to the leader.
#include <algorithm>
#include <functional>
#include <optional>
#include <utility>
#include <variant>

#include "service/api/activity/client_activity.h"
#include "service/api/connection.h"
#include "service/api/writes/releases.h"
#include "service/api/writes/steps.h"

namespace coord::service {

namespace {

// For a call of which nothing is proposed. Without a commit, only a barrier shows that no other
// leader has granted the missing right.
rpc::Task<Status> refuse_all(Context& api, WriteRequest& request,
                             const ValidatedWrites& validated) {
  if (std::ranges::any_of(validated.refused, is_refusal, &ValidatedWrites::Refused::error)) {
    const Term term = api.deps.node.term();
    const Status current = co_await api.gate.catch_up();
    if (api.deps.node.term() != term || !api.leader.is_local()) co_return api.not_leader();
    if (!current.ok()) co_return current;
  }
  answer_writes(api, request, validated, {});
  co_return Status::success();
}

rpc::Task<Status> write_locally(Context& api, Flow* flow, WriteRequest& request, Instant deadline) {
  if (Status planned = request.begin_attempt(api); !planned.ok()) co_return planned;
  if (validation_reads_keys(api) || api.validating.locked()) {
    const auto guard = co_await api.scheduler.lock(api.validating, ErrorCause::kDisk, deadline);
    if (!guard) co_return guard.error();
    co_await fetch_for_validation(api, request.plan());
  }
  Result<ValidatedWrites> validated = validate_writes(api, request);
  if (!validated) co_return validated.error();
  if (validated->valid.empty()) {
    co_return co_await refuse_all(api, request, *validated);
  }
  if (auto refusal = api.deps.disk.write_refusal()) co_return std::move(*refusal);
  KJ_DEFER(request.timer().enter(Stage::kFindingLeader));
  auto applied = co_await commit_writes(api, flow, request, *validated, deadline);
  if (!applied) co_return applied.error();
  if (applied->failure) co_return *applied->failure;
  std::vector<WriteResult>& results = applied->writes;
  for (std::size_t i = 0; i < results.size(); ++i) {
    if (!std::holds_alternative<Unfinished>(results[i].value)) continue;
    Status status =
        co_await finish_delete(api, request, *validated->valid[i], results[i], deadline);
    if (!status.ok()) co_return status;
  }
  std::size_t bytes = 0;
  if (results.size() > 1) trim_results(results, bytes);
  answer_writes(api, request, *validated, results);
  co_return Status::success();
}

void count_operations(Context& api, WriteRequest& request, const CallerPtr& caller) {
  for (const WritePlan& write : request.plan().writes()) {
    if (write.operation) request.timer().add(*write.operation);
    if (caller->holder &&
        (write.operation == Operation::kLockAcquire || write.operation == Operation::kGroup))
      caller->holder->spare_connection();
    api.activity->count_write(caller, write.bytes, request.plan().accesses(write));
  }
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
  const Instant deadline = api.deadline(call.getParams().getDeadlineMs());
  // Waiting here keeps the order of a new cluster's first writes, which retries would not.
  if (!api.leader.is_open() && api.leader.is_local()) {
    static_cast<void>(co_await api.leader.reachable(deadline));
  }
  if (!api.leader.serves()) co_return refuse(api, call, api.not_leader());
  const auto params = call.getParams();
  RequestTimer timer(api.requests, caller->author);
  WriteRequest request(call, params.getOrigin(), timer);
  request.is_bulk = params.getBulk();
  request.tag = params.getTag();
  const Status status = co_await write_locally(api, nullptr, request, deadline);
  if (!status.ok()) refuse(api, call, status.error());
}

// The barriers of several writes overlap, but the writes continue in the order of their arrival.
// `status` is a success, or the refusal by a rate, which a release overrules.
rpc::Task<Status> wait_at_gate(ApiConnection& connection, WriteRequest& request, CallerPtr caller,
                               const CallRule& rule, Status status,
                               rpc::FifoMutex::Guard& at_gate) {
  Context& api = connection.api;
  auto turn = connection.admission.lock();
  if (!status.ok()) {
    if (!request.decode(api).ok()) co_return status;
    const bool releases = co_await admit_release(api, request.plan(), caller);
    if (!releases) co_return status;
  }
  const Instant deadline = api.deadline(request.call().getParams().getDeadlineMs());
  status = co_await api.gate.admit_after_barrier(caller, rule, deadline);
  at_gate = co_await kj::mv(turn);
  co_return status;
}

rpc::Task<void> serve_client(ApiConnection& connection, WriteCall call, CallRule rule) {
  Context& api = connection.api;
  Flow& flow = connection.flow;
  const CallerPtr caller = connection.caller;
  RequestTimer timer(api.requests, caller->author);
  WriteRequest request(call, *caller->origin, timer);
  rpc::FifoMutex::Guard at_gate;
  // The gate comes before the plan, so that a stranger's call costs no pass.
  const std::optional<Status> admitted = api.gate.admit(*caller, rule);
  Status status = admitted.value_or(Status::success());
  if (status.ok() ? !admitted || connection.admission.locked()
                  : status.error().cause == ErrorCause::kRate) {
    status = co_await wait_at_gate(connection, request, caller, rule, status, at_gate);
  }
  if (!status.ok()) {
    api.activity->count_refused(caller, rule.operations);
    co_return refuse(api, call, status.error());
  }

  const Instant deadline = api.deadline(call.getParams().getDeadlineMs());
  timer.enter(Stage::kQueued);
  auto ordering = api.scheduler.lock(flow.entering, ErrorCause::kWrites, deadline);
  at_gate.reset();
  auto in_order = co_await std::move(ordering);
  // Not earlier: a plan can be many times the size of its call, and thousands of calls may wait.
  status = request.decode(api);
  if (!status.ok()) co_return refuse(api, call, status.error());
  count_operations(api, request, caller);
  const auto fail = [&](const Error& error) {
    if (is_failure_to_commit(error.code)) api.requests.count_failed_writes(request.writes().size());
    refuse(api, call, error);
  };
  if (!in_order) co_return fail(in_order.error());
  Entered entered;
  entered.until_begun = std::move(*in_order);
  status = co_await enter_window(api, flow, request, deadline, entered);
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
    status = co_await api.forwarder.retry(job, status);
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

rpc::Task<void> serve_write(ApiConnection& connection, WriteCall call, const CallRule& rule) {
  if (connection.caller->kind == Caller::Kind::kClient) return serve_client(connection, call, rule);
  return serve_forwarded(connection.api, call, connection.caller);
}

}  // namespace coord::service
