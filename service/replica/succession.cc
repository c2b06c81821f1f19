#include "service/replica/succession.h"

#include <algorithm>
#include <tuple>
#include <utility>

namespace coord::service {

namespace {

// The maximum lets a hand-over end within the time of a drain, even if a voter hangs.
constexpr Duration kRefreshTimeoutMin = milliseconds(300);
constexpr Duration kRefreshTimeoutMax = milliseconds(900);
constexpr Duration kAnswerTimeMax = seconds(2);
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

bool is_fit(const raft::CoreStatus& core, MemberId member,
            schema::MemberCondition::Reader condition) {
  for (const std::uint64_t other : condition.getUnreached()) {
    if (is_active(core, MemberId(other))) return false;
  }
  return is_caught_up(core, member) && !condition.getDraining() &&
         condition.getRoom() == schema::MemberCondition::Room::ENOUGH;
}

void double_settling(auto& transfers, Instant now) {
  if (now - std::exchange(transfers.last_for_priority, now) > kTransferMemory)
    transfers.doublings = 0;
  transfers.doublings = std::min(transfers.doublings + 1, kSettleDoublingsMax);
}

}  // namespace

Vitals decode_vitals(schema::MemberCondition::Reader condition) {
  Vitals vitals{.stall = milliseconds(condition.getStallMs()),
                .log_write = milliseconds(condition.getLogWriteMs())};
  for (const std::uint64_t other : condition.getUnreached()) {
    if (vitals.unreached.size() == 2 * limits::kVotersMax) break;
    vitals.unreached.emplace_back(other);
  }
  // The reason is given from the first warning on.
  if (condition.getNoRoom().size() > 0) vitals.room = Vitals::Room::kLittle;
  if (condition.getRoom() == schema::MemberCondition::Room::NONE) vitals.room = Vitals::Room::kNone;
  return vitals;
}

void Succession::note(MemberId member, schema::MemberCondition::Reader condition, Instant asked) {
  const raft::CoreStatus core = deps_.node.status();
  if (!core.configuration.is_voter(member)) return;
  const Instant now = deps_.clock.now();
  Report& report = reports_[member];
  // A restart may fall between two polls. Older members report neither uptime nor priority.
  const Instant started = now - milliseconds(condition.getUptimeMs());
  const bool has_rested = condition.getPriority() > report.priority;
  const Instant since = has_rested ? now : std::max(report.fit_since.value_or(now), started);
  report = {.priority = condition.getPriority(),
            .draining = condition.getDraining(),
            .stopping = condition.getStopping(),
            .vitals = decode_vitals(condition),
            .round_trip = now - asked,
            .leader = MemberId(condition.getLeader())};
  if (condition.getUptimeMs() > 0) report.started = started;
  if (is_fit(core, member, condition) && report.round_trip < deps_.election_timeout)
    report.fit_since = since;
  // Of the disk of version 0.4, only its leader knows something: whether it keeps up.
  if (condition.getWallMs() == 0) {
    report.vitals.log_write = Duration::max();
    if (!is_caught_up(core, member)) report.vitals.stall = Duration::max();
  }
  if (deps_.clocks == nullptr || report.round_trip > PeerClocks::kTolerance / 2) return;
  deps_.clocks->note(member, {.wall_ms = condition.getWallMs(), .boot = deps_.clock.boot_clock()},
                     core.configuration.voters);
}

kj::Promise<void> Succession::ask_voters(Duration timeout, const Failed& failed) {
  const raft::CoreStatus core = deps_.node.status();
  const raft::Configuration& configuration = core.configuration;
  std::erase_if(reports_, [&](const auto& entry) { return !configuration.is_voter(entry.first); });
  // A crash doubles the settle time at all members, unless this run has had a transfer, which did.
  const auto lose = [this](MemberId member) {
    const auto lost = reports_.extract(member);
    if (!lost || lost.mapped().draining) return;
    Transfers& earlier = transfers_[member];
    if (lost.mapped().started > earlier.last_for_priority)
      double_settling(earlier, deps_.clock.now());
  };
  kj::Vector<kj::Promise<void>> answers;
  for (const MemberId member : configuration.members()) {
    known_.insert(member);
    if (member == core.self || !configuration.is_voter(member)) continue;
    auto service = deps_.peer_service(member);
    KJ_IF_MAYBE (capability, service) {
      const Instant now = deps_.clock.now();
      auto asked = capability->castAs<schema::Forward>().conditionRequest().send();
      answers.add(deps_.clock.timer.timeoutAfter(to_kj(timeout), kj::mv(asked))
                      .then([this, member,
                             now](auto&& answer) { note(member, answer.getCondition(), now); },
                            [this, member, now, failed, lose](kj::Exception&& broken) {
                              // The first release does not implement this call.
                              if (broken.getType() == kj::Exception::Type::UNIMPLEMENTED) {
                                return note(member, {}, now);
                              }
                              lose(member);
                              failed(member);
                            })
                      .eagerlyEvaluate(nullptr));
    } else {
      lose(member);
    }
  }
  return kj::joinPromises(answers.releaseAsArray());
}

void Succession::poll() {
  polls_.add(ask_voters(std::max(kAnswerTimeMax, deps_.election_timeout), [](MemberId) {}));
}

rpc::Task<bool> Succession::refresh() {
  const raft::CoreStatus core = deps_.node.status();
  bool complete = true;
  const Failed failed = [&](MemberId member) { complete = complete && !is_active(core, member); };
  auto asking = ask_voters(
      std::clamp(deps_.election_timeout, kRefreshTimeoutMin, kRefreshTimeoutMax), failed);
  co_await kj::mv(asking);
  co_return complete;
}

bool Succession::can_take_over(const raft::CoreStatus& core, MemberId member) const {
  const auto earlier = transfers_.find(member);
  return std::ranges::count(core.configuration.voters, member) > 0 && is_active(core, member) &&
         !core.peers.at(member).snapshot && !reports_.at(member).stopping &&
         (earlier == transfers_.end() || earlier->second.avoid_until <= deps_.clock.now());
}

MemberId Succession::choose(const std::vector<MemberId>& among) const {
  const raft::CoreStatus core = deps_.node.status();
  const auto rank = [&](MemberId member) {
    const Report& report = reports_.at(member);
    return std::tuple(!is_full(member), !report.draining, report.fit_since.has_value(),
                      report.priority, core.peers.at(member).match);
  };
  MemberId best;
  for (const auto& [member, report] : reports_) {
    if (std::ranges::count(among, member) == 0 || !can_take_over(core, member)) continue;
    if (best.is_zero() || rank(member) > rank(best)) best = member;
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
  double_settling(transfers_[best], now);
  deps_.yielding(best);
}

bool Succession::is_draining(MemberId member) const {
  return reports_.contains(member) && reports_.at(member).draining;
}

bool Succession::is_full(MemberId member) const {
  return reports_.contains(member) && reports_.at(member).vitals.room == Vitals::Room::kNone;
}

bool Succession::others_serve() const {
  return std::ranges::any_of(reports_, [this](const auto& entry) {
    return !entry.second.draining && deps_.peer_service(entry.first) != nullptr;
  });
}

std::map<MemberId, Vitals> Succession::vitals() const {
  std::map<MemberId, Vitals> all;
  for (const auto& [member, report] : reports_) all.emplace(member, report.vitals);
  return all;
}

Duration Succession::shortest_round_trip() const {
  if (reports_.empty()) return {};
  const auto round_trip = [](const auto& entry) { return entry.second.round_trip; };
  return round_trip(*std::ranges::min_element(reports_, {}, round_trip));
}

bool Succession::others_are_fit() const {
  const raft::CoreStatus core = deps_.node.status();
  const auto is_fit = [](const auto& entry) { return entry.second.fit_since.has_value(); };
  return !reports_.empty() && reports_.size() + 1 == core.configuration.voters.size() &&
         std::ranges::all_of(reports_, is_fit) &&
         std::ranges::all_of(known_, [&](MemberId member) { return is_active(core, member); });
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
