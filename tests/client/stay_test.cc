// ClientOptions::stay. The first member is the only voter, and the client is given learners.
#include <array>
#include <cstdlib>

#include "tests/client/simulated_client.h"

namespace coord::scripted {
namespace {

class StayTest : public SimulatedClientTest {
 protected:
  StayTest() : SimulatedClientTest({.voters = 1, .servers = 4}) {
    cluster.configure({1}, {2, 3, 4});
    options.endpoints = {"member2:1", "member3:1"};
    options.stay = true;
  }
  void TearDown() override { destroy_client(); }

  // The index of the member that serves a local read.
  std::size_t serving() {
    const auto read = perform(op::Get{"a", {.consistency = Consistency::local()}});
    EXPECT_TRUE(read.ok());
    return read.ok() ? read->header.member.value() - 1 : 0;
  }
  void kill(std::size_t index) {
    member(index).up = false;
    member(index).cut();
  }
  // A holder must move to its spare connection during the fault, and return afterwards.
  void expect_detour(const std::function<void(std::size_t home, bool faulty)>& set_fault) {
    const Result<Lock> held = lock("l");
    ASSERT_TRUE(held.ok());
    pass(seconds(15));
    const std::size_t home = serving();
    const std::size_t spare = 3 - home;
    EXPECT_EQ(member(spare).on(kRenew).calls, 0u);
    set_fault(home, true);
    pass(seconds(12));
    const std::size_t renewals = member(home).on(kRenew).calls;
    pass(seconds(12));
    EXPECT_EQ(member(home).on(kRenew).calls, renewals);
    EXPECT_EQ(serving(), spare);
    set_fault(home, false);
    pass(seconds(15));
    EXPECT_EQ(serving(), home);
    EXPECT_TRUE(held->held());
    EXPECT_EQ(member(spare).connections, 1u);
    EXPECT_EQ(member(0).connections + member(3).connections, 0u);
  }

