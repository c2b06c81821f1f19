// Small requests that cost much: by their results, by a cold disk, or by the lists that they
// announce.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <vector>

#include "tests/service/api/cluster.h"
#include "tests/service/state/commands.h"

namespace coord::service {
namespace {

class HeavyRequests : public testing::Test {
 protected:
  using Writes = std::vector<commands::WriteFill>;

  HeavyRequests() { write(leader_, {commands::put("large", large_)}); }

  capnp::Response<schema::Kv::WriteResults> write(TestMember& at, const Writes& writes) {
    return cluster_.wait(send_writes(at.kv(), writes));
  }
  schema::Kv::Client connect(TestMember& at, ClientPeer peer = {}) {
    auto login = at.api().client_capability(std::move(peer)).loginRequest().send();
    return cluster_.wait(kj::mv(login)).getServices().getKv();
  }
  static commands::WriteFill failing_swap() { return commands::cas_absent("large", "mine"); }
  static std::string_view met(schema::WriteResult::Reader result) {
    return view(result.getCompareAndSwap().getCurrent().getValue());
  }
  static ErrorCode code(schema::Failure::Reader failure) { return decode(failure).code; }

  // Stores values of which the follower's next `count` reads take 2 ms each.
  void put_cold(unsigned count, const std::function<std::string(unsigned)>& key) {
    Writes puts;
    for (unsigned i = 0; i < count; ++i)
      puts.push_back(commands::put(key(i), std::string(600, 'c')));
    write(leader_, puts);
    cluster_.run(milliseconds(10));
    follower_.tables().on_get = [this, count](Table table, std::string_view) mutable {
      if (table != Table::kValues || count == 0) return;
      --count;
      cluster_.suspended += milliseconds(2);
    };
  }
  void put_cold_keys() {
    put_cold(kColdValues, [](unsigned i) { return fmt::format("cold/{}", i); });
  }
  // Waits for the call, and checks that the disk blocked no turn for long.
  auto wait_in_short_turns(auto call) {
    Duration longest{0};
    for (int turn = 0, done = 0; turn < 5000 && !done; ++turn) {
      const Duration before = cluster_.suspended;
      cluster_.step();
      done = call.poll(cluster_.scope());
      longest = std::max(longest, cluster_.suspended - before);
    }
    EXPECT_GE(cluster_.suspended, kColdValues * milliseconds(2));
    EXPECT_LE(longest, milliseconds(10));
    return call.wait(cluster_.scope());
  }

