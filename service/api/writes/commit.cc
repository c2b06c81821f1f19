// Turns the valid writes of a call into log entries, and queues those that are expensive.
#include <algorithm>
#include <array>
#include <iterator>
#include <optional>
#include <span>
#include <utility>
#include <variant>
#include <vector>

#include "service/api/writes/steps.h"
#include "service/api/writes/stored_reads.h"
#include "service/replica/commands.h"
#include "service/state/limits.h"

namespace coord::service {

namespace {

using WriteSpan = std::span<const WritePlan* const>;

constexpr std::size_t kLockWritesMax = limits::kWriteKeysMax / limits::kLockNamesMax;

bool may_delete_many(const WritePlan* write) {
  return write->reach == WritePlan::kManyKeys;
}

bool only_deletes(const WritePlan* write) {
  return write->space == WritePlan::kDeletes;
}

// Gives each write that may read much an entry of its own, so that other requests can run in
// between. Also starts another entry before one has too many reads, or its locks could change too
// many keys.
std::vector<WriteSpan> to_entries(const WriteRequest& request, WriteSpan writes) {
  std::vector<WriteSpan> entries;
  std::size_t begun = 0;
  std::size_t lock_writes = 0;
  std::size_t reads = 0;
  for (std::size_t i = 0; i < writes.size(); ++i) {
    const WritePlan& write = *writes[i];
    reads += write.read_count;
    const bool is_full =
        write.reach == WritePlan::kOwnEntry ||
        (write.reach == WritePlan::kManyLocks && ++lock_writes % kLockWritesMax == 0);
    if (!is_full && !write.is_open_ended && reads <= (request.is_bulk ? 0 : kSingleReadsMax))
      continue;
    reads = 0;
    if (begun < i) entries.push_back(writes.subspan(begun, i - begun));
    entries.push_back(writes.subspan(i, 1));
    begun = i + 1;
  }
  if (begun < writes.size()) entries.push_back(writes.subspan(begun));
  return entries;
}

Result<Bytes> to_command(Context& api, const WriteRequest& request, WriteSpan writes,
                         std::size_t bytes_hint) {
  std::pmr::vector<schema::Write::Reader> messages(writes.size(), request.plan().memory());
  std::ranges::transform(writes, messages.begin(), &WritePlan::message);
  Stamp stamp = api.deps.applier.stamp();
  stamp.origin = request.origin();
  stamp.tag = request.tag;
  Bytes command;
  const Status encoded = read_message([&] {
    command = encode_writes(messages, stamp, bytes_hint, [&api] {
      return api.random.between(1, INT64_MAX);  // fits a client's signed 64-bit integer
    });
    return Status::success();
  });
  if (!encoded.ok()) return encoded.error();
  return command;
}

// Marks the error of a partly applied call: its outcome is unknown.
Error with_unknown_outcome(Error error) {
  error.outcome = Outcome::kUnknown;
  return error;
}

// The entries of one call. Their results are trimmed as they arrive, or they could take gigabytes.
struct Committing {
  void add(kj::Promise<Result<CommandResults>> entry) {
    auto trim = [this](Result<CommandResults> applied) {
      if (applied) trim_results(applied->writes, bytes);
      return applied;
    };
    entries.push_back(entry.then(kj::mv(trim)).eagerlyEvaluate(nullptr));
  }