  std::vector<std::string> watched;
};

TEST_F(StayTest, Holder_LeavesAKilledMember_AndReturns) {
  expect_detour([&](std::size_t home, bool faulty) {
    member(home).up = !faulty;
    member(home).cut();
  });
}

TEST_F(StayTest, Holder_LeavesAFrozenMember_AndReturns) {
  expect_detour([&](std::size_t home, bool faulty) { member(home).stopped = faulty; });
}

TEST_F(StayTest, Holder_LeavesACutOffMember_AndReturns) {
  options.session_ttl = seconds(20);  // the cluster's clock runs ahead in isolate()
  expect_detour(
      [&](std::size_t home, bool faulty) { faulty ? cluster.isolate(home) : cluster.elect(0); });
}

TEST_F(StayTest, Holder_LeavesADrainingMember_AndReturns) {
  expect_detour([&](std::size_t home, bool faulty) {
    EXPECT_TRUE(perform(op::DrainMember{MemberId(home + 1), !faulty, seconds(10)}).ok());
  });
}

TEST_F(StayTest, Reader_LeavesACutOffMember) {
  const std::size_t home = serving();
  cluster.isolate(home);
  pass(seconds(11));
  EXPECT_EQ(serving(), 3 - home);
}

TEST_F(StayTest, Holder_KeepsItsMember_WhenTheLeaderIsFarAway) {
  const std::size_t home = serving();
  cluster.on(kRenew).always = Fault{.response_delay = milliseconds(700)};
  const Result<Lock> held = lock("l");
  pass(seconds(30));
  EXPECT_EQ(member(3 - home).on(kRenew).calls, 0u);
}

TEST_F(StayTest, Fleet_SpreadsEvenly_DespiteASlowAndADeadMember) {
  options.endpoints.emplace_back("member4:1");
  member(1).on(kLogin).always = Fault{.response_delay = milliseconds(100)};
  kill(3);
  std::array<int, 4> clients{};
  for (int i = 0; i < 200; ++i) {
    ++clients.at(serving());
    destroy_client();
  }
  EXPECT_NEAR(clients[1], 100, 20);
  EXPECT_EQ(clients[1] + clients[2], 200);
}

TEST_F(StayTest, Client_UsesNoOtherAddress_AfterAHintOrWhenItsOwnAreDead) {
  Error hint = make_error(ErrorCode::kNotLeader, "not the leader");
  hint.leader_hint = member(0).address;
  cluster.on(kWrite).next = {refuse(hint)};
  for (int i = 0; i < 40; ++i) ASSERT_TRUE(put("a", "1").ok());
  kill(1);
  kill(2);
  EXPECT_FALSE(put("a", "2").ok());
  EXPECT_EQ(member(0).connections + member(3).connections, 0u);
}

TEST_F(StayTest, Holder_UsesAFourthAddress_OnlyWhileItNeedsOne) {
  options.endpoints = {"member1:1", "member2:1", "member3:1", "member4:1"};
  cluster.on(kLogin).always = Fault{.response_delay = milliseconds(100)};
  const Result<Lock> held = lock("l");
  pass(seconds(15));
  std::size_t fourth = 0;
  while (fourth < 4 && member(fourth).connections > 0) ++fourth;
  ASSERT_LT(fourth, 4u);
  const std::size_t home = serving();
  for (std::size_t round = 1; round <= 2; ++round) {
    kill(home);
    pass(seconds(15));
    EXPECT_EQ(member(fourth).connections, round);
    member(home).up = true;
    pass(seconds(15));
  }
  EXPECT_TRUE(held->held());
}

TEST_F(StayTest, HolderBehindABalancer_FailsOver_WithoutANewConnection) {
  options.endpoints = {"balancer:1"};
  network().route = [this, turn = std::size_t(0)](const std::string&) mutable {
    return member(1 + turn++ % 2).address;
  };
  const Result<Lock> held = lock("l");
  pass(seconds(15));
  member(1).up = member(2).up = false;
  member(serving()).stopped = true;
  pass(seconds(20));
  EXPECT_TRUE(held->held());
}

TEST_F(StayTest, IdleHolder_PollsRarely) {
  const Result<Lock> held = lock("l");
  pass(seconds(60));
  EXPECT_LE(cluster.on(capnp::typeId<schema::Lock::AwaitParams>()).calls, 6u);
}

TEST_F(StayTest, Watch_ReturnsAfterARestart_AndMissesNothing) {
  const std::size_t home = serving();
  const auto watcher = client().watch({KeyRange::key("a")}, {}, [this](Result<WatchUpdate> update) {
    if (!update.ok()) return;
    for (const WatchEvent& each : update->events) watched.push_back("a=" + each.current.value);
  });
  for (int i = 0; i < 25; ++i) {
    pass(seconds(1));
    if (i == 2) member(home).cut();
    ASSERT_TRUE(put("a", std::to_string(i)).ok());
  }
  pass(seconds(1));
  EXPECT_EQ(watched, applied());
  EXPECT_EQ(member(home).on(kWatch).calls, 2u);
  EXPECT_EQ(member(3 - home).on(kWatch).calls, 1u);
}

TEST_F(StayTest, EndpointsOfTwoClusters_AreRefused) {
  options.endpoints = {"member2:1", "other:1"};
  network().route = [](const std::string& address) -> std::string {
    return address == "other:1" ? "member4:1" : address;
  };
  cluster.restart_alone(3);
  const auto written = put("a", "1");
  ASSERT_FALSE(written.ok());
  EXPECT_EQ(written.error().code, ErrorCode::kWrongCluster);
}

TEST(ClientOptionsTest, Environment_SetsStay_OrNamesTheVariable) {
  ::setenv("COORDCTL_STAY", "On", 1);
  EXPECT_TRUE(ClientOptions::from_environment()->stay);
  ::setenv("COORDCTL_STAY", "near", 1);
  EXPECT_EQ(ClientOptions::from_environment().error().message,
            "COORDCTL_STAY must be true or false");
  ::unsetenv("COORDCTL_STAY");
  EXPECT_FALSE(ClientOptions::from_environment()->stay);
}

}  // namespace
}  // namespace coord::scripted
