#include <numeric>

#include "tests/sim/cluster/client.h"

namespace coord::sim::cluster {

namespace {

constexpr int kAccounts = 4;
constexpr std::int64_t kInitialBalance = 100;

std::string account(std::uint64_t number) {
  return fmt::format("account/{}", number);
}
std::int64_t balance_of(const KeyValue& found) {
  return std::strtoll(found.value.c_str(), nullptr, 10);
}

rpc::Task<Result<RangeResult>> read_accounts(ClientHost& host) {
  const Revision seen = host.checker().seen();
  auto all = co_await answer<Result<RangeResult>>([&](auto handler) {
    host.client().async_range(KeyRange::prefix("account/"), {}, std::move(handler));
  });
  if (all.ok()) check_accounts(host, seen, all->revision, all->items);
  co_return all;
}

rpc::Task<void> change_accounts(ClientHost& host, std::vector<KeyValue> found) {
  Checker& checker = host.checker();
  const std::vector<KeyValue> changes = draw_transfer(host, found);
  Txn txn;
  if (found.empty()) txn.when(txn::absent(account(0)));
  for (const KeyValue& change : changes) {
    if (!found.empty()) txn.when(txn::mod_revision(change.key) == change.mod_revision);
    txn.then(txn::put(change.key, change.value));
  }
  const Revision seen = checker.seen();
  const auto result = co_await answer<Result<TxnResult>>(
      [&](auto handler) { host.client().async_txn(std::move(txn), {}, std::move(handler)); });
  if (result.ok() && !result->succeeded) {
    host.simulation().reached(Situation::kClusterTxnNotApplied);
    co_return;
  }
  if (result.ok()) host.simulation().reached(Situation::kClusterTxnApplied);
  for (const KeyValue& change : changes) {
    if (result.ok()) {
      checker.wrote(change.value, seen, result->revision);
    } else {
      checker.wrote(change.value, seen, result.error());
    }
  }
}

rpc::Task<void> increment_counter(ClientHost& host, std::shared_ptr<Counted> counted) {
  Checker& checker = host.checker();
  const Revision seen = checker.seen();
  Txn txn;
  txn.then(txn::increment("counter"));
  const auto result = co_await answer<Result<TxnResult>>(
      [&](auto handler) { host.client().async_txn(std::move(txn), {}, std::move(handler)); });
  if (!result.ok()) {
    if (result.error().outcome == Outcome::kUnknown) ++counted->unknown;
    if (result.error().outcome == Outcome::kApplied) ++counted->acknowledged;
    co_return;
  }
  ++counted->acknowledged;
  const auto& number = std::get<TxnOperationResult::Increment>(result->results.at(0).what).number;
  checker.wrote(std::to_string(number), seen, result->revision);
  host.simulation().reached(Situation::kClusterCounted);
}

// Adds an element to a set, under a sequential key.
rpc::Task<void> add_to_set(ClientHost& host) {
  Checker& checker = host.checker();
  const Revision seen = checker.seen();
  std::string value = checker.unique_value();
  // Exceeds the value size limit of some members.
  if (host.rng().chance(1, 6)) value += std::string(kLargeValueBytes, ' ');
  Txn txn;
  txn.then(txn::sequential_put("set/", value));
  const auto result = co_await answer<Result<TxnResult>>(
      [&](auto handler) { host.client().async_txn(std::move(txn), {}, std::move(handler)); });
  if (!result.ok()) {
    checker.wrote(value, seen, result.error());
    co_return;
  }
  checker.wrote(value, seen, result->revision);
  const auto& key = std::get<TxnOperationResult::SequentialPut>(result->results.at(0).what).key;
  const auto change = host.truth().at(key, result->revision);
  if (!change || change->value != value) {
    host.simulation().fail("'{}' was reported as stored under '{}', but is not at revision {}",
                           value, key, result->revision);
  }
}

rpc::Task<void> read_set(ClientHost& host) {
  Checker& checker = host.checker();
  const Revision seen = checker.seen();
  const auto all = co_await answer<Result<RangeResult>>([&](auto handler) {
    host.client().async_range(KeyRange::prefix("set/"), {}, std::move(handler));
  });
  if (all.ok() && !all->more) checker.read_range("set/", seen, all->revision, all->items);
}

}  // namespace

void check_accounts(ClientHost& host, Revision seen, Revision revision,
                    const std::vector<KeyValue>& found) {
  host.checker().read_range("account/", seen, revision, found);
  const auto sum = std::accumulate(
      found.begin(), found.end(), std::int64_t{0},
      [](std::int64_t before, const KeyValue& each) { return before + balance_of(each); });
  if (!found.empty() && sum != kAccounts * kInitialBalance) {
    host.simulation().fail("the accounts total {} at revision {}, expected {}", sum, revision,
                           kAccounts * kInitialBalance);
  }
}

std::vector<KeyValue> draw_transfer(ClientHost& host, const std::vector<KeyValue>& found) {
  std::vector<KeyValue> changes;
  const auto set = [&](std::uint64_t number, std::int64_t balance) {
    KeyValue& change = changes.emplace_back();
    change.key = account(number);
    change.value = fmt::format("{} {}", balance, host.checker().unique_value());
    if (!found.empty()) change.mod_revision = found[number].mod_revision;
  };
  if (found.empty()) {
    for (int i = 0; i < kAccounts; ++i) set(i, kInitialBalance);
    return changes;
  }
  const std::uint64_t from = host.rng().below(kAccounts);
  const std::uint64_t to = (from + 1 + host.rng().below(kAccounts - 1)) % kAccounts;
  const auto amount = static_cast<std::int64_t>(host.rng().below(10));
  set(from, balance_of(found[from]) - amount);
  set(to, balance_of(found[to]) + amount);
  return changes;
}

rpc::Task<void> use_accounts(ClientHost& host) {
  while (true) {
    if (!co_await host.think(milliseconds(100))) break;
    if (!host.may_begin()) continue;
    const auto found = co_await read_accounts(host);
    if (!found.ok()) continue;
    co_await change_accounts(host, found->items);
  }
}

rpc::Task<void> use_counters(ClientHost& host, std::shared_ptr<Counted> counted) {
  while (true) {
    if (!co_await host.think(milliseconds(100))) break;
    const std::uint64_t what = host.rng().below(4);
    if (!host.may_begin()) continue;
    auto doing = what < 2    ? increment_counter(host, counted)
                 : what == 2 ? add_to_set(host)
                             : read_set(host);
    co_await std::move(doing);
  }
}

}  // namespace coord::sim::cluster
