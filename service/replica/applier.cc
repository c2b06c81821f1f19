#include "service/replica/applier.h"

#include <iterator>
#include <memory>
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

Error leader_changed() {
  return make_error(ErrorCode::kNotLeader, "the leader changed while the write was queued");
}

Error waited_for_keys() {
  return make_overload(ErrorCause::kDisk, milliseconds(50),
                       "the leader is reading the keys of this or earlier writes from its disk");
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

Applier::Applier(State& state, Clock clock, ApplierHost& host)
    : state_(state),
      host_(host),
      clock_(std::move(clock)),
      sweeper_(clock_.timer, [this] { return sweep(); }) {}

std::size_t Applier::prepare(std::span<const raft::Entry> entries) {
  const std::size_t ready = host_.prepare(entries);
  is_preparing_ = ready == 0;
  return ready;
}

void Applier::apply(std::span<const raft::Entry> entries) {
  for (const raft::Entry& entry : entries) apply_one(entry);
  cluster_clock_.on_applied(clock_.boot_clock(), state_.position().applied.index);
  wake_readers();
  host_.after_apply();
}

void Applier::apply_one(const raft::Entry& entry) {
  // Entries arrive without gaps, and each one resolves every proposal for its index.
  if (!pending_.empty()) CHECK_LE(entry.id.index, pending_.front().id.index);
  kj::Own<kj::PromiseFulfiller<Answer>> proposer;
  for (; !pending_.empty() && pending_.front().id.index == entry.id.index; pending_.pop_front()) {
    Pending& pending = pending_.front();
    if (pending.id == entry.id) {
      proposer = kj::mv(pending.answer);
    } else {
      pending.answer->fulfill(Answer(overwritten(pending.id)));
    }
  }
  if (proposer.get() == nullptr || !proposer->isWaiting()) return apply_foreign(entry);
  CommandResults results;
  apply_to_state(entry, &results);
  proposer->fulfill(Answer(std::move(results)));
}

// For an entry that no proposer on this member waits for.
void Applier::apply_foreign(const raft::Entry& entry) {
  std::uint64_t tag = 0;
  if (!collectors_.empty() && entry.type == raft::EntryType::kCommand) {
    kj::runCatchingExceptions([&] { tag = CommandReader(entry.payload).get().getTag(); });
  }
  if (!collectors_.contains(tag)) return apply_to_state(entry, nullptr);
  CommandResults results;
  apply_to_state(entry, &results);
  // An observer of the state may have cancelled the call.
  const auto collector = collectors_.find(tag);
  if (collector != collectors_.end()) collector->second(std::move(results));
}

void Applier::apply_to_state(const raft::Entry& entry, CommandResults* results) {
  state_.apply(entry, results);
  if (state_.has_comparable_digest()) digests_.record(state_.position());
}

Stamp Applier::stamp() {
  return {.wall_ms = clock_.wall_ms(),
          .clock_ms = read_cluster_clock(),
          .level = state_.level(),
          .delete_bytes_max = delete_bytes_max_};
}

void Applier::limit_deletes(std::uint64_t bytes_max) {
  const bool matters = bytes_max < limits::kTransactionBytesMax;
  delete_bytes_max_ = matters ? static_cast<std::uint32_t>(bytes_max) : 0;
}

// Not by now(), which is the start of this turn, and so may be before a request was even sent.
std::uint64_t Applier::read_cluster_clock() {
  if (std::exchange(clock_term_, node_->term()) != node_->term()) cluster_clock_.restart();
  return cluster_clock_.read(clock_.boot_clock(), state_.clock_ms());
}

kj::Promise<Result<CommandResults>> Applier::commit(Bytes command, Instant deadline) {
  const bool is_refused = shut_down_ || pending_.size() + queued_.size() >= kPendingMax;
  if (is_refused || (queued_.empty() && host_.fetch(command)))
    return commit_now(std::move(command), deadline);
  host_.on_proposal(command);
  auto waiter = kj::newPromiseAndFulfiller<kj::Promise<Answer>>();
  queued_.push_back({std::move(command), node_->term(), deadline, kj::mv(waiter.fulfiller)});
  if (queued_.size() == 1) committing_queued_.emplace(commit_queued());
  return kj::mv(waiter.promise);
}

rpc::Task<void> Applier::commit_queued() {
  while (!queued_.empty()) {
    co_await clock_.timer.afterDelay(0 * kj::NANOSECONDS);
    refuse_queued();
    while (!queued_.empty() && host_.fetch(queued_.front().command)) {
      Queued next = std::move(queued_.front());
      queued_.pop_front();
      next.answer->fulfill(commit_now(std::move(next.command), next.deadline));
    }
  }
}

// No command may wait for a later term: an expiry would ignore the renewals of the leaders between.
void Applier::refuse_queued() {
  std::erase_if(queued_, [this, now = clock_.now(), term = node_->term()](Queued& queued) {
    if (!shut_down_ && queued.term == term && now < queued.deadline) return false;
    queued.answer->fulfill(Answer(shut_down_            ? shutting_down(Outcome::kNotApplied)
                                  : queued.term != term ? leader_changed()
                                                        : waited_for_keys()));
    return true;
  });
}

kj::Promise<Result<CommandResults>> Applier::commit_now(Bytes command, Instant deadline) {
  Result<Appended> appended = append(std::move(command), deadline);
  if (!appended) return Answer(std::move(appended).error());
  return kj::mv(appended->outcome);
}

Result<LeaderLog::Appended> Applier::append(Bytes command, Instant deadline) {
  CHECK(node_ != nullptr, "a proposal before attach()");
  if (shut_down_) return shutting_down(Outcome::kNotApplied);
  CommandReader reader(command);
  const bool renews = reader.get().isRenew();
  const std::size_t waiting = pending_.size() + queued_.size();
  if (waiting >= kPendingMax && !renews) {
    return make_overload(ErrorCause::kProposals, milliseconds(20),
                         "{} proposals are waiting to be committed", waiting);
  }
  // It was queued during a change of leader, and would make the clock jump ahead.
  if (reader.get().getClockMs() > read_cluster_clock()) return leader_changed();
  host_.on_proposal(command);
  Result<raft::LogId> id = node_->propose(
      std::move(command), renews ? raft::Urgency::kUsesReserve : raft::Urgency::kOrdinary);
  if (!id) return std::move(id).error();
  return Appended{id->term, settled(*id, deadline)};
}

bool Applier::is_current() const {
  return leads_and_is_current(*node_, state_);
}

// Not by ReadBarrier, which continues at the next leader, and which a flood of reads can fill.
kj::Promise<bool> Applier::confirm_leadership(Term term) {
  if (node_->role() != raft::RoleName::kLeader || node_->term() != term) return false;
  auto waiter = kj::newPromiseAndFulfiller<bool>();
  const auto answer = std::make_shared<decltype(waiter.fulfiller)>(kj::mv(waiter.fulfiller));
  node_->read_barrier([node = node_, term, answer](const Status& status) {
    (*answer)->fulfill(status.ok() && node->term() == term);
  });
  return kj::mv(waiter.promise);
}

kj::Promise<Result<CommandResults>> Applier::settled(raft::LogId id, Instant deadline) {
  if (shut_down_) return Answer(shutting_down(Outcome::kUnknown));
  auto waiter = kj::newPromiseAndFulfiller<Answer>();
  auto place = pending_.end();
  while (place != pending_.begin() && std::prev(place)->id.index > id.index) --place;
  CHECK(place == pending_.begin() || std::prev(place)->id != id, "two proposals at {}", id);
  pending_.insert(place, Pending{id, kj::mv(waiter.fulfiller), deadline});
  cluster_clock_.on_proposed(clock_.boot_clock(), id.index);
  sweeper_.wake();
  return kj::mv(waiter.promise);
}

kj::Promise<Status> Applier::reached(Revision revision, Instant deadline) {
  if (state_.revision() >= revision) return Status::success();
  if (shut_down_) return Status(shutting_down(Outcome::kNotApplied));
  if (readers_.size() >= kPendingMax) {
    const Error full = make_overload(ErrorCause::kApplying, {},
                                     "{} reads are waiting for a revision", readers_.size());
    // Waits for a distant revision must not shut out those for a write that has just committed.
    if (readers_.rbegin()->first <= revision) return Status(full);
    readers_.extract(std::prev(readers_.end())).mapped().answer->fulfill(Status(full));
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
    return Status(make_overload(ErrorCause::kApplying, {}, "{} calls are waiting for an entry",
                                index_readers_.size()));
  }
  auto waiter = kj::newPromiseAndFulfiller<Status>();
  index_readers_.emplace(index, Waiting{kj::mv(waiter.fulfiller), deadline});
  sweeper_.wake();
  return kj::mv(waiter.promise);
}

void Applier::on_reloaded() {
  const StatePosition position = state_.position();
  while (!pending_.empty() && pending_.front().id.index <= position.applied.index) {
    pending_.front().answer->fulfill(Answer(covered_by_snapshot(pending_.front().id)));
    pending_.pop_front();
  }
  // Digests from before the snapshot do not describe the new state.
  digests_ = DigestHistory();
  if (state_.has_comparable_digest()) digests_.record(position);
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
  std::erase_if(pending_, [now](Pending& pending) {
    const bool over = pending.deadline <= now;
    if (over) pending.answer->fulfill(Answer(deadline_passed()));
    return over;
  });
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

void Applier::give_up(const std::string& reason) {
  Error error = make_error(ErrorCode::kNotLeader,
                           "this member no longer leads, and cannot learn the outcome: {}", reason);
  error.outcome = Outcome::kUnknown;
  for (Pending& pending : std::exchange(pending_, {})) pending.answer->fulfill(Answer(error));
}

void Applier::shut_down() {
  shut_down_ = true;
  refuse_queued();
  for (Pending& pending : pending_) {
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
