// Locks, elections, and the calls of jobs.
#include <algorithm>
#include <limits>
#include <utility>
#include <vector>

#include "raft/base/printable.h"
#include "raft/base/text.h"
#include "schema/blockers.h"
#include "schema/codec.h"
#include "schema/limits.h"
#include "service/frontend/memory_budget.h"
#include "service/frontend/retry.h"
#include "service/http/routes/routes.h"
#include "service/http/routes/translate.h"

namespace coord::service::http {

namespace {

// One call of Lock.await. Each call checks the user's rights again.
constexpr seconds kAwaitMax{60};
// A shorter wait may end before its read barrier does, and so cannot replace a repeated acquire.
constexpr seconds kRepeatedWaitMin{1};
constexpr milliseconds kAwaitRetryDelay{100};
constexpr seconds kReadRunMax{5};

std::string json_of_blockers(capnp::List<schema::LockInfo>::Reader locks) {
  JsonWriter json;
  json.array(JsonWriter::kItem);
  for (const auto lock : locks) {
    json.object().bytes("name", view(lock.getLock().getName()));
    write_claims(json.number("permits", lock.getPermits()), to_lock_info(lock), Tokens::kOmitted);
    json.number("holder_count", lock.getHolderCount());
    json.number("waiter_count", lock.getWaiterCount()).end_object();
  }
  return json.end_array().take();
}

// A session's state in a lock or an election: holding, queued, or neither.
struct Claim {
  bool election = false;
  std::string name = {};
  std::vector<std::string> names = {};  // if the request listed them
  std::uint64_t session = 0;
  std::uint64_t token = 0;                  // if held
  std::optional<std::uint64_t> ahead = {};  // if queued
  std::uint64_t revision = 0;               // of this state
  // Who was last seen in the way, as JSON and as text.
  std::string blocked_by = "[]";
  std::string blockers = {};
  std::optional<JobRun> run = {};  // if it calls a job

  const char* noun() const { return election ? "election" : "lock"; }
  bool is_answered() const { return token != 0 || (!ahead && run && run->settled()); }

  void write_name(schema::LockName::Builder out) const {
    out.setElection(election);
    out.setName(to_data(name));
  }

  void update(schema::LockAcquireResult::Reader standing, std::uint64_t as_of) {
    token = standing.isGranted() ? standing.getGranted() : 0;
    ahead = standing.isQueued() ? std::optional(standing.getQueued()) : std::nullopt;
    revision = as_of;
    if (standing.hasRun()) run = to_job_run(standing.getRun());
  }

  void note_blockers(capnp::List<schema::LockInfo>::Reader locks) {
    if (locks.size() == 0) return;
    blocked_by = json_of_blockers(locks);
    blockers = schema::describe_blockers(locks);
  }

  std::string why_blocked() const {
    return blockers.empty() ? fmt::format("the {} {} is taken", noun(), printable(name)) : blockers;
  }

  Response response() const {
    JsonWriter json;
    json.object().bytes("name", name).id("session", session).optional_number("token", token);
    if (!names.empty()) {
      json.array("names");
      for (const std::string& each : names) json.bytes(JsonWriter::kItem, each);
      json.end_array();
    }
    if (run) {
      write_job_run(json.object("run"), *run);
      json.end_object();
    }
    if (ahead) {
      json.number("ahead", *ahead).text("message", why_blocked()).literal("blocked_by", blocked_by);
    }
    return at_revision(json, revision, ahead ? 202 : 200);
  }

