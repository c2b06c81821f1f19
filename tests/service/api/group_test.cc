// The calls of groups: waiting for an assignment, inspection, refusals and rights.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdint>
#include <string>
#include <vector>

#include "tests/service/api/secured.h"

namespace coord::service {
namespace {

class GroupCalls : public testing::Test {
 protected:
  using Awaited = capnp::Response<schema::Group::AwaitResults>;
  static constexpr const char* kName = "app/g";

  GroupCalls() {
    for (const std::uint64_t lease : {1u, 2u, 3u}) {
      EXPECT_EQ(worker_.write(commands::grant(lease, {.ttl_ms = 60'000})), "ok");
    }
  }
  ~GroupCalls() noexcept override {}

  template <class Fill>
  static commands::WriteFill change(std::uint64_t lease, Fill fill,
                                    const std::string& name = kName) {
    return [lease, fill, name](schema::Write::Builder out) {
      out.initGroup().setName(bytes(name));
      out.getGroup().setLease(lease);
      fill(out.getGroup());
    };
  }
  static commands::WriteFill join(std::uint64_t lease, std::uint32_t shards = 4,
                                  const std::string& name = kName) {
    return change(
        lease, [shards](auto out) { out.initJoin().setShards(shards); }, name);
  }
  static commands::WriteFill leave(std::uint64_t lease) {
    return change(lease, [](auto out) { out.setLeave(); });
  }
  static commands::WriteFill break_first(std::uint64_t token) {
    return change(0, [token](auto out) { out.initBreakShard().setToken(token); });
  }
  static commands::WriteFill put_guarded_by_first(std::uint64_t token) {
    return [token](schema::Write::Builder out) {
      fill_put(out, "app/k", "v");
      out.initGuard().setToken(token);
      out.getGuard().initShard().setGroup(bytes(kName));
    };
  }

  static capnp::RemotePromise<schema::Group::AwaitResults> await(TestClient& client,
                                                                 std::uint64_t lease,
                                                                 std::uint64_t version = 0) {
    auto request = client.services().getGroup().awaitRequest();
    request.setName(bytes(kName));
    request.setLease(lease);
    request.setVersion(version);
    request.setDeadlineMs(10'000);
    return request.send();
  }
  Awaited current(std::uint64_t lease) { return cluster_.wait(await(secured_.root, lease)); }
  // Waits at the follower, with the leader's version.
  capnp::RemotePromise<schema::Group::AwaitResults> await_change(std::uint64_t lease) {
    auto waiting = await(worker_, lease, current(lease).getAssignment().getVersion());
    cluster_.run(milliseconds(20));
    EXPECT_FALSE(waiting.poll(cluster_.scope()));
    return waiting;
  }
  // The wait must end long before its deadline.
  std::string woken(capnp::RemotePromise<schema::Group::AwaitResults>& waiting) {
    cluster_.run(milliseconds(200));
    return waiting.poll(cluster_.scope()) ? summary(cluster_.wait(kj::mv(waiting))) : "waiting";
  }

  static std::vector<schema::Shard::Reader> wanted(const Awaited& response) {
    std::vector<schema::Shard::Reader> shards;
    for (const auto shard : response.getAssignment().getShards()) {
      if (shard.getWanted()) shards.push_back(shard);
    }
    return shards;
  }
  static std::string summary(const Awaited& response) {
    if (response.hasFailure()) return verdict_of_call(response);
    if (!response.getAssignment().getJoined()) return "gone";
    return fmt::format("{} owned, {} wanted", response.getAssignment().getShards().size(),
                       wanted(response).size());
  }
  Ruling release_wanted(std::uint64_t lease) {
    const Awaited response = current(lease);
    const auto shards = wanted(response);
    return worker_.write(change(lease, [&shards](schema::GroupWrite::Builder out) {
      auto list = out.initRelease(list_size(shards.size()));
      for (unsigned i = 0; i < list.size(); ++i) list.setWithCaveats(i, shards[i]);
    }));
  }

  SecuredCluster secured_{3};
  TestCluster& cluster_ = secured_.cluster;
  TestMember& follower_ = cluster_.follower();
  TestClient worker_ = secured_.connect(follower_, "worker");
};

TEST_F(GroupCalls, HandOver_WakesTheOwner_AndThenTheNewcomer) {
  ASSERT_EQ(worker_.write(join(1)), "ok");
  auto owner = await_change(1);
  ASSERT_EQ(worker_.write(join(2)), "ok");
  EXPECT_EQ(woken(owner), "4 owned, 2 wanted");
  auto newcomer = await_change(2);
  ASSERT_EQ(release_wanted(1), "ok");
  EXPECT_EQ(woken(newcomer), "2 owned, 0 wanted");
}

TEST_F(GroupCalls, Wait_OutlastsTheChangesOfOthers_UntilItsDeadline) {
  ASSERT_EQ(worker_.write(join(1, 1)), "ok");
  auto waiting = await_change(1);
  ASSERT_THAT(worker_.write_all({join(2, 1), leave(2), join(1, 1, "app/other")}),
              testing::Each("ok"));
  ASSERT_EQ(woken(waiting), "waiting");
  EXPECT_EQ(summary(cluster_.wait(kj::mv(waiting))), "1 owned, 0 wanted");
}

TEST_F(GroupCalls, Wait_Ends_WhenAShardReturnsWithAnotherToken) {
  ASSERT_EQ(worker_.write(join(1, 1)), "ok");
  const std::uint64_t token = current(1).getAssignment().getShards()[0].getToken();
  EXPECT_EQ(worker_.write(put_guarded_by_first(token)), "ok");
  auto waiting = await_change(1);
  ASSERT_EQ(worker_.write(commands::skipping_delay(break_first(token))), "ok");
  EXPECT_EQ(woken(waiting), "1 owned, 0 wanted");
  EXPECT_EQ(worker_.write(put_guarded_by_first(token)), "staleToken");
}

TEST_F(GroupCalls, Wait_Ends_WhenTheSessionOfAWorkerWithoutShardsEnds) {
  ASSERT_EQ(worker_.write(join(1, 0)), "ok");
  secured_.enable();
  auto waiting = await_change(1);
  ASSERT_EQ(worker_.write(commands::revoke(1)), "ok");
  EXPECT_EQ(woken(waiting), "gone");
}

TEST_F(GroupCalls, LaggingMember_AnswersOnlyAfterItHasCaughtUp) {
  ASSERT_EQ(worker_.write(join(1)), "ok");
  follower_.lags = true;
  ASSERT_EQ(secured_.root.write(join(2)), "ok");
  auto waiting = await(worker_, 1);
  ASSERT_EQ(woken(waiting), "waiting");
  follower_.lags = false;
  EXPECT_EQ(woken(waiting), "4 owned, 2 wanted");
}

TEST_F(GroupCalls, Wait_IsRechecked_AfterASnapshot) {
  ASSERT_EQ(worker_.write(join(1)), "ok");
  auto waiting = await_change(1);
  cluster_.isolate(follower_.id());
  ASSERT_EQ(secured_.root.write(join(2)), "ok");
  follower_.install_snapshot_of(secured_.leader);
  EXPECT_EQ(woken(waiting), "4 owned, 2 wanted");
}

TEST_F(GroupCalls, Drain_EndsTheWait_ButMovesNoShard) {
  ASSERT_EQ(worker_.write(join(1)), "ok");
  auto waiting = await_change(1);
  cluster_.wait(follower_.api().drain.begin(Drain::Until::kUndone));
  EXPECT_EQ(woken(waiting), "shuttingDown");
  EXPECT_EQ(summary(current(1)), "4 owned, 0 wanted");
}

TEST_F(GroupCalls, LargestGroup_MovesWithoutFurtherRequests) {
  ASSERT_EQ(worker_.write(join(1, 4096)), "ok");
  cluster_.run(milliseconds(250));
  ASSERT_THAT(worker_.write_all({join(2, 4096), leave(1)}), testing::Each("ok"));
  EXPECT_EQ(summary(current(1)), "4096 owned, 4096 wanted");
  ASSERT_EQ(release_wanted(1), "ok");
  cluster_.run(milliseconds(250));
  EXPECT_EQ(summary(current(1)), "gone");
  EXPECT_EQ(summary(current(2)), "4096 owned, 0 wanted");
}

TEST_F(GroupCalls, Show_SaysHowLongAHandOverHasLingered) {
  ASSERT_EQ(worker_.write(join(1, 1)), "ok");
  cluster_.run(milliseconds(1000));
  ASSERT_EQ(worker_.write(leave(1)), "ok");
  cluster_.run(milliseconds(500));
  worker_.renew_all({1});
  auto request = worker_.services().getGroup().showRequest();
  request.setName(bytes(kName));
  const auto shown = cluster_.wait(request.send());
  ASSERT_EQ(shown.getInfo().getMoving(), 1u);
  EXPECT_TRUE(shown.getInfo().getWorkers()[0].getLeaving());
  EXPECT_THAT(shown.getInfo().getShards()[0].getWantedMs(),
              testing::AllOf(testing::Ge(500u), testing::Lt(1000u)));
}

TEST_F(GroupCalls, List_ContinuesAfterItsCursor) {
  std::vector<commands::WriteFill> joins = {join(1, 0, "other")};
  for (int i = 100; i < 400; ++i) joins.push_back(join(1, 0, fmt::format("app/{}", i)));
  ASSERT_THAT(worker_.write_all(joins), testing::Each("ok"));
  const auto page = [this](capnp::Data::Reader cursor) {
    auto request = worker_.services().getGroup().listRequest();
    request.setPrefix(bytes("app/"));
    request.setCursor(cursor);
    return cluster_.wait(request.send());
  };
  const auto first = page(bytes(""));
  ASSERT_TRUE(first.getMore());
  const auto second = page(first.getCursor());
  EXPECT_FALSE(second.getMore());
  EXPECT_EQ(first.getGroups().size() + second.getGroups().size(), 300u);
}

TEST_F(GroupCalls, InvalidWrites_AreRefused_EachWithItsCause) {
  const auto two_guards = [](schema::Write::Builder out) {
    put_guarded_by_first(1)(out);
    out.getGuard().initLock().setName(bytes("l"));
  };
  EXPECT_EQ(summary(current(1)), "gone");
  EXPECT_EQ(summary(current(0)), "invalidArgument");
  EXPECT_THAT(worker_.write_all({join(1, 4097), join(0), join(1, 1, ""), two_guards, break_first(1),
                                 put_guarded_by_first(1)}),
              testing::ElementsAre("invalidArgument", "invalidArgument", "emptyKey",
                                   "invalidArgument", "lockNotFound", "staleToken"));
}

TEST_F(GroupCalls, DeposedLeader_DoesNotCallTheFirstTokenStale) {
  cluster_.isolate(secured_.leader.id());
  EXPECT_THAT(secured_.root.write(put_guarded_by_first(1)),
              testing::AnyOf("noQuorum", "notLeader", "deadlineExceeded"));
}

TEST_F(GroupCalls, FullDisk_RefusesAJoin_ButLetsAWorkerLeave) {
  ASSERT_EQ(worker_.write(join(1)), "ok");
  secured_.leader.space_status.amount = SpaceStatus::Amount::kNone;
  secured_.leader.space_status.reason = "the disk is full";
  follower_.space_status = secured_.leader.space_status;
  cluster_.run(milliseconds(2500));
  EXPECT_THAT(worker_.write_all({join(2), leave(1)}), testing::ElementsAre("storageFull", "ok"));
  EXPECT_EQ(release_wanted(1), "ok");
  EXPECT_EQ(summary(current(1)), "gone");
}

TEST_F(GroupCalls, Worker_MayNotBreak_NorActForAnotherUsersLease) {
  secured_.enable();
  ASSERT_THAT(secured_.root.write_all({commands::grant(9, {.ttl_ms = 60'000}), join(9)}),
              testing::Each("ok"));
  EXPECT_THAT(worker_.write_all({leave(9), break_first(1), join(1, 4, "other")}),
              testing::Each("permissionDenied"));
  EXPECT_EQ(summary(cluster_.wait(await(worker_, 9))), "permissionDenied");
}

TEST_F(GroupCalls, Wait_IsRefused_WhenItEndsAfterARevocation) {
  secured_.enable();
  ASSERT_EQ(worker_.write(join(1)), "ok");
  auto waiting = await_change(1);
  ASSERT_EQ(secured_.root.revoke("worker", "app"), "ok");
  ASSERT_EQ(secured_.root.write(join(2)), "ok");
  EXPECT_EQ(woken(waiting), "permissionDenied");
  EXPECT_THAT(worker_.renew_all({1, 3}), testing::ElementsAre("permissionDenied", "ok"));
}

}  // namespace
}  // namespace coord::service