  std::size_t bytes = 0;
  std::vector<kj::Promise<Result<CommandResults>>> entries;
};

// Sets `records` to what applying the entry will read, or to at least kBulkRecords.
rpc::Task<Status> estimate(Context& api, const WriteRequest& request, WriteSpan entry,
                           Instant deadline, std::size_t& records) {
  StoredReads reads(api.deps.state, {});
  reads.add(request.plan(), {entry.front(), entry.back() + 1});
  const Status status = co_await api.scheduler.estimate(request.sender(), deadline, [&] {
    Scheduler::Slice slice = reads.advance(api.scheduler.timer());
    if (reads.cost() >= kBulkRecords) slice.bytes = 0;  // the queue of bulk entries paces those
    return slice;
  });
  records = reads.cost();
  co_return status;
}

// Proposes the writes in order, and before the connection's later writes. An error applies to the
// writes after those in `committing`.
rpc::Task<Status> propose(Context& api, Flow& flow, const WriteRequest& request,
                          const ValidatedWrites& validated, Committing& committing,
                          Instant deadline) {
  const auto in_order =
      co_await api.scheduler.lock(flow.writes, ErrorCause::kEarlierWrites, deadline);
  if (!in_order) co_return in_order.error();
  if (api.space.status().deletes_wait && std::ranges::any_of(validated.valid, only_deletes)) {
    const Status room = co_await api.finisher.wait_for_room(deadline);
    if (!room.ok()) co_return room;
  }
  const std::vector<WriteSpan> entries = to_entries(request, validated.valid);
  std::vector<Bytes> commands;
  for (const WriteSpan writes : entries) {
    Result<Bytes> command =
        to_command(api, request, writes, entries.size() == 1 ? request.bytes() : 0);
    if (!command) co_return command.error();
    commands.push_back(std::move(*command));
  }
  for (std::size_t i = 0; i < entries.size(); ++i) {
    std::size_t records = 0;
    if (request.is_bulk || std::ranges::any_of(entries[i], &WritePlan::may_be_bulk)) {
      const Status estimated = co_await estimate(api, request, entries[i], deadline, records);
      if (!estimated.ok()) co_return estimated;
    }
    const bool needs_room = records >= DeleteFinisher::kManyKeys &&
                            api.deps.applier.stamp().delete_bytes_max != 0 &&
                            std::ranges::any_of(entries[i], may_delete_many);
    if (records < kBulkRecords && !needs_room) {
      committing.add(api.deps.applier.commit(std::move(commands[i]), deadline));
      continue;
    }
    auto bulk = needs_room
                    ? api.finisher.commit(std::move(commands[i]), deadline)
                    : api.scheduler.commit_bulk(std::move(commands[i]), deadline, request.sender());
    auto applied = co_await std::move(bulk);
    if (!applied) co_return applied.error();
    committing.add(std::move(applied));
  }
  co_return Status::success();
}

// Whether propose() may make the writes wait, or split them into several entries.
bool must_queue(const Context& api, const Flow* flow, const WriteRequest& request,
                WriteSpan writes) {
  if (request.is_bulk || api.space.status().deletes_wait) return true;
  if (flow != nullptr && flow->writes.locked()) return true;
  if (writes.size() == 1 && request.small_at == api.deps.node.applied()) return false;
  std::size_t reads = 0;
  for (const WritePlan* write : writes) {
    reads += write->read_count;
    if (write->may_be_bulk() || reads > kSingleReadsMax) return true;
  }
  return writes.size() >= kLockWritesMax;
}

rpc::Task<Result<CommandResults>> commit_queued(Context& api, Flow* flow, WriteRequest& request,
                                                const ValidatedWrites& validated,
                                                Instant deadline) {
  std::optional<Flow> own_flow;
  if (flow == nullptr) flow = &own_flow.emplace();
  CommandResults results;
  Committing committing;
  request.timer().enter(Stage::kQueued);
  const Status proposed = co_await propose(api, *flow, request, validated, committing, deadline);
  request.timer().enter(Stage::kCommitting);
  std::optional<Error> failure;
  if (!proposed.ok()) failure = proposed.error();
  for (auto& promise : committing.entries) {
    auto applied = co_await kj::mv(promise);
    if (applied && applied->failure) applied = *std::move(applied->failure);
    if (applied && results.writes.empty()) {
      results.writes = std::move(applied->writes);
    } else if (applied) {
      std::ranges::move(applied->writes, std::back_inserter(results.writes));
    } else if (!failure || failure->outcome == Outcome::kNotApplied) {
      failure = applied.error();
    }
  }
  if (failure) co_return results.writes.empty() ? *failure : with_unknown_outcome(*failure);
  co_return results;
}

}  // namespace

kj::Promise<Result<CommandResults>> commit_writes(Context& api, Flow* flow, WriteRequest& request,
                                                  const ValidatedWrites& validated,
                                                  Instant deadline) {
  if (must_queue(api, flow, request, validated.valid))
    return commit_queued(api, flow, request, validated, deadline);
  request.timer().enter(Stage::kCommitting);
  Result<Bytes> command = to_command(api, request, validated.valid, request.bytes());
  if (!command) return Result<CommandResults>(command.error());
  return api.deps.applier.commit(std::move(*command), deadline);
}

rpc::Task<Status> finish_delete(Context& api, WriteRequest& request, const WritePlan& write,
                                WriteResult& result, Instant deadline) {
  while (const auto* removal = std::get_if<Unfinished>(&result.value)) {
    auto next = co_await api.finisher.commit_batch(*removal, deadline);
    if (!next) co_return with_unknown_outcome(next.error());
    result = std::move(next->writes.at(0));
    const auto* error = std::get_if<Error>(&result.value);
    if (error == nullptr || error->code != ErrorCode::kReplyDiscarded) continue;
    if (write.message.getSession() == 0) continue;
    // Another leader finished the delete. Resending the write fetches the session's cached result.
    const std::uint64_t tag = std::exchange(request.tag, 0);
    auto command = to_command(api, request, std::array{&write}, 0);
    request.tag = tag;
    if (!command) co_return with_unknown_outcome(command.error());
    next = co_await api.deps.applier.commit(std::move(*command), deadline);
    if (!next) co_return with_unknown_outcome(next.error());
    result = std::move(next->writes.at(0));
  }
  co_return Status::success();
}

}  // namespace coord::service
