// The load that one client causes when members fail or are slow, which a fleet multiplies.
#include <algorithm>

#include "tests/client/simulated_client.h"

namespace coord::scripted {
namespace {

class FleetTest : public SimulatedClientTest {
 protected:
  FleetTest() {
    network().route = [this](const std::string& address) {
      ++dials;
      return balanced ? balance(address) : address;
    };
  }

  // The members are then reached only through one address, in turn.
  void use_balancer() {
    balanced = true;
    options.endpoints = {"balancer:1"};
  }
  // Takes a lock, and gives the client time to connect to further members.
  Lock hold() {
    Result<Lock> held = lock("l");
    pass(seconds(20));
    dials = cluster.on(kMembers).calls = 0;
    return std::move(held).value();
  }
  // coordctl would terminate its command.
  static bool must_stop(const Lock& held) { return held.session().remaining() < seconds(2); }
  void await_renewal() {
    const std::size_t before = cluster.on(kRenew).calls;
    ASSERT_TRUE(pass_until([&] { return cluster.on(kRenew).calls > before; }));
  }
  void kill(std::size_t index) {
    member(index).up = false;
    member(index).cut();
  }
  void refuse_new_connections() {
    for (std::size_t i = 0; i < 3; ++i) member(i).up = false;
  }
  std::size_t accepted() {
    return member(0).connections + member(1).connections + member(2).connections;
  }
  // Delays all calls that an idle holder makes, for a time.
  void slow_down(std::size_t index, milliseconds delay, Duration time) {
    const auto methods = {kRenew, kMembers, capnp::typeId<schema::Lock::AwaitParams>()};
    for (const Method each : methods) member(index).on(each).always = Fault{.request_delay = delay};
    pass(time);
    for (const Method each : methods) member(index).on(each).always.reset();
  }

  std::size_t dials = 0;  // also those that are refused
  bool balanced = false;
  bool sticky = false;  // the balancer always chooses the first member

 private:
  std::string balance(const std::string& address) {
    if (address != "balancer:1") return "";
    return member(sticky ? 0 : turn_++ % 3).address;
  }

