#include "service/replica/feature_levels.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "raft/base/backoff.h"
#include "raft/core/quorum.h"
#include "schema/peer.capnp.h"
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

SpaceStatus decode(schema::MemberCondition::Reader condition) {
  SpaceStatus space_status{.amount = SpaceStatus::Amount::kNone,
                           .reason = condition.getNoRoom().cStr()};
  if (condition.getRoom() == schema::MemberCondition::Room::SHORT) {
    space_status.amount = SpaceStatus::Amount::kShort;
  } else if (condition.getRoom() == schema::MemberCondition::Room::ENOUGH) {
    space_status = {};
  }
  return space_status;
}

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
    const auto known = known_.find(member);
    if (member == core.self || (known != known_.end() && known->second >= level)) continue;
    if (known == known_.end() && blockers == Blockers::kOld) continue;
    if (!text.empty()) text += ", ";
    if (known == known_.end()) {
      text += fmt::format("{} does not answer", deps_.name_of(member));
      continue;
    }
    text += fmt::format("{} supports only level {}", deps_.name_of(member), known->second);
    if (known->second < kStateFormatLevel)
      text += ", and cannot be sent a snapshot before its upgrade";
  }
  return text;
}

Status FeatureLevels::may_receive_snapshot(MemberId member) const {
  if (deps_.state.level() >= kStateFormatLevel) return Status::success();
  const auto known = known_.find(member);
  if (known != known_.end() && known->second >= kStateFormatLevel) return Status::success();
  if (known == known_.end()) {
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
  known_.clear();
  raising_to_ = 0;
  waited_ = false;
  space_statuses_.clear();
  majority_space_status_ = {};
}

rpc::Task<void> FeatureLevels::run() {
  for (Backoff backoff(kPollBackoffMin, kPollBackoffMax);;) {
    const Duration pause = backoff.next();
    // Yield first: run() is started from within the node's leadership callback.
    co_await deps_.clock.timer.afterDelay(to_kj(milliseconds(1)));
    co_await poll_all();
    update_majority_space_status();
    if (deps_.state.level() < kAutomaticLevel && deps_.node.confirmed_leader()) {
      auto raising = raise_automatically();
      co_await std::move(raising);
    }
    co_await deps_.clock.timer.afterDelay(
        to_kj(deps_.state.level() < kAutomaticLevel ? pause : Duration(kPollBackoffMax)));
  }
}

rpc::Task<void> FeatureLevels::raise_automatically() {
  // Use the current configuration: a member may have joined during the poll.
  const auto known = lowest_supported_level();
  if (known && *known > deps_.state.level()) {
    auto raising = commit_level(std::min(*known, kAutomaticLevel), deps_.clock.now() + kCommitTime);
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
  co_await poll_all();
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

const SpaceStatus& FeatureLevels::space_status() const {
  static const SpaceStatus kEnough;
  const SpaceStatus& own = deps_.space_status ? deps_.space_status() : kEnough;
  return majority_space_status_.amount < own.amount ? majority_space_status_ : own;
}

std::vector<MemberId> FeatureLevels::full_members() const {
  std::vector<MemberId> full;
  const raft::CoreStatus core = deps_.node.status();
  const auto add = [&](MemberId member, const SpaceStatus& space) {
    if (space.amount == SpaceStatus::Amount::kNone && !space.reason.empty()) full.push_back(member);
  };
  if (deps_.space_status) add(core.self, deps_.space_status());
  for (const auto& [member, space] : space_statuses_) {
    if (core.configuration.contains(member)) add(member, space);
  }
  return full;
}

// Counts this member as having enough room, because space_status() checks the local disk on every
// call.
void FeatureLevels::update_majority_space_status() {
  const raft::CoreStatus core = deps_.node.status();
  SpaceStatus majority;
  majority.amount = raft::reached_by_quorum(
      core.configuration, SpaceStatus::Amount::kEnough, [&](MemberId member) {
        const auto space_status = space_statuses_.find(member);
        return space_status == space_statuses_.end() ? SpaceStatus::Amount::kEnough
                                                     : space_status->second.amount;
      });
  for (const auto& [member, space_status] : space_statuses_) {
    if (space_status.amount > majority.amount || space_status.reason.empty()) continue;
    if (!majority.reason.empty()) majority.reason += "; ";
    majority.reason += space_status.reason;
  }
  // Unresponsive members must not be reported as full disks.
  if (majority.reason.empty()) majority.amount = SpaceStatus::Amount::kEnough;
  if (majority.amount < SpaceStatus::Amount::kEnough)
    majority.delete_bytes_max = SpaceStatus::kDeleteBytesMin;
  majority_space_status_ = std::move(majority);
}

kj::Promise<void> FeatureLevels::poll_all() {
  kj::Vector<kj::Promise<void>> answers;
  const raft::CoreStatus core = deps_.node.status();
  for (const MemberId member : core.configuration.members()) {
    if (member != core.self) answers.add(poll(member));
  }
  return kj::joinPromises(answers.releaseAsArray());
}

kj::Promise<void> FeatureLevels::poll(MemberId member) {
  auto service = deps_.peer_service(member);
  KJ_IF_MAYBE (capability, service) {
    return deps_.clock.timer
        .timeoutAfter(to_kj(kPollTimeout),
                      capability->castAs<schema::Forward>().conditionRequest().send())
        .then(
            [this, member](capnp::Response<schema::Forward::ConditionResults>&& answer) {
              known_[member] = std::max<std::uint16_t>(1, answer.getCondition().getLevel());
              space_statuses_[member] = decode(answer.getCondition());
            },
            [this, member](kj::Exception&& broken) {
              mark_unresponsive(member);
              // The first release does not implement this call.
              if (broken.getType() != kj::Exception::Type::UNIMPLEMENTED) return;
              known_[member] = 1;
              space_statuses_.erase(member);
            });
  }
  mark_unresponsive(member);
  return kj::READY_NOW;
}

// Records that the member did not respond.
void FeatureLevels::mark_unresponsive(MemberId member) {
  known_.erase(member);
  space_statuses_[member] = {.amount = SpaceStatus::Amount::kNone, .reason = {}};
}

std::optional<std::uint16_t> FeatureLevels::lowest_supported_level() const {
  std::uint16_t lowest = kFeatureLevel;
  const raft::CoreStatus core = deps_.node.status();
  for (const MemberId member : core.configuration.members()) {
    if (member == core.self) continue;
    const auto known = known_.find(member);
    if (known == known_.end()) return std::nullopt;
    lowest = std::min(lowest, known->second);
  }
  return lowest;
}

}  // namespace coord::service
