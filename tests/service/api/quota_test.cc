// Quotas on prefixes and on clients, as clients see them.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <optional>
#include <string>
#include <vector>

#include "service/state/groups/groups.h"
#include "service/state/records.h"
#include "tests/service/api/secured.h"
#include "tests/service/state/commands.h"

namespace coord::service {
namespace {

// Sends writes to a member, and keeps the last error.
struct QuotaClient {
  using Codes = std::vector<std::optional<ErrorCode>>;

  Codes write_all(TestMember& member, const std::vector<commands::WriteFill>& writes) {
    const auto response = cluster.wait(send_writes(member.kv(), writes));
    if (response.hasFailure()) return Codes(writes.size(), keep(response.getFailure()));
    Codes codes;
    for (const auto result : response.getResults()) {
      codes.push_back(result.isFailure() ? keep(result.getFailure()) : std::nullopt);
    }
    return codes;
  }
  std::optional<ErrorCode> write(const commands::WriteFill& fill) {
    return write_all(cluster.leader(), {fill}).front();
  }
  std::optional<ErrorCode> keep(schema::Failure::Reader failure) {
    error = decode(failure);
    return error.code;
  }

  TestCluster cluster;
  Error error = {};
};

QuotaUsage quota_at(TestMember& member, std::string_view name) {
  for (const QuotaUsage& quota : member.api().quotas()) {
    if (quota.name == name) return quota;
  }
  ADD_FAILURE() << name << " is not on";
  return {};
}

RequestLimits with_prefixes(PrefixLimits prefixes) {
  RequestLimits limits;
  limits.prefixes = std::move(prefixes);
  return limits;
}

RequestLimits with_clients(ClientLimits clients) {
  RequestLimits limits;
  limits.clients = clients;
  return limits;
}

constexpr std::optional<ErrorCode> kAdmitted;

TEST(PrefixQuota, NewKey_IsRefused_UntilOneIsDeleted) {
  QuotaClient client{TestCluster(3, with_prefixes({.keys = {{"jobs/", 2}}, .bytes = {}}))};
  ASSERT_EQ(client.write(commands::put("jobs/a", "1")), kAdmitted);
  ASSERT_EQ(client.write(commands::put("jobs/b", "1")), kAdmitted);
  EXPECT_EQ(client.write(commands::put("jobs/c", "1")), ErrorCode::kQuotaExceeded);
  EXPECT_THAT(client.error.message, testing::HasSubstr("\"jobs/\" holds 2 of at most 2 keys"));
  EXPECT_EQ(client.write(commands::cas_absent("jobs/c", "1")), ErrorCode::kQuotaExceeded);
  EXPECT_EQ(client.write(commands::txn({.otherwise = {commands::op_increment("jobs/c", 1)}})),
            ErrorCode::kQuotaExceeded);
  EXPECT_EQ(client.write(commands::txn({.then = {commands::op_sequential_put("jobs/", "")}})),
            ErrorCode::kQuotaExceeded);
  EXPECT_EQ(quota_at(client.cluster.leader(), "max-prefix-keys").refused, 4u);

  EXPECT_EQ(client.write(commands::put("jobs/a", "2")), kAdmitted);
  EXPECT_EQ(client.write(commands::put("other", "1")), kAdmitted);
  ASSERT_EQ(client.write(commands::erase(commands::single("jobs/a"))), kAdmitted);
  EXPECT_EQ(client.write_all(client.cluster.follower(), {commands::put("jobs/c", "1")}).front(),
            kAdmitted);
}

TEST(PrefixQuota, WritesInFlight_CannotExceedItTogether) {
  QuotaClient client{TestCluster(3, with_prefixes({.keys = {}, .bytes = {{"", 25}}}))};
  const auto codes = client.write_all(
      client.cluster.leader(), {commands::put("a", "123456789"), commands::put("b", "123456789"),
                                commands::put("c", "123456789")});
  EXPECT_THAT(codes, testing::ElementsAre(kAdmitted, kAdmitted, ErrorCode::kOverloaded));
  EXPECT_EQ(client.write(commands::put("c", "123456789")), ErrorCode::kQuotaExceeded);
  EXPECT_EQ(client.write(commands::put("c", "1234")), kAdmitted);
}

TEST(PrefixQuota, RetryOfAnAppliedWrite_GetsItsOriginalReply) {
  QuotaClient client{TestCluster(1, with_prefixes({.keys = {{"q/", 1}}, .bytes = {}}))};
  ASSERT_EQ(client.write(commands::grant(7, {.ttl_ms = 60'000, .session = true})), kAdmitted);
  const auto enqueue = commands::txn({.then = {commands::op_sequential_put("q/", "")}});
  ASSERT_EQ(client.write(commands::in_session(7, 1, enqueue)), kAdmitted);
  EXPECT_EQ(client.write(commands::in_session(7, 1, enqueue)), kAdmitted);
  EXPECT_EQ(client.write(commands::in_session(7, 2, enqueue)), ErrorCode::kQuotaExceeded);
}

TEST(PrefixQuota, Usage_IsCountedInSlices_WhileKeysChange) {
  QuotaClient client{TestCluster(1)};
  TestMember& member = client.cluster.leader();
  for (int batch = 0; batch < 5; ++batch) {
    std::vector<commands::WriteFill> puts;
    for (int i = 0; i < 1000; ++i)
      puts.push_back(commands::put(fmt::format("k/{}{}", batch, i), ""));
    client.write_all(member, puts);
  }
  kj::TimerImpl timer(kj::origin<kj::TimePoint>());
  PrefixQuotas quotas({.keys = {{"k/", 5000}}, .bytes = {}}, member.state(),
                      {.timer = timer, .now = {}, .wall_ms = {}}, {});
  EXPECT_LT(quotas.usage().front().used, 5000u);
  const std::vector<Addition> write = {{.name = "k/new"}};
  EXPECT_EQ(quotas.reserve(write).error().code, ErrorCode::kOverloaded);

  client.write_all(member, {commands::erase(commands::single("k/00")),
                            commands::erase(commands::single("k/4999"))});
  quotas.after_apply();
  for (int turn = 1; turn < 10; ++turn) {
    timer.advanceTo(kj::origin<kj::TimePoint>() + turn * kj::MILLISECONDS);
    client.cluster.scope().poll();
  }
  EXPECT_EQ(quotas.usage().front().used, 4998u);
  EXPECT_TRUE(quotas.reserve(write).ok());
}

TEST(PrefixQuota, Usage_EqualsWhatIsStored_AfterRandomWrites) {
  QuotaClient client{TestCluster(1, with_prefixes({.keys = {{"a", 6}}, .bytes = {{"ab", 30}}}))};
  TestMember& member = client.cluster.leader();
  Prng random(1);
  for (int step = 0; step < 300; ++step) {
    std::string key;
    for (std::uint64_t length = 1 + random.below(3); length > 0; --length)
      key += "abc"[random.below(3)];
    client.write(random.chance(1, 6) ? commands::erase(commands::prefix(key))
                                     : commands::put(key, std::string(random.below(15), 'v')));
    const auto stored = member.state().range(
        {.range = {.kind = KeyRange::Kind::kPrefix, .begin = "a"}, .bytes_max = limits::kMiB});
    std::uint64_t bytes = 0;
    for (const KeyValue& item : stored->items) {
      if (item.key.starts_with("ab")) bytes += item.key.size() + item.value.size();
    }
    ASSERT_EQ(quota_at(member, "max-prefix-keys").used, stored->items.size());
    ASSERT_EQ(quota_at(member, "max-prefix-bytes").used, bytes);
    ASSERT_LE(stored->items.size(), 6u);
    ASSERT_LE(bytes, 30u);
  }
  EXPECT_GT(quota_at(member, "max-prefix-keys").refused, 0u);
  EXPECT_GT(quota_at(member, "max-prefix-bytes").refused, 0u);
}

// A team with the prefix t/ and the leases 1 to 40.
class TeamQuota : public testing::Test {
 protected:
  TeamQuota() {
    admitted(1, 40, [](auto id) { return commands::grant(id, {.ttl_ms = 600'000}); });
  }

  void limit(PrefixLimits limits) { member_.api().set_limits(with_prefixes(std::move(limits))); }
  // Sends one call, with a write for each number.
  std::ptrdiff_t admitted(std::uint64_t first, std::uint64_t last,
                          const std::function<commands::WriteFill(std::uint64_t)>& write) {
    std::vector<commands::WriteFill> writes;
    for (std::uint64_t id = first; id <= last; ++id) writes.push_back(write(id));
    return std::ranges::count(client_.write_all(member_, writes), kAdmitted);
  }
  static commands::WriteFill campaign(std::uint64_t lease, std::size_t bytes) {
    return commands::acquire({true, "t/e"}, lease, {.value = std::string(bytes, 'v')});
  }
  commands::WriteFill proclaim(std::size_t bytes) {
    const LockHolder leader = member_.state().lock({true, "t/e"})->holders.at(0);
    return commands::proclaim("t/e", leader.lease.value(), leader.token.value(),
                              std::string(bytes, 'v'));
  }

  QuotaClient client_{TestCluster(1)};
  TestMember& member_ = client_.cluster.leader();
};

TEST_F(TeamQuota, ValuesOfLeadersAndCandidates_Count) {
  limit({.keys = {}, .bytes = {{"t/", 3500}}});
  EXPECT_EQ(admitted(1, 10, [](auto id) { return campaign(id, 997); }), 3);
  EXPECT_EQ(quota_at(member_, kPrefixBytesQuota).used, 3000u);
  EXPECT_EQ(client_.write(proclaim(1498)), ErrorCode::kQuotaExceeded);
  EXPECT_EQ(client_.write(proclaim(1497)), kAdmitted);
  EXPECT_EQ(client_.write(campaign(2, 997)), kAdmitted);
  EXPECT_THAT(client_.write_all(member_, {commands::cancel({true, "t/e"}, 2), campaign(2, 9000)}),
              testing::ElementsAre(kAdmitted, ErrorCode::kQuotaExceeded));
}

TEST_F(TeamQuota, Shards_Count_WhileTheyWaitForTheirWorker) {
  limit({.keys = {{"t/", 10}, {"_coord/group/u/", 1}}, .bytes = {}});
  const commands::WorkerOptions worker{.shards = 8, .id = "w", .return_within_ms = 600'000};
  ASSERT_EQ(client_.write(commands::join_group("t/g", 1, worker)), kAdmitted);
  ASSERT_EQ(client_.write(commands::revoke(1)), kAdmitted);
  EXPECT_EQ(client_.write(commands::join_group("t/h", 2, worker)), ErrorCode::kQuotaExceeded);
  EXPECT_EQ(admitted(2, 9, [&](auto id) { return commands::join_group("t/g", id, worker); }), 2);
  EXPECT_EQ(client_.write(commands::join_group("u/g", 2, worker)), ErrorCode::kQuotaExceeded);
}

TEST_F(TeamQuota, OverTheLimit_ElectionIsPassedOn_ButDoesNotGrow) {
  ASSERT_EQ(client_.write(campaign(1, 3000)), kAdmitted);
  limit({.keys = {}, .bytes = {{"t/", 100}}});
  for (std::uint64_t next = 2; next <= 20; ++next) {
    ASSERT_EQ(client_.write(campaign(next, 4094)), ErrorCode::kQuotaExceeded);
    ASSERT_EQ(client_.write(campaign(next, 4000)), kAdmitted);
    ASSERT_EQ(client_.write(commands::revoke(next - 1)), kAdmitted);
    ASSERT_EQ(client_.write(proclaim(4093)), kAdmitted);
  }
  EXPECT_EQ(admitted(21, 40, [](auto id) { return campaign(id, 3000); }), 7);
  EXPECT_EQ(client_.write(campaign(40, 3000)), ErrorCode::kQuotaExceeded);
  EXPECT_EQ(client_.write(commands::acquire({false, "t/e"}, 40)), ErrorCode::kQuotaExceeded);
}

TEST_F(TeamQuota, OverTheLimit_SuccessorsHaveTheirPlaces_OrTheQuotaItself) {
  const auto join = [](auto id) { return commands::join_group("t/g", id, {.shards = 13}); };
  const auto share = [](auto id) {
    return commands::acquire({false, "t/l"}, id, {.shared = true});
  };
  client_.write_all(member_, {join(1u), share(1u)});
  limit({.keys = {{"t/", 12}}, .bytes = {}});
  EXPECT_EQ(admitted(2, 40, share), 11);
  EXPECT_EQ(admitted(2, 40, join), 2 * 13 + 5);
}

TEST_F(TeamQuota, OverTheLimit_ReleasedNamesCanBeRetaken_UntilTheirRoomIsUsed) {
  const auto take = [](auto n) { return commands::acquire({false, fmt::format("t/{}", n)}, 1); };
  const auto drop = [](auto n) { return commands::release({false, fmt::format("t/{}", n)}, 1); };
  ASSERT_EQ(admitted(1, 5, take), 5);
  limit({.keys = {{"t/", 2}}, .bytes = {}});
  ASSERT_EQ(admitted(1, 5, drop), 5);
  EXPECT_EQ(admitted(1, 9, take), 5);
  ASSERT_EQ(admitted(1, 5, drop), 5);
  EXPECT_EQ(admitted(0, 5, take), 2);
}

TEST_F(TeamQuota, Locks_AreCountedInSlices_WhileTheyChange) {
  const auto lock = [](std::uint64_t n) { return LockName{false, fmt::format("t/{}", n)}; };
  for (const std::uint64_t first : {1000u, 1700u, 2400u}) {
    admitted(first, first + 699, [&](auto n) { return commands::acquire(lock(n), 1); });
  }
  kj::TimerImpl timer(kj::origin<kj::TimePoint>());
  PrefixQuotas quotas({.keys = {{"t/", 5000}}, .bytes = {}}, member_.state(),
                      {.timer = timer, .now = {}, .wall_ms = {}}, {});
  ASSERT_EQ(quotas.usage().front().used, 2000u);
  for (const std::uint64_t n : {2999u, 3000u, 3099u}) {
    quotas.before_write(Table::kLocks, lock_key(lock(n)), std::nullopt);
    client_.write(commands::release(lock(n), 1));
  }
  timer.advanceTo(timer.now() + kj::MILLISECONDS);
  client_.cluster.scope().poll();
  EXPECT_EQ(quotas.usage().front().used, 2097u);
}

TEST_F(TeamQuota, Usage_EqualsWhatIsHeld_AfterRandomWritesAndRecounts) {
  const std::vector<std::string> names = {"a", "aa", "aab", "ab", "abb", "ac", "b"};
  limit(
      {.keys = {{"", 30}, {"a", 25}, {"aab", 6}, {"ab", 9}}, .bytes = {{"a", 9000}, {"aa", 4000}}});
  Prng random(1);
  for (int step = 0; step < 600; ++step) {
    const LockName name{random.chance(1, 2), names[random.below(names.size())]};
    const std::uint64_t lease = 1 + random.below(4);
    const auto acquire = commands::acquire(
        name, lease, {.shared = random.chance(1, 3), .value = std::string(random.below(300), 'v')});
    const std::vector<commands::WriteFill> writes = {
        acquire,
        commands::with_terms({.others = {"ab"}}, acquire),
        commands::with_terms({.delay_ms = 9}, acquire),
        commands::release(name, lease),
        commands::cancel(name, lease),
        commands::join_group(name.name, lease, {.shards = 2})};
    client_.write(writes[random.below(writes.size())]);
    if (step % 15 == 0)
      client_.write_all(member_,
                        {commands::revoke(lease), commands::grant(lease, {.ttl_ms = 600'000})});
    const std::vector<QuotaUsage> followed = member_.api().prefix_quotas.usage();
    member_.api().prefix_quotas.on_reloaded();
    ASSERT_TRUE(std::ranges::equal(followed, member_.api().prefix_quotas.usage(), {},
                                   &QuotaUsage::used, &QuotaUsage::used));
    for (const QuotaUsage& quota : followed) {
      ASSERT_LE(quota.used, quota.limit);
      if (quota.name != kPrefixKeysQuota) continue;
      std::size_t held = 0;
      for (const bool elections : {false, true}) {
        for (const LockRecord& lock : member_.state().locks(elections, quota.prefix, {}, 99)) {
          held += lock.holders.size() + member_.state().lock_waiter_count(lock.name);
        }
      }
      const std::string groups = std::string(kGroupMirrorPrefix) + quota.prefix;
      const auto mirrors = member_.state().range(
          {.range = {.kind = KeyRange::Kind::kPrefix, .begin = groups}, .bytes_max = limits::kMiB});
      for (const KeyValue& mirror : mirrors->items) {
        if (!mirror.key.ends_with("shards")) ++held;  // a worker, or a shard's owner
      }
      ASSERT_EQ(quota.used, held) << quota.prefix << " at " << step;
    }
  }
}

TEST(ClientQuota, Operations_AreRefusedUntilTheStatedTime_ButRenewalsAreNot) {
  QuotaClient client{TestCluster(1, with_clients({.client_operations_per_second = 10}))};
  ASSERT_EQ(client.write(commands::grant(7, {.ttl_ms = 60'000})), kAdmitted);
  const std::vector<commands::WriteFill> batch(29, commands::put("k", "v"));
  ASSERT_EQ(client.write_all(client.cluster.leader(), batch).back(), kAdmitted);
  ASSERT_EQ(client.write(commands::put("k", "v")), ErrorCode::kOverloaded);
  EXPECT_THAT(client.error.message, testing::HasSubstr("10 operations per second"));
  const milliseconds wait = client.error.retry_after;
  EXPECT_NEAR(wait.count(), 2100, 50);

  client.cluster.run(wait - milliseconds(500));
  EXPECT_EQ(client.write(commands::put("k", "v")), ErrorCode::kOverloaded);
  auto renewal = client.cluster.leader().lease().renewRequest();
  renewal.initIds(1).set(0, 7);
  EXPECT_FALSE(client.cluster.wait(renewal.send()).hasFailure());
  client.cluster.run(milliseconds(500));
  EXPECT_EQ(client.write(commands::put("k", "v")), kAdmitted);
}

TEST(ClientQuota, UsedUpRate_AdmitsEachReleaseOnce_AndFewThatEndNothing) {
  using namespace commands;
  using commands::put;  // hides those of other tests in a unity build
  TestCluster cluster(3);
  TestMember& member = cluster.follower();
  TestClient client(cluster, member, {.address = "client:1", .profile = {.etcd = true}});
  ASSERT_EQ(client.log_in(), "ok");
  std::vector<WriteFill> holds = {grant(1, {.ttl_ms = 600'000, .session = true}),
                                  grant(2, {.ttl_ms = 600'000}),
                                  in_session(1, 1, put("leased", "mine", {.lease = 1})),
                                  put("plain", ""),
                                  join_group("left", 1, {.shards = 1}),
                                  join_group("g", 1, {.shards = 1})};
  for (int i = 0; i < 100; ++i) holds.push_back(acquire(lock(std::to_string(i)), 1));
  holds.push_back(acquire(lock("0"), 2));
  member.api().client_quotas.set_limits({.client_operations_per_second = 1});
  ASSERT_THAT(client.write_all(holds), testing::Each("ok"));  // a debt of over 100 s
  cluster.run(milliseconds(100));
  const auto admitted = [&](const std::vector<WriteFill>& writes) {
    std::vector<capnp::RemotePromise<schema::Kv::WriteResults>> sent;
    sent.reserve(writes.size());
    for (const auto& write : writes)
      sent.push_back(send_writes(client.services().getKv(), {write}));
    return std::ranges::count_if(
        sent, [&](auto& one) { return !cluster.wait(kj::mv(one)).hasFailure(); });
  };
  const auto erase_if_is = [](const char* value) {
    return txn({.compares = {value_is("leased", Operator::EQUAL, value)},
                .then = {op_erase(single("leased"))}});
  };
  EXPECT_EQ(admitted({leave_group("left", 1)}), 1);
  cluster.run(seconds(11));  // it keeps its shard, and has a new pass
  const WriteFill unlock = release(lock("0"), 1);
  const std::uint64_t token = member.state().groups().find("g")->slots[0].token.value();
  EXPECT_EQ(
      admitted({erase_if_is("other"), erase(single("plain")), release(lock("0"), 1, 9999),
                release(lock("0"), 2), cancel(lock("1"), 2), revoke(3), leave_group("left", 1),
                release_shards("g", 1, {}), release_shards("g", 1, {{0, token + 1}}),
                in_session(1, 1, unlock), in_session(3, 1, unlock)}),
      0);
  EXPECT_EQ(admitted(std::vector(20, cancel(lock("0"), 1))), 4) << "by the holder";
  EXPECT_EQ(admitted({guarded(lock("0"), 9999, unlock)}), 0);

  std::vector<WriteFill> releases = {erase_if_is("mine"), cancel(lock("0"), 2),
                                     release_shards("g", 1, {{0, token}}), leave_group("g", 1)};
  for (int i = 1; i < 100; ++i) releases.push_back(release(lock(std::to_string(i)), 1));
  EXPECT_EQ(admitted(releases), std::ssize(releases));
  EXPECT_EQ(admitted(std::vector(20, unlock)), 1) << "while the first is in flight";
  EXPECT_EQ(admitted({revoke(1), revoke(2)}), 2);
}

TEST(ClientQuota, UsedUpRate_AdmitsReleases_OfNewHolds_BesideLostOnes_AndFromALongQueue) {
  using namespace commands;
  TestCluster cluster(3);
  TestMember& member = cluster.follower();
  TestClient client(cluster, member, {.address = "client:1"});
  TestClient unlimited(cluster, cluster.leader(), {.address = "client:2"});
  ASSERT_EQ(client.log_in(), "ok");
  ASSERT_EQ(unlimited.log_in(), "ok");
  constexpr std::uint64_t kWaiters = 100;
  std::vector<WriteFill> holds;
  std::vector<WriteFill> cancels;
  for (std::uint64_t lease = 1; lease <= kWaiters + 1; ++lease) {
    holds.push_back(grant(lease, {.ttl_ms = 600'000}));
    holds.push_back(acquire(lock("queue"), lease));
    if (lease > 1) cancels.push_back(cancel(lock("queue"), lease));
  }
  member.api().client_quotas.set_limits({.client_operations_per_second = 1});
  ASSERT_THAT(client.write_all(holds), testing::Each("ok"));
  ASSERT_TRUE(member.api().client_quotas.take_spare("client", 1000));
  const auto passes = [&](const std::vector<WriteFill>& writes) {
    return !cluster.wait(send_writes(client.services().getKv(), writes)).hasFailure();
  };
  ASSERT_FALSE(passes({cancel(lock("queue"), 1)})) << "the spare allowance is used up too";

  std::size_t reads = 0;
  member.tables().on_get = [&](Table table, std::string_view) { reads += table == Table::kLocks; };
  EXPECT_TRUE(passes(cancels));
  member.tables().on_get = [](Table, std::string_view) {};
  EXPECT_LT(reads, 20 * kWaiters);

  for (int round = 0; round < 2; ++round) {
    const std::vector<WriteFill> again = {acquire(lock("a"), 1), acquire(lock("queue"), 2),
                                          join_group("g", 1, {.shards = 1})};
    ASSERT_THAT(unlimited.write_all(again), testing::Each("ok"));
    cluster.run(milliseconds(100));
    const std::uint64_t token = member.state().groups().find("g")->slots[0].token.value();
    EXPECT_TRUE(passes({release(lock("a"), 1), release(lock("lost"), 1), revoke(999)}));
    EXPECT_TRUE(passes({cancel(lock("queue"), 2)}));
    EXPECT_TRUE(passes({leave_group("g", 1)}));
    EXPECT_TRUE(passes({release_shards("g", 1, {{0, token}})}));
  }
  std::vector<WriteFill> flood(100, revoke(999));
  flood.push_back(revoke(3));
  EXPECT_FALSE(passes(flood));

  std::vector<WriteFill> releases = {revoke(4)};
  member.lags = true;
  for (std::uint64_t lease = 200; lease < 220; ++lease) {
    ASSERT_EQ(unlimited.write(grant(lease, {.ttl_ms = 600'000})), "ok");
    releases.push_back(revoke(lease));
  }
  ASSERT_FALSE(member.state().lease_without_locks(LeaseId(200)));
  auto sent = send_writes(client.services().getKv(), releases);
  cluster.run(milliseconds(100));
  member.lags = false;
  EXPECT_FALSE(cluster.wait(kj::mv(sent)).hasFailure()) << "it had applied only one of the grants";
}

TEST(ClientQuota, Slots_AreLimitedForEachClientAndInAll_UntilReleased) {
  ClientQuotas quotas({.watches = 3, .client_watches = 2}, [] { return Instant(); });
  auto first = quotas.add_watch("a");
  const auto second = quotas.add_watch("a");
  EXPECT_THAT(quotas.add_watch("a").error().message, testing::HasSubstr("max-client-watches"));
  const auto other = quotas.add_watch("b");
  ASSERT_TRUE(first.ok() && second.ok() && other.ok());
  const Error full = quotas.add_watch("c").error();
  EXPECT_THAT(full.message, testing::HasSubstr("3 watches (max-watches)"));
  EXPECT_GT(full.retry_after.count(), 0);
  first->reset();
  EXPECT_TRUE(quotas.add_watch("a").ok());
}

TEST(ClientQuota, Login_IsRefused_WhileTheAddressHasItsConnections) {
  TestCluster cluster(1, with_clients({.client_connections = 1}));
  Context& api = cluster.leader().api();
  const auto refused = [&](schema::Coord::Client& connection) {
    return cluster.wait(connection.loginRequest().send()).hasFailure();
  };
  auto first = api.client_capability({.address = "10.0.0.1:1"});
  auto second = api.client_capability({.address = "10.0.0.1:2"});
  auto elsewhere = api.client_capability({.address = "10.0.0.2:1"});
  EXPECT_FALSE(refused(first));
  EXPECT_FALSE(refused(first));
  EXPECT_TRUE(refused(second));
  EXPECT_FALSE(refused(elsewhere));
  first = nullptr;
  cluster.step();
  EXPECT_FALSE(refused(second));
}

TEST(ClientQuota, WaitsForADistantRevision_GiveWay_ToOneForTheNext) {
  QuotaClient client{TestCluster(1)};
  TestCluster& cluster = client.cluster;
  ASSERT_EQ(client.write(commands::put("k", "v")), kAdmitted);
  TestMember& member = cluster.leader();
  const Instant deadline = cluster.now() + seconds(60);
  std::vector<kj::Promise<Status>> leaked;
  while (leaked.empty() || !leaked.back().poll(cluster.scope())) {
    for (int i = 0; i < 1000; ++i)
      leaked.push_back(member.applier().reached(Revision(1000), deadline));
  }
  auto next = member.applier().reached(member.state().revision().next(), deadline);
  ASSERT_EQ(client.write(commands::put("k", "v")), kAdmitted);
  EXPECT_TRUE(cluster.wait(kj::mv(next)).ok());
}

TEST(RequestTimer, SlowRequest_IsLoggedWithItsParts_AtMostOnceASecond) {
  Instant now{};
  std::vector<std::string> lines;
  RequestStats stats(
      {.slow = milliseconds(100), .log = [&](const std::string& line) { lines.push_back(line); }},
      [&] { return now; });
  const std::string client = "billing (10.0.0.7)";
  const auto put = [&](milliseconds committing) {
    RequestTimer timer(stats, client);
    timer.add(Operation::kPut, 2);
    timer.enter(Stage::kQueued);
    now += milliseconds(5);
    timer.enter(Stage::kCommitting);
    now += committing;
  };
  for (const int ms : {10, 200, 200, 900}) put(milliseconds(ms));
  EXPECT_THAT(lines, testing::ElementsAre("slow request from billing (10.0.0.7): 2 x put took 205 "
                                          "ms (queued 5 ms, committing 200 ms)",
                                          testing::EndsWith("900 ms); 1 more since the last")));
  EXPECT_EQ(stats.slow_requests(), 3u);
  EXPECT_EQ(stats.latency(Operation::kPut).count, 8u);
  EXPECT_EQ(stats.latency(Operation::kGet).count, 0u);
}

}  // namespace
}  // namespace coord::service
