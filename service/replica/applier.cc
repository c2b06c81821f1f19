#include "service/replica/applier.h"

#include <iterator>
#include <utility>

#include "service/state/command_reader.h"
#include "service/state/limits.h"

namespace coord::service {

namespace {

using Answer = Result<CommandResults>;

Error overwritten(raft::LogId id) {
  return make_error(ErrorCode::kNotLeader,
                    "proposed entry {} was overwritten by another leader's entry", id);
}

Error covered_by_snapshot(raft::LogId id) {
  Error error = make_error(ErrorCode::kNotLeader,
                           "this member installed a snapshot from another leader that covers "
                           "proposed entry {}, so the outcome is unknown",
                           id);
  error.outcome = Outcome::kUnknown;
  return error;
}

Error deadline_passed() {
  Error error = make_error(ErrorCode::kDeadlineExceeded,
                           "the write was proposed but not committed before its deadline");
  error.outcome = Outcome::kUnknown;
  return error;
}

Error not_reached(Revision wanted, Revision newest) {
  Error error =
      make_error(ErrorCode::kDeadlineExceeded,
                 "this member is at revision {} and did not reach {} in time", newest, wanted);
  error.revision = newest;
  return error;
}

Error not_applied(Index index) {
  return make_error(ErrorCode::kDeadlineExceeded, "this member did not apply entry {} in time",
                    index);
}

}  // namespace

Applier::Applier(State& state, Clock clock)
    : state_(state), clock_(std::move(clock)), sweeper_(clock_.timer, [this] { return sweep(); }) {}

void Applier::apply(std::span<const raft::Entry> entries) {
  for (const raft::Entry& entry : entries) apply_one(entry);
  cluster_clock_.on_applied(clock_.boot_clock(), state_.position().applied.index);
  wake_readers();
  for (const auto& hook : hooks_) hook();
}

void Applier::apply_one(const raft::Entry& entry) {
  const auto first = pending_.begin();
  if (first == pending_.end() || entry.id.index < first->first.first) {
    apply_to_state(entry, nullptr);
    return;
  }
  // Entries arrive without gaps, and each one resolves every proposal for its index.
  CHECK_EQ(first->first.first, entry.id.index);
  const auto ours = pending_.find(ProposalKey(entry.id.index, entry.id.term));
  const bool wanted = ours != pending_.end() && ours->second.answer->isWaiting();
  CommandResults results;
  apply_to_state(entry, wanted ? &results : nullptr);
  if (wanted) ours->second.answer->fulfill(Answer(std::move(results)));
  if (ours != pending_.end()) pending_.erase(ours);
  while (!pending_.empty() && pending_.begin()->first.first == entry.id.index) {
    const auto lost = pending_.begin();
    lost->second.answer->fulfill(Answer(overwritten({lost->first.second, lost->first.first})));
    pending_.erase(lost);
  }
}

void Applier::apply_to_state(const raft::Entry& entry, CommandResults* results) {
  state_.apply(entry, results);
  // Below level 2, members may store different records for the same content.
  if (state_.level() >= 2) digests_.record(state_.position());
}

Stamp Applier::stamp() {
  return {.wall_ms = clock_.wall_ms(),
          .clock_ms = read_cluster_clock(),
          .level = state_.level(),
          .delete_bytes_max = delete_bytes_max_};
}

void Applier::limit_deletes(std::uint64_t bytes_max) {
  const bool matters =
      bytes_max < limits::kTransactionBytesMax && state_.level() >= kLargeStateLevel;
  delete_bytes_max_ = matters ? static_cast<std::uint32_t>(bytes_max) : 0;
}

// Not by now(), which is the start of this turn, and so may be before a request was even sent.
std::uint64_t Applier::read_cluster_clock() {
  const std::pair epoch(node_->term(), state_.level() >= 2);
  if (std::exchange(clock_epoch_, epoch) != epoch) cluster_clock_.restart();
  return cluster_clock_.read(clock_.boot_clock(), state_.clock_ms());
}

kj::Promise<Result<CommandResults>> Applier::commit(Bytes command, Instant deadline) {
  CHECK(node_ != nullptr, "commit() before attach()");
  if (shut_down_) return Answer(shutting_down(Outcome::kNotApplied));
  if (pending_.size() >= kPendingMax) {
    Error error = make_error(ErrorCode::kOverloaded, "{} proposals are waiting to be committed",
                             pending_.size());
    error.retry_after = milliseconds(20);
    return Answer(std::move(error));
  }
  // It was queued during a change of leader, and would make the clock jump ahead.
  if (CommandReader(command).get().getClockMs() > read_cluster_clock()) {
    return Answer(
        make_error(ErrorCode::kNotLeader, "the leader changed while the write was queued"));
  }
  if (observer_) observer_(command);
  Result<raft::LogId> id = node_->propose(std::move(command));
  if (!id) return Answer(std::move(id).error());
  return settled(*id, deadline);
}

kj::Promise<Result<CommandResults>> Applier::settled(raft::LogId id, Instant deadline) {
  if (shut_down_) return Answer(shutting_down(Outcome::kUnknown));
  auto waiter = kj::newPromiseAndFulfiller<Answer>();
  const auto [at, added] =
      pending_.emplace(ProposalKey(id.index, id.term), Pending{kj::mv(waiter.fulfiller), deadline});
  CHECK(added, "two proposals at {}", id);
  cluster_clock_.on_proposed(clock_.boot_clock(), id.index);
  sweeper_.wake();
  return kj::mv(waiter.promise);
}

kj::Promise<Status> Applier::reached(Revision revision, Instant deadline) {
  if (state_.revision() >= revision) return Status::success();
  if (shut_down_) return Status(shutting_down(Outcome::kNotApplied));
  if (readers_.size() >= kPendingMax) {
    return Status(
        make_error(ErrorCode::kOverloaded, "{} reads are waiting for a revision", readers_.size()));
  }
  auto waiter = kj::newPromiseAndFulfiller<Status>();
  readers_.emplace(revision, Waiting{kj::mv(waiter.fulfiller), deadline});
  sweeper_.wake();
  return kj::mv(waiter.promise);
}

kj::Promise<Status> Applier::applied(Index index, Instant deadline) {
  if (state_.position().applied.index >= index) return Status::success();
  if (shut_down_) return Status(shutting_down(Outcome::kNotApplied));
  if (index_readers_.size() >= kPendingMax) {
    return Status(make_error(ErrorCode::kOverloaded, "{} calls are waiting for an entry",
                             index_readers_.size()));
  }
  auto waiter = kj::newPromiseAndFulfiller<Status>();
  index_readers_.emplace(index, Waiting{kj::mv(waiter.fulfiller), deadline});
  sweeper_.wake();
  return kj::mv(waiter.promise);
}

void Applier::on_reloaded() {
  const StatePosition position = state_.position();
  while (!pending_.empty() && pending_.begin()->first.first <= position.applied.index) {
    const auto passed = pending_.begin();
    passed->second.answer->fulfill(
        Answer(covered_by_snapshot({passed->first.second, passed->first.first})));
    pending_.erase(passed);
  }
  // Digests from before the snapshot do not describe the new state.
  digests_ = DigestHistory();
  if (state_.level() >= 2) digests_.record(position);
  wake_readers();
}

void Applier::wake_readers() {
  while (!readers_.empty() && readers_.begin()->first <= state_.revision()) {
    readers_.begin()->second.answer->fulfill(Status::success());
    readers_.erase(readers_.begin());
  }
  while (!index_readers_.empty() &&
         index_readers_.begin()->first <= state_.position().applied.index) {
    index_readers_.begin()->second.answer->fulfill(Status::success());
    index_readers_.erase(index_readers_.begin());
  }
}

bool Applier::sweep() {
  const Instant now = clock_.now();
  for (auto it = pending_.begin(); it != pending_.end();) {
    const bool over = it->second.deadline <= now;
    if (over) it->second.answer->fulfill(Answer(deadline_passed()));
    it = over ? pending_.erase(it) : std::next(it);
  }
  for (auto it = readers_.begin(); it != readers_.end();) {
    const bool over = it->second.deadline <= now || !it->second.answer->isWaiting();
    if (over) it->second.answer->fulfill(Status(not_reached(it->first, state_.revision())));
    it = over ? readers_.erase(it) : std::next(it);
  }
  for (auto it = index_readers_.begin(); it != index_readers_.end();) {
    const bool over = it->second.deadline <= now || !it->second.answer->isWaiting();
    if (over) it->second.answer->fulfill(Status(not_applied(it->first)));
    it = over ? index_readers_.erase(it) : std::next(it);
  }
  return !pending_.empty() || !readers_.empty() || !index_readers_.empty();
}

void Applier::shut_down() {
  shut_down_ = true;
  for (auto& [id, pending] : pending_) {
    pending.answer->fulfill(Answer(shutting_down(Outcome::kUnknown)));
  }
  pending_.clear();
  for (auto& [revision, waiting] : readers_) {
    waiting.answer->fulfill(Status(shutting_down(Outcome::kNotApplied)));
  }
  readers_.clear();
  for (auto& [index, waiting] : index_readers_) {
    waiting.answer->fulfill(Status(shutting_down(Outcome::kNotApplied)));
  }
  index_readers_.clear();
}

}  // namespace coord::service
