// The holder's protocol (client/holders.md): slow renewals, and renewals that report a break.
#include <algorithm>
#include <map>
#include <vector>

#include "tests/client/simulated_client.h"

namespace coord::scripted {
namespace {

namespace commands = service::commands;

constexpr Method kAwait = capnp::typeId<schema::Lock::AwaitParams>();
constexpr Method kAwaitShards = capnp::typeId<schema::Group::AwaitParams>();

class RenewalTest : public SimulatedClientTest {
 protected:
  // The last Shard keeps the engine alive.
  void TearDown() override {
    destroy_client();
    shards.clear();
    settle();
  }

  // With the margin at which coordctl terminates its command.
  bool stays_valid(const Session& session, Duration time) {
    return !pass_until([&] { return session.remaining() < session.ttl() / 5; }, time);
  }
  void break_hold(const service::LockName& name) {
    const LockToken token = cluster.state().lock(name)->holders.at(0).token;
    cluster.write(commands::break_hold(name, token.value()));
  }
  // The member passes renewals on, but answers no poll, as if it could not apply the log.
  void lag(std::size_t index) {
    member(index).on(kAwait).always = member(index).on(kAwaitShards).always = kStall;
  }
  void lag_everywhere() {
    for (std::size_t i = 0; i < 3; ++i) lag(i);
    pass(seconds(70));  // the polls that were already waiting have ended
  }
  void join_with_two_shards() {
    const auto start = [this](Shard shard) {
      const std::uint32_t number = shard.number();
      shards.emplace(number, std::move(shard));
    };
    client().async_join("g", "", start, {.shards = 2}, [](const Status&) {});
    ASSERT_TRUE(pass_until([&] { return shards.size() == 2; }));
  }
  void break_shard(std::uint32_t number) {
    ASSERT_TRUE(perform(op::BreakShard{"g", number, shards.at(number).token(), {}}).ok());
  }
  std::size_t connections() {
    return member(0).connections + member(1).connections + member(2).connections;
  }

