#include "tests/sim/cluster/client.h"

namespace coord::sim::cluster {

namespace {

// Keeps histories short enough for the linearizability check.
constexpr std::uint64_t kUsesPerKey = 64;
constexpr Duration kThink = milliseconds(60);

rpc::Task<void> put(ClientHost& host, std::string key) {
  Checker& checker = host.checker();
  const std::string value = checker.unique_value();
  const Revision seen = checker.seen();
  HistoryEntry entry(checker, key, host.host(), {.op = Op::kPut, .value = number_of(value)});
  PutOptions options;
  options.want_previous = true;
  const auto result = co_await answer<Result<PutResult>>([&](auto handler) {
    host.client().async_put(key, value, std::move(options), std::move(handler));
  });
  if (!result.ok()) {
    checker.wrote(value, seen, result.error());
    if (result.error().outcome == Outcome::kNotApplied) entry.failed();
    co_return;
  }
  checker.wrote(value, seen, result->revision);
  ++host.acknowledged_puts;
  const std::uint64_t before = result->previous ? result->previous->version : 0;
  Answer answer{.done = true};
  answer.object = {.version = before + 1, .value = number_of(value)};
  entry.answered(answer);
}

rpc::Task<void> get(ClientHost& host, std::string key, std::optional<KeyValue>& last_read) {
  Checker& checker = host.checker();
  const Revision seen = checker.seen();
  HistoryEntry entry(checker, key, host.host(), {.op = Op::kGet});
  const auto result = co_await answer<Result<GetResult>>(
      [&](auto handler) { host.client().async_get(key, {}, std::move(handler)); });
  if (!result.ok()) {
    entry.failed();
    co_return;
  }
  host.simulation().reached(Situation::kClusterRead);
  checker.read(key, seen, result->revision, result->record);
  Answer answer{.done = true};
  answer.object = object_of(result->record);
  entry.answered(answer);
  last_read = result->record;
}

// A historical read, or one with relaxed consistency.
rpc::Task<void> get_relaxed(ClientHost& host, std::string key) {
  Checker& checker = host.checker();
  GetOptions options;
  Revision wanted;
  const std::uint64_t what = host.rng().below(5);
  if (what == 0 && !checker.seen().is_zero()) {
    options.revision = Revision(1 + host.rng().below(checker.seen().value()));
  } else if (what == 1) {
    wanted = checker.seen();
    options.consistency = Consistency::at_least(wanted);
  } else if (what >= 3) {
    const milliseconds staleness(50 + host.rng().below(500));
    wanted = checker.seen_ago(staleness);
    options.consistency = Consistency::max_staleness(staleness);
  } else {
    options.consistency = Consistency::local();
  }
  const bool past = !options.revision.is_zero();
  const auto result = co_await answer<Result<GetResult>>(
      [&](auto handler) { host.client().async_get(key, std::move(options), std::move(handler)); });
  if (!result.ok()) {
    if (result.error().code == ErrorCode::kCompacted) {
      host.simulation().reached(Situation::kClusterPastCompacted);
    }
    co_return;
  }
  host.simulation().reached(past ? Situation::kClusterPastRead : Situation::kClusterRelaxedRead);
  if (result->got.kind() == Consistency::Kind::kMaxStaleness) {
    host.simulation().reached(Situation::kClusterStaleRead);
  }
  if (past) {
    checker.read_past(key, result->revision, result->record);
  } else {
    checker.read(key, wanted, result->revision, result->record);
  }
}

rpc::Task<void> compare_and_swap(ClientHost& host, std::string key,
                                 std::optional<KeyValue> last_read) {
  Checker& checker = host.checker();
  const std::string value = checker.unique_value();
  const Revision seen = checker.seen();
  Request request{.op = Op::kCompareAndSwap, .value = number_of(value)};
  request.expected_version = last_read ? last_read->version : 0;
  HistoryEntry entry(checker, key, host.host(), request);
  const Expect expect =
      last_read ? Expect::mod_revision(last_read->mod_revision) : Expect::absent();
  const auto result = co_await answer<Result<CasResult>>(
      [&](auto handler) { host.client().async_cas(key, expect, value, {}, std::move(handler)); });
  if (!result.ok()) {
    checker.wrote(value, seen, result.error());
    if (result.error().outcome == Outcome::kNotApplied) entry.failed();
    co_return;
  }
  Answer answer{.done = result->succeeded};
  if (result->succeeded) {
    checker.wrote(value, seen, result->revision);
    host.simulation().reached(Situation::kClusterSwapped);
    answer.object = {.version = request.expected_version + 1, .value = request.value};
  } else {
    host.simulation().reached(Situation::kClusterNotSwapped);
    answer.object = object_of(result->current);
  }
  entry.answered(answer);
}

}  // namespace

// Two keys are in use at a time; then the next two.
std::string register_key(std::uint64_t use) {
  return fmt::format("register/{}", use / (2 * kUsesPerKey) * 2 + use % 2);
}

rpc::Task<void> use_relaxed_reads(ClientHost& host) {
  while (true) {
    if (!co_await host.think(kThink)) break;
    if (host.may_begin()) host.begin(get_relaxed(host, "counter"));
  }
}

rpc::Task<void> use_registers(ClientHost& host, std::shared_ptr<std::uint64_t> uses) {
  std::string last_key;
  std::optional<KeyValue> last_read;
  while (true) {
    if (!co_await host.think(kThink)) break;
    const std::string key = register_key((*uses)++);
    if (key != last_key) last_read.reset();
    last_key = key;
    const std::uint64_t what = host.rng().below(7);
    if (!host.may_begin()) continue;
    if (what == 6) {
      co_await get_relaxed(host, key);
    } else if (what < 2) {
      co_await put(host, key);
    } else if (what < 4) {
      co_await get(host, key, last_read);
    } else {
      co_await compare_and_swap(host, key, last_read);
    }
  }
}

}  // namespace coord::sim::cluster
