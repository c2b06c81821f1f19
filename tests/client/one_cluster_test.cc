// Endpoints in different clusters: members started without --initial-cluster, or restarted on an
// empty disk.
#include <gmock/gmock.h>

#include <algorithm>
#include <array>

#include "tests/client/simulated_client.h"

namespace coord::scripted {
namespace {

using ::testing::HasSubstr;

class OneClusterTest : public SimulatedClientTest {
 protected:
  std::size_t writes() { return cluster.on(kWrite).calls; }
  void delay_logins(std::size_t index, int ms) {
    member(index).on(kLogin).always = Fault{.request_delay = milliseconds(ms)};
  }
  void expect_refused(const Error& error) {
    EXPECT_EQ(error.code, ErrorCode::kWrongCluster) << error.message;
    EXPECT_EQ(error.outcome, Outcome::kNotApplied);
  }
};

TEST_F(OneClusterTest, Operations_Fail_WhenEndpointsAreInDifferentClusters) {
  for (std::size_t i = 0; i < 3; ++i) cluster.restart_alone(i);
  // Repeat, so that different endpoints are tried first.
  for (int i = 0; i < 10; ++i) {
    destroy_client();
    const auto stored = put("a", "1");
    ASSERT_FALSE(stored.ok());
    expect_refused(stored.error());
    EXPECT_THAT(stored.error().message, HasSubstr("belongs to another cluster than member"));
    EXPECT_THAT(stored.error().message, HasSubstr("was --initial-cluster forgotten?"));
  }
  destroy_client();
  expect_refused(lock("l", {.wait = milliseconds(0)}).error());
  destroy_client();
  expect_refused(perform(op::Get{"a", {}}).error());
  expect_refused(perform(op::Campaign{"e", "me", {}}).error());
  expect_refused(perform(op::LeaseList{false, {}}).error());
  std::optional<Result<WatchUpdate>> update;
  auto watcher = client().watch(KeyRange::all());
  watcher.async_next(into(update));
  expect_refused(wait(update).error());
  EXPECT_EQ(writes(), 0u);
}

TEST_F(OneClusterTest, ClusterOfTwoOfThreeEndpoints_IsUsed_InAnyResponseOrder) {
  cluster.configure({1, 2});
  cluster.restart_alone(2);
  std::array delays = {0, 100, 200};
  do {
    destroy_client();
    for (std::size_t m = 0; m < 3; ++m) delay_logins(m, delays.at(m));
    const auto stored = put("a", "1");
    ASSERT_TRUE(stored.ok()) << stored.error().message;
  } while (std::ranges::next_permutation(delays).found);
  EXPECT_EQ(member(2).on(kWrite).calls, 0u);
}

TEST_F(OneClusterTest, Writes_Fail_WhenTwoEndpointsDisagree_AndTheThirdIsSilent) {
  cluster.configure({1, 2});
  cluster.restart_alone(2);
  member(1).stopped = true;
  for (int i = 0; i < 10; ++i) {
    destroy_client();
    expect_refused(put("a", "1").error());
  }
  EXPECT_EQ(writes(), 0u);
}

TEST_F(OneClusterTest, EndpointThatAnswersLate_IsWaitedFor) {
  for (std::size_t i = 0; i < 3; ++i) cluster.restart_alone(i);
  delay_logins(1, 300);
  delay_logins(2, 400);
  expect_refused(put("a", "1").error());
  EXPECT_EQ(writes(), 0u);
}

TEST_F(OneClusterTest, EndpointThatWasDown_IsNoticed_WhenItIsBack) {
  for (std::size_t i = 0; i < 3; ++i) cluster.restart_alone(i);
  member(1).up = false;
  member(2).stopped = true;
  auto held = lock("l");
  ASSERT_TRUE(held.ok()) << held.error().message;
  member(1).up = true;
  pass(seconds(11));
  expect_refused(put("a", "1").error());
  EXPECT_FALSE(held->held());
  EXPECT_EQ(member(1).on(kWrite).calls, 0u);
}

TEST_F(OneClusterTest, FirstRequest_IsNotDelayed_ByADownOrSilentMember) {
  member(1).up = false;
  member(2).stopped = true;
  for (int i = 0; i < 5; ++i) {
    destroy_client();
    const Instant begin = now();
    ASSERT_TRUE(put("a", "1").ok());
    EXPECT_EQ(now(), begin);
  }
  // The silent endpoint is an alias, so the client cannot match it to a member.
  member(1).up = true;
  member(2).address = "alias:1";
  options.endpoints = {"member1:1", "member2:1", "alias:1"};
  cluster.configure({1, 2});
  destroy_client();
  const Instant begin = now();
  ASSERT_TRUE(put("a", "1").ok());
  EXPECT_LE(now() - begin, milliseconds(50));
}

TEST_F(OneClusterTest, MemberRestartedAlone_IsIgnored_InAnyResponseOrder) {
  cluster.restart_alone(2);
  for (int i = 0; i < 10; ++i) {
    destroy_client();
    // The restarted member responds first or last.
    for (std::size_t m = 0; m < 2; ++m) delay_logins(m, i % 2 * 40);
    delay_logins(2, 40 - i % 2 * 40);
    const auto stored = put("a", "1");
    ASSERT_TRUE(stored.ok()) << stored.error().message;
    pass(seconds(11));
    EXPECT_TRUE(put("a", "2").ok());
  }
  EXPECT_EQ(member(2).on(kWrite).calls, 0u);
}

TEST_F(OneClusterTest, MemberOfAnEarlierCluster_IsIgnored_InAnyResponseOrder) {
  cluster.make_foreign(2);
  for (int i = 0; i < 10; ++i) {
    destroy_client();
    for (std::size_t m = 0; m < 2; ++m) delay_logins(m, i % 2 * 40);
    delay_logins(2, 40 - i % 2 * 40);
    const auto stored = put("a", "1");
    ASSERT_TRUE(stored.ok()) << stored.error().message;
  }
  EXPECT_EQ(member(2).on(kWrite).calls, 0u);
}

TEST_F(OneClusterTest, RunningClient_NeverSwitchesClusters) {
  ASSERT_TRUE(put("a", "1").ok());
  pass(seconds(60));
  const std::size_t before = writes();
  cluster.restart_alone(2);
  EXPECT_TRUE(put("a", "2").ok());
  EXPECT_EQ(member(2).on(kWrite).calls, 0u);
  cluster.restart_alone(0);
  cluster.restart_alone(1);
  const auto stored = put("a", "3");
  ASSERT_FALSE(stored.ok());
  EXPECT_EQ(stored.error().code, ErrorCode::kWrongCluster) << stored.error().message;
  EXPECT_EQ(writes(), before + 1);
}

TEST_F(OneClusterTest, RunningClient_Continues_WhenAMinorityOfEndpointsIsForeign) {
  cluster.configure({1, 2});
  cluster.restart_alone(2);
  member(2).up = false;
  ASSERT_TRUE(put("a", "1").ok());
  member(2).up = true;
  pass(seconds(30));
  EXPECT_TRUE(put("a", "2").ok());
  EXPECT_EQ(member(2).on(kWrite).calls, 0u);
}

TEST_F(OneClusterTest, RefusedClient_Works_OnceTheMembersAreOneCluster) {
  for (std::size_t i = 0; i < 3; ++i) cluster.restart_alone(i);
  expect_refused(lock("l").error());
  expect_refused(put("a", "1").error());
  for (std::size_t i = 0; i < 3; ++i) cluster.rejoin(i);
  pass(seconds(11));
  const auto stored = put("a", "1");
  EXPECT_TRUE(stored.ok()) << stored.error().message;
  const auto held = lock("l");
  EXPECT_TRUE(held.ok()) << held.error().message;
}

// The only endpoint is a name for all three members. Its connections arrive at the first one.
class OneNameTest : public OneClusterTest {
 protected:
  OneNameTest() {
    options.endpoints = {"all:1"};
    network().addresses["all:1"] = "member1:1,member2:1,member3:1";
    network().route = [](const std::string& to) { return to == "all:1" ? "member1:1" : to; };
  }
  Duration time_of_first_write() {
    destroy_client();
    const Instant begin = now();
    const auto stored = put("a", "1");
    EXPECT_TRUE(stored.ok()) << stored.error().message;
    return now() - begin;
  }
};

TEST_F(OneNameTest, AddressesOfTwoClusters_AreRefused_UntilTheyAreOne) {
  cluster.restart_alone(2);
  const Error error = lock("l").error();
  expect_refused(error);
  EXPECT_THAT(error.message, HasSubstr("member3:1"));
  pass(seconds(30));
  expect_refused(put("a", "1").error());
  EXPECT_EQ(writes(), 0u);
  cluster.rejoin(2);
  pass(seconds(11));
  EXPECT_TRUE(put("a", "1").ok());
}

TEST_F(OneNameTest, AddressThatAnswersLate_IsWaitedFor) {
  network().addresses["all:1"] = "member1:1,member3:1";
  cluster.restart_alone(2);
  delay_logins(2, 400);
  expect_refused(put("a", "1").error());
  EXPECT_EQ(writes(), 0u);
}

TEST_F(OneNameTest, Client_StaysRefused_IfTheNameDropsItsCluster) {
  cluster.restart_alone(2);
  expect_refused(put("a", "1").error());
  network().addresses["all:1"] = "member3:1";
  pass(seconds(30));
  expect_refused(put("a", "1").error());
}

TEST_F(OneNameTest, DownSilentAndUnjoinedAddresses_CostLittleTime) {
  EXPECT_EQ(time_of_first_write(), Duration(0));
  member(2).stopped = true;
  EXPECT_LE(time_of_first_write(), milliseconds(50));
  member(2).stopped = false;
  member(2).up = false;
  EXPECT_EQ(time_of_first_write(), Duration(0));
  member(2).up = true;
  member(2).on(kLogin).always = Fault{.edit_response = [](Reader, Builder response) {
    response.as<schema::Coord::LoginResults>().getHeader().setClusterId(0);
  }};
  EXPECT_EQ(time_of_first_write(), Duration(0));
}

TEST_F(OneNameTest, AddressThatDropsPackets_IsWaitedForLikeADistantOne) {
  network().addresses["all:1"] = "member1:1," + std::string(PipeNetwork::kBlackHole);
  EXPECT_EQ(time_of_first_write(), milliseconds(500));
  options.timeout = milliseconds(400);
  EXPECT_EQ(time_of_first_write(), milliseconds(200));
  network().addresses["all:1"] += ",member2:1";
  EXPECT_EQ(time_of_first_write(), milliseconds(50));
}

TEST_F(OneNameTest, NameOfManyAddresses_CountsOnceForTheMajority) {
  options.endpoints = {"all:1", "member3:1"};
  network().addresses["all:1"] = "member1:1,member2:1";
  cluster.configure({1, 2});
  cluster.restart_alone(2);
  member(2).up = false;
  ASSERT_TRUE(put("a", "1").ok());
  member(2).up = true;
  pass(seconds(30));
  expect_refused(put("a", "2").error());
}

enum class Down { kRefusing, kSilent, kSilentAndConnected };
enum class Wait { kLock, kCampaign, kJob, kJoin, kView, kWatch, kObserver };

// One wait of a client, whose cluster is replaced at two of its three addresses.
class RestoreTest : public OneClusterTest,
                    public ::testing::WithParamInterface<std::tuple<Wait, Down>> {
 protected:
  // A session that expires during the wait, or one that would outlast it.
  RestoreTest() {
    options.session_ttl = seconds(std::get<Down>(GetParam()) == Down::kSilent ? 10 : 120);
  }
  void TearDown() override { end_client(); }

  void start_waiting() {
    const auto end = [this](const auto& result) {
      ended = result.ok() ? Status() : Status(result.error());
    };
    switch (std::get<Wait>(GetParam())) {
      case Wait::kLock:
        held_ = lock("l").value();
        return client().async_lock("l", {}, end);
      case Wait::kCampaign:
        leadership_ = perform(op::Campaign{"e", "a", {}}).value();
        return client().async_campaign("e", "b", {}, end);
      case Wait::kJob:
        attempt_ = perform(op::CallJob{"j", {.id = "1"}}).value();
        return client().async_attempt("j", {.id = "1"}, end);
      case Wait::kJoin:
        return client().async_join("g", "a", nullptr, {.shards = 0}, end);
      case Wait::kView:
        view_ = perform(op::OpenView{"v/", {}}).value();
        return follow(view_);
      case Wait::kWatch:
        watcher_ = client().watch(KeyRange::all());
        return follow(watcher_);
      case Wait::kObserver:
        observer_ = client().observe("e");
        return follow(observer_);
    }
  }
  void take_down(std::size_t index) {
    const Down down = std::get<Down>(GetParam());
    member(index).up = down != Down::kRefusing;
    member(index).stopped = member(index).mute = down != Down::kRefusing;
    if (down != Down::kSilentAndConnected) member(index).cut();
  }

  std::optional<Status> ended;

 private:
  template <class Source>
  void follow(Source& source) {
    source.async_next([this, &source](const auto& update) {
      if (update.ok()) return follow(source);
      ended = update.error();
    });
  }

  Lock held_;
  Leadership leadership_;
  std::optional<JobAttempt> attempt_;
  View view_;
  Watcher watcher_;
  ElectionObserver observer_;
};

TEST_P(RestoreTest, Wait_Ends_ThoughOneEndpointStaysDown) {
  start_waiting();
  pass(seconds(7));
  take_down(0);
  cluster.restart_alone(1);
  cluster.restart_alone(2);
  const Instant restored = now();
  pass(seconds(25));
  ASSERT_FALSE(ended.has_value()) << "the old cluster may still return";
  ASSERT_TRUE(pass_until([&] { return ended.has_value(); }, seconds(300)));
  EXPECT_EQ(ended->error().code, ErrorCode::kWrongCluster) << ended->error().message;
  // A silent connection must first be noticed.
  EXPECT_LE((now() - restored) / seconds(1), 40);
}

TEST_P(RestoreTest, Wait_Continues_WhenItsClusterReturnsBesideAForeignAddress) {
  start_waiting();
  pass(seconds(7));
  cluster.restart_alone(2);
  for (int outage = 0; outage < 2; ++outage) {
    for (const std::size_t index : {0u, 1u}) take_down(index);
    pass(seconds(20));
    for (const std::size_t index : {0u, 1u}) {
      member(index).up = true;
      member(index).stopped = member(index).mute = false;
      member(index).cut();
    }
    pass(seconds(12));
  }
  // A waiter gets its turn if the holder's session has expired meanwhile.
  EXPECT_TRUE(!ended.has_value() || ended->ok()) << ended->error().message;
}

TEST_F(OneClusterTest, LongLock_OutlastsALongOutage_BesideOneForeignAddress) {
  options.session_ttl = seconds(180);
  const Lock held = lock("l").value();
  cluster.restart_alone(2);
  for (const std::size_t index : {0u, 1u}) {
    member(index).up = false;
    member(index).cut();
  }
  pass(seconds(45));
  for (const std::size_t index : {0u, 1u}) member(index).up = true;
  pass(seconds(200));
  EXPECT_TRUE(held.held());
}

INSTANTIATE_TEST_SUITE_P(Each, RestoreTest,
                         ::testing::Combine(::testing::Values(Wait::kLock, Wait::kCampaign,
                                                              Wait::kJob, Wait::kJoin, Wait::kView,
                                                              Wait::kWatch, Wait::kObserver),
                                            ::testing::Values(Down::kRefusing, Down::kSilent,
                                                              Down::kSilentAndConnected)));

TEST_F(OneClusterTest, InvalidEndpoints_FailImmediately) {
  const Instant begin = now();
  options.endpoints = {};
  EXPECT_THAT(put("a", "1").error().message, HasSubstr("no endpoint is given"));
  destroy_client();
  options.endpoints = {"10.0.0.1"};
  EXPECT_THAT(put("a", "1").error().message, HasSubstr("write 10.0.0.1:4701"));
  EXPECT_THAT(lock("l").error().message, HasSubstr("write 10.0.0.1:4701"));
  EXPECT_EQ(now(), begin);
  destroy_client();
  // One valid endpoint is enough.
  options.endpoints = {"10.0.0.1", "member1:1"};
  EXPECT_TRUE(put("a", "1").ok());
}

}  // namespace
}  // namespace coord::scripted
