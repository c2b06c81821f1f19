#include "service/health/level_gate.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>
#include <variant>

#include "raft/base/backoff.h"
#include "raft/core/quorum.h"
#include "schema/upgrade.h"
#include "service/replica/commands.h"

namespace coord::service {

namespace {

// Short, because a new cluster's first request waits for the rise.
constexpr milliseconds kRisePauseMin{1};
constexpr milliseconds kRisePauseMax{20};
constexpr seconds kRiseCommitTime{5};
constexpr seconds kLevelPollTime{1};

}  // namespace

std::uint16_t LevelGate::required() const {
  return std::max({kServingLevel, deps_.state.level(), proposed_});
}

std::string LevelGate::why_too_old(std::uint16_t level) const {
  return fmt::format("runs version {} or older, and this cluster needs {} or later",
                     oldest_version(level), oldest_version(required()));
}

bool LevelGate::note(MemberId peer, std::uint16_t level) {
  older_.erase(peer);
  if (level < kFeatureLevel) older_.emplace(peer, level);
  if (level >= required()) return true;
  deps_.counts_as_down(peer, "it " + why_too_old(level));
  return false;
}

// A peer that is not polled may have been upgraded since its report.
bool LevelGate::is_too_old(MemberId peer) const {
  const auto found = older_.find(peer);
  return found != older_.end() && found->second < required() && deps_.peers.polls(peer);
}

std::vector<MemberId> LevelGate::too_old() const {
  std::vector<MemberId> peers;
  for (const auto& [peer, level] : older_) {
    if (is_too_old(peer)) peers.push_back(peer);
  }
  return peers;
}

Status LevelGate::check_newcomer(const std::string& address,
                                 const raft::Identification& found) const {
  if (found.feature_level >= required()) return Status::success();
  return make_error(ErrorCode::kUnsupported, "the member at {} {}", address,
                    why_too_old(found.feature_level));
}

void LevelGate::filter_outgoing(std::vector<raft::Message>& messages) const {
  // An old member would abort at the rise. Without a leader, it sends its clients elsewhere.
  std::erase_if(messages, [this](const raft::Message& message) { return is_too_old(message.to); });
  // The follower repeats a barrier that is refused.
  for (raft::Message& message : messages) {
    auto* reply = std::get_if<raft::ReadIndexReply>(&message.body);
    if (reply != nullptr && (!deps_.leader.is_open() || reply->index < opened_at_))
      reply->granted = false;
  }
}

void LevelGate::on_fact(const raft::Fact& fact) {
  if (std::holds_alternative<raft::BecameLeader>(fact)) {
    // A new cluster's first leader may have no reports yet.
    has_risen() ? deps_.leader.open() : deps_.peers.poll();
  } else if (std::holds_alternative<raft::LeadershipConfirmed>(fact) && !deps_.leader.is_open()) {
    rising_ = rise(fact);
    return;
  } else if (std::holds_alternative<raft::SteppedDown>(fact)) {
    rising_.reset();
    proposed_ = 0;
  }
  deps_.upkeep(fact);
}

// Those that have not reported may be old, and would abort at the entry.
bool LevelGate::majority_supports_rise() const {
  const raft::CoreStatus core = deps_.node.status();
  return raft::reached_by_quorum(core.configuration, false, [&](MemberId id) {
    return id == core.self || deps_.peers.find(id) != nullptr;
  });
}

// A new cluster has no way back to keep, unless a founder is older. One that is connected reports
// within a round trip. One that is absent must not hold up the others, nor cost them the level.
std::optional<std::uint16_t> LevelGate::first_level(Instant waits_until) const {
  if (!deps_.state.is_new()) return kServingLevel;
  const raft::CoreStatus core = deps_.node.status();
  for (const MemberId id : core.configuration.members()) {
    if (id == core.self || is_too_old(id)) continue;
    if (older_.contains(id)) return kServingLevel;
    const bool is_due = deps_.peers.is_connected(id) && deps_.peers.find(id) == nullptr;
    if (is_due && deps_.clock.now() < waits_until) return std::nullopt;
  }
  return kFeatureLevel;
}

// Proposes past admission, so neither a full disk nor an alarm blocks the rise.
rpc::Task<Status> LevelGate::commit_rise(std::uint16_t level, Instant deadline) {
  const bool is_new = deps_.state.is_new();
  const bool is_first = std::exchange(proposed_, std::max(proposed_, level)) < level;
  const auto first_revision = is_new && level == kFeatureLevel && deps_.has_cluster_file()
                                  ? FirstRevision::kFromClock
                                  : FirstRevision::kOne;
  const auto applied = co_await deps_.applier.commit(
      encode_raise_level(level, deps_.applier.stamp(), first_revision), deadline);
  if (!applied) co_return applied.error();
  if (is_new || !is_first) co_return Status::success();
  deps_.events.announce(
      {.kind = event_kind::kUpgrade,
       .text = fmt::format("the data was upgraded: members need version {} or later",
                           oldest_version(level))});
  co_return Status::success();
}

rpc::Task<void> LevelGate::rise(raft::Fact confirmed) {
  Backoff backoff(kRisePauseMin, kRisePauseMax);
  const Instant waits_until = deps_.clock.now() + kLevelPollTime;
  while (!has_risen()) {
    co_await deps_.clock.timer.afterDelay(to_kj(backoff.next()));
    // The entries of earlier terms may have a rise already.
    if (has_risen() || !deps_.applier.is_current() || !majority_supports_rise()) continue;
    if (const auto level = first_level(waits_until))
      static_cast<void>(co_await commit_rise(*level, deps_.clock.now() + kRiseCommitTime));
  }
  opened_at_ = deps_.state.position().applied.index;
  deps_.upkeep(confirmed);
  deps_.leader.open();
}

rpc::Task<Status> LevelGate::finish(Instant deadline) {
  if (is_finished()) co_return Status::success();
  // A member may have gone back since the last poll.
  const Term term = deps_.node.term();
  co_await deps_.peers.refresh(PeerTable::Scope::kMembers, kLevelPollTime);
  const raft::CoreStatus core = deps_.node.status();
  if (core.term != term || !deps_.leader.is_local())
    co_return make_error(ErrorCode::kNotLeader, "the leader changed during the request");
  for (const MemberId id : core.configuration.members()) {
    if (id != core.self && deps_.peers.find(id) == nullptr && !is_too_old(id)) {
      co_return make_error(ErrorCode::kUnreachable,
                           "finishing the upgrade needs every member, and {} does not answer: "
                           "start or remove it first",
                           deps_.name_of(id))
          .because(ErrorCause::kPeerUnreachable);
    }
    if (const auto older = older_.find(id); older != older_.end())
      co_return unfinished_upgrade(deps_.name_of(id), older->second);
  }
  co_return co_await commit_rise(kFeatureLevel, deadline);
}

}  // namespace coord::service
