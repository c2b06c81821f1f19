// Watches in a partitioned cluster.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <deque>
#include <optional>
#include <string>
#include <vector>

#include "tests/service/api/cluster.h"

namespace coord::service {
namespace {

struct Seen {
  std::vector<std::string> values;
  std::vector<std::uint64_t> progress;
  std::optional<ErrorCode> failure;
  std::optional<ErrorCode> refused;
};

class Sink final : public schema::WatchSink::Server {
 public:
  explicit Sink(Seen& seen) : seen_(seen) {}
  kj::Promise<void> deliver(DeliverContext call) override {
    const auto batch = call.getParams().getBatch();
    if (batch.isFailure()) seen_.failure = ErrorCode(batch.getFailure().getCode());
    if (batch.isProgress()) seen_.progress.push_back(batch.getProgress());
    if (batch.isEvents()) {
      for (const auto event : batch.getEvents()) {
        const auto value = event.getCurrent().getValue();
        seen_.values.emplace_back(reinterpret_cast<const char*>(value.begin()), value.size());
      }
    }
    return kj::READY_NOW;
  }
  kj::Promise<void> done(DoneContext) override { return kj::READY_NOW; }

 private:
  Seen& seen_;
};

class WatchInACluster : public testing::Test {
 protected:
  // Waits until the watch has started or was rejected.
  kj::Maybe<schema::WatchHandle::Client> watch(TestMember& at, Seen& seen) {
    auto request = at.watch().watchRequest();
    auto range = request.initRequest().initRanges(1)[0];
    range.setBegin(bytes("config"));
    range.setSingle();
    request.getRequest().setProgressMs(100);
    request.setSink(kj::heap<Sink>(seen));
    auto answer = cluster.wait(request.send());
    if (answer.hasFailure()) {
      seen.refused = ErrorCode(answer.getFailure().getCode());
      return nullptr;
    }
    return answer.getHandle();
  }
  void put(TestMember& at, std::string_view value) {
    EXPECT_FALSE(cluster.wait(send_writes(at.kv(), {commands::put("config", std::string(value))}))
                     .hasFailure());
  }
  // Partitions one member while all have watches. That member's watches must fail, and it must
  // reject new ones until the partition heals.
  template <class Part>
  void lose(TestMember& lost, Part&& part) {
    std::vector<Seen> seen(3);
    std::deque<kj::Maybe<schema::WatchHandle::Client>> handles;
    for (std::size_t i = 0; i < 3; ++i) handles.push_back(watch(cluster.member(i + 1), seen[i]));
    put(cluster.leader(), "before");
    cluster.run(milliseconds(300));
    Seen& inside = seen[lost.id().value() - 1];
    EXPECT_THAT(inside.values, testing::ElementsAre("before"));

    part();
    const Revision confirmed = lost.state().revision();
    cluster.run(seconds(4));
    EXPECT_EQ(inside.failure, ErrorCode::kNoQuorum);
    ASSERT_FALSE(inside.progress.empty());
    EXPECT_LE(inside.progress.back(), confirmed.value());
    Seen late;
    EXPECT_TRUE(watch(lost, late) == nullptr);
    EXPECT_EQ(late.refused, ErrorCode::kNoQuorum);

    TestMember& other = cluster.member(lost.id().value() % 3 + 1);
    Seen& outside = seen[other.id().value() - 1];
    put(other, "after");
    cluster.run(milliseconds(200));
    EXPECT_FALSE(outside.failure);
    EXPECT_THAT(outside.values, testing::ElementsAre("before", "after"));

    cluster.heal();
    cluster.run(seconds(4));
    Seen healed;
    auto handle = watch(lost, healed);
    EXPECT_FALSE(healed.refused);
    put(other, "healed");
    cluster.run(milliseconds(200));
    EXPECT_THAT(healed.values, testing::ElementsAre("healed"));
  }

  TestCluster cluster{3};
};

TEST_F(WatchInACluster, IsolatedFollower_FailsAndRejectsWatches) {
  TestMember& follower = cluster.follower();
  lose(follower, [&] { cluster.isolate(follower.id()); });
}

TEST_F(WatchInACluster, IsolatedLeader_FailsAndRejectsWatches) {
  TestMember& leader = cluster.leader();
  lose(leader, [&] { cluster.isolate(leader.id()); });
}

// The follower still receives the leader's messages.
TEST_F(WatchInACluster, FollowerThatCannotSend_FailsAndRejectsWatches) {
  TestMember& follower = cluster.follower();
  lose(follower, [&] { cluster.mute(follower.id()); });
}

}  // namespace
}  // namespace coord::service
