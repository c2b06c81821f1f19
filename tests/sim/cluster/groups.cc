#include "tests/sim/cluster/groups.h"

#include <stop_token>
#include <string_view>

#include "schema/model.h"

namespace coord::sim::cluster {

namespace {

constexpr const char* kGroupName = "workers";
constexpr std::string_view kShardKeys = "guarded/shard/";
constexpr milliseconds kWorkerTtl{3000};
// Less than the time from a client's own deadline to the expiry at a member with a fast clock.
constexpr Duration kWorkStopsWithin = milliseconds(150);
// For the session of a crashed worker to end, with its grace periods and its delay.
constexpr Duration kGroupSettlesWithin = seconds(15);
constexpr Duration kFailingShardsMoveWithin = seconds(60);

std::string shard_key(std::uint32_t shard) {
  return fmt::format("{}{}", kShardKeys, shard);
}

}  // namespace

void GroupWorkload::add_worker(ClientHost& host) {
  const bool has_id =
      ids_ > 0 && !(has_sick_worker_ && workers_.empty()) && host.rng().chance(9, 10);
  workers_.push_back({.host = host,
                      .value = fmt::format("worker {} of client {}", workers_.size(), host.host()),
                      .delay = milliseconds(host.rng().chance(1, 3) ? 2000 : 0),
                      .id = has_id ? fmt::format("id {}", host.rng().below(ids_)) : "",
                      .return_within = milliseconds(has_id && host.rng().chance(1, 2) ? 1500 : 0)});
  host.begin(observe(workers_.back()));
  host.begin(join_and_leave(workers_.back()));
}

rpc::Task<void> GroupWorkload::observe(Worker& worker) {
  auto group = co_await answer<Result<Group>>(
      [&](auto handler) { worker.host.client().async_group(kGroupName, {}, std::move(handler)); });
  if (group.ok()) {
    worker.observer = std::move(*group);
  } else {
    simulation_.fail("{} cannot observe: {}", worker.value, group.error().message);
  }
}

rpc::Task<void> GroupWorkload::join_and_leave(Worker& worker) {
  ClientHost& host = worker.host;
  while (!host.stopped()) {
    std::stop_source leave;
    auto joined = answer<Status>([&](auto handler) {
      host.client().async_join(
          kGroupName, worker.value,
          [this, &worker](Shard shard) { worker.host.begin(work(worker, std::move(shard))); },
          {.shards = shards_,
           .ttl = kWorkerTtl,
           .delay = worker.delay,
           .stop = leave.get_token(),
           .worker_id = worker.id,
           .return_within = worker.return_within},
          std::move(handler));
    });
    co_await use_guards(worker);
    simulation_.log_event("{} leaves", worker.value);
    leave.request_stop();
    const Status left = co_await kj::mv(joined);
    if (!left.ok()) simulation_.fail("{} gave up: {}", worker.value, left.error().message);
  }
}

// Returns when the worker should leave.
rpc::Task<void> GroupWorkload::use_guards(Worker& worker) {
  ClientHost& host = worker.host;
  const bool was_sick = is_sick(worker);
  while (is_sick(worker) == was_sick) {
    if (!co_await host.think(milliseconds(200))) break;
    if (simulation_.healed || !host.may_begin()) continue;
    if (host.rng().chance(1, 40) && !was_sick) break;
    if (worker.grants.empty()) continue;
    const Guard guard = worker.grants[host.rng().below(worker.grants.size())];
    const std::uint32_t shard = guard.shard.value();
    host.begin(write_guarded(host, shard_key(shard), guard));
    if (!host.rng().chance(1, 20)) continue;
    broken_.emplace(shard, guard.token);
    if (!truth_.is_finished) unawaited_.emplace(shard, guard.token);
    internal::async(host.engine(), op::BreakShard{kGroupName, shard, guard.token, {}},
                    [](const Status&) {});
  }
}

rpc::Task<void> GroupWorkload::work(Worker& worker, Shard granted) {
  const Shard shard = std::move(granted);  // a parameter would live as long as the frame
  const std::string key = shard_key(shard.number());
  const std::pair grant(shard.number(), shard.token());
  simulation_.log_event("{} starts '{}' with token {}", worker.value, key, shard.token());
  if (token_at(shard.number(), Revision(shard.token().value())) != shard.token()) {
    simulation_.fail("token {} was not granted for '{}' at that revision", shard.token(), key);
  }
  if (std::exchange(started_[shard.number()], shard.token()) >= shard.token() &&
      !broken_.contains(grant)) {
    simulation_.fail("the token {} of '{}' has not grown", shard.token(), key);
  }
  if (!worker.id.empty() && worker.host.rng().chance(1, 10)) shard.report_failure(worker.value);
  HolderChecker& holders = worker.host.holder_checker();
  holders.granted(key, shard.session().id());
  const HolderChecker::Belief holds(holders, "", shard.session().id(),
                                    [&] { return shard.held(); });
  // Of no session, because the work may outlast its own by the delay.
  const HolderChecker::Belief works(holders, key, LeaseId(),
                                    [&] { return !unawaited_.contains(grant); });
  worker.grants.push_back(shard.guard());
  worker.running.insert(grant);

  const auto failing = keep_failing(worker, shard);
  auto stop = kj::newPromiseAndFulfiller<void>();
  const std::stop_callback on_stop(shard.stop_token(), [&] { stop.fulfiller->fulfill(); });
  co_await kj::mv(stop.promise);
  worker.running.erase(shard.number());
  Duration stopping = up_to(worker.host.rng(), kWorkStopsWithin);
  if (!shard.held()) stopping += worker.delay * 8 / 10;
  co_await worker.host.timer().afterDelay(stopping.count() * kj::NANOSECONDS);
  simulation_.log_event("{} ends '{}'", worker.value, key);
}

rpc::Task<void> GroupWorkload::keep_failing(Worker& worker, const Shard& shard) {
  while (is_sick(worker)) {
    const milliseconds pause = shard.report_failure("sick");
    co_await worker.host.timer().afterDelay(pause.count() * kj::MILLISECONDS);
  }
}

// By the shard's mirror key; zero if it has none.
LockToken GroupWorkload::token_at(std::uint64_t shard, Revision revision) const {
  const auto owner = truth_.at(
      fmt::format("{}owner/{}", service::group_mirror_prefix(kGroupName), shard), revision);
  return owner ? LockToken(owner->create_revision.value()) : LockToken();
}

std::optional<std::string> GroupWorkload::imbalance() const {
  std::vector<const Worker*> live;
  std::map<std::uint32_t, std::string_view> owners;
  std::map<std::string_view, std::size_t> shares;  // by id, or by value
  for (const Worker& worker : workers_) {
    if (worker.host.stopped()) continue;
    live.push_back(&worker);
    std::size_t& share = shares[worker.id.empty() ? worker.value : worker.id];
    if (share > 0 && !worker.running.empty()) return "two workers run with the " + worker.id;
    share += worker.running.size();
    for (const auto& [shard, token] : worker.running) {
      if (token != token_at(shard, truth_.newest())) return worker.value + " works on a lost shard";
      owners[shard] = worker.value;
    }
  }
  if (owners.size() != shards_)
    return fmt::format("{} of {} shards are worked on", owners.size(), shards_);
  for (const auto& [name, count] : shares) {
    if (count < shards_ / shares.size() || count > shards_ / shares.size() + 1) {
      return fmt::format("one of {} shares has {} of {} shards", shares.size(), count, shards_);
    }
  }
  for (const Worker* worker : live) {
    if (!worker->observer) return worker->value + " has no copy of the group";
    const auto listed = worker->observer->workers();
    const auto routed = worker->observer->owner_of(worker->value);
    if (!listed.ok() || listed->size() != live.size()) return worker->value + " sees other workers";
    if (!routed.ok() || routed->value != owners[routed->shard])
      return worker->value + " sees a wrong owner";
  }
  return std::nullopt;
}

void GroupWorkload::expect_loans() {
  if (!has_sick_worker_) return;
  const Instant deadline = simulation_.now() + kFailingShardsMoveWithin;
  while (true) {
    std::size_t running = 0;
    for (const Worker& worker : workers_) {
      if (!is_sick(worker) && !worker.host.stopped()) running += worker.running.size();
    }
    if (running == shards_) return;
    if (simulation_.now() > deadline)
      violated("beside a sick worker, {} of {} shards run", running, shards_);
    simulation_.run_until(simulation_.now() + milliseconds(100));
  }
}

void GroupWorkload::expect_balance() {
  const Instant deadline = simulation_.now() + kGroupSettlesWithin;
  while (const auto wrong = imbalance()) {
    if (simulation_.now() > deadline) violated("in the healed cluster, {}", *wrong);
    simulation_.run_until(simulation_.now() + milliseconds(100));
  }
}

void GroupWorkload::finish() {
  const std::string mirror = service::group_mirror_prefix(kGroupName);
  const auto gone = [&] { return truth_.range(mirror, truth_.newest()).empty(); };
  if (!simulation_.run_until(simulation_.now() + kGroupSettlesWithin, gone)) {
    violated("the mirror keys of a group remain after all workers have left");
  }
  for (const auto& [revision, changes] : truth_.changes()) {
    for (const Truth::Change& change : changes) {
      if (!change.key.starts_with(kShardKeys)) continue;
      const LockToken token(std::stoull(change.value));
      if (token == token_at(std::stoull(change.key.substr(kShardKeys.size())), revision)) continue;
      violated("revision {} writes '{}' with the stale token {}", revision, change.key, token);
    }
  }
}

}  // namespace coord::sim::cluster
