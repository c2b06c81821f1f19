// The member's interfaces: callbacks from the driver, calls from clients, and its clocks.
#include <algorithm>

#include "raft/core/inspect/describe.h"
#include "tests/sim/member.h"

namespace coord::sim {

// -------------------------------------------------------------------------------------------------
// What the driver calls

void Member::send(std::vector<raft::Message> messages) {
  for (const raft::Message& message : messages) {
    checker_.check_outgoing(message, node_->core());
    ++stage_.messages;
    if (const auto* append = std::get_if<raft::AppendRequest>(&message.body)) {
      if (append->entries.empty()) stage_.reached(Situation::kProbeWhileReplicating);
    } else if (const auto* reply = std::get_if<raft::AppendReply>(&message.body)) {
      if (!reply->accepted) stage_.reached(Situation::kAppendRejected);
    } else if (const auto* beat = std::get_if<raft::HeartbeatReply>(&message.body)) {
      if (beat->lags) stage_.reached(Situation::kStateLags);
    } else if (const auto* vote = std::get_if<raft::VoteReply>(&message.body)) {
      if (vote->pre_vote && !vote->granted) stage_.reached(Situation::kPreVoteRefused);
    }
  }
  observer_.on_send(*this, std::move(messages));
}

void Member::apply(std::span<const raft::Entry> entries) {
  checker_.knows_committed(id_, node_->term(), node_->core().commit(),
                           node_->status().configuration);
  for (const raft::Entry& entry : entries) {
    if (entry.id.index != state_.applied().index.next()) {
      violated("member {} applies {} after {}", id_, entry.id, state_.applied());
    }
    const State::Applied applied = state_.apply(entry);
    checker_.applied(id_, entry, state_);
    observer_.on_applied(*this, entry.id, applied.answer);
  }
}

void Member::on_fact(const raft::Fact& fact) {
  if (stage_.trace.keeps_text()) stage_.log_event("[{}]   {}", id_, raft::describe(fact));
  if (const auto* leader = std::get_if<raft::BecameLeader>(&fact)) {
    checker_.leads(id_, leader->term, local());
    observer_.on_leads(leader->term);
    if (before_.configuration.is_joint()) stage_.reached(Situation::kJointElection);
  } else if (const auto* down = std::get_if<raft::SteppedDown>(&fact)) {
    const bool told = node_->term() != down->term;
    if (!told && !node_->status().configuration.is_voter(id_)) {
      stage_.reached(Situation::kLeaderVotedOut);
      return;
    }
    stage_.reached(down->quorum_lost ? Situation::kQuorumLost
                   : told            ? Situation::kOldLeaderSawNewTerm
                                     : Situation::kLeaderGaveWay);
  } else if (std::holds_alternative<raft::Truncated>(fact)) {
    stage_.reached(Situation::kLogTruncated);
  } else if (const auto* taken = std::get_if<raft::SnapshotRestored>(&fact)) {
    if (taken->kept) stage_.reached(Situation::kSnapshotAmidAppends);
  } else if (std::holds_alternative<raft::TransferFailed>(fact)) {
    stage_.reached(Situation::kTransferFailed);
  } else if (const auto* refused = std::get_if<raft::MessageRefused>(&fact)) {
    // Replies from removed members may still arrive.
    if (refused->reason == raft::MessageRefused::Reason::kUnknownSender) return;
    violated("member {} {}", id_, raft::describe(fact));
  } else if (std::holds_alternative<raft::EntriesForgotten>(fact) ||
             std::holds_alternative<raft::StateContradicted>(fact)) {
    // This simulation never restores a disk from an older copy.
    violated("member {} {}", id_, raft::describe(fact));
  } else if (std::holds_alternative<raft::Removed>(fact)) {
    stage_.reached(Situation::kRemovalApplied);
    removed_ = true;
  }
}

Result<raft::LogId> Member::propose(Bytes command) {
  auto place = node_->propose(std::move(command));
  check_after_events(1);
  request_turn();
  return place;
}

Result<raft::LogId> Member::change(const raft::Configuration& target) {
  auto place = node_->change_configuration(target);
  if (place.ok()) checker_.change_accepted(before_, target, local());
  check_after_events(1);
  request_turn();
  return place;
}

Status Member::transfer(MemberId target, IfFailed if_failed) {
  Status accepted = if_failed == IfFailed::kStepDown ? node_->give_way(target)
                                                     : node_->transfer_leadership(target);
  check_after_events(1);
  request_turn();
  return accepted;
}

void Member::read_barrier(std::function<void(Status)> done) {
  ++reads_waiting_;
  node_->read_barrier([this, done = std::move(done),
                       read = checker_.read_asked(node_->status(), stage_.now)](Status status) {
    --reads_waiting_;
    if (status.ok()) {
      checker_.read_answered(read, node_->status(), node_->applied(), stage_.now);
    }
    done(std::move(status));
  });
  ++stage_.events;
  request_turn();
}

// -------------------------------------------------------------------------------------------------
// Clocks

void Member::steady_clock() {
  clock_offset_ = local().time_since_epoch() - stage_.now.time_since_epoch();
  clock_rate_ = 1000;
  wake_at_.reset();
  if (node_ && !paused_) schedule_wake();
}

Instant Member::local(Instant global) const {
  return Instant(clock_offset_ + global.time_since_epoch() * clock_rate_ / 1000);
}

Instant Member::global(Instant local) const {
  const Duration since = local.time_since_epoch() - clock_offset_;
  // Rounded up, so that the clock shows at least that time then.
  const Instant at((since * 1000 + Duration(clock_rate_ - 1)) / clock_rate_);
  return std::max(stage_.now, at);
}

std::uint64_t Member::wall_clock() const {
  const Duration wall = local().time_since_epoch() + wall_offset_ + seconds(1'000'000);
  return static_cast<std::uint64_t>(wall.count());
}

}  // namespace coord::sim