  Script& renewals = cluster.on(kRenew);
  std::map<std::uint32_t, Shard> shards;
};

TEST_F(RenewalTest, SlowRenewals_Count_AndAtMostDoubleTheLoad) {
  for (const milliseconds ttl : {seconds(4), seconds(10)}) {
    for (const int percent : {15, 30, 40}) {
      SCOPED_TRACE(fmt::format("TTL {} ms, renewals of {}%", ttl.count(), percent));
      const auto session = perform(op::OpenSession{{.ttl = ttl}});
      const auto held = lock("l", {.session = *session});
      renewals.calls = 0;
      pass(3 * ttl);
      const std::size_t usual = std::exchange(renewals.calls, 0);
      const std::size_t connected = connections();
      renewals.always = Fault{.response_delay = ttl * percent / 100};
      // Only the slowest may use up coordctl's margin.
      const milliseconds least = percent < 40 ? ttl / 5 : milliseconds(1);
      EXPECT_FALSE(pass_until([&] { return session->remaining() < least; }, 3 * ttl));
      EXPECT_LE(renewals.calls, 2 * usual + 2);
      EXPECT_EQ(connections(), connected);
      renewals.always.reset();
    }
  }
}

TEST_F(RenewalTest, SlowRenewal_Counts_FromItsOwnSending_ThoughItsRivalsHang) {
  const auto held = lock("l");
  renewals.next = {Fault{.response_delay = seconds(4)}};
  renewals.always = kStall;
  ASSERT_TRUE(pass_until([&] { return renewals.calls == 1; }));
  const Instant sent = now();
  ASSERT_TRUE(pass_until([&] { return !held->held(); }));
  EXPECT_EQ(now() - sent, Duration(seconds(10)) * 5 / 6);
}

TEST_F(RenewalTest, SlowRival_Counts_ThoughFurtherRivalsHaveStarted) {
  const auto held = lock("l");
  renewals.next = {kStall, Fault{.response_delay = seconds(4)}};
  renewals.always = kStall;
  ASSERT_TRUE(pass_until([&] { return renewals.calls == 2; }));
  const Instant sent = now();
  ASSERT_TRUE(pass_until([&] { return !held->held(); }));
  EXPECT_EQ(now() - sent, Duration(seconds(10)) * 5 / 6);
}

TEST_F(RenewalTest, FirstRenewal_IsSentAtOnce_AfterASlowGrant) {
  options.session_ttl = seconds(3);
  cluster.on(kWrite).next = {Fault{.response_delay = milliseconds(1300)}};
  const auto held = lock("l");
  ASSERT_TRUE(held.ok());
  EXPECT_TRUE(stays_valid(held->session(), seconds(6)));
}

// As behind a large response: the member is alive, so nothing sets its connection aside.
TEST_F(RenewalTest, Rival_UsesASpareConnection_WhileOnlyRenewalsAreStuck) {
  const auto held = lock("l");
  member(0).on(kRenew).always = kStall;
  EXPECT_TRUE(stays_valid(held->session(), seconds(30)));
  EXPECT_EQ(connections(), 3u);
}

TEST_F(RenewalTest, Break_IsNoticedAtAnotherMember_WhileTheOwnOneLags) {
  lag(0);
  const auto kept = lock("kept");
  for (int round = 0; round < 8; ++round) {
    const auto held = lock("l");
    pass(milliseconds(300 * round));
    break_hold(commands::lock("l"));
    EXPECT_TRUE(pass_until([&] { return !held->held(); }, milliseconds(2500))) << round;
  }
  EXPECT_TRUE(stays_valid(kept->session(), seconds(20)));
  EXPECT_TRUE(kept->held());
}

TEST_F(RenewalTest, BrokenShard_IsLostAlone_WhileTheOwnMemberLags) {
  join_with_two_shards();
  lag(0);
  pass(seconds(70));
  break_shard(1);
  EXPECT_TRUE(pass_until([&] { return !shards.at(1).held(); }, milliseconds(2500)));
  EXPECT_TRUE(stays_valid(shards.at(0).session(), seconds(20)));
  EXPECT_TRUE(shards.at(0).held());
}

TEST_F(RenewalTest, BrokenHolds_EndAtTheirDeadline_WhenAllMembersLag) {
  const auto session = [this] { return perform(op::OpenSession{}).value(); };
  const auto held = lock("l", {.session = session()});
  const auto leadership = perform(op::Campaign{"e", "me", {.session = session()}});
  const auto unbroken = lock("unbroken", {.session = session()});
  join_with_two_shards();
  lag_everywhere();
  ASSERT_TRUE(held->held() && leadership->held() && shards.at(1).held());
  break_hold(commands::lock("l"));
  break_hold(commands::election("e"));
  break_shard(1);
  pass(seconds(2));
  // coordctl terminates its command by this time.
  EXPECT_LT(held->session().remaining(), milliseconds(6400));
  pass(milliseconds(6400));
  EXPECT_TRUE(held->stop_token().stop_requested());
  EXPECT_TRUE(leadership->stop_token().stop_requested());
  EXPECT_TRUE(shards.at(1).stop_token().stop_requested());
  EXPECT_TRUE(unbroken->held());
}

TEST_F(RenewalTest, Break_CostsNoOtherHold_AndOneReadForEach) {
  constexpr std::size_t kHolds = 2000;
  std::vector<std::optional<Result<Lock>>> holds(kHolds);
  for (std::size_t i = 0; i < kHolds; ++i)
    client().async_lock(std::to_string(i), {}, into(holds[i]));
  ASSERT_TRUE(pass_until([&] { return holds.back().has_value(); }));
  pass(seconds(1));
  break_hold(commands::lock("7"));
  EXPECT_TRUE(stays_valid((*holds[0])->session(), seconds(12)));
  EXPECT_EQ(std::ranges::count_if(holds, [](const auto& each) { return !(*each)->held(); }), 1);
  EXPECT_EQ(member(1).on(kAwait).calls + member(2).on(kAwait).calls, kHolds - 1);
}

TEST_F(RenewalTest, Hold_IsKept_ThoughEachSlowReadIsOvertakenByAnotherBreak) {
  const auto kept = lock("kept");
  cluster.on(kAwait).always = Fault{.response_delay = seconds(2)};
  for (int round = 0; round < 30; ++round) {
    const auto other = lock("other");
    break_hold(commands::lock("other"));
    pass(milliseconds(700));
  }
  EXPECT_TRUE(kept->held());
}

TEST_F(RenewalTest, Release_FollowsTheGuardedWritesThatWereStartedBeforeIt) {
  constexpr int kWrites = 3000;  // more than can be in flight
  auto held = lock("l");
  int ended = 0;
  int written = 0;
  for (int i = 0; i < kWrites; ++i) {
    client().async_put("k", "v", {.guard = held->guard()}, [&](const Result<PutResult>& result) {
      ++ended;
      written += result.ok();
    });
  }
  *held = Lock();
  ASSERT_TRUE(pass_until([&] { return ended == kWrites; }));
  EXPECT_EQ(written, kWrites);
  EXPECT_FALSE(cluster.state().lock(commands::lock("l")).has_value());
}

}  // namespace
}  // namespace coord::scripted
