#include "service/api/direct_calls.h"

#include <gtest/gtest.h>

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "tests/service/api/secured.h"

namespace coord::service {
namespace {

class DirectCallsTest : public testing::Test {
 protected:
  // One connection, with a get and a put. Sending them does not run the loop.
  struct User {
    void get(const std::string& key, std::uint32_t deadline_ms = 0) {
      commands::single(key)(read.params().initReads(1)[0].initRange());
      read.params().setDeadlineMs(deadline_ms);
      reading = calls->send(read);
    }
    void put(const std::string& key) {
      fill_put(write.params().initWrites(1)[0], key, "new");
      writing = calls->send(write);
    }
    std::string_view value() const {
      return view(read.results().getResults()[0].getRange().getItems()[0].getValue());
    }

    std::shared_ptr<DirectCalls> calls;
    DirectRead read{0};
    DirectWrite write{0};
    kj::Promise<void> reading = nullptr;
    kj::Promise<void> writing = nullptr;
  };

  DirectCallsTest() {
    secured.enable();
    for (const char* key : {"app/a", "secret"})
      EXPECT_EQ(secured.root.write(commands::put(key, "old")), "ok");
  }
  ~DirectCallsTest() noexcept override {}

  std::unique_ptr<User> log_in(TestMember& member, const std::string& name) {
    auto user = std::make_unique<User>();
    TestClient client(cluster, member, {.address = "client:1", .direct = &user->calls});
    EXPECT_EQ(name.empty() ? client.log_in() : client.log_in(TestClient::password(name)), "ok");
    cluster.run(milliseconds(200));  // every member applies the token
    return user;
  }

  template <class Call>
  Ruling finish(kj::Promise<void>& sent, const Call& call) {
    cluster.wait(kj::mv(sent));
    if (call.results().hasFailure()) return verdict_of(call.results().getFailure());
    const auto result = call.results().getResults()[0];
    return result.isFailure() ? verdict_of(result.getFailure()) : "ok";
  }
  Ruling finish_get(User& user) { return finish(user.reading, user.read); }

  SecuredCluster secured{3};
  TestCluster& cluster = secured.cluster;
};

TEST_F(DirectCallsTest, UsersInOneTurn_KeepTheirOwnRightsAndAuthors) {
  const struct {
    const char* user;
    const char* key;
    const char* verdict;
  } rows[] = {{"root", "secret", "ok"},
              {"worker", "secret", "permissionDenied"},
              {"guest", "app/a", "permissionDenied"},
              {"worker", "app/a", "ok"},
              {"", "app/a", "unauthenticated"}};
  for (TestMember* member : {&secured.leader, &cluster.follower()}) {
    std::vector<std::unique_ptr<User>> users;
    for (const auto& row : rows) users.push_back(log_in(*member, row.user));
    const Revision before = secured.leader.state().revision();
    for (std::size_t i = 0; i < users.size(); ++i) {
      users[i]->get(rows[i].key);
      users[i]->put(rows[i].key);
    }
    for (std::size_t i = 0; i < users.size(); ++i) {
      EXPECT_EQ(finish_get(*users[i]), rows[i].verdict) << i;
      EXPECT_EQ(finish(users[i]->writing, users[i]->write), rows[i].verdict) << i;
    }
    const State& state = secured.leader.state();
    EXPECT_EQ(state.revision().value(), before.value() + 2);
    EXPECT_EQ(state.history({.key = "secret"})->items.front().author, "root");
    EXPECT_EQ(state.history({.key = "app/a"})->items.front().author, "worker");
  }
}

TEST_F(DirectCallsTest, Renewal_NeedsTheRightToItsLease_AlsoWhenForwarded) {
  ASSERT_EQ(secured.root.write(commands::grant(7, {.ttl_ms = 60'000})), "ok");
  for (TestMember* member : {&secured.leader, &cluster.follower()}) {
    const auto renew_as = [&](const std::string& name) {
      const auto user = log_in(*member, name);
      DirectRenew call(0);
      call.params().initIds(1).set(0, 7);
      auto sent = user->calls->send(call);
      return finish(sent, call);
    };
    EXPECT_EQ(renew_as("root"), "ok");
    EXPECT_EQ(renew_as("guest"), "permissionDenied");
    EXPECT_EQ(renew_as(""), "unauthenticated");
  }
}

TEST_F(DirectCallsTest, ReadsOfOneBarrier_KeepTheirOwnDeadlines_AndSurviveACancelledOne) {
  TestMember& member = cluster.follower();
  auto cancelled = log_in(member, "worker");
  const auto hasty = log_in(member, "worker");
  const auto patient = log_in(member, "worker");
  member.lags = true;
  ASSERT_EQ(secured.root.write(commands::put("app/a", "new")), "ok");
  cancelled->get("app/a");
  hasty->get("app/a", 20);
  patient->get("app/a");
  const std::size_t waiting = member.api().barrier.waiting();
  cancelled = nullptr;
  EXPECT_EQ(member.api().barrier.waiting(), waiting - 1);
  EXPECT_EQ(finish_get(*hasty), "noQuorum");
  member.lags = false;
  ASSERT_EQ(finish_get(*patient), "ok");
  EXPECT_EQ(patient->value(), "new");
}

TEST_F(DirectCallsTest, Read_DoesNotShareABarrier_ThatBeganBeforeItArrived) {
  TestMember& member = cluster.follower();
  const auto early = log_in(member, "worker");
  const auto late = log_in(member, "worker");
  early->get("app/a");
  member.node().pump(cluster.now());
  late->get("app/a", 50);
  cluster.exchange();  // delivers only the first request to the leader
  cluster.mute(member.id());
  EXPECT_EQ(finish_get(*early), "ok");
  EXPECT_EQ(finish_get(*late), "noQuorum");
}

}  // namespace
}  // namespace coord::service