  static constexpr unsigned kColdValues = 100;
  const std::string large_ = std::string(limits::kMiB, 'x');
  TestCluster cluster_{3};
  TestMember& leader_ = cluster_.leader();
  TestMember& follower_ = cluster_.follower();
};

TEST_F(HeavyRequests, LargeResult_IsOmitted_OnlyForACallWithATag) {
  for (const std::uint64_t tag : {0, 7}) {
    auto request = leader_.forward().writeRequest();
    failing_swap()(request.initWrites(1)[0]);
    request.setTag(tag);
    EXPECT_EQ(cluster_.wait(request.send()).totalSize().wordCount < 100, tag != 0);
  }
}

TEST_F(HeavyRequests, Follower_PutsItsOwnResultsInPlace_AmongRefusedAndSmallOnes) {
  const std::string second(100'000, 'y');
  const auto answer = write(
      follower_, {commands::put("", "refused"), failing_swap(), commands::put("large", second),
                  commands::put("", "refused"), failing_swap()});
  EXPECT_FALSE(answer.hasLogged());
  const auto results = answer.getResults();
  ASSERT_EQ(results.size(), 5u);
  EXPECT_EQ(code(results[0].getFailure()), ErrorCode::kEmptyKey);
  EXPECT_TRUE(met(results[1]) == large_);
  EXPECT_TRUE(results[2].isPut());
  EXPECT_EQ(code(results[3].getFailure()), ErrorCode::kEmptyKey);
  EXPECT_TRUE(met(results[4]) == second);
  EXPECT_EQ(results[4].getRevision(), results[2].getRevision());
}

TEST_F(HeavyRequests, FollowerThatCannotApply_LacksOnlyLargeResults) {
  follower_.lags = true;
  EXPECT_FALSE(write(follower_,
                     {commands::put("k", std::string(20'000, 'v')), commands::cas_absent("k", "")})
                   .hasFailure());
  const auto answer = cluster_.wait(send_writes(follower_.kv(), {failing_swap()}, 200));
  ASSERT_TRUE(answer.hasFailure());
  EXPECT_EQ(decode(answer.getFailure()).outcome, Outcome::kUnknown);
}

TEST_F(HeavyRequests, ManyLargeResults_AreBuiltOneATurn_AndOtherWritesOvertake) {
  for (TestMember* at : {&leader_, &follower_}) {
    auto busy = send_writes(connect(*at), Writes(40, failing_swap()));
    EXPECT_FALSE(write(*at, {commands::put("small", "")}).hasFailure());
    ASSERT_FALSE(busy.poll(cluster_.scope()));
    while (!busy.poll(cluster_.scope())) {
      leader_.tables().take_steps();
      cluster_.step();
      EXPECT_LE(leader_.tables().take_steps().value_bytes_read, large_.size());
    }
    const auto answer = busy.wait(cluster_.scope());
    EXPECT_TRUE(met(answer.getResults()[14]) == large_);
    EXPECT_EQ(code(answer.getResults()[39].getFailure()), ErrorCode::kRequestTooLarge);
  }
}

TEST_F(HeavyRequests, LargeResult_WaitsForMemory_ButASmallOneDoesNot) {
  auto kv = connect(leader_, {.room = [] { return kj::Maybe(kj::Promise<void>(kj::NEVER_DONE)); }});
  EXPECT_FALSE(cluster_.wait(send_writes(kv, {commands::cas_absent("small", "")})).hasFailure());
  EXPECT_EQ(code(cluster_.wait(send_writes(kv, {failing_swap()}, 100)).getFailure()),
            ErrorCode::kOverloaded);
}

TEST_F(HeavyRequests, LargeWrites_WaitOutsideTheLog_AndKeepTheOrderOfTheirConnection) {
  follower_.api().scheduler.window().fix_size(WriteWindow::kBytesMin);
  auto busy = connect(follower_);
  leader_.lags = true;
  std::vector<capnp::RemotePromise<schema::Kv::WriteResults>> sent;
  sent.reserve(30);
  for (int i = 0; i < 30; ++i)
    sent.push_back(send_writes(busy, {commands::put("k", i % 2 ? "" : large_)}));
  cluster_.run(milliseconds(100));
  EXPECT_LE(leader_.applier().pending(), 3u);
  auto quiet = send_writes(follower_.kv(), {commands::put("quiet", "")});
  cluster_.run(milliseconds(10));
  leader_.lags = false;
  std::vector<std::uint64_t> revisions;
  revisions.reserve(sent.size());
  for (auto& call : sent)
    revisions.push_back(cluster_.wait(kj::mv(call)).getResults()[0].getRevision());
  EXPECT_TRUE(std::ranges::is_sorted(revisions));
  EXPECT_LT(cluster_.wait(kj::mv(quiet)).getResults()[0].getRevision(), revisions[2]);
}

TEST_F(HeavyRequests, CutOffLeader_ReportsNoQuorum_ThoughItsWindowWasFull) {
  leader_.api().scheduler.window().fix_size(WriteWindow::kBytesMin);
  cluster_.isolate(leader_.id());
  auto pending = send_writes(connect(leader_), {commands::put("k", large_)}, 60'000);
  cluster_.run(seconds(5));
  EXPECT_EQ(code(write(leader_, {commands::put("k", large_)}).getFailure()), ErrorCode::kNoQuorum);
}

TEST_F(HeavyRequests, MillionsOfEmptyOperations_AreNotForwarded) {
  const auto announce = [](schema::Write::Builder write) {
    capnp::AnyStruct::Builder nested = write.initTxn().initThen(1)[0].initTxn();
    nested.getPointerSection()[1].initAsListOfAnyStruct(0, 0, 2'000'000);
  };
  const std::size_t before = cluster_.forwarded_requests;
  EXPECT_EQ(code(write(follower_, {announce}).getFailure()), ErrorCode::kTooManyOperations);
  auto empty_writes = follower_.kv().writeRequest();
  capnp::AnyStruct::Builder params = schema::Kv::WriteParams::Builder(empty_writes);
  params.getPointerSection()[0].initAsListOfAnyStruct(0, 0, limits::kCallOperationsMax);
  EXPECT_EQ(code(cluster_.wait(empty_writes.send()).getFailure()), ErrorCode::kTooManyOperations);
  EXPECT_EQ(cluster_.forwarded_requests, before);
}

TEST_F(HeavyRequests, ColdRange_IsReadInShortTurns) {
  put_cold_keys();
  auto request = follower_.kv().readRequest();
  commands::prefix("cold/")(request.initReads(1)[0].initRange());
  EXPECT_EQ(wait_in_short_turns(request.send()).getResults()[0].getRange().getItems().size(),
            kColdValues);
}

TEST_F(HeavyRequests, ColdHistory_IsReadInShortTurns_AndStillFillsItsPage) {
  put_cold(kColdValues + 1, [](unsigned) { return "cold"; });
  auto request = follower_.kv().historyRequest();
  request.setKey(to_data("cold"));
  request.setLimit(kColdValues);
  const auto page = wait_in_short_turns(request.send());
  ASSERT_EQ(page.getVersions().size(), kColdValues);
  EXPECT_EQ(page.getVersions()[kColdValues - 1].getVersion(), 2u);
  EXPECT_GT(page.getCursor().size(), 0u);
}

TEST_F(HeavyRequests, ColdTransaction_IsFetchedInShortTurns_BeforeItIsApplied) {
  put_cold_keys();
  const auto list = commands::txn({.then = {commands::op_get(commands::prefix("cold/"))}});
  const auto answer = wait_in_short_turns(send_writes(follower_.kv(), {list}));
  EXPECT_EQ(answer.getResults()[0].getTxn().getResults()[0].getGet().getItems().size(),
            kColdValues);
}

}  // namespace
}  // namespace coord::service
