#include "service/health/feature_levels.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "raft/base/backoff.h"
#include "service/replica/commands.h"

namespace coord::service {

namespace {

// Members that support this level understand the current snapshot format.
constexpr std::uint16_t kStateFormatLevel = 2;
constexpr milliseconds kPollTimeout{1000};
constexpr milliseconds kPollBackoffMin{10};
constexpr milliseconds kPollBackoffMax{1000};
constexpr milliseconds kFirstWriteWaitMax{1000};
constexpr seconds kCommitTime{5};

}  // namespace

Status FeatureLevels::require(std::uint16_t level, std::string_view what) const {
  if (deps_.state.level() >= level) return Status::success();
  const std::string who = describe(Blockers::kOldOrSilent, level);
  return make_error(ErrorCode::kUnsupported,
                    "{} needs feature level {} on all members, and the cluster is at level {}{}{}",
                    what, level, deps_.state.level(), who.empty() ? "" : ": ", who);
}

std::uint16_t FeatureLevels::needed() const {
  return std::max(deps_.state.level(), raising_to_);
}

std::string FeatureLevels::behind() const {
  // A cluster may stay at kAutomaticLevel for good, so an outage there is no sign of an upgrade.
  const bool is_rising = deps_.state.level() < kAutomaticLevel;
  return describe(is_rising ? Blockers::kOldOrSilent : Blockers::kOld, kFeatureLevel);
}

std::string FeatureLevels::describe(Blockers blockers, std::uint16_t level) const {
  std::string text;
  if (!running_ || deps_.state.level() >= level) return text;
  const raft::CoreStatus core = deps_.node.status();
  for (const MemberId member : core.configuration.members()) {
    const PeerReport* known = deps_.peers.find(member);
    if (member == core.self || (known != nullptr && known->level >= level)) continue;
    if (known == nullptr && blockers == Blockers::kOld) continue;
    if (!text.empty()) text += ", ";
    if (known == nullptr) {
      text += fmt::format("{} does not answer", deps_.name_of(member));
      continue;
    }
    text += fmt::format("{} supports only level {}", deps_.name_of(member), known->level);
    if (known->level < kStateFormatLevel)
      text += ", and cannot be sent a snapshot before its upgrade";
  }
  return text;
}

Status FeatureLevels::may_receive_snapshot(MemberId member) const {
  if (deps_.state.level() >= kStateFormatLevel) return Status::success();
  const PeerReport* known = deps_.peers.find(member);
  if (known != nullptr && known->level >= kStateFormatLevel) return Status::success();
  if (known == nullptr) {
    return make_error(ErrorCode::kUnsupported,
                      "{} has not yet reported which snapshot format it supports",
                      deps_.name_of(member));
  }
  return make_error(ErrorCode::kUnsupported,
                    "{} runs an older version, and cannot receive a snapshot before its upgrade",
                    deps_.name_of(member));
}

bool FeatureLevels::undecided() const {
  return deps_.state.revision().is_zero() && deps_.state.level() < kAutomaticLevel && !waited_;
}

rpc::Task<void> FeatureLevels::decided() {
  const Instant end = deps_.clock.now() + kFirstWriteWaitMax;
  while (undecided() && deps_.clock.now() < end) {
    co_await deps_.clock.timer.afterDelay(1 * kj::MILLISECONDS);
  }
  waited_ = true;
}

void FeatureLevels::on_fact(const raft::Fact& fact) {
  // Polling must not wait for the first commit: that may need a follower that needs a snapshot,
  // which is sent only once the follower has reported its level.
  if (std::holds_alternative<raft::BecameLeader>(fact)) {
    stop();
    running_ = run();
  } else if (std::holds_alternative<raft::LeadershipConfirmed>(fact)) {
    running_ = run();  // resets the backoff: the level can be raised now
  } else if (std::holds_alternative<raft::SteppedDown>(fact) ||
             std::holds_alternative<raft::BecameFollower>(fact)) {
    stop();
  }
}

void FeatureLevels::stop() {
  running_.reset();
  raising_to_ = 0;
  waited_ = false;
}

// A new cluster's first write waits for the level, so this does not wait for the regular poll.
rpc::Task<void> FeatureLevels::run() {
  Backoff backoff(kPollBackoffMin, kPollBackoffMax);
  while (deps_.state.level() < kAutomaticLevel) {
    // Yield first: run() is started from within the node's leadership callback.
    co_await deps_.clock.timer.afterDelay(to_kj(milliseconds(1)));
    co_await deps_.peers.refresh(PeerTable::Scope::kMembers, kPollTimeout);
    // A state that is still replaying an upgraded cluster's log looks like a new cluster's.
    if (deps_.state.level() < kAutomaticLevel && deps_.node.confirmed_leader() &&
        deps_.state.position().applied.term == deps_.node.term()) {
      auto raising = raise_automatically();
      co_await std::move(raising);
    }
    co_await deps_.clock.timer.afterDelay(to_kj(backoff.next()));
  }
}

rpc::Task<void> FeatureLevels::raise_automatically() {
  // Use the current configuration: a member may have joined during the poll.
  const auto known = lowest_supported_level();
  if (known && *known > deps_.state.level()) {
    const bool is_new = started_empty_ && deps_.state.level() == 1;
    auto raising = commit_level(std::min(*known, is_new ? deps_.initial_level : kAutomaticLevel),
                                deps_.clock.now() + kCommitTime);
    static_cast<void>(co_await kj::mv(raising));  // retried after the next poll
  } else if (known) {
    waited_ = true;
  }
}

rpc::Task<Result<bool>> FeatureLevels::raise(LevelRequest request, Instant deadline) {
  if (deps_.state.level() >= request.level) co_return false;
  if (const Status allowed = check_hold(request); !allowed.ok()) co_return allowed.error();
  // A member may have gone back to the old version since the last poll.
  const Term term = deps_.node.term();
  co_await deps_.peers.refresh(PeerTable::Scope::kMembers, kPollTimeout);
  if (deps_.node.term() != term || !running_) {
    co_return make_error(ErrorCode::kNotLeader, "the leader changed during the request");
  }
  if (deps_.state.level() >= request.level) co_return false;
  if (const Status allowed = check_hold(request); !allowed.ok()) co_return allowed.error();
  if (lowest_supported_level().value_or(0) < request.level) {
    Error error = require(request.level, request.what).error();
    // Clients wait for the end of an outage, but not for an upgrade.
    if (describe(Blockers::kOld, request.level).empty()) {
      error.code = ErrorCode::kUnreachable;
      error.cause = ErrorCause::kPeerUnreachable;
    }
    co_return error;
  }
  const bool is_first = raising_to_ < request.level;
  auto committing = commit_level(request.level, deadline);
  const auto applied = co_await kj::mv(committing);
  if (!applied) co_return applied.error();
  co_return is_first;
}

kj::Promise<Result<CommandResults>> FeatureLevels::commit_level(std::uint16_t level,
                                                                Instant deadline) {
  raising_to_ = std::max(raising_to_, level);
  return deps_.committer.commit(encode_raise_level(level, deps_.committer.stamp()), deadline);
}

Status FeatureLevels::check_hold(const LevelRequest& request) const {
  if (request.overrides_hold || (!is_held() && pending_holds_ == 0)) return Status::success();
  return make_error(ErrorCode::kUnsupported,
                    "{} needs feature level {}, and the upgrade is held: `coordctl upgrade finish` "
                    "enables it, and ends the way back to version {}",
                    request.what, request.level, oldest_version(deps_.state.level()));
}

rpc::Task<Status> FeatureLevels::set_held(bool held, Instant deadline) {
  std::optional<std::string> value;
  if (held) value = "on";
  pending_holds_ += held ? 1 : 0;
  KJ_DEFER(pending_holds_ -= held ? 1 : 0);
  auto committing = deps_.committer.commit(
      encode_setting(kUpgradeHoldSetting, value, deps_.committer.stamp()), deadline);
  const auto applied = co_await kj::mv(committing);
  if (!applied) co_return applied.error();
  if (applied->failure) co_return *applied->failure;
  co_return Status::success();
}

std::optional<std::uint16_t> FeatureLevels::lowest_supported_level() const {
  std::uint16_t lowest = kFeatureLevel;
  const raft::CoreStatus core = deps_.node.status();
  for (const MemberId member : core.configuration.members()) {
    if (member == core.self) continue;
    const PeerReport* known = deps_.peers.find(member);
    if (known == nullptr) return std::nullopt;
    lowest = std::min(lowest, known->level);
  }
  return lowest;
}

}  // namespace coord::service
