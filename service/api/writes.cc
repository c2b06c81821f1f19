// The Kv service's write call: validates the writes, then proposes them or forwards them to the
// leader.
#include <capnp/message.h>

#include <algorithm>
#include <iterator>
#include <optional>
#include <span>
#include <utility>
#include <variant>
#include <vector>

#include "service/api/activity/client_activity.h"
#include "service/api/calls.h"
#include "service/api/codec.h"
#include "service/api/forward.h"
#include "service/api/write_costs.h"
#include "service/replica/commands.h"
#include "service/state/access_control.h"
#include "service/state/command_reader.h"
#include "service/state/limits.h"
#include "service/state/sessions.h"

namespace coord::service {

namespace {

// A write call across its attempts. Cap'n Proto's traversal limit also counts repeated reads of a
// message, so every attempt after the first reads a copy.
class Request {
 public:
  Request(WriteCall call, schema::Origin::Reader origin, RequestTimer& timer)
      : call_(call), origin_(origin), timer_(timer) {}

  WriteCall& call() { return call_; }
  schema::Origin::Reader origin() const { return origin_; }
  RequestTimer& timer() { return timer_; }
  // Call once per attempt. Throws on malformed pointers, like any read of the message.
  schema::Kv::WriteParams::Reader params() {
    if (!std::exchange(tried_, true)) return call_.getParams();
    if (!copy_) {
      copy_.emplace();
      copy_->setRoot(call_.getParams());
    }
    return copy_->getRoot<schema::Kv::WriteParams>().asReader();
  }

