// Commands that change keys which have left the page cache. No member's loop waits long for them,
// and neither does the leader's read barrier, which renewals need.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <array>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "service/state/limits.h"
#include "tests/service/api/cluster.h"
#include "tests/service/api/secured.h"
#include "tests/service/state/commands.h"
#include "tests/service/state/node_operations.h"

namespace coord::service {
namespace {

class ColdKeys : public testing::Test {
 protected:
  using Writes = std::vector<commands::WriteFill>;
  static constexpr unsigned kKeys = 100;
  static constexpr milliseconds kReadTime{2};
  static constexpr std::uint64_t kLease = 7;

  // Calls `make` with the name of each key.
  static auto each_key(auto make, unsigned count = kKeys) {
    std::vector<decltype(make(std::string()))> all;
    for (unsigned i = 0; i < count; ++i) all.push_back(make(fmt::format("cold{:05}", i)));
    return all;
  }
  static Writes puts(std::uint64_t lease = 0) {
    return each_key([=](std::string key) { return commands::put(key, "v", {.lease = lease}); });
  }
  static Writes deletes() {
    return each_key([](std::string key) { return commands::erase(commands::single(key)); });
  }
  static commands::WriteFill put_with_ttl(std::string key, std::uint64_t ttl_ms) {
    const auto put = [=](schema::Operation::Builder out) {
      out.initExpiring().setTtlMs(ttl_ms);
      commands::op_put(key, "v")(out.getExpiring().initOperation());
    };
    return commands::txn({.then = {put}});
  }