  Response busy(const std::string& message) const {
    JsonWriter json;
    write_problem(json.object(), Error{.code = ErrorCode::kLockBusy, .message = message});
    return {json.literal("blocked_by", blocked_by), status_of(ErrorCode::kLockBusy)};
  }
};

bool is_election(const Exchange& exchange) {
  return exchange.request.path().starts_with("/v1/election");
}

Claim read_lock_name(Exchange& exchange) {
  return {.election = is_election(exchange), .name = read_subject(exchange, "name")};
}

Claim read_claim(Exchange& exchange) {
  Claim claim = read_lock_name(exchange);
  exchange.arguments->require("session");
  claim.session = exchange.arguments->positive("session").value_or(0);
  return claim;
}

// With `names`, the claim is for a set of locks, and the first stands for it in later calls.
void read_names(Exchange& exchange, Claim& claim) {
  claim.names = exchange.arguments->bytes_array("names");
  if (claim.names.empty()) return;
  if (!claim.name.empty()) exchange.arguments->reject("names", "excludes a single name");
  claim.name = claim.names.front();
}

std::uint32_t read_permits(Arguments& arguments, std::string_view name) {
  const auto permits = arguments.number(name, std::numeric_limits<std::uint32_t>::max());
  if (permits == 0u) arguments.reject(name, "must not be 0");
  return static_cast<std::uint32_t>(permits.value_or(1));
}

// Reads the terms of a request.
schema::LockAcquire::Builder init_acquire(Arguments& arguments, const Claim& claim,
                                          schema::Write::Builder write) {
  const std::uint32_t permits = claim.election ? 1 : read_permits(arguments, "permits");
  const std::uint32_t take = claim.election ? 1 : read_permits(arguments, "take");
  const milliseconds delay =
      arguments.duration("delay", milliseconds(limits::kLockDelayMsMax)).value_or(milliseconds(0));
  if (permits == 1 && take == 1 && delay.count() == 0 && claim.names.size() <= 1) {
    return write.initLockAcquire();
  }
  auto terms = write.initLockAcquireWith();
  terms.setPermits(permits);
  terms.setTake(take);
  terms.setDelayMs(static_cast<std::uint32_t>(delay.count()));
  if (claim.names.size() > 1) {
    auto others = terms.initOthers(list_size(claim.names.size() - 1));
    for (unsigned i = 0; i < others.size(); ++i) others.set(i, to_data(claim.names[i + 1]));
  }
  return terms.initAcquire();
}

// Fills in an acquire, or the call of a job.
void read_request(Exchange& exchange, Claim& claim, bool queues, schema::Write::Builder write) {
  Arguments& arguments = *exchange.arguments;
  if (exchange.request.path().starts_with("/v1/jobs")) {
    auto job = write.initJob();
    job.setName(to_data(claim.name));
    job.setLease(claim.session);
    read_job_call(arguments, job.initCall());
    job.getCall().setWait(queues);
    const auto call = job.getCall().asReader();
    claim.run.emplace().id = view(call.getResume().size() > 0 ? call.getResume() : call.getId());
    return;
  }
  if (!claim.election) read_names(exchange, claim);
  auto acquire = init_acquire(arguments, claim, write);
  claim.write_name(acquire.initLock());
  acquire.setLease(claim.session);
  acquire.setWait(queues);
  if (claim.election) {
    acquire.setValue(to_data(arguments.bytes("value").value_or("")));
  } else if (arguments.choice("mode", {"exclusive", "shared"}) == 1u) {
    acquire.setMode(schema::LockAcquire::Mode::SHARED);
  }
}

// Returns the error response, if any.
rpc::Task<std::optional<Response>> leave_queue(SingleWrite& call, Claim& claim) {
  auto cancel = call.write().initLockCancel();
  claim.write_name(cancel.initLock());
  cancel.setLease(claim.session);
  auto failure = co_await call.send(schema::WriteResult::LOCK_CANCEL);
  if (!failure) claim.update(call.result().getLockCancel(), call.result().getRevision());
  co_return failure;
}

// Waits while the claim is queued, until the deadline. The wait outlasts a change of leader.
rpc::Task<Status> await_grant(Exchange& exchange, Claim& claim, Instant deadline) {
  const Shared& shared = exchange.shared;
  const auto renewing = exchange.login->keep_alive();
  for (frontend::Retry retry(shared, kAwaitRetryDelay, deadline);
       claim.ahead && !retry.expired();) {
    auto call = exchange.services().getLock().awaitRequest(message_size(claim.name.size()));
    claim.write_name(call.initLock());
    call.setLease(claim.session);
    if (claim.run) call.setRun(to_data(claim.run->id));
    call.setDeadlineMs(shared.deadline_ms(std::min(deadline, shared.now() + kAwaitMax)));
    const auto reply = co_await call.send();
    if (!reply.hasFailure()) {
      claim.update(reply.getResult(), reply.getHeader().getRevision());
      claim.note_blockers(reply.getBlockedBy());
      continue;
    }
    const Error error = decode(reply.getFailure());
    if (status_of(error.code) != 503 || error.code == ErrorCode::kShuttingDown) co_return error;
    co_await retry.pause();
  }
  co_return Status::success();
}

// The session is still queued, so the request has had an effect.
Response interrupted(Error error) {
  error.outcome = Outcome::kUnknown;
  error.message += "; the session may still be queued: ask again, or cancel";
  return {error, Repetition::kSafe};
}

rpc::Task<Response> wait_in_queue(Exchange& exchange, Claim& claim, milliseconds wait,
                                  bool keep_place) {
  auto gone = exchange.connection.when_input_ends().then([] {
    return Status(make_error(ErrorCode::kCancelled, "the client has closed the connection"));
  });
  auto granted = await_grant(exchange, claim, exchange.shared.now() + wait).promise();
  const Status status = co_await granted.exclusiveJoin(kj::mv(gone));
  if (!status.ok()) co_return interrupted(status.error());
  if (claim.is_answered() || (claim.ahead && keep_place)) co_return claim.response();
  if (!claim.ahead) {
    co_return make_error(ErrorCode::kLockCancelled,
                         "session {} is no longer queued for the {} {}: it has ended or cancelled",
                         claim.session, claim.noun(), printable(claim.name));
  }

  SingleWrite cancel(exchange, claim.name.size());
  const auto failure = co_await leave_queue(cancel, claim);
  if (failure) {
    co_return interrupted(make_error(ErrorCode::kDeadlineExceeded,
                                     "the wait has ended, but leaving the queue failed"));
  }
  if (claim.run) {
    // The run may just have been granted or settled, and a cancel does not describe it.
    claim.ahead = 0;
    const Status read = co_await await_grant(exchange, claim, exchange.shared.now() + kReadRunMax);
    if (!read.ok() || claim.ahead) {
      co_return interrupted(make_error(ErrorCode::kNoQuorum, "the run could not be read"));
    }
  }
  if (claim.is_answered()) co_return claim.response();
  co_return claim.busy(fmt::format("after {}, {}", format_duration(wait), claim.why_blocked()));
}

// Continues a wait, without the log entry that another acquire would write.
rpc::Task<Response> continue_wait(Exchange& exchange, Claim& claim, milliseconds wait) {
  claim.ahead = 0;  // presumed, until a read sets the revision
  Response response = co_await wait_in_queue(exchange, claim, wait, /*keep_place=*/true);
  if (response.status == 202 && claim.revision == 0) {
    co_return make_error(ErrorCode::kNoQuorum, "this member reached no leader during the wait");
  }
  co_return response;
}

rpc::Task<Response> await_claim(Exchange& exchange) {
  Arguments& arguments = *exchange.arguments;
  Claim claim = read_claim(exchange);
  arguments.require("wait");
  const auto wait = arguments.duration("wait", kWaitMax);
  if (wait == milliseconds(0)) arguments.reject("wait", "must not be 0");
  if (Status status = arguments.finish(); !status.ok()) co_return status.error();
  const milliseconds length = wait.value_or(kWaitMax);
  Response response = co_await continue_wait(exchange, claim, length);
  co_return response;
}

rpc::Task<Response> cancel_claim(Exchange& exchange) {
  Claim claim = read_claim(exchange);
  SingleWrite call(exchange, claim.name.size());
  call.read_options();
  if (Status status = exchange.arguments->finish(); !status.ok()) co_return status.error();
  auto failure = co_await leave_queue(call, claim);
  if (failure) co_return *std::move(failure);
  co_return claim.response();
}

rpc::Task<Response> break_hold(Exchange& exchange) {
  SingleWrite call(exchange);
  call.read_options();
  auto hold = call.write().initLockBreak();
  read_lock_name(exchange).write_name(hold.initLock());
  hold.setSkipDelay(exchange.arguments->flag("skip_delay"));
  if (!hold.getSkipDelay()) exchange.arguments->require("token");
  hold.setToken(exchange.arguments->positive("token").value_or(0));
  Response response = co_await send_for_revision(exchange, call, schema::WriteResult::LOCK_BREAK);
  co_return response;
}

rpc::Task<Response> release_hold(Exchange& exchange) {
  const Claim claim = read_claim(exchange);
  SingleWrite call(exchange, claim.name.size());
  call.read_options();
  auto hold = call.write().initLockRelease();
  claim.write_name(hold.initLock());
  hold.setLease(claim.session);
  hold.setToken(exchange.arguments->positive("token").value_or(0));
  Response response = co_await send_for_revision(exchange, call, schema::WriteResult::LOCK_RELEASE);
  co_return response;
}

rpc::Task<Response> list_locks(Exchange& exchange) {
  Arguments& arguments = *exchange.arguments;
  auto call = exchange.services().getLock().listRequest();
  call.setElections(is_election(exchange));
  call.setPrefix(to_data(arguments.bytes("prefix").value_or("")));
  call.setCursor(to_data(read_cursor(arguments)));
  return plain_call(exchange, call, [&exchange](auto reply, JsonWriter& json) {
    json.objects(is_election(exchange) ? "elections" : "locks",
                 decode_all(reply.getLocks(), to_lock_info), write_lock);
    write_cursor(json, reply.getMore() ? view(reply.getCursor()) : "");
    return at_revision(json, reply.getHeader().getRevision());
  });
}

rpc::Task<Response> get_lock(Exchange& exchange) {
  if (exchange.arguments->has("session")) {
    Response standing = co_await await_claim(exchange);
    co_return standing;
  }
  auto call = exchange.services().getLock().showRequest();
  read_lock_name(exchange).write_name(call.initLock());
  if (Status status = exchange.arguments->finish(); !status.ok()) co_return status.error();
  const auto reply = co_await call.send();
  JsonWriter json;
  if (!reply.hasFailure()) write_lock(json.object(), to_lock_info(reply.getInfo()));
  Response response = reply.hasFailure() ? Response(reply.getFailure()) : Response(json);
  if (response.status == 200 || response.status == 404) {
    response.add_revision(reply.getHeader().getRevision());
  }
  co_return response;
}

rpc::Task<Response> get_lock_history(Exchange& exchange) {
  auto call = exchange.services().getLock().historyRequest();
  read_lock_name(exchange).write_name(call.initLock());
  call.setLimit(read_limit(*exchange.arguments));
  call.setCursor(to_data(read_cursor(*exchange.arguments)));
  return plain_call(exchange, call, [](auto reply, JsonWriter& json) {
    json.objects("holds", decode_all(reply.getHolds(), to_past_hold), write_past_hold);
    json.optional_time("history_since", reply.getSinceMs()).number("unlisted", reply.getUnlisted());
    write_cursor(json, view(reply.getCursor()));
    return at_revision(json, reply.getHeader().getRevision());
  });
}

rpc::Task<Response> acquire_lock(Exchange& exchange) {
  Arguments& arguments = *exchange.arguments;
  Claim claim = read_claim(exchange);
  const milliseconds wait = arguments.duration("wait", kWaitMax).value_or(milliseconds(0));
  const bool keep_place = arguments.flag("keep_place");
  std::optional<SingleWrite> until_queued;
  SingleWrite& call = until_queued.emplace(exchange, exchange.body.size());
  call.read_options();
  read_request(exchange, claim, wait.count() > 0 || keep_place, call.write());
  if (Status status = arguments.finish(); !status.ok()) co_return status.error();
  // A continued wait keeps its body, which must not take memory from other clients for that long.
  const bool is_small = exchange.body.size() <= frontend::MemoryBudget::kUncountedBytes;
  if (keep_place && wait >= kRepeatedWaitMin && is_small && !(claim.run && claim.run->id.empty())) {
    const bool is_queued = co_await exchange.shared.endpoint.is_queued(call.write().asReader());
    if (is_queued) {
      Response response = co_await continue_wait(exchange, claim, wait);
      // Otherwise the write is refused too, and does not reveal that the session is queued.
      if (response.status != 401 && response.status != 403) co_return response;
    }
  }
  auto failure = co_await call.send(schema::WriteResult::LOCK_ACQUIRE);
  claim.note_blockers(call.result().getBlockedBy());
  if (failure && call.result().isFailure() &&
      decode(call.result().getFailure()).code == ErrorCode::kLockBusy) {
    co_return claim.busy(claim.why_blocked());
  }
  if (failure) co_return *std::move(failure);
  if (claim.run.has_value() != call.result().getLockAcquire().hasRun()) {
    co_return reused_idempotency_key();
  }

  claim.update(call.result().getLockAcquire(), call.result().getRevision());
  if (!claim.ahead) co_return claim.response();
  until_queued.reset();  // it has a copy of an election's value
  exchange.drop_body();
  Response response = co_await wait_in_queue(exchange, claim, wait, keep_place);
  co_return response;
}

rpc::Task<Response> release_lock(Exchange& exchange) {
  const bool breaks = exchange.arguments->flag("break");
  const bool cancels = exchange.arguments->flag("cancel");
  if (breaks && cancels) exchange.arguments->reject("break", "excludes \"cancel\"");
  return breaks ? break_hold(exchange) : cancels ? cancel_claim(exchange) : release_hold(exchange);
}

rpc::Task<Response> proclaim(Exchange& exchange) {
  Arguments& arguments = *exchange.arguments;
  const Claim claim = read_claim(exchange);
  arguments.require("token");
  arguments.require("value");
  SingleWrite call(exchange, exchange.body.size());
  call.read_options();
  auto proclamation = call.write().initProclaim();
  proclamation.setElection(to_data(claim.name));
  proclamation.setLease(claim.session);
  proclamation.setToken(arguments.positive("token").value_or(0));
  proclamation.setValue(to_data(arguments.bytes("value").value_or("")));
  Response response = co_await send_for_revision(exchange, call, schema::WriteResult::PROCLAIM);
  co_return response;
}

}  // namespace

const RouteTable kLockRoutes = {
    {Method::GET, "/v1/locks", with_timeout<list_locks>},
    {Method::GET, "/v1/locks/{name}", with_timeout<get_lock>},
    {Method::POST, "/v1/locks", acquire_lock},
    {Method::POST, "/v1/locks/{name}", acquire_lock},
    {Method::DELETE, "/v1/locks/{name}", release_lock, Route::Kind::kRescue},
    {Method::GET, "/v1/lock-history/{name}", with_timeout<get_lock_history>},
    {Method::GET, "/v1/election-history/{name}", with_timeout<get_lock_history>},
    {Method::POST, "/v1/jobs/{name}", acquire_lock},
    {Method::GET, "/v1/elections", with_timeout<list_locks>},
    {Method::GET, "/v1/elections/{name}", with_timeout<get_lock>},
    {Method::POST, "/v1/elections/{name}", acquire_lock},
    {Method::PUT, "/v1/elections/{name}", proclaim},
    {Method::DELETE, "/v1/elections/{name}", release_lock, Route::Kind::kRescue},
};

}  // namespace coord::service::http