 private:
  WriteCall call_;
  schema::Origin::Reader origin_;
  RequestTimer& timer_;
  bool tried_ = false;
  std::optional<capnp::MallocMessageBuilder> copy_;
};

// The writes of a call, split into the valid and the rejected.
struct Validated {
  std::vector<schema::Write::Reader> valid;
  struct Refused {
    unsigned position;
    Error error;
  };
  std::vector<Refused> refused;  // in order of position
  std::size_t bytes = 0;
  std::vector<PrefixQuotas::Reservation> reservations;
  // A write to the tree must be sent again. The later ones wait too, or the state would refuse it.
  Status postponed;
  bool may_free_nodes = false;  // one of the valid writes may make room in a quota on the tree
};

// Whether a write uses more space than it frees. Sessions are exempt: a client needs one even to
// delete, and it expires by itself.
bool adds_data(schema::Txn::Reader txn);
bool adds_data(capnp::List<schema::Operation>::Reader operations) {
  for (const auto operation : operations) {
    if (operation.isGet() || operation.isDelete()) continue;
    if (!operation.isTxn() || adds_data(operation.getTxn())) return true;
  }
  return false;
}
bool adds_data(schema::Txn::Reader txn) {
  return adds_data(txn.getThen()) || adds_data(txn.getElse());
}
bool adds_data(capnp::List<schema::TreeOperation>::Reader operations) {
  using Kind = schema::TreeOperation::Kind;
  for (const auto operation : operations) {
    if (operation.getKind() != Kind::DELETE && operation.getKind() != Kind::CHECK) return true;
  }
  return false;
}
bool adds_data(schema::Write::Reader write) {
  switch (write.which()) {
    case schema::Write::PUT:
    case schema::Write::COMPARE_AND_SWAP:
    case schema::Write::LOCK_ACQUIRE:
    case schema::Write::LOCK_ACQUIRE_WITH:
    case schema::Write::PROCLAIM:
      return true;
    case schema::Write::TXN:
      return adds_data(write.getTxn());
    case schema::Write::TREE:
      return adds_data(write.getTree());
    case schema::Write::LEASE_GRANT:
      return !write.getLeaseGrant().getSession();
    case schema::Write::DELETE:
    case schema::Write::LEASE_REVOKE:
    case schema::Write::LOCK_RELEASE:
    case schema::Write::LOCK_CANCEL:
    case schema::Write::LOCK_BREAK:
    case schema::Write::SESSION_ATTACH:
      return false;
  }
  return true;
}

bool deletes_many(schema::Txn::Reader txn) {
  for (const auto branch : {txn.getThen(), txn.getElse()}) {
    for (const auto operation : branch) {
      if (operation.isDelete() && !operation.getDelete().getRange().isSingle()) return true;
      if (operation.isTxn() && deletes_many(operation.getTxn())) return true;
    }
  }
  return false;
}
bool only_deletes(schema::Write::Reader write) {
  return write.isDelete() || (write.isTree() && !adds_data(write));
}
bool may_free_nodes(schema::Write::Reader write) {
  if (!write.isTree()) return false;
  for (const auto operation : write.getTree()) {
    if (operation.getKind() != schema::TreeOperation::Kind::CREATE) return true;
  }
  return false;
}
bool may_delete_many(schema::Write::Reader write) {
  if (write.isTree()) return only_deletes(write);
  if (write.isDelete()) return !write.getDelete().getRange().isSingle();
  return write.isLeaseRevoke() || (write.isTxn() && deletes_many(write.getTxn()));
}

bool deletes_too_much(const State& state, const SpaceStatus& space_status,
                      schema::Write::Reader write) {
  if (space_status.reason.empty() || state.level() >= kLargeStateLevel) return false;
  if (!write.isDelete() || write.getDelete().getRange().isSingle()) return false;
  const auto range = state.range(
      {.range = decode(write.getDelete().getRange()), .bytes_max = space_status.delete_bytes_max});
  return range.ok() && range->more;
}

// Rejects a write for which there is not enough disk space.
Status check_space(const State& state, const SpaceStatus& space_status,
                   schema::Write::Reader write) {
  if (space_status.amount == SpaceStatus::Amount::kNone && adds_data(write)) {
    return make_error(ErrorCode::kStorageFull,
                      "{}; delete or compact something, or free space there", space_status.reason);
  }
  if (deletes_too_much(state, space_status, write)) {
    return make_error(ErrorCode::kStorageFull,
                      "{}; that is too little for such a large delete: delete it in parts",
                      space_status.reason);
  }
  return Status::success();
}

// The retry of an applied write needs no room, and a refusal would misstate its outcome.
Status check_room(Context& api, const SpaceStatus& space_status, schema::Write::Reader write,
                  Validated& validated) {
  Status status = check_space(api.deps.state, space_status, write);
  if (!api.deps.state.alarms().empty() && adds_data(write)) {
    status = make_error(ErrorCode::kStorageFull, "{}", describe_alarms(api));
  }
  if (!validated.postponed.ok()) status = validated.postponed;
  if (status.ok()) {
    auto reserved = api.prefix_quotas.reserve(write);
    if (!reserved) status = reserved.error();
    if (!reserved && validated.may_free_nodes) {
      Error error = make_error(ErrorCode::kOverloaded, "an earlier write may make room in a quota");
      error.retry_after = milliseconds(1);
      status = error;
    }
    if (reserved && *reserved) validated.reservations.push_back(std::move(*reserved));
  }
  if (!status.ok() &&
      api.deps.state.was_answered(LeaseId(write.getSession()), Sequence(write.getSequence()))) {
    return Status::success();
  }
  return status;
}

// Keeps a write that would be denied out of the log. As above, a retry is left to the session.
Status check_rights(const Context& api, const Request& request, schema::Write::Reader write) {
  Status status = api.gate.may_write(request.origin(), write);
  if (!status.ok() &&
      api.deps.state.was_answered(LeaseId(write.getSession()), Sequence(write.getSequence()))) {
    return Status::success();
  }
  return status;
}

Status check_origin(schema::Origin::Reader origin, schema::Write::Reader write) {
  if (origin.getTree() || !is_for_tree(write)) return Status::success();
  return make_error(ErrorCode::kPermissionDenied, "this write is only for ZooKeeper's protocol");
}

Result<Validated> validate_writes(Context& api, Request& request) {
  const SpaceStatus& space_status = api.levels.space_status();
  const RequestValidator& validator = request.origin().getTree()   ? api.tree_validator
                                      : request.origin().getEtcd() ? api.etcd_validator
                                                                   : api.validator;
  try {
    const auto params = request.params();
    const auto writes = params.getWrites();
    Validated validated;
    validated.bytes = params.totalSize().wordCount * sizeof(capnp::word);
    if (Status status = validator.check_call_size(writes.size(), validated.bytes); !status.ok()) {
      return status.error();
    }
    validated.valid.reserve(writes.size());
    for (unsigned i = 0; i < writes.size(); ++i) {
      Status status = check_origin(request.origin(), writes[i]);
      if (status.ok()) status = validator.check(writes[i]);
      if (status.ok() && api.deps.state.level() < kFeatureLevel) {
        const NeededLevel needed = needed_level(writes[i]);
        status = api.levels.require(needed.level, needed.what);
      }
      if (status.ok() && api.gate.enabled()) status = check_rights(api, request, writes[i]);
      if (status.ok()) status = check_room(api, space_status, writes[i], validated);
      if (!status.ok()) {
        if (writes[i].isTree() && status.error().code == ErrorCode::kOverloaded) {
          validated.postponed = status;
        }
        validated.refused.push_back({i, status.error()});
      } else {
        validated.valid.push_back(writes[i]);
        validated.may_free_nodes = validated.may_free_nodes || may_free_nodes(writes[i]);
      }
    }
    return validated;
  } catch (const kj::Exception& exception) {
    return malformed(exception);
  }
}

using Writes = std::span<const schema::Write::Reader>;

// --- Proposing -----------------------------------------------------------------------------------

// Each of these changes as many keys as its request has names.
bool may_change_many_locks(schema::Write::Reader write) {
  return write.isLockAcquireWith() || write.isLockRelease() || write.isLockCancel() ||
         write.isLockBreak();
}

// Gives each write that reads stored data an entry of its own, so that other requests can run in
// between. Also starts another entry before the locks of one could change too many keys.
std::vector<Writes> to_entries(Writes writes) {
  constexpr std::size_t kLockWritesMax = limits::kWriteKeysMax / limits::kLockNamesMax;
  std::vector<Writes> entries;
  std::size_t begun = 0;
  std::size_t lock_writes = 0;
  for (std::size_t i = 0; i < writes.size(); ++i) {
    const bool is_full = may_change_many_locks(writes[i]) && ++lock_writes % kLockWritesMax == 0;
    if (!is_full && !reads_stored_data(writes[i])) continue;
    if (begun < i) entries.push_back(writes.subspan(begun, i - begun));
    entries.push_back(writes.subspan(i, 1));
    begun = i + 1;
  }
  if (begun < writes.size()) entries.push_back(writes.subspan(begun));
  return entries;
}

Result<Bytes> to_command(Context& api, const Request& request, Writes writes,
                         std::size_t bytes_hint) {
  try {
    Stamp stamp = api.deps.applier.stamp();
    stamp.origin = request.origin();
    return encode_writes(writes, stamp, bytes_hint, [&api] {
      return api.random.between(1, INT64_MAX);  // fits a client's signed 64-bit integer
    });
  } catch (const kj::Exception& exception) {
    return malformed(exception);
  }
}

// The approximate response size. A larger response takes another segment.
capnp::MessageSize answer_size(std::size_t writes) {
  return {writes * 16 + 64, 0};
}

// Limit on all results in one response. Connections accept only slightly larger messages.
constexpr std::size_t kAnswerBytesMax = 2 * limits::kConfigurableRequestBytesMax;

Error too_large_to_answer() {
  Error error =
      make_error(ErrorCode::kRequestTooLarge,
                 "this write was applied, but its result is omitted: the results of the call "
                 "exceed {} bytes",
                 kAnswerBytesMax);
  error.outcome = Outcome::kApplied;
  return error;
}

// Limit on the results of one call that say what blocks them.
constexpr std::size_t kBlockedResultsMax = 16;

bool is_blocked(const WriteResult& result) {
  if (const auto* error = std::get_if<Error>(&result.value)) {
    return error->code == ErrorCode::kLockBusy;
  }
  const auto* acquired = std::get_if<LockAcquireResult>(&result.value);
  return acquired != nullptr && std::holds_alternative<Queued>(acquired->standing);
}

// From the current state, so that sessions need not keep it with their replies.
void add_blockers(const Context& api, schema::Origin::Reader origin, schema::Write::Reader write,
                  schema::WriteResult::Builder out) {
  // A retry gets the first reply, whatever it asks for now, and whatever rights its user has left.
  if (!write.isLockAcquire() && !write.isLockAcquireWith()) return;
  auto request = to_lock_request(write);
  if (!request.ok()) return;
  const Principal who{.user = view(origin.getUser()),
                      .token_hash = view(origin.getTokenHash()),
                      .now_ms = api.deps.clock.wall_ms()};
  auto blockers = api.deps.state.lock_blockers(std::move(*request));
  std::erase_if(blockers, [&](const LockRecord& lock) {
    const Access access{.action = Access::Action::kReadLocks, .range = {.begin = lock.name.name}};
    return !api.deps.state.access().check(who, access).ok();
  });
  encode(blockers, api.deps.state, out.initBlockedBy(list_size(blockers.size())));
}

void answer(const Context& api, Request& request, const Validated& validated,
            std::span<const WriteResult> applied) {
  CHECK_EQ(applied.size(), validated.valid.size());
  const std::size_t total = validated.valid.size() + validated.refused.size();
  auto out = request.call().getResults(answer_size(total));
  api.fill(out.initHeader());
  auto results = out.initResults(static_cast<unsigned>(total));
  std::size_t next_applied = 0;
  std::size_t next_refused = 0;
  std::size_t bytes = 0;
  std::size_t blocked = 0;
  for (unsigned i = 0; i < total; ++i) {
    const bool refused =
        next_refused < validated.refused.size() && validated.refused[next_refused].position == i;
    if (refused) {
      results[i].setRevision(api.deps.state.revision().value());
      api.fail(validated.refused[next_refused++].error, results[i].initFailure());
      continue;
    }
    const WriteResult& result = applied[next_applied++];
    const std::size_t size = weight(result);
    if (bytes > 0 && bytes + size > kAnswerBytesMax && !result.failed()) {
      results[i].setRevision(result.revision.value());
      api.fail(too_large_to_answer(), results[i].initFailure());
    } else {
      bytes += size;
      encode(result, results[i]);
      if (is_blocked(result) && ++blocked <= kBlockedResultsMax) {
        add_blockers(api, request.origin(), validated.valid[next_applied - 1], results[i]);
      }
      if (const auto* error = std::get_if<Error>(&result.value)) {
        api.requests.count_error(error->code);
      }
    }
  }
}

// Marks the error of a partly applied call: its outcome is unknown.
Error with_unknown_outcome(Error error) {
  error.outcome = Outcome::kUnknown;
  return error;
}

// Proposes the remaining parts of a large delete, one at a time, until it has a result.
rpc::Task<Status> finish(Context& api, const Request& request, schema::Write::Reader write,
                         WriteResult& result, Instant deadline) {
  while (const auto* removal = std::get_if<Unfinished>(&result.value)) {
    auto committing = api.finisher.commit_batch(*removal, deadline);
    auto next = co_await kj::mv(committing);
    if (!next) co_return with_unknown_outcome(next.error());
    result = std::move(next->writes.at(0));
    const auto* error = std::get_if<Error>(&result.value);
    if (error == nullptr || error->code != ErrorCode::kReplyDiscarded) continue;
    if (write.getSession() == 0) continue;
    // Another leader finished the delete. Resending the write fetches the session's cached result.
    const Writes again(&write, 1);
    auto command = to_command(api, request, again, 0);
    if (!command) co_return with_unknown_outcome(command.error());
    auto asking = api.deps.applier.commit(std::move(*command), deadline);
    next = co_await kj::mv(asking);
    if (!next) co_return with_unknown_outcome(next.error());
    result = std::move(next->writes.at(0));
  }
  co_return Status::success();
}

using Committing = std::vector<kj::Promise<Result<CommandResults>>>;

// Sets `records` to what applying the entry will read, or to at least kBulkRecords.
rpc::Task<Status> estimate(Context& api, Flow& flow, Writes entry, Instant deadline,
                           std::size_t& records) {
  return api.scheduler.read(flow, Lane::kEstimates, deadline, [&api, entry, &records](Lane) {
    for (const auto write : entry) {
      if (records < kBulkRecords) records += estimate_records(api.deps.state, write, kBulkRecords);
    }
    return Scheduler::Slice{.records = records};
  });
}

// Proposes the writes in order, and before the connection's later writes. An error applies to the
// writes after those in `committing`.
rpc::Task<Status> propose(Context& api, Flow& flow, const Request& request,
                          const Validated& validated, Committing& committing, Instant deadline) {
  auto ordering = api.scheduler.order_writes(flow, deadline);
  const auto in_order = co_await std::move(ordering);
  if (!in_order) co_return in_order.error();
  if (api.levels.space_status().deletes_wait &&
      std::ranges::any_of(validated.valid, only_deletes)) {
    auto waiting = api.finisher.wait_for_room(deadline);
    const Status room = co_await std::move(waiting);
    if (!room.ok()) co_return room;
  }
  const std::vector<Writes> entries = to_entries(validated.valid);
  std::vector<Bytes> commands;
  for (const Writes writes : entries) {
    Result<Bytes> command =
        to_command(api, request, writes, entries.size() == 1 ? validated.bytes : 0);
    if (!command) co_return command.error();
    commands.push_back(std::move(*command));
  }
  for (std::size_t i = 0; i < entries.size(); ++i) {
    std::size_t records = 0;
    // A first-release member relies on its forwarded writes being proposed immediately.
    if (api.deps.state.level() >= 2 && std::ranges::any_of(entries[i], may_be_bulk)) {
      auto estimating = estimate(api, flow, entries[i], deadline, records);
      const Status estimated = co_await std::move(estimating);
      if (!estimated.ok()) co_return estimated;
    }
    const bool needs_room = records >= DeleteFinisher::kManyKeys &&
                            api.deps.applier.stamp().delete_bytes_max != 0 &&
                            std::ranges::any_of(entries[i], may_delete_many);
    if (records < kBulkRecords && !needs_room) {
      committing.push_back(api.deps.applier.commit(std::move(commands[i]), deadline));
      continue;
    }
    auto bulk = needs_room ? api.finisher.commit(std::move(commands[i]), deadline)
                           : api.scheduler.commit_bulk(std::move(commands[i]), deadline);
    auto applied = co_await std::move(bulk);
    if (!applied) co_return applied.error();
    committing.emplace_back(std::move(applied));
  }
  co_return Status::success();
}

// One result for each valid write, in order.
rpc::Task<Status> commit(Context& api, Flow& flow, Request& request, const Validated& validated,
                         std::vector<WriteResult>& results, Instant deadline) {
  Committing committing;
  request.timer().enter(Stage::kQueued);
  auto proposing = propose(api, flow, request, validated, committing, deadline);
  const Status proposed = co_await std::move(proposing);
  request.timer().enter(Stage::kCommitting);
  std::optional<Error> failure;
  if (!proposed.ok()) failure = proposed.error();
  for (auto& promise : committing) {
    auto applied = co_await kj::mv(promise);
    if (applied && applied->failure) applied = *std::move(applied->failure);
    if (applied && results.empty()) {
      results = std::move(applied->writes);
    } else if (applied) {
      std::ranges::move(applied->writes, std::back_inserter(results));
    } else if (!failure || failure->outcome == Outcome::kNotApplied) {
      failure = applied.error();
    }
  }
  if (failure) co_return results.empty() ? *failure : with_unknown_outcome(*failure);
  for (std::size_t i = 0; i < results.size(); ++i) {
    if (!std::holds_alternative<Unfinished>(results[i].value)) continue;
    auto finishing = finish(api, request, validated.valid[i], results[i], deadline);
    Status status = co_await std::move(finishing);
    if (!status.ok()) co_return status;
  }
  co_return Status::success();
}

// Records the refusals, here and by State::apply, and the locks that an administrator broke.
void audit_writes(Context& api, const Request& request, const Validated& validated,
                  std::span<const WriteResult> applied) {
  if (!api.gate.enabled()) return;
  AuditRecord record{.event = AuditRecord::Event::kRefusal,
                     .user = view(request.origin().getUser()),
                     .address = view(request.origin().getAddress()),
                     .what = "Kv.write"};
  for (const auto& refused : validated.refused) {
    if (is_refusal(refused.error)) api.gate.record_refusal(record, refused.error);
  }
  for (std::size_t i = 0; i < applied.size(); ++i) {
    const Error* error = std::get_if<Error>(&applied[i].value);
    if (error != nullptr && is_refusal(*error)) {
      api.gate.record_refusal(record, *error);
    } else if (validated.valid[i].isLockBreak()) {
      const std::string what = "Kv.write lockBreak " + describe(validated.valid[i].getLockBreak());
      api.audit.add({AuditRecord::Event::kAdministration, record.user, record.address, what},
                    error == nullptr ? Status() : *error);
    }
  }
}

// For a call of which nothing is proposed. Without a commit, only a barrier shows that no other
// leader has granted the missing right.
rpc::Task<Status> refuse_all(Context& api, Request& request, const Validated& validated) {
  if (std::ranges::any_of(validated.refused, is_refusal, &Validated::Refused::error)) {
    const Term term = api.deps.node.term();
    auto catching_up = api.gate.catch_up();
    const Status current = co_await kj::mv(catching_up);
    if (api.deps.node.term() != term || !api.leader.is_local()) co_return api.not_leader();
    if (!current.ok()) co_return current;
  }
  audit_writes(api, request, validated, {});
  answer(api, request, validated, {});
  co_return Status::success();
}

// A malformed or oversized call is left to validation.
bool has_lock_terms(WriteCall& call) {
  bool found = false;
  kj::runCatchingExceptions([&] {
    const auto writes = call.getParams().getWrites();
    if (writes.size() > limits::kCallOperationsMax) return;
    for (const auto write : writes) found = found || write.isLockAcquireWith();
  });
  return found;
}

rpc::Task<Status> write_locally(Context& api, Flow& flow, Request& request, Instant deadline) {
  const std::uint16_t level = api.deps.state.level();
  if ((level < kEtcdLevel && request.origin().getEtcd()) ||
      (level < kTreeLevel && request.origin().getTree()) ||
      (level < kLockTermsLevel && has_lock_terms(request.call()))) {
    // The cluster may be at that level, which a new leader has not applied yet.
    auto barrier = api.barrier.wait(deadline);
    const Status current = co_await std::move(barrier);
    if (!current.ok()) co_return current;
    if (!api.leader.is_local()) co_return api.not_leader();
  }
  const Result<Validated> validated = validate_writes(api, request);
  if (!validated) co_return validated.error();
  if (validated->valid.empty()) {
    auto refusing = refuse_all(api, request, *validated);
    co_return co_await std::move(refusing);
  }
  if (auto refusal = api.deps.disk.write_refusal()) co_return std::move(*refusal);
  if (api.levels.undecided()) {
    auto deciding = api.levels.decided();
    co_await std::move(deciding);
  }
  std::vector<WriteResult> results;
  auto committed = commit(api, flow, request, *validated, results, deadline);
  const Status status = co_await std::move(committed);
  request.timer().enter(Stage::kFindingLeader);
  if (!status.ok()) co_return status;
  audit_writes(api, request, *validated, results);
  answer(api, request, *validated, results);
  co_return Status::success();
}

// The other members can commit without this one. Unless its clients' large writes wait for it, it
// falls further and further behind, and ends its watches for want of a read barrier.
constexpr std::size_t kPacedWriteBytes = 64 * limits::kKiB;
constexpr Duration kPacingMax = seconds(1);

using ForwardedWrite = capnp::Request<schema::Kv::WriteParams, schema::Kv::WriteResults>;

Result<ForwardedWrite> make_forwarded_write(Request& request, schema::Forward::Client& leader,
                                            bool& may_queue, bool& is_paced) {
  try {
    const auto params = request.params();
    const capnp::MessageSize size = params.totalSize();
    is_paced = size.wordCount * sizeof(capnp::word) > kPacedWriteBytes;
    ForwardedWrite forwarded = leader.writeRequest(size + request.origin().totalSize());
    forwarded.setOrigin(request.origin());
    forwarded.setWrites(params.getWrites());
    for (const auto write : params.getWrites()) may_queue = may_queue || may_be_bulk(write);
    return forwarded;
  } catch (const kj::Exception& exception) {
    return malformed(exception);
  }
}

// An older leader would ignore the new fields of a write, or not name the cause. A newer one checks
// the level itself.
rpc::Task<Status> check_leader_level(Context& api, ForwardedWrite& forwarded,
                                     schema::Forward::Client leader, Instant deadline) {
  NeededLevel needed;
  try {
    for (const auto write : forwarded.getWrites().asReader()) {
      if (const NeededLevel one = needed_level(write); one.level > needed.level) needed = one;
    }
  } catch (const kj::Exception& exception) {
    co_return malformed(exception);
  }
  if (needed.level <= api.deps.state.level()) co_return Status::success();
  try {
    auto sent = until<capnp::Response<schema::Forward::ConditionResults>>(
        api, deadline, leader.conditionRequest().send());
    const auto response = co_await kj::mv(sent);
    if (response.getCondition().getLevel() >= needed.level) co_return Status::success();
  } catch (const kj::Exception& exception) {
    // The write has not been sent, so the forwarder may try again.
    if (exception.getType() != kj::Exception::Type::UNIMPLEMENTED) co_return api.not_leader();
  }
  co_return make_error(ErrorCode::kUnsupported,
                       "{} needs feature level {} on all members, and {} runs an older version",
                       needed.what, needed.level, api.name_of(api.deps.node.leader()));
}

rpc::Task<Status> forward_write(Context& api, Flow& flow, Request& request,
                                schema::Forward::Client leader, Instant deadline) {
  request.timer().enter(Stage::kForwarded);
  KJ_DEFER(request.timer().enter(Stage::kFindingLeader));
  auto ordering = api.scheduler.order_writes(flow, deadline);
  auto in_order = co_await std::move(ordering);
  if (!in_order) co_return in_order.error();
  bool may_queue = false;
  bool is_paced = false;
  Result<ForwardedWrite> forwarded = make_forwarded_write(request, leader, may_queue, is_paced);
  if (!forwarded) co_return forwarded.error();
  if (api.deps.state.level() < kFeatureLevel) {
    auto checking = check_leader_level(api, *forwarded, leader, deadline);
    const Status supported = co_await std::move(checking);
    if (!supported.ok()) co_return supported;
  }
  try {
    forwarded->setDeadlineMs(api.remaining_ms(deadline));
    auto sent = until<capnp::Response<schema::Kv::WriteResults>>(api, deadline, forwarded->send());
    // Hold the order guard only if the leader may queue this call, where later ones would overtake.
    if (!may_queue) in_order->reset();
    const auto response = co_await kj::mv(sent);
    if (response.hasFailure()) co_return decode(response.getFailure());
    auto out = request.call().getResults(response.totalSize());
    out.setHeader(response.getHeader());
    out.setResults(response.getResults());
    if (is_paced) {
      in_order->reset();
      const Instant now = api.deps.clock.now();
      auto applying = api.deps.applier.reached(Revision(response.getHeader().getRevision()),
                                               now + std::min(kPacingMax, (deadline - now) / 2));
      co_await applying.ignoreResult();
    }
    co_return Status::success();
  } catch (const kj::Exception& exception) {
    co_return rpc_failure(exception);
  }
}

std::optional<Operation> operation_of(schema::Write::Which kind) {
  switch (kind) {
    case schema::Write::PUT:
      return Operation::kPut;
    case schema::Write::DELETE:
      return Operation::kDelete;
    case schema::Write::COMPARE_AND_SWAP:
      return Operation::kCompareAndSwap;
    case schema::Write::TXN:
      return Operation::kTxn;
    case schema::Write::LEASE_GRANT:
      return Operation::kLeaseGrant;
    case schema::Write::LEASE_REVOKE:
      return Operation::kLeaseRevoke;
    case schema::Write::LOCK_ACQUIRE:
    case schema::Write::LOCK_ACQUIRE_WITH:
      return Operation::kLockAcquire;
    case schema::Write::LOCK_RELEASE:
    case schema::Write::LOCK_CANCEL:
    case schema::Write::LOCK_BREAK:
      return Operation::kLockRelease;
    case schema::Write::PROCLAIM:
      return Operation::kProclaim;
    case schema::Write::TREE:
      return Operation::kTxn;
    case schema::Write::SESSION_ATTACH:
      return Operation::kLeaseRenew;
  }
  return std::nullopt;
}

// Returns their number. A malformed or oversized call is left to validation.
std::size_t add_operations(Context& api, WriteCall& call, const CallerPtr& caller,
                           RequestTimer& timer) {
  std::size_t count = 0;
  kj::runCatchingExceptions([&] {
    const auto writes = call.getParams().getWrites();
    if (writes.size() > limits::kCallOperationsMax) return;
    for (const auto write : writes) {
      if (const auto operation = operation_of(write.which())) timer.add(*operation);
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

}  // namespace

rpc::Task<void> serve_write(Context& api, Flow& flow, WriteCall call, CallerPtr caller) {
  const Instant deadline = api.deadline(call.getParams().getDeadlineMs());
  const Forwarding forwarding = forwarding_for(*caller);
  RequestTimer timer(api.requests, caller->author);
  const bool from_client = caller->kind == Caller::Kind::kClient;
  const std::size_t own_writes = from_client ? add_operations(api, call, caller, timer) : 0;
  timer.enter(Stage::kFindingLeader);
  Request request(call, from_client ? *caller->origin : call.getParams().getOrigin(), timer);
  // Forwarded calls come from many clients. The forwarding member preserves each client's order.
  std::optional<Flow> own_flow;
  if (forwarding == Forwarding::kRefused) own_flow.emplace();
  auto local = [&] { return write_locally(api, own_flow ? *own_flow : flow, request, deadline); };
  auto remote = [&](schema::Forward::Client leader) {
    return forward_write(api, flow, request, kj::mv(leader), deadline);
  };
  auto done = api.forwarder.run_on_leader(deadline, forwarding, std::ref(local), std::ref(remote));
  const Status status = co_await std::move(done);
  if (status.ok()) co_return;
  if (is_failure_to_commit(status.error().code)) api.requests.count_failed_writes(own_writes);
  refuse(api, call, status.error());
}

}  // namespace coord::service