  std::size_t turn_ = 0;
};

TEST_F(FleetTest, HolderWithOneEndpoint_FailsOver_WithoutANewConnection) {
  options.endpoints = {"member1:1"};
  const Lock held = hold();
  refuse_new_connections();
  kill(0);
  cluster.elect(1);
  pass(seconds(30));
  EXPECT_TRUE(held.held());
}

TEST_F(FleetTest, HolderBehindABalancer_FailsOver_WithoutANewConnection) {
  use_balancer();
  const Lock held = hold();
  EXPECT_EQ(accepted(), 2u);
  refuse_new_connections();
  member(0).stopped = true;
  cluster.elect(2);
  pass(seconds(30));
  EXPECT_TRUE(held.held());
}

TEST_F(FleetTest, StickyBalancer_IsDialledEverMoreRarely) {
  use_balancer();
  sticky = true;
  const Lock held = hold();
  pass(seconds(180));
  EXPECT_LE(accepted(), 10u);
}

TEST_F(FleetTest, HolderWithoutASpare_RedialsQuickly_WhenItsMemberHangs) {
  use_balancer();
  sticky = true;
  const Lock held = hold();
  member(0).stopped = true;
  cluster.elect(1);
  const std::size_t before = accepted();
  ASSERT_TRUE(pass_until([&] { return accepted() >= before + 5; }));
  sticky = false;
  EXPECT_FALSE(pass_until([&] { return held.session().remaining() < seconds(2); }, seconds(15)));
}

TEST_F(FleetTest, HolderWithoutASpare_RedialsQuickly_ThoughItsFirstLoginStalled) {
  use_balancer();
  sticky = true;
  cluster.on(kLogin).next = {Fault{.response_delay = seconds(3)}};
  const Lock held = hold();
  member(0).stopped = true;
  cluster.elect(1);
  const std::size_t before = accepted();
  // The first is for a rival, while the hung connection is still in use.
  ASSERT_TRUE(pass_until([&] { return accepted() > before + 1; }));
  pass(seconds(1));
  EXPECT_GE(accepted(), before + 4);
}

TEST_F(FleetTest, DistantHolderWithoutASpare_FinishesItsLogin_WhenItsMemberHangs) {
  use_balancer();
  sticky = true;
  options.session_ttl = seconds(20);
  cluster.on(kLogin).always = Fault{.response_delay = milliseconds(600)};
  const Lock held = hold();
  pass(seconds(20));
  member(0).stopped = true;
  cluster.elect(1);
  const std::size_t before = accepted();
  ASSERT_TRUE(pass_until([&] { return accepted() > before; }));
  sticky = false;
  ASSERT_TRUE(pass_until([&] { return member(1).connections > 0; }));
  const std::size_t reached = accepted();
  pass(milliseconds(700));
  EXPECT_EQ(accepted(), reached);
}

// The slow connection looks hung, and a redial replaces it before its renewals return.
TEST_F(FleetTest, SlowRenewals_Count_ThoughTheirConnectionIsReplaced) {
  use_balancer();
  sticky = true;
  const Lock held = hold();
  for (milliseconds login{500}; login <= milliseconds(2500); login += milliseconds(250)) {
    cluster.on(kLogin).always = Fault{.response_delay = login};
    for (const Method each : {kRenew, kMembers})
      cluster.on(each).always = Fault{.response_delay = milliseconds(2800)};
    EXPECT_FALSE(pass_until([&] { return must_stop(held); }, seconds(20))) << login.count();
    for (const Method each : {kLogin, kRenew, kMembers}) cluster.on(each).always.reset();
    pass(seconds(20));
  }
}

TEST_F(FleetTest, SlowRenewal_Counts_OnTheSecondConnectionOfAMemberThatIsSetAside) {
  use_balancer();
  sticky = true;
  const Lock held = hold();
  cluster.on(kWrite).always = kStall;
  std::optional<Result<PutResult>> written;
  client().async_put("k", std::string(100'000, 'v'), {.timeout = seconds(20)}, into(written));
  pass(seconds(4));
  await_renewal();
  pass(milliseconds(1500));
  for (const Method each : {kLogin, kRenew, kMembers}) cluster.on(each).always = kStall;
  cluster.on(kRenew).next = {Fault{.response_delay = seconds(4)}};
  await_renewal();
  EXPECT_FALSE(pass_until([&] { return !held.held(); }, seconds(8)));
  EXPECT_FALSE(wait(written).ok());
}

// A slow write makes the only member look hung just before a renewal is due.
TEST_F(FleetTest, Renewal_IsSentOnTime_WhileAllMembersAreSetAside) {
  use_balancer();
  sticky = true;
  const Lock held = hold();
  await_renewal();
  pass(milliseconds(200));
  for (const Method each : {kLogin, kRenew, kMembers, kWrite})
    cluster.on(each).always = Fault{.response_delay = milliseconds(2800)};
  std::optional<Result<PutResult>> written;
  client().async_put("k", "v", into(written));
  EXPECT_FALSE(pass_until([&] { return must_stop(held); }, seconds(20)));
  EXPECT_TRUE(written.has_value());
}

TEST_F(FleetTest, Balancer_IsNotDialledThroughoutAnElection) {
  use_balancer();
  ASSERT_TRUE(put("a", "1").ok());
  cluster.lose_quorum();
  EXPECT_FALSE(put("a", "2").ok());
  EXPECT_EQ(accepted(), 2u);
}

TEST_F(FleetTest, ClientWithoutASession_KeepsNoSpareConnection) {
  options.endpoints = {"member1:1"};
  ASSERT_TRUE(put("a", "1", {.retry = Retry::kNever}).ok());
  pass(seconds(20));
  EXPECT_EQ(dials, 1u);
}

TEST_F(FleetTest, RestartedMember_IsConnectedAgain_AtARandomTime) {
  const Lock held = hold();
  std::vector<Duration> delays;
  for (std::size_t round = 0; round < 12; ++round) {
    Port& restarted = member(round % 3);
    const std::size_t before = restarted.connections;
    const Instant start = now();
    cluster.elect((round + 1) % 3);
    restarted.cut();
    ASSERT_TRUE(pass_until([&] { return restarted.connections > before; }, seconds(7)));
    delays.push_back(now() - start);
    pass(seconds(1));
  }
  EXPECT_GT(std::ranges::max(delays) - std::ranges::min(delays), seconds(2));
  EXPECT_EQ(dials, 12u);
  EXPECT_TRUE(held.held());
}

TEST_F(FleetTest, KilledLeader_CausesFewDialsAndQueries) {
  const Lock held = hold();
  kill(0);
  pass(seconds(1));
  cluster.elect(1);
  pass(seconds(19));
  EXPECT_LE(dials, 12u);
  EXPECT_LE(cluster.on(kMembers).calls, 8u);
  EXPECT_TRUE(held.held());
}

TEST_F(FleetTest, FrozenLeader_IsNotDialled_WhileItsConnectionMayRecover) {
  const Lock held = hold();
  member(0).stopped = true;
  cluster.elect(1);
  pass(seconds(8));
  EXPECT_EQ(dials, 0u);
  EXPECT_GT(held.session().remaining(), seconds(5));
}

TEST_F(FleetTest, SlowLeader_KeepsItsConnection_AndIsUsedAgain) {
  const Lock held = hold();
  const std::size_t forwarded = cluster.on(kRenew).calls - member(0).on(kRenew).calls;
  slow_down(0, seconds(3), seconds(15));
  EXPECT_GT(cluster.on(kRenew).calls - member(0).on(kRenew).calls, forwarded);
  pass(seconds(4));
  const std::size_t direct = member(0).on(kRenew).calls;
  pass(4 * milliseconds(1750));
  EXPECT_EQ(member(0).on(kRenew).calls, direct + 4);
  EXPECT_EQ(dials, 0u);
  EXPECT_TRUE(held.held());
}

TEST_F(FleetTest, Follower_KeepsItsCalls_WhileItForwardsToASlowLeader) {
  member(0).up = false;
  ASSERT_TRUE(put("a", "1").ok());
  cluster.on(kWrite).always = Fault{.response_delay = seconds(3)};
  EXPECT_TRUE(put("a", "2", {.retry = Retry::kNever}).ok());
}

TEST_F(FleetTest, CutOffMember_GetsNoRequests_WhileTheLeaderIsOutOfReach) {
  ASSERT_TRUE(put("a", "1").ok());
  cluster.elect(2);
  kill(2);
  cluster.isolate(0);
  ASSERT_TRUE(put("a", "2").ok());
  const std::size_t before = member(0).on(kWrite).calls;
  for (int i = 0; i < 4; ++i) ASSERT_TRUE(put("a", "3").ok());
  EXPECT_EQ(member(0).on(kWrite).calls, before);
}

TEST_F(FleetTest, SpareConnection_IsReplaced_WhenItStopsResponding) {
  const Lock held = hold();
  member(1).stopped = true;
  EXPECT_TRUE(pass_until([&] { return member(1).connections > 1; }, seconds(50)));
}

TEST_F(FleetTest, SlowLogins_AreFinished_AndNotBegunAgain) {
  cluster.on(kLogin).always = Fault{.response_delay = seconds(6)};
  EXPECT_TRUE(put("a", "1", {.timeout = seconds(7)}).ok());
  EXPECT_EQ(dials, 3u);
}

TEST_F(FleetTest, Holder_ReconnectsToOneMemberFirst_WhenAllHaveRestarted) {
  const Lock held = hold();
  const std::size_t before = accepted();
  refuse_new_connections();
  cluster.cut_all();
  pass(seconds(1));
  cluster.on(kLogin).always = Fault{.response_delay = milliseconds(900)};
  for (std::size_t i = 0; i < 3; ++i) member(i).up = true;
  pass(milliseconds(900));
  EXPECT_EQ(accepted(), before + 1);
  pass(seconds(15));
  EXPECT_EQ(accepted(), before + 3);
  EXPECT_TRUE(held.held());
}

TEST_F(FleetTest, Holder_GetsPastTwoHungAddresses_WhenItHasNoConnection) {
  const Lock held = hold();
  member(1).mute = member(2).mute = true;
  cluster.cut_all();
  pass(seconds(15));
  EXPECT_TRUE(held.held());
}

TEST_F(FleetTest, ShortTtl_OutlastsHungAddresses) {
  options.session_ttl = seconds(2);
  const Lock held = hold();
  for (std::size_t round = 0; round < 6; ++round) {
    for (std::size_t i = 0; i < 3; ++i) member(i).mute = i != round % 3;
    cluster.elect(round % 3);
    cluster.cut_all();
    pass(seconds(2));
    ASSERT_TRUE(held.held()) << round;
    for (std::size_t i = 0; i < 3; ++i) member(i).mute = false;
    pass(seconds(20));
  }
}

TEST_F(FleetTest, ShortTtl_OutlastsALongElection) {
  options.session_ttl = seconds(2);
  const Lock held = hold();
  Script& renewals = cluster.on(kRenew);
  for (int round = 0; round < 20; ++round) {
    const std::size_t before = renewals.calls;
    renewals.always = refuse(ErrorCode::kNoQuorum);
    ASSERT_TRUE(pass_until([&] { return renewals.calls > before; }, seconds(1)));
    pass(milliseconds(900));
    renewals.always.reset();
    pass(seconds(2));
    ASSERT_TRUE(held.held()) << round;
  }
}

TEST_F(FleetTest, MemberWithAnAlias_GetsNoSecondConnection_WhenAnotherDies) {
  options.endpoints = {"alias1:1", "alias2:1", "alias3:1"};
  network().route = [](const std::string& address) {
    return address.starts_with("alias") ? "member" + address.substr(5) : address;
  };
  const Lock held = hold();
  for (std::size_t dead = 0; dead < 3; ++dead) {
    const std::size_t before = accepted();
    kill(dead);
    cluster.elect((dead + 1) % 3);
    pass(seconds(20));
    EXPECT_EQ(accepted(), before) << dead;
    member(dead).up = true;
    pass(seconds(20));
  }
  EXPECT_TRUE(held.held());
}

TEST_F(FleetTest, DiscoveredMember_IsDialledAgain_WhenAFirewallDropsItsConnection) {
  options.endpoints = {"member1:1"};
  const Lock held = hold();
  kill(0);
  cluster.elect(1);
  pass(seconds(20));
  member(1).stopped = member(2).stopped = true;
  network().route = [this](const std::string& address) {
    for (std::size_t i = 1; i < 3; ++i) member(i).stopped &= address != member(i).address;
    return address;
  };
  pass(seconds(20));
  EXPECT_TRUE(held.held());
}

TEST_F(FleetTest, Balancer_IsDialledAtOnce_WhenTheMembersOwnAddressesHang) {
  options.endpoints = {"balancer:1"};
  member(2).mute = true;
  network().route = [this](const std::string& address) {
    return member(address == "balancer:1" ? 0 : 2).address;
  };
  const Lock held = hold();
  member(0).cut();
  EXPECT_TRUE(put("a", "1", {.timeout = milliseconds(500)}).ok());
}

TEST_F(FleetTest, SlowLoginBehindABalancer_IsFinished) {
  use_balancer();
  cluster.on(kLogin).always = Fault{.response_delay = seconds(6)};
  EXPECT_TRUE(put("a", "1", {.timeout = milliseconds(6100)}).ok());
}

TEST_F(FleetTest, RefusedRenewals_AreRepeatedAfterGrowingPauses) {
  const Lock held = hold();
  Script& renewals = cluster.on(kRenew);
  renewals.calls = 0;
  renewals.always = refuse(ErrorCode::kNoQuorum);
  pass(seconds(5));
  EXPECT_LE(renewals.calls, 30u);
  EXPECT_EQ(dials, 0u);
}

class UnconnectedLeaderTest : public FleetTest {
 protected:
  UnconnectedLeaderTest() {
    options.endpoints = {"member1:1"};
    options.exactly_once = false;
    EXPECT_TRUE(put("a", "1").ok());
    cluster.elect(1);
    EXPECT_TRUE(put("a", "2").ok());
    settle();
  }
};

TEST_F(UnconnectedLeaderTest, IdleClient_MovesLater) {
  EXPECT_EQ(member(1).connections, 0u);
  pass(seconds(6));
  ASSERT_TRUE(put("a", "3").ok());
  EXPECT_EQ(member(1).on(kWrite).calls, 1u);
}

TEST_F(UnconnectedLeaderTest, BusyClient_MovesAtOnce) {
  const Instant start = now();
  for (int i = 0; i < 20; ++i) ASSERT_TRUE(put("a", "3").ok());
  EXPECT_GT(member(1).on(kWrite).calls, 0u);
  EXPECT_LT(now() - start, milliseconds(100));
}

}  // namespace
}  // namespace coord::scripted
