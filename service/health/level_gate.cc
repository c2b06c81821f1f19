#include "service/health/level_gate.h"

#include <fmt/format.h>

#include <utility>
#include <variant>

#include "raft/base/backoff.h"
#include "raft/core/quorum.h"
#include "service/replica/commands.h"

namespace coord::service {

namespace {

// Short, because a new cluster's first request waits for the rise.
constexpr milliseconds kRisePauseMin{1};
constexpr milliseconds kRisePauseMax{20};
constexpr seconds kRiseCommitTime{5};

std::string why_too_old(std::uint16_t level) {
  return fmt::format("runs version {}, and this cluster needs {} or later", oldest_version(level),
                     oldest_version(kFeatureLevel));
}

}  // namespace

bool LevelGate::note(MemberId peer, std::uint16_t level) {
  if (level >= kFeatureLevel) {
    old_.erase(peer);
    return true;
  }
  old_.insert(peer);
  deps_.counts_as_down(peer, "it " + why_too_old(level));
  return false;
}

std::vector<MemberId> LevelGate::too_old() const {
  std::vector<MemberId> peers(old_.begin(), old_.end());
  std::erase_if(peers, [this](MemberId peer) { return !is_too_old(peer); });
  return peers;
}

Status LevelGate::check_newcomer(const std::string& address, const raft::Identification& found) {
  if (found.feature_level >= kFeatureLevel) return Status::success();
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

// Proposes past admission, so neither a full disk, an alarm nor a stored hold blocks the rise.
rpc::Task<void> LevelGate::rise(raft::Fact confirmed) {
  Backoff backoff(kRisePauseMin, kRisePauseMax);
  while (!has_risen()) {
    co_await deps_.clock.timer.afterDelay(to_kj(backoff.next()));
    // The entries of earlier terms may have a rise already.
    if (has_risen() || !deps_.applier.is_current() || !majority_supports_rise()) continue;
    const bool has_data = !deps_.state.revision().is_zero();
    auto committing = deps_.applier.commit(encode_raise_level(kFeatureLevel, deps_.applier.stamp()),
                                           deps_.clock.now() + kRiseCommitTime);
    const auto applied = co_await kj::mv(committing);
    if (!applied.ok() || !has_data) continue;
    deps_.events.announce(
        {.kind = event_kind::kUpgrade,
         .text = fmt::format("the data was upgraded: members need version {} or later",
                             oldest_version(kFeatureLevel))});
  }
  opened_at_ = deps_.state.position().applied.index;
  deps_.upkeep(confirmed);
  deps_.leader.open();
}

}  // namespace coord::service
