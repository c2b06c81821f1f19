#include <numeric>

#include "tests/sim/cluster/client.h"

namespace coord::sim::cluster {

namespace {

constexpr int kAccounts = 4;
constexpr std::int64_t kInitialBalance = 100;

std::string account(std::uint64_t number) {
  return fmt::format("account/{}", number);
}
// A balance, and a suffix that makes the value unique.
std::string balance_text(std::int64_t balance, const std::string& unique) {
  return fmt::format("{} {}", balance, unique);
}
std::int64_t balance_of(const KeyValue& found) {
  return std::strtoll(found.value.c_str(), nullptr, 10);
}

rpc::Task<Result<RangeResult>> read_accounts(ClientHost& host) {
  Checker& checker = host.checker();
  const Revision seen = checker.seen();
  auto answering = answer<Result<RangeResult>>([&](auto handler) {
    host.client().async_range(KeyRange::prefix("account/"), {}, std::move(handler));
  });
  auto all = co_await kj::mv(answering);
  if (all.ok()) {
    checker.read_range("account/", seen, all->revision, all->items);
    const auto sum = std::accumulate(
        all->items.begin(), all->items.end(), std::int64_t{0},
        [](std::int64_t before, const KeyValue& each) { return before + balance_of(each); });
    if (!all->items.empty() && sum != kAccounts * kInitialBalance) {
      host.simulation().fail("the accounts total {} at revision {}, expected {}", sum,
                             all->revision, kAccounts * kInitialBalance);
    }
  }
  co_return all;
}

// The first client creates the accounts; after that, each call makes a transfer.
rpc::Task<void> change_accounts(ClientHost& host, std::vector<KeyValue> found) {
  Checker& checker = host.checker();
  Txn txn;
  std::vector<std::string> values;
  const auto put = [&](std::uint64_t number, std::int64_t balance) {
    values.push_back(balance_text(balance, checker.unique_value()));
    txn.then(txn::put(account(number), values.back()));
  };
  if (found.empty()) {
    txn.when(txn::absent(account(0)));
    for (int i = 0; i < kAccounts; ++i) put(i, kInitialBalance);
  } else {
    const std::uint64_t from = host.rng().below(kAccounts);
    const std::uint64_t to = (from + 1 + host.rng().below(kAccounts - 1)) % kAccounts;
    const auto amount = static_cast<std::int64_t>(host.rng().below(10));
    txn.when(txn::mod_revision(account(from)) == found[from].mod_revision,
             txn::mod_revision(account(to)) == found[to].mod_revision);
    put(from, balance_of(found[from]) - amount);
    put(to, balance_of(found[to]) + amount);
  }
  const Revision seen = checker.seen();
  auto answering = answer<Result<TxnResult>>(
      [&](auto handler) { host.client().async_txn(std::move(txn), {}, std::move(handler)); });
  const auto result = co_await kj::mv(answering);
  if (result.ok() && !result->succeeded) {
    host.simulation().reached(Situation::kClusterTxnNotApplied);
    co_return;
  }
  if (result.ok()) host.simulation().reached(Situation::kClusterTxnApplied);
  for (const std::string& value : values) {
    if (result.ok()) {
      checker.wrote(value, seen, result->revision);
    } else {
      checker.wrote(value, seen, result.error());
    }
  }
}

rpc::Task<void> increment_counter(ClientHost& host, std::shared_ptr<Counted> counted) {
  Checker& checker = host.checker();
  const Revision seen = checker.seen();
  Txn txn;
  txn.then(txn::increment("counter"));
  auto answering = answer<Result<TxnResult>>(
      [&](auto handler) { host.client().async_txn(std::move(txn), {}, std::move(handler)); });
  const auto result = co_await kj::mv(answering);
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
  auto answering = answer<Result<TxnResult>>(
      [&](auto handler) { host.client().async_txn(std::move(txn), {}, std::move(handler)); });
  const auto result = co_await kj::mv(answering);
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
  auto answering = answer<Result<RangeResult>>([&](auto handler) {
    host.client().async_range(KeyRange::prefix("set/"), {}, std::move(handler));
  });
  const auto all = co_await kj::mv(answering);
  if (all.ok() && !all->more) checker.read_range("set/", seen, all->revision, all->items);
}

}  // namespace

rpc::Task<void> use_accounts(ClientHost& host) {
  while (true) {
    auto thinking = host.think(milliseconds(100));
    if (!co_await std::move(thinking)) break;
    if (!host.may_begin()) continue;
    auto reading = read_accounts(host);
    const auto found = co_await std::move(reading);
    if (!found.ok()) continue;
    auto changing = change_accounts(host, found->items);
    co_await std::move(changing);
  }
}

rpc::Task<void> use_counters(ClientHost& host, std::shared_ptr<Counted> counted) {
  while (true) {
    auto thinking = host.think(milliseconds(100));
    if (!co_await std::move(thinking)) break;
    const std::uint64_t what = host.rng().below(4);
    if (!host.may_begin()) continue;
    auto doing = what < 2    ? increment_counter(host, counted)
                 : what == 2 ? add_to_set(host)
                             : read_set(host);
    co_await std::move(doing);
  }
}

}  // namespace coord::sim::cluster
