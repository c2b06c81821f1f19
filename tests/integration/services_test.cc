// lead(), join() and view() with their threads, against a real member.
#include <gtest/gtest.h>
#include <malloc.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <filesystem>
#include <future>
#include <memory>
#include <stdexcept>
#include <string>
#include <thread>
#include <vector>

#include "coord/client.h"
#include "tests/support/cluster.h"

namespace coord::test {
namespace {

class LongRunning : public ::testing::Test {
 protected:
  void serve() {
    cluster_.start_all();
    cluster_.wait_until_serving();
  }
  static std::ptrdiff_t entries(const char* folder) {
    return std::distance(std::filesystem::directory_iterator(folder), {});
  }

  // A release must not start this delay, which outlasts the test.
  static constexpr milliseconds kDelay{600'000};
  Cluster cluster_{{.members = 1}};
  ClientOptions options_{
      .endpoints = cluster_.endpoint_list(), .timeout = seconds(30), .session_ttl = seconds(60)};
};

TEST_F(LongRunning, Loops_StartedWithoutACluster_LiveThroughTenOutages_WithoutGrowth) {
  options_.timeout = options_.session_ttl = seconds(1);
  Client client(options_);
  // For three shards and the leadership: the token of the last guarded write.
  std::array<std::atomic<std::uint64_t>, 4> tokens{};
  std::atomic<int> running = 0;
  const auto work = [&](const auto& grant, std::size_t place) {
    ++running;
    Status status;
    while (status.ok() && !grant.stop_token().stop_requested()) {
      const auto put = client.put("beat", "", {.guard = grant.guard()});
      if (put.ok()) tokens[place] = grant.token().value();
      if (!put.ok()) status = put.error();
      std::this_thread::sleep_for(milliseconds(50));  // paces the writes; no check depends on it
    }
    --running;
    return status;
  };
  const std::jthread leader([&](const std::stop_token& stop) {
    const Status status =
        client.lead("e", "", [&](Leadership& held) { return work(held, 3); }, {.stop = stop});
    EXPECT_TRUE(status.ok()) << status.error().message;
  });
  const std::jthread worker([&](const std::stop_token& stop) {
    const Status status =
        client.join("g", "", [&](Shard& shard) { return work(shard, shard.number()); },
                    {.shards = 3, .stop = stop});
    EXPECT_TRUE(status.ok()) << status.error().message;
  });
  constexpr milliseconds kOutage{1'200};
  const auto opened = std::make_shared<std::promise<Result<View>>>();
  client.async_view("round", {},
                    [opened](Result<View> view) { opened->set_value(std::move(view)); });

  View view;
  std::ptrdiff_t threads = 0;
  std::ptrdiff_t files = 0;
  std::size_t bytes = 0;
  Revision last;
  for (int round = 0; round <= 10; ++round) {
    std::this_thread::sleep_for(kOutage);  // the outage must outlast the TTL on the real clock
    ASSERT_TRUE(eventually([&] { return running == 0 && !view.current(); })) << round;
    std::uint64_t newest = 0;
    for (const auto& token : tokens) newest = std::max(newest, token.load());
    serve();
    if (round == 0) view = opened->get_future().get().value();
    ASSERT_TRUE(eventually([&] {
      const auto put = client.put("round", std::to_string(round));
      if (put.ok()) last = put->revision;
      return put.ok();
    }));
    if (round == 5) {
      ASSERT_TRUE(client.compact(last, seconds(30)).ok());
    }
    ASSERT_TRUE(eventually([&] {
      return std::ranges::all_of(tokens, [&](const auto& token) { return token > newest; }) &&
             view.current() && view.snapshot()->revision() >= last;
    })) << round;
    EXPECT_EQ(view.snapshot()->find("round")->value, std::to_string(round));
    if (round == 1) {
      threads = entries("/proc/self/task");
      files = entries("/proc/self/fd");
      bytes = ::mallinfo2().uordblks;
    }
    if (round < 10) cluster_.kill_all();
  }
  // A leak would add nine. The margin is for a loss or a reconnect during the first count.
  EXPECT_TRUE(eventually([&] { return entries("/proc/self/task") <= threads + 3; }));
  EXPECT_TRUE(eventually([&] { return entries("/proc/self/fd") <= files + 3; }));
  EXPECT_TRUE(eventually([&] { return ::mallinfo2().uordblks <= bytes + 512 * 1024; }));
}

TEST_F(LongRunning, Lead_RunsAgainAfterAnOutageOrABreak_AndEndsWithItsWork) {
  serve();
  Client client(options_);
  std::vector<LockToken> tokens;
  const auto work = [&](Leadership& held) -> Status {
    tokens.push_back(held.token());
    if (tokens.size() == 1) return make_error(ErrorCode::kNoQuorum, "an outage");
    if (tokens.size() > 2) return {};
    EXPECT_TRUE(client.lock_break({"e", true}, held.token()).ok());
    return client.put("k", "", {.guard = held.guard()}).error();
  };
  EXPECT_TRUE(client.lead("e", "", work).ok());
  ASSERT_EQ(tokens.size(), 3u);
  EXPECT_EQ(tokens[0], tokens[1]);
  EXPECT_LT(tokens[1], tokens[2]);
  EXPECT_EQ(client.leader("e").error().code, ErrorCode::kNoLeaderElected);
}

TEST_F(LongRunning, TemporaryErrorThatPersists_ReachesTheHandler_OrIsLogged) {
  serve();
  Client client(options_);
  const auto work = [](auto&) -> Status { return make_error(ErrorCode::kCompacted, "too old"); };
  std::atomic<int> of_shard = 0;
  std::atomic<int> of_leader = 0;
  ::testing::internal::CaptureStderr();
  const std::jthread plain([&](const std::stop_token& stop) {
    EXPECT_TRUE(client.join("plain", "", work, {.shards = 1, .stop = stop}).ok());
  });
  const std::jthread worker([&](const std::stop_token& stop) {
    const auto count = [&](const Shard&, const Error&) { ++of_shard; };
    EXPECT_TRUE(client.join("g", "", work, {.shards = 1, .stop = stop, .on_error = count}).ok());
  });
  const std::jthread leader([&](const std::stop_token& stop) {
    const auto count = [&](const Error&) { ++of_leader; };
    EXPECT_TRUE(client.lead("e", "", work, {.stop = stop, .on_error = count}).ok());
  });
  // No handler may be called in the first 10 s, which the loops measure on the real clock.
  std::this_thread::sleep_for(seconds(7));  // an absence has no event to wait for
  EXPECT_EQ(of_shard + of_leader, 0);
  EXPECT_TRUE(eventually([&] { return of_shard >= 4 && of_leader > 0; }));
  EXPECT_EQ(::testing::internal::GetCapturedStderr(),
            "coord: the work for \"plain\" keeps failing, and runs again: too old\n");
  EXPECT_EQ(client.group_show("g")->shards.at(0).reason, "too old");
  EXPECT_EQ(client.group_show("plain")->failing, 0u);
}

TEST_F(LongRunning, FailureOfALeader_ReachesTheCaller_AndFreesTheElection) {
  serve();
  Client client(options_);
  const auto throwing = [](Leadership&) -> Status { throw std::range_error("mine"); };
  EXPECT_THROW((void)client.lead("e", "", throwing, {.delay = kDelay}), std::range_error);
  EXPECT_TRUE(client.campaign("e", "", {.wait = milliseconds(0)}).ok());
  const auto with_foreign_guard = [&](Leadership&) -> Status {
    return client.put("k", "", {.guard = Guard{{"other"}, LockToken(1)}}).error();
  };
  EXPECT_EQ(client.lead("e", "", with_foreign_guard).error().code, ErrorCode::kStaleToken);
  for (const auto code : {ErrorCode::kInternal, ErrorCode::kUnsupported, ErrorCode::kCancelled}) {
    int runs = 0;
    const auto failing_once = [&](Leadership&) {
      return ++runs == 1 ? Status(make_error(code, "mine")) : Status();
    };
    EXPECT_FALSE(client.lead("e", "", failing_once).ok()) << to_string(code);
  }
  EXPECT_EQ(client.lead("", "", throwing).error().code, ErrorCode::kEmptyKey);
}

TEST_F(LongRunning, FailureOfOneShard_StopsTheOthers_ReachesTheCaller_AndFreesAll) {
  serve();
  Client client(options_);
  std::atomic<int> others = 0;
  const auto work = [&](Shard& shard) -> Status {
    if (shard.number() == 0) {
      EXPECT_TRUE(eventually([&] { return others == 2; }));
      throw std::range_error("mine");
    }
    ++others;
    EXPECT_TRUE(eventually([&] { return shard.stop_token().stop_requested(); }));
    EXPECT_TRUE(client.put("checkpoint", "", {.guard = shard.guard()}).ok());
    --others;
    return make_error(ErrorCode::kIo, "a later failure");
  };
  const JoinOptions terms{.shards = 3, .delay = kDelay};
  EXPECT_THROW((void)client.join("g", "", work, terms), std::range_error);
  EXPECT_EQ(others, 0);
  EXPECT_EQ(client.group_show("g").error().code, ErrorCode::kLockNotFound);
  const auto failing = [](Shard&) -> Status { return make_error(ErrorCode::kIo, "mine"); };
  EXPECT_EQ(client.join("g", "", failing, terms).error().message, "mine");
}

}  // namespace
}  // namespace coord::test
