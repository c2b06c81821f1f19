#include "tests/sim/cluster/rise.h"

#include <capnp/serialize.h>

#include <algorithm>
#include <utility>

#include "client/lib/handles.h"
#include "schema/model.h"
#include "service/replica/commands.h"

namespace coord::sim::cluster {

namespace {

constexpr std::string_view kAbandonedKey = "old/abandoned";
constexpr std::string_view kLeasedKey = "old/leased";
constexpr std::string_view kOverwrittenValue = "overwritten";

capnp::Data::Reader data_of(std::string_view text) {
  return kj::arrayPtr(text.data(), text.size()).asBytes();
}

// A log as the leaders of an older version wrote it.
struct OldLog {
  void elect() {
    term = Term(term.value() + 1);
    entries.push_back({.id = next_id(), .type = raft::EntryType::kNoop, .payload = {}});
  }
  void raise(std::uint16_t to) {
    level = to;
    append([&](schema::Command::Builder command) { command.setRaiseLevel(to); });
  }
  void hold_upgrade() {
    append([](schema::Command::Builder command) {
      command.initSetting().setName("upgrade-hold");
      command.getSetting().setValue("on");
    });
  }
  void put(std::string_view key, std::string_view value, std::uint64_t lease = 0) {
    append([&](schema::Command::Builder command) {
      auto put = command.initWrites(1)[0].initPut();
      put.setKey(data_of(key));
      put.setValue(data_of(value));
      put.setLease(lease);
    });
  }
  void put_leased(std::string_view key, milliseconds ttl) {
    const std::uint64_t lease = entries.size();
    append([&](schema::Command::Builder command) {
      auto grant = command.initWrites(1)[0].initLeaseGrant();
      grant.setId(lease);
      grant.setTtlMs(static_cast<std::uint64_t>(ttl.count()));
    });
    put(key, key, lease);
  }
  // Returns the values. Many of them exceed what a member keeps between two checkpoints.
  std::vector<std::string> put_some(std::uint64_t count) {
    std::vector<std::string> values;
    while (values.size() < count) {
      values.push_back(fmt::format("old {:>600}", entries.size()));
      put(fmt::format("old/{}", entries.size() % 7), values.back());
    }
    return values;
  }

