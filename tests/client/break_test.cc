// Letting go after a break or a kill: never under running work, and promptly after its end.
#include <map>
#include <stop_token>

#include "tests/client/simulated_client.h"

namespace coord::scripted {
namespace {

enum class Blow { kBreak, kKill };

class LetGoTest : public SimulatedClientTest, public ::testing::WithParamInterface<Blow> {
 protected:
  LetGoTest() { options.session_ttl = seconds(60); }
  void TearDown() override {
    shards.clear();
    end_client();
  }

  void strike(const auto& hold) {
    const Guard guard = hold.guard();
    const Status struck =
        GetParam() == Blow::kKill
            ? perform(op::LeaseRevoke{hold.session().id(), {}, op::LeaseRevoke::Ending::kKill})
        : guard.shard ? perform(op::BreakShard{guard.lock.name, *guard.shard, guard.token, {}})
                      : perform(op::BreakLock{guard.lock, guard.token, {}});
    ASSERT_TRUE(struck.ok()) << struck.error().message;
    ASSERT_TRUE(pass_until([&] { return !hold.held(); }, seconds(1)));
  }
  bool is_awaited(const std::string& name, bool election = false) {
    const auto lock = cluster.state().lock({.election = election, .name = name});
    return lock.has_value() && !lock->delayed.empty();
  }
  bool passes_on(const std::string& name, bool election = false) {
    return pass_until([&] { return !is_awaited(name, election); }, milliseconds(200));
  }
  void join(JoinOptions terms) {
    const auto start = [this](Shard shard) {
      const std::uint32_t number = shard.number();
      shards.emplace(number, std::move(shard));
    };
    const std::size_t count = terms.shards;
    client().async_join("g", "", start, std::move(terms), [](const Status&) {});
    ASSERT_TRUE(pass_until([&] { return shards.size() == count; }));
  }
  GroupInfo::Slot slot(std::uint32_t number) {
    return perform(op::ShowGroup{"g", {}}).value().shards.at(number);
  }

  std::map<std::uint32_t, Shard> shards;
  std::optional<Status> answer;
};

TEST_P(LetGoTest, HoldsOfOneSession_EachPassOn_WhenTheirOwnWorkHasEnded) {
  Lock released = lock("released").value();
  Lock destroyed = lock("destroyed").value();
  Leadership leadership = perform(op::Campaign{"e", "", {}}).value();
  JobAttempt attempt = perform(op::CallJob{"j", {.id = "1"}}).value().value();
  strike(released);
  if (GetParam() == Blow::kBreak) {
    strike(destroyed);
    strike(leadership);
    strike(attempt);
  }
  pass(seconds(30));
  ASSERT_TRUE(is_awaited("released"));
  released.async_release(into(answer));
  EXPECT_EQ(wait(answer).error().code, ErrorCode::kLockNotHeld);
  EXPECT_FALSE(is_awaited("released"));

  ASSERT_TRUE(is_awaited("destroyed"));
  destroyed = Lock();
  EXPECT_TRUE(passes_on("destroyed"));

  ASSERT_TRUE(is_awaited("j"));
  answer.reset();
  attempt.async_finish({}, into(answer));
  EXPECT_EQ(wait(answer).error().code, ErrorCode::kLockNotHeld);
  EXPECT_FALSE(is_awaited("j"));
  EXPECT_FALSE(perform(op::ShowJob{"j", 1, {}})->runs.at(0).done());

  ASSERT_TRUE(is_awaited("e", true));
  leadership = Leadership();
  EXPECT_TRUE(passes_on("e", true));
}

TEST_P(LetGoTest, NextHolderOfTheSameClient_Waits_AndKeepsItsLock) {
  Lock old = lock("l").value();
  strike(old);
  std::optional<Result<Lock>> next;
  client().async_lock("l", {}, into(next));
  pass(seconds(30));
  ASSERT_FALSE(next.has_value());
  old = Lock();
  ASSERT_TRUE(pass_until([&] { return next.has_value(); }, milliseconds(200)));
  pass(seconds(90));
  EXPECT_TRUE((*next)->held());
}

TEST_P(LetGoTest, LettingGo_OutlastsAnOutage) {
  Lock old = lock("l").value();
  const Lock kept = lock("kept").value();  // so that no revocation lets go instead
  strike(old);
  cluster.on(kWrite).always = refuse(ErrorCode::kNoQuorum);
  old = Lock();
  pass(seconds(12));
  cluster.on(kWrite).always.reset();
  EXPECT_TRUE(passes_on("l"));
}

TEST_P(LetGoTest, Delay_FollowsTheLettingGo) {
  Lock old = lock("l", {.delay = seconds(20)}).value();
  strike(old);
  old = Lock();
  EXPECT_EQ(lock("l", {.wait = seconds(19)}).error().code, ErrorCode::kLockBusy);
  EXPECT_TRUE(lock("l", {.wait = seconds(3)}).ok());
}

TEST_P(LetGoTest, ClosedClient_LetsGo_OnlyOfWorkThatHasEnded) {
  const auto in_own_session = [this](const char* name) {
    return lock(name, {.session = perform(op::OpenSession{{.ttl = seconds(60)}}).value()}).value();
  };
  const Lock running = in_own_session("running");
  Lock ended = in_own_session("ended");
  strike(running);
  strike(ended);
  ended = Lock();  // its release is not sent yet
  destroy_client();
  pass(seconds(1));
  EXPECT_TRUE(is_awaited("running"));
  EXPECT_FALSE(is_awaited("ended"));
}

TEST_P(LetGoTest, ExtraSession_IsNotClosedAsIdle_UnderBrokenWork) {
  const Lock first = lock("l", {.permits = 2}).value();
  const Lock second = lock("l", {.permits = 2}).value();
  pass(seconds(70));
  strike(second);
  pass(seconds(50));
  EXPECT_TRUE(is_awaited("l"));
}

TEST_P(LetGoTest, SessionThatIsLostLater_IsNotRevoked_UnderBrokenWork) {
  const Lock old = lock("l").value();
  pass(seconds(1));
  cluster.on(kRenew).always = refuse(ErrorCode::kPermissionDenied);
  strike(old);
  pass(seconds(55));
  EXPECT_TRUE(is_awaited("l"));
}

TEST_P(LetGoTest, Shards_EachPassOn_WhenTheirOwnWorkHasEnded) {
  join({.shards = 2});
  const LockToken before = shards.at(1).token();
  strike(shards.at(0));
  if (GetParam() == Blow::kBreak) strike(shards.at(1));
  pass(seconds(30));
  ASSERT_TRUE(slot(0).stopping);
  shards.erase(0);
  pass(milliseconds(200));
  EXPECT_FALSE(slot(0).stopping);
  ASSERT_TRUE(slot(1).stopping);
  shards.erase(1);
  ASSERT_TRUE(pass_until([&] { return shards.size() == 2; }, seconds(1)));
  EXPECT_GT(shards.at(1).token(), before);
}

TEST_P(LetGoTest, ShardWithADelay_WaitsOnlyForThat) {
  join({.shards = 1, .delay = seconds(20)});
  strike(shards.at(0));
  shards.clear();
  EXPECT_FALSE(pass_until([&] { return !shards.empty(); }, seconds(19)));
  EXPECT_TRUE(pass_until([&] { return !shards.empty(); }, seconds(3)));
}

INSTANTIATE_TEST_SUITE_P(After, LetGoTest, ::testing::Values(Blow::kBreak, Blow::kKill),
                         [](const auto& blow) {
                           return blow.param == Blow::kBreak ? "Break" : "Kill";
                         });

}  // namespace
}  // namespace coord::scripted
