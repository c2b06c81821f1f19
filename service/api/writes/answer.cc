// The leader's response to a write call, and its records in the audit log.
#include <string>
#include <utility>
#include <variant>

#include "service/api/codec.h"
#include "service/api/writes/steps.h"
#include "service/state/access/access_control.h"
#include "service/state/command_reader.h"
#include "service/state/limits.h"
#include "service/state/sessions.h"

namespace coord::service {

namespace {

// Results up to this total are sent to a follower, which then need not have applied their entries.
constexpr std::size_t kSentBytesMax = 64 * limits::kKiB;
// A smaller result is always sent. It may differ from the entry's, as that of a large delete does.
constexpr std::size_t kOmittedBytesMin = 1 * limits::kKiB;

Error too_large_to_answer() {
  Error error =
      make_error(ErrorCode::kRequestTooLarge,
                 "this write was applied, but its result is omitted: the results of the call "
                 "exceed {} bytes",
                 kAnswerBytesMax);
  error.outcome = Outcome::kApplied;
  return error;
}

bool is_blocked(const WriteResult& result) {
  if (const auto* error = std::get_if<Error>(&result.value)) {
    return error->code == ErrorCode::kLockBusy;
  }
  if (const auto* called = std::get_if<JobCallResult>(&result.value)) {
    return std::holds_alternative<Queued>(called->standing);
  }
  const auto* acquired = std::get_if<LockAcquireResult>(&result.value);
  return acquired != nullptr && std::holds_alternative<Queued>(acquired->standing);
}

// From the current state, so that sessions need not keep it with their replies.
void add_blockers(const Context& api, schema::Origin::Reader origin, schema::Write::Reader write,
                  schema::WriteResult::Builder out) {
  // A retry gets the first reply, whatever it asks for now, and whatever rights its user has left.
  if (!write.isLockAcquire() && !write.isLockAcquireWith() && !write.isJob()) return;
  auto request = to_lock_request(write);
  if (!request.ok()) return;
  const Principal who = principal_of(origin, api.deps.clock.wall_ms());
  auto blockers = api.deps.state.lock_blockers(std::move(*request));
  std::erase_if(blockers, [&](const LockRecord& lock) {
    const Access access{.action = Access::Action::kReadLocks, .range = {.begin = lock.name.name}};
    return !api.deps.state.access().check(who, access).ok();
  });
  encode(blockers, api.deps.state, out.initBlockedBy(list_size(blockers.size())));
}

// Empty unless the write breaks a lock or a shard, or forgets a run or a job.
std::string describe_break(schema::Write::Reader write) {
  if (write.isLockBreak()) return "Kv.write lockBreak " + describe(write.getLockBreak());
  if (write.isJob() && (write.getJob().isForgetRun() || write.getJob().isForgetJob())) {
    return "Kv.write job " + describe(write.getJob());
  }
  if (!write.isGroup() || !write.getGroup().isBreakShard()) return {};
  return "Kv.write group " + describe(write.getGroup());
}

// Records the refusals, here and by State::apply, and what an administrator broke.
void audit_writes(Context& api, const WriteRequest& request, const ValidatedWrites& validated,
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
    } else if (const std::string what = describe_break(validated.valid[i]->message);
               !what.empty()) {
      api.audit.add({AuditRecord::Event::kAdministration, record.user, record.address, what},
                    error == nullptr ? Status() : *error);
    }
  }
}

void describe_entries(const Context& api, const ValidatedWrites& validated,
                      schema::LoggedWrites::Builder out) {
  out.setIndex(api.deps.node.applied().value());
  auto positions = out.initPositions(list_size(validated.valid.size()));
  auto refused = validated.refused.begin();
  for (unsigned position = 0, next = 0; next < positions.size(); ++position) {
    if (refused != validated.refused.end() && refused->position == position) {
      ++refused;
    } else {
      positions.set(next++, static_cast<std::uint16_t>(position));
    }
  }
}

}  // namespace

void trim_results(std::span<WriteResult> results, std::size_t& bytes) {
  for (WriteResult& result : results) {
    if (result.failed() || std::holds_alternative<Unfinished>(result.value)) continue;
    const std::size_t size = weight(result);
    if (bytes > 0 && bytes + size > kAnswerBytesMax) {
      result.value = too_large_to_answer();
    } else {
      bytes += size;
    }
  }
}

void answer_writes(Context& api, WriteRequest& request, const ValidatedWrites& validated,
                   std::span<const WriteResult> applied) {
  CHECK_EQ(applied.size(), validated.valid.size());
  audit_writes(api, request, validated, applied);
  const std::size_t total = validated.valid.size() + validated.refused.size();
  auto out = request.call().getResults(capnp::MessageSize{total * 16 + 24, 0});  // approximately
  api.fill(out.initHeader());
  auto results = out.initResults(static_cast<unsigned>(total));
  std::size_t next_applied = 0;
  std::size_t next_refused = 0;
  std::size_t sent_bytes = 0;
  constexpr std::size_t kBlockedResultsMax = 16;  // that say what blocks them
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
    const std::size_t size = request.tag == 0 || result.failed() ? 0 : weight(result);
    if (size >= kOmittedBytesMin && sent_bytes + size > kSentBytesMax) {
      if (!out.hasLogged()) describe_entries(api, validated, out.initLogged());
    } else {
      sent_bytes += size;
      encode(result, results[i]);
      if (is_blocked(result) && ++blocked <= kBlockedResultsMax) {
        add_blockers(api, request.origin(), validated.valid[next_applied - 1]->message, results[i]);
      }
      if (const auto* error = std::get_if<Error>(&result.value)) {
        api.requests.count_error(*error);
      }
    }
  }
}

}  // namespace coord::service
