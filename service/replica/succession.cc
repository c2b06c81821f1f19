#include "service/replica/succession.h"

#include <algorithm>
#include <tuple>
#include <utility>

namespace coord::service {

namespace {

// The maximum lets a hand-over end within the time of a drain, even if a voter hangs.
constexpr Duration kRefreshTimeoutMin = milliseconds(300);
constexpr Duration kRefreshTimeoutMax = milliseconds(900);
constexpr int kSettleDoublingsMax = 7;
// The settle time returns to its base this long after the last transfer.
constexpr std::chrono::minutes kTransferMemory{30};

bool is_active(const raft::CoreStatus& core, MemberId member) {
  const auto peer = core.peers.find(member);
  return member == core.self || (peer != core.peers.end() && peer->second.recently_active);
}

bool is_fit(const raft::CoreStatus& core, MemberId member,
            schema::MemberCondition::Reader condition) {
  for (const std::uint64_t other : condition.getUnreached()) {
    if (is_active(core, MemberId(other))) return false;
  }
  return core.peers.contains(member) && core.peers.at(member).caught_up &&
         !condition.getDraining() && condition.getRoom() == schema::MemberCondition::Room::ENOUGH;
}

}  // namespace

void Succession::note(MemberId member, std::optional<schema::MemberCondition::Reader> condition) {
  const raft::CoreStatus core = deps_.node.status();
  if (!condition || !core.configuration.is_voter(member)) {
    reports_.erase(member);
    return;
  }
  const Instant now = deps_.clock.now();
  Report& report = reports_[member];
  // A restart may fall between two polls. Older members report neither uptime nor priority.
  const Instant started = now - milliseconds(condition->getUptimeMs());
  const Instant since = std::max(report.fit_since.value_or(now), started);
  report = {.priority = condition->getPriority(),
            .draining = condition->getDraining(),
            .stopping = condition->getStopping(),
            .full = condition->getRoom() == schema::MemberCondition::Room::NONE,
            .leader = MemberId(condition->getLeader())};
  if (condition->getUptimeMs() > 0) report.started = started;
  if (is_fit(core, member, *condition)) report.fit_since = since;
}

rpc::Task<bool> Succession::refresh() {
  const raft::CoreStatus core = deps_.node.status();
  const Duration timeout =
      std::clamp(deps_.election_timeout, kRefreshTimeoutMin, kRefreshTimeoutMax);
  bool complete = true;
  std::erase_if(reports_,
                [&](const auto& entry) { return !core.configuration.is_voter(entry.first); });
  kj::Vector<kj::Promise<void>> answers;
  for (const MemberId member : core.configuration.voters) {
    if (member == core.self) continue;
    auto service = deps_.peer_service(member);
    KJ_IF_MAYBE (capability, service) {
      auto asked = capability->castAs<schema::Forward>().conditionRequest().send();
      answers.add(deps_.clock.timer.timeoutAfter(to_kj(timeout), kj::mv(asked))
                      .then([this, member](auto&& answer) { note(member, answer.getCondition()); },
                            [this, member, &core, &complete](kj::Exception&& broken) {
                              // The first release does not implement this call.
                              if (broken.getType() == kj::Exception::Type::UNIMPLEMENTED) {
                                return note(member, schema::MemberCondition::Reader());
                              }
                              note(member, std::nullopt);
                              complete = complete && !is_active(core, member);
                            }));
    } else {
      note(member, std::nullopt);
    }
  }
  co_await kj::joinPromises(answers.releaseAsArray());
  co_return complete;
}

bool Succession::can_take_over(const raft::CoreStatus& core, MemberId member) const {
  const auto earlier = transfers_.find(member);
  return std::ranges::count(core.configuration.voters, member) > 0 && is_active(core, member) &&
         !core.peers.at(member).snapshot && !reports_.at(member).stopping &&
         (earlier == transfers_.end() || earlier->second.avoid_until <= deps_.clock.now());
}

MemberId Succession::choose() const {
  const raft::CoreStatus core = deps_.node.status();
  const auto rank = [&](MemberId member) {
    const Report& report = reports_.at(member);
    return std::tuple(!report.full, !report.draining, report.fit_since.has_value(), report.priority,
                      core.peers.at(member).match);
  };
  MemberId best;
  for (const auto& [member, report] : reports_) {
    if (can_take_over(core, member) && (best.is_zero() || rank(member) > rank(best))) best = member;
  }
  return best;
}

void Succession::follow_priority() {
  const raft::CoreStatus core = deps_.node.status();
  const Instant now = deps_.clock.now();
  MemberId best;
  std::uint32_t highest = priority_;
  for (const auto& [member, report] : reports_) {
    if (report.priority <= highest || !report.fit_since || !can_take_over(core, member)) continue;
    Transfers& earlier = transfers_[member];
    if (now - earlier.last_for_priority > kTransferMemory) earlier.doublings = 0;
    if (now - *report.fit_since < settle_time_ * (1 << earlier.doublings)) continue;
    best = member;
    highest = report.priority;
  }
  if (best.is_zero() || !deps_.node.transfer_leadership(best).ok()) return;
  Transfers& transfers = transfers_[best];
  transfers.doublings = std::min(transfers.doublings + 1, kSettleDoublingsMax);
  transfers.last_for_priority = now;
  deps_.yielding(best);
}

bool Succession::is_draining(MemberId member) const {
  return reports_.contains(member) && reports_.at(member).draining;
}

bool Succession::is_full(MemberId member) const {
  return reports_.contains(member) && reports_.at(member).full;
}

bool Succession::others_serve() const {
  return std::ranges::any_of(reports_, [this](const auto& entry) {
    return !entry.second.draining && deps_.peer_service(entry.first) != nullptr;
  });
}

bool Succession::others_are_fit() const {
  const auto is_fit = [](const auto& entry) { return entry.second.fit_since.has_value(); };
  return !reports_.empty() && std::ranges::all_of(reports_, is_fit) &&
         reports_.size() + 1 == deps_.node.status().configuration.voters.size();
}

std::optional<Instant> Succession::latest_start() const {
  std::optional<Instant> latest;
  for (const auto& [member, report] : reports_) {
    if (!report.draining) latest = std::max(latest, report.started);
  }
  return latest;
}

bool Succession::is_followed(MemberId leader) const {
  return std::ranges::any_of(reports_,
                             [leader](const auto& entry) { return entry.second.leader == leader; });
}

void Succession::on_fact(const raft::Fact& fact) {
  if (std::holds_alternative<raft::BecameLeader>(fact)) {
    for (auto& [member, report] : reports_) report.fit_since.reset();
  } else if (const auto* failed = std::get_if<raft::TransferFailed>(&fact)) {
    transfers_[failed->target].avoid_until = deps_.clock.now() + settle_time_;
  }
}

}  // namespace coord::service