  void write(const Writes& writes) {
    const auto answer = cluster_.wait(send_writes(leader_.kv(), writes));
    ASSERT_FALSE(answer.hasFailure());
    for (const auto result : answer.getResults()) ASSERT_FALSE(result.isFailure());
  }
  // Bypasses the API, and what that reads. Nobody waits for the outcome.
  void propose(const Writes& writes) {
    capnp::MallocMessageBuilder message;
    auto list =
        begin_command(message, leader_.applier().stamp()).initWrites(list_size(writes.size()));
    for (unsigned i = 0; i < list.size(); ++i) writes[i](list[i]);
    static_cast<void>(
        leader_.applier().commit(to_flat_bytes(message), cluster_.now() + seconds(30)));
  }
  commands::WriteFill on_nodes(std::vector<NodeOp> operations) {
    return [operations, sequence = ++sequence_](schema::Write::Builder out) {
      out.setSession(kLease);
      out.setSequence(sequence);
      auto list = out.initTree(list_size(operations.size()));
      for (unsigned i = 0; i < list.size(); ++i) operations[i](list[i]);
    };
  }
  void make_nodes(NodeSpec spec) {
    write({commands::grant(kLease, {.ttl_ms = 60'000, .session = true})});
    propose({on_nodes(each_key([&](std::string key) { return make_node("/" + key, spec); }))});
  }

  // From now on, each member's first lookup of each such record takes kReadTime.
  void evict() {
    cluster_.run(milliseconds(50));
    for (std::size_t i = 0; i < cached_.size(); ++i) {
      cluster_.member(i + 1).tables().on_get = [this, i](Table table, std::string_view key) {
        if (key.find("cold") != key.npos && cached_[i].emplace(table, key).second)
          cluster_.suspended += kReadTime;
      };
    }
  }
  // Runs the cluster, with one read barrier after the other at the leader.
  void expect_no_long_wait(milliseconds time = seconds(2)) {
    Duration longest_turn{0};
    Duration longest_barrier{0};
    const auto waiting_since = std::make_shared<std::optional<Instant>>();
    for (const Instant end = cluster_.now() + time; cluster_.now() < end;) {
      if (!*waiting_since) {
        *waiting_since = cluster_.now();
        leader_.node().read_barrier([waiting_since](const Status&) { waiting_since->reset(); });
      }
      longest_barrier = std::max(longest_barrier, cluster_.now() - **waiting_since);
      const Duration before = cluster_.suspended;
      cluster_.step();
      longest_turn = std::max(longest_turn, cluster_.suspended - before);
    }
    // A key has up to three records, and each member may fetch two slices in a step.
    EXPECT_LE(longest_turn / kReadTime, 3 * 3 * 2);
    EXPECT_LE(longest_barrier / milliseconds(1), 10);
    for (std::size_t i = 0; i < cached_.size(); ++i) {
      EXPECT_GE(cached_[i].size(), kKeys);
      EXPECT_EQ(cluster_.member(i + 1).state().revision(), leader_.state().revision());
    }
  }
  std::size_t count(std::string_view prefix = "cold") {
    const KeyRange range{.kind = KeyRange::Kind::kPrefix, .begin = prefix};
    return leader_.state().range({.range = range, .count_only = true})->count;
  }

  std::array<std::set<std::pair<Table, std::string>>, 3> cached_;
  std::uint64_t sequence_ = 0;
  TestCluster cluster_{3};
  TestMember& leader_ = cluster_.leader();
};

TEST_F(ColdKeys, Puts) {
  write(puts());
  evict();
  auto sent = send_writes(cluster_.follower().kv(), puts());
  expect_no_long_wait();
  EXPECT_TRUE(cluster_.wait(kj::mv(sent)).getResults()[kKeys - 1].isPut());
}

TEST_F(ColdKeys, SmallWrites_KeepTheirOrder) {
  write(puts());
  evict();
  std::vector<capnp::RemotePromise<schema::Kv::WriteResults>> sent;
  for (const auto& put : puts()) sent.push_back(send_writes(leader_.kv(), {put}));
  sent.push_back(send_writes(leader_.kv(), {commands::put("warm", "v")}));
  expect_no_long_wait();
  std::uint64_t revision = kKeys + 1;
  for (auto& one : sent)
    EXPECT_EQ(cluster_.wait(kj::mv(one)).getResults()[0].getRevision(), ++revision);
}

TEST_F(ColdKeys, PutsUnderAQuota_KeepTheirOrder) {
  write(puts());
  RequestLimits limits;
  limits.prefixes.keys["cold"] = 1000;
  leader_.api().set_limits(limits);
  evict();
  auto cold = send_writes(cluster_.follower().kv(), puts());
  auto warm = send_writes(cluster_.follower().kv(), {commands::put("warm", "v")});
  expect_no_long_wait();
  EXPECT_LT(cluster_.wait(kj::mv(cold)).getResults()[kKeys - 1].getRevision(),
            cluster_.wait(kj::mv(warm)).getResults()[0].getRevision());
}

TEST_F(ColdKeys, DeletesOfAttachedKeys) {
  write({commands::grant(kLease, {.ttl_ms = 60'000})});
  write(puts(kLease));
  evict();
  propose(deletes());
  expect_no_long_wait();
  EXPECT_EQ(count(), 0u);
}

TEST_F(ColdKeys, CompareAndSwaps) {
  write(puts());
  evict();
  for (const auto& swap :
       each_key([](std::string key) { return commands::cas_value(key, "v", "w"); }))
    propose({swap});
  expect_no_long_wait();
}

TEST_F(ColdKeys, TransactionThatCreatesKeys) {
  evict();
  propose({commands::txn(
      {.then = each_key([](std::string key) { return commands::op_put(key, "v"); })})});
  expect_no_long_wait();
  EXPECT_EQ(count(), kKeys);
}

TEST_F(ColdKeys, LeaseThatIsRevoked) {
  write({commands::grant(kLease, {.ttl_ms = 60'000})});
  write(puts(kLease));
  evict();
  auto sent = send_writes(leader_.kv(), {commands::revoke(kLease)});
  expect_no_long_wait();
  EXPECT_EQ(count(), 0u);
}

TEST_F(ColdKeys, LeaseThatExpires) {
  write({commands::grant(kLease, {.ttl_ms = 1000})});
  write(puts(kLease));
  evict();
  expect_no_long_wait(seconds(3));
  EXPECT_EQ(count(), 0u);
}

TEST_F(ColdKeys, LaterBatchesOfALease) {
  write({commands::grant(kLease, {.ttl_ms = 60'000})});
  for (unsigned first = 0; first < limits::kWriteKeysMax; first += 1000) {
    const auto put = [](std::string key) { return commands::put(key, "v", {.lease = kLease}); };
    Writes before_the_cold;
    for (unsigned i = first; i < first + 1000; ++i)
      before_the_cold.push_back(put(std::to_string(i)));
    write(before_the_cold);
  }
  write(puts(kLease));
  evict();
  auto sent = send_writes(leader_.kv(), {commands::revoke(kLease)});
  expect_no_long_wait();
  EXPECT_EQ(count(), 0u);
}

TEST_F(ColdKeys, KeysThatExpire) {
  write(each_key([](std::string key) { return put_with_ttl(key, 1000); }));
  evict();
  expect_no_long_wait(seconds(3));
  EXPECT_EQ(count(), 0u);
}

TEST_F(ColdKeys, KeysThatBecomeDue_WhileRenewalsOvertakeTheirExpiry) {
  std::uint64_t ttl_ms = 1000;
  write(each_key([&](std::string key) { return put_with_ttl(key, ttl_ms += 3); }, 2 * kKeys));
  evict();
  const auto renew = [this]() -> rpc::Task<void> {
    while (true) {
      const std::array leases = {LeaseId(kLease)};
      Applier& applier = leader_.applier();
      static_cast<void>(applier.append(encode_renew(leases, applier.stamp()), Instant::max()));
      co_await cluster_.timer().afterDelay(5 * kj::MILLISECONDS);
    }
  };
  const auto renewing = renew();
  expect_no_long_wait(seconds(3));
  EXPECT_EQ(count(), 0u);
}

TEST_F(ColdKeys, OverdueKeys_ThatAWriteWithTtlsExpires) {
  write(each_key([](std::string key) { return put_with_ttl(key, 1000); }));
  evict();
  Stamp late = leader_.applier().stamp();
  late.clock_ms += 3000;
  capnp::MallocMessageBuilder message;
  begin_command(message, late).setCompact(0);
  // Past the check of its stamp: this leader's expiries have fallen behind.
  ASSERT_TRUE(leader_.node().propose(to_flat_bytes(message)).ok());
  for (int i = 0; i < 5; ++i) cluster_.exchange();
  ASSERT_EQ(leader_.state().clock_ms(), late.clock_ms);
  propose(each_key([](std::string key) { return put_with_ttl(key.substr(4), 60'000); }));
  expect_no_long_wait();
  EXPECT_EQ(count(), 0u);
}

TEST_F(ColdKeys, Nodes) {
  make_nodes({});
  evict();
  propose({on_nodes(each_key([](std::string key) { return drop_node("/" + key); }))});
  expect_no_long_wait();
  EXPECT_EQ(count("_coord/zk/cold"), 0u);
}

TEST_F(ColdKeys, EphemeralNodes) {
  make_nodes({.flags = 1});
  evict();
  propose({commands::revoke(kLease)});
  expect_no_long_wait();
  EXPECT_EQ(count("_coord/zk/cold"), 0u);
}

TEST_F(ColdKeys, TombstonesThatAreCompacted) {
  write(puts());
  write(deletes());
  write({commands::put("warm", "v")});
  evict();
  auto compacting =
      leader_.compactor().compact(leader_.state().revision(), cluster_.now() + seconds(5));
  expect_no_long_wait();
  EXPECT_EQ(leader_.tables().size(Table::kTombstones), 0u);
}

TEST_F(ColdKeys, Renewal_OvertakesTheWrites) {
  write({commands::grant(kLease, {.ttl_ms = 100})});
  TestClient holder(cluster_, leader_);
  ASSERT_EQ(holder.log_in(), "ok");
  evict();
  propose(puts());
  EXPECT_EQ(holder.renew_all({kLease}), std::vector<Ruling>{"ok"});
  EXPECT_EQ(count(), 0u);
}

TEST_F(ColdKeys, Write_IsNeverProposed_AfterItsDeadline) {
  evict();
  const auto answer = cluster_.wait(send_writes(leader_.kv(), puts(), 20));
  const Error error = decode(answer.getFailure());
  EXPECT_EQ(error.code, ErrorCode::kOverloaded);
  EXPECT_EQ(error.outcome, Outcome::kNotApplied);
  cluster_.run(seconds(1));
  EXPECT_EQ(count(), 0u);
}

// An expiry that was decided in an earlier term would ignore the renewals of the leaders between.
TEST_F(ColdKeys, Command_IsNeverProposed_InALaterTerm) {
  evict();
  propose(each_key([](std::string key) { return commands::put(key, "v"); }, 1000));
  TestMember& other = cluster_.follower();
  ASSERT_TRUE(leader_.node().transfer_leadership(other.id()).ok());
  cluster_.run(milliseconds(100));
  ASSERT_TRUE(other.node().transfer_leadership(leader_.id()).ok());
  cluster_.run(seconds(2));
  ASSERT_EQ(&cluster_.leader(), &leader_);
  EXPECT_EQ(count(), 0u);
}

}  // namespace
}  // namespace coord::service
