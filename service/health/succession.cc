#include "service/health/succession.h"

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

bool is_caught_up(const raft::CoreStatus& core, MemberId member) {
  return core.peers.contains(member) && core.peers.at(member).caught_up;
}

bool is_fit(const raft::CoreStatus& core, MemberId member, const PeerReport& report) {
  for (const MemberId other : report.vitals.unreached) {
    if (is_active(core, other)) return false;
  }
  return is_caught_up(core, member) && !report.draining && !report.vitals.expired &&
         report.room == schema::MemberCondition::Room::ENOUGH;
}

void double_settling(auto& transfers, Instant now) {
  if (now - std::exchange(transfers.last_for_priority, now) > kTransferMemory)
    transfers.doublings = 0;
  transfers.doublings = std::min(transfers.doublings + 1, kSettleDoublingsMax);
}

}  // namespace

void Succession::note(MemberId member, const PeerReport* previous) {
  const raft::CoreStatus core = deps_.node.status();
  for (const MemberId each : core.configuration.members()) known_.insert(each);
  const auto was_fit = fit_since_.extract(member);
  if (!core.configuration.is_voter(member)) return;
  const Instant now = deps_.clock.now();
  const PeerReport* report = deps_.peers.find(member);
  if (report == nullptr) {
    // A crash doubles the settle time at all members, unless this run has had a transfer, which
    // did.
    Transfers& earlier = transfers_[member];
    if (previous != nullptr && !previous->draining && previous->started > earlier.last_for_priority)
      double_settling(earlier, now);
  } else if (is_fit(core, member, *report) && report->round_trip < deps_.election_timeout) {
    // A restart may fall between two polls.
    const bool stays_fit = was_fit && previous != nullptr && report->priority <= previous->priority;
    fit_since_[member] =
        stays_fit ? std::max(was_fit.mapped(), report->started.value_or(now)) : now;
  }
}

rpc::Task<bool> Succession::refresh() {
  const raft::CoreStatus core = deps_.node.status();
  const Duration timeout =
      std::clamp(deps_.election_timeout, kRefreshTimeoutMin, kRefreshTimeoutMax);
  co_await deps_.peers.refresh(PeerTable::Scope::kVoters, timeout);
  co_return std::ranges::none_of(core.configuration.voters, [&](MemberId id) {
    return id != core.self && is_active(core, id) && deps_.peers.is_connected(id) &&
           deps_.peers.find(id) == nullptr;
  });
}

bool Succession::can_take_over(const raft::CoreStatus& core, MemberId member) const {
  const auto earlier = transfers_.find(member);
  return std::ranges::contains(core.configuration.voters, member) && is_active(core, member) &&
         !core.peers.at(member).snapshot && !deps_.peers.members().at(member).stopping &&
         (earlier == transfers_.end() || earlier->second.avoid_until <= deps_.clock.now());
}

MemberId Succession::choose(const std::vector<MemberId>& among) const {
  const raft::CoreStatus core = deps_.node.status();
  const auto rank = [&](MemberId member) {
    const PeerReport& report = deps_.peers.members().at(member);
    return std::tuple(!is_full(member), !report.draining, fit_since_.contains(member),
                      report.priority, core.peers.at(member).match);
  };
  MemberId best;
  for (const auto& [member, report] : deps_.peers.voters()) {
    if (!std::ranges::contains(among, member) || !can_take_over(core, member)) continue;
    if (best.is_zero() || rank(member) > rank(best)) best = member;
  }
  return best;
}

void Succession::follow_priority() {
  const raft::CoreStatus core = deps_.node.status();
  const Instant now = deps_.clock.now();
  MemberId best;
  std::uint32_t highest = priority_;
  for (const auto& [member, report] : deps_.peers.voters()) {
    if (report.priority <= highest || !fit_since_.contains(member) || !can_take_over(core, member))
      continue;
    Transfers& earlier = transfers_[member];
    if (now - earlier.last_for_priority > kTransferMemory) earlier.doublings = 0;
    if (now - fit_since_.at(member) < settle_time_ * (1 << earlier.doublings)) continue;
    best = member;
    highest = report.priority;
  }
  if (best.is_zero() || !deps_.node.transfer_leadership(best).ok()) return;
  double_settling(transfers_[best], now);
  deps_.yielding(best);
}

bool Succession::is_draining(MemberId member) const {
  const PeerReport* report = deps_.peers.find(member);
  return report != nullptr && report->draining;
}

bool Succession::is_full(MemberId member) const {
  const PeerReport* report = deps_.peers.find(member);
  return report != nullptr && report->vitals.room == Vitals::Room::kNone;
}

bool Succession::others_serve() const {
  return std::ranges::any_of(deps_.peers.voters(), [this](const auto& entry) {
    return !entry.second.draining && deps_.peers.is_connected(entry.first);
  });
}

bool Succession::others_are_fit() const {
  const raft::CoreStatus core = deps_.node.status();
  const auto is_fit = [&](MemberId id) { return id == core.self || fit_since_.contains(id); };
  return !fit_since_.empty() && std::ranges::all_of(core.configuration.voters, is_fit) &&
         std::ranges::all_of(known_, [&](MemberId member) { return is_active(core, member); });
}

std::optional<Instant> Succession::latest_start() const {
  std::optional<Instant> latest;
  for (const auto& [member, report] : deps_.peers.voters()) {
    if (!report.draining) latest = std::max(latest, report.started);
  }
  return latest;
}

bool Succession::is_followed(MemberId leader) const {
  return std::ranges::any_of(deps_.peers.voters(),
                             [leader](const auto& entry) { return entry.second.leader == leader; });
}

void Succession::on_fact(const raft::Fact& fact) {
  if (std::holds_alternative<raft::BecameLeader>(fact)) {
    fit_since_.clear();
  } else if (const auto* failed = std::get_if<raft::TransferFailed>(&fact)) {
    transfers_[failed->target].avoid_until = deps_.clock.now() + settle_time_;
  }
}

}  // namespace coord::service