  template <class Fill>
  void append(const Fill& fill) {
    capnp::MallocMessageBuilder message;
    auto command = message.initRoot<schema::Command>();
    command.setVersion(level);
    command.setStampMs(Member::wall_ms({}) - 60'000 + entries.size());
    if (level >= 2) command.setClockMs(entries.size());
    fill(command);
    entries.push_back({.id = next_id(),
                       .type = raft::EntryType::kCommand,
                       .payload = service::to_flat_bytes(message)});
  }
  raft::LogId next_id() const { return {term, Index(entries.size() + 1)}; }

  Term term;
  std::uint16_t level = 1;
  std::vector<raft::Entry> entries = {};
};

}  // namespace

void Rise::leave_old_logs(std::uint16_t level,
                          const std::vector<std::unique_ptr<Member>>& members) {
  Prng rng = simulation_.seeds.split();
  OldLog log{.term = Term(rng.below(1000))};
  log.elect();
  committed_values_ = log.put_some(rng.below(20));
  OldLog deposed = log;
  for (std::uint64_t left = rng.between(1, 30); left > 0; --left)
    deposed.put("old/0", kOverwrittenValue);

  log.elect();
  if (level > 1) log.raise(level);
  log.put_leased(kAbandonedKey, seconds(2));
  log.put_leased(kLeasedKey, std::chrono::hours(1));
  if (level >= service::kSettingsLevel && rng.chance(1, 2)) log.hold_upgrade();
  for (std::string& value : log.put_some(rng.below(100)))
    committed_values_.push_back(std::move(value));
  const std::size_t committed = log.entries.size();
  // The next leader may commit or overwrite these, among them a rise that had begun.
  log.put_some(rng.below(5));
  if (rng.chance(1, 3))
    log.raise(static_cast<std::uint16_t>(rng.between(level + 1U, service::kFeatureLevel)));

  // The first two versions took the origin as the cluster's id.
  const ClusterId cluster(level < 4 || members.size() == 1 ? 0 : rng.next() | 1);
  for (const auto& member : members) {
    const bool is_of_majority = member->host() <= members.size() / 2 + 1;
    const bool is_deposed = !is_of_majority && member == members.back() && rng.chance(1, 2);
    std::vector<raft::Entry> entries = is_deposed ? deposed.entries : log.entries;
    if (member != members.front() && !is_deposed)
      entries.resize(rng.between(is_of_majority ? committed : 1, entries.size()));
    const Term term = entries.back().id.term;
    const MemberId vote = (term == log.term ? members.front() : members.back())->id();
    simulation_.log_event("the old log of {} ends with {}", Member::name(member->host()),
                          entries.back().id);
    member->inherit(cluster, {term, vote}, std::move(entries));
  }
}

void Rise::observe(const Member& member) {
  const raft::Node& node = member.server().node();
  if (node.role() != raft::RoleName::kLeader) {
    proposals_.erase(member.host());
    return;
  }
  Proposals& proposals = proposals_[member.host()];
  if (proposals.last.term != node.term()) proposals = {};
  if (member.server().state().level() < service::kServingLevel) {
    const raft::LogId last = node.status().last;
    // Its first entry is empty.
    if (proposals.last.index.is_zero()) {
      proposals.last = last;
      proposals.is_joint = node.status().configuration.is_joint();
    }
    while (proposals.last.index < last.index) {
      proposals.last.index = Index(proposals.last.index.value() + 1);
      proposals.unchecked.push_back(proposals.last.index);
    }
    if (!proposals.unchecked.empty() && faults_left_ > 0 &&
        std::exchange(disturbed_, node.term()) != node.term()) {
      --faults_left_;
      nemesis_.disturb_rise();
    }
  }
  check_proposals(member, proposals);
}

void Rise::check_proposals(const Member& member, Proposals& proposals) {
  for (; !proposals.unchecked.empty(); proposals.unchecked.pop_front()) {
    const auto entry = member.written_entry(proposals.unchecked.front());
    if (!entry || entry->id.term != proposals.last.term) return;
    // Raft completes that change by itself, with an entry that every version understands.
    if (entry->type == raft::EntryType::kConfiguration && std::exchange(proposals.is_joint, false))
      continue;
    const auto bytes = entry->payload.span();
    if (entry->type == raft::EntryType::kCommand) {
      capnp::FlatArrayMessageReader message(kj::arrayPtr(
          reinterpret_cast<const capnp::word*>(bytes.data()), bytes.size() / sizeof(capnp::word)));
      const auto command = message.getRoot<schema::Command>();
      if (command.isRaiseLevel() && command.getRaiseLevel() >= service::kServingLevel) continue;
    }
    simulation_.fail("{} proposed entry {} before it had applied the rise",
                     Member::name(member.host()), entry->id);
  }
}

void Rise::finish() const {
  for (const std::string& value : committed_values_) {
    if (truth_.written(value).size() != 1) violated("an old write was not applied exactly once");
  }
  if (!truth_.written(std::string(kOverwrittenValue)).empty())
    violated("an entry of a deposed old leader was applied");
  const auto exists = [this](std::string_view key) {
    return truth_.at(std::string(key), truth_.newest()).has_value();
  };
  if (exists(kAbandonedKey)) violated("an abandoned old lease has not ended");
  if (!exists(kLeasedKey)) violated("an old lease has ended early");
}

rpc::Task<void> finish_upgrade(ClientHost& host, Duration within, Nemesis& nemesis) {
  Simulation& simulation = host.simulation();
  co_await host.timer().afterDelay(to_kj(up_to(host.rng(), within)));
  simulation.log_event("the operator finishes the upgrade");
  nemesis.disturb_rise();
  // It is refused while a member is down.
  while (!host.truth().is_finished && !host.stopped()) {
    const auto done = co_await answer<Result<UpgradeResult>>([&](auto handler) {
      internal::async(host.engine(), op::FinishUpgrade{seconds(2)}, std::move(handler));
    });
    if (done.ok() && !host.truth().is_finished)
      simulation.fail("the upgrade finished without a rise");
    co_await host.timer().afterDelay(100 * kj::MILLISECONDS);
  }
}

rpc::Task<void> read_until_risen(ClientHost& host) {
  while (!host.truth().has_risen) {
    const auto read = co_await answer<Result<GetResult>>(
        [&](auto handler) { host.client().async_get("old/0", {}, std::move(handler)); });
    if (read.ok() && !host.truth().has_risen)
      host.simulation().fail("a read was confirmed before the rise");
    if (!co_await host.think(milliseconds(5))) break;
  }
}

}  // namespace coord::sim::cluster
