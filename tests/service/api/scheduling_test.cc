// Large requests do not delay small ones. Work is counted for each turn of the loop, never timed.
#include <fmt/format.h>
#include <gtest/gtest.h>

#include <algorithm>
#include <functional>
#include <string>
#include <vector>

#include "tests/service/api/cluster.h"
#include "tests/service/state/commands.h"

namespace coord::service {
namespace {

// The parameter multiplies the size of each test.
class Scheduling : public testing::TestWithParam<unsigned> {
 protected:
  schema::Kv::Client connect(ClientPeer peer = {}) {
    auto login = entry_->api().client_capability(std::move(peer)).loginRequest().send();
    return cluster_.wait(kj::mv(login)).getServices().getKv();
  }

  void write_each(unsigned count, const std::function<commands::WriteFill(unsigned)>& make) {
    for (unsigned next = 1; next <= count;) {
      std::vector<commands::WriteFill> fills;
      while (next <= count && fills.size() < 1000) fills.push_back(make(next++));
      ASSERT_FALSE(cluster_.wait(send_writes(member_.kv(), fills)).hasFailure());
    }
  }
  void put_keys(unsigned count) {
    write_each(count, [](unsigned i) { return commands::put(fmt::format("key/{}", i), "v"); });
  }
  void put_large_value() {
    cluster_.wait(
        send_writes(member_.kv(), {commands::put("large", std::string(limits::kMiB, 'x'))}));
  }
  void grant_leases(unsigned count) {
    write_each(count, [](unsigned i) { return commands::grant(i, {.ttl_ms = 600'000}); });
  }

  static auto read(schema::Kv::Client kv, const commands::RangeFill& range) {
    auto request = kv.readRequest();
    range(request.initReads(1)[0].initRange());
    return request.send();
  }
  // Starts a read that must find that many keys.
  void start_read(schema::Kv::Client kv, const commands::RangeFill& range, unsigned keys) {
    start(read(kv, range).then([keys](auto&& answer) {
      ASSERT_FALSE(answer.hasFailure());
      EXPECT_EQ(answer.getResults()[0].getRange().getItems().size(), keys);
    }));
  }
  void start(kj::Promise<void> call) {
    calls_.push_back(call.then([this] { ++answers_; }).eagerlyEvaluate(nullptr));
  }

  struct Busiest {
    std::size_t answers = 0;
    std::size_t records = 0;
  };
  // Runs until all started calls are answered, and returns the most that one turn did.
  Busiest finish() {
    Busiest most;
    member_.tables().take_steps();
    for (int turn = 0; turn < 5000 && answers_ < calls_.size(); ++turn) {
      const std::size_t before = answers_;
      cluster_.step();
      most.answers = std::max(most.answers, answers_ - before);
      most.records = std::max(most.records, member_.tables().take_steps().reads);
    }
    EXPECT_EQ(answers_, calls_.size());
    return most;
  }

  const unsigned scale_ = GetParam();
  TestCluster cluster_{3};
  TestMember& member_ = cluster_.leader();
  TestMember* entry_ = &member_;  // where connect() connects to
  std::vector<kj::Promise<void>> calls_;
  std::size_t answers_ = 0;
};

INSTANTIATE_TEST_SUITE_P(Times, Scheduling, testing::Values(10u, 100u));

TEST_P(Scheduling, SortedRead_ScansInSlices) {
  put_keys(100 * scale_);
  auto request = member_.kv().readRequest();
  auto sorted = request.initReads(1)[0];
  commands::prefix("key/")(sorted.initRange());
  sorted.setLimit(2);
  sorted.initSelection().setSortBy(schema::Selection::Attribute::MOD_REVISION);
  sorted.getSelection().setDescending(true);
  start(request.send().then([last = 100 * scale_](auto&& answer) {
    const auto items = answer.getResults()[0].getRange().getItems();
    ASSERT_EQ(items.size(), 2u);
    EXPECT_EQ(view(items[1].getKey()), fmt::format("key/{}", last - 1));
    EXPECT_EQ(view(items[1].getValue()), "v");
  }));
  EXPECT_LE(finish().records, 3 * RequestLimits().scan_keys_per_slice);
}

TEST_P(Scheduling, SortedRead_WithALargePage_LetsOtherLargeReadsOvertake) {
  put_keys(30'000);
  put_large_value();
  auto other = connect();
  auto request = member_.kv().readRequest();
  auto sorted = request.initReads(1)[0];
  commands::prefix("key/")(sorted.initRange());
  sorted.setLimit(1000);
  sorted.initSelection().setDescending(true);
  request.initConsistency().setLocal();
  start(request.send().ignoreResult());
  cluster_.step();
  cluster_.wait(read(other, commands::single("large")));
  cluster_.step();
  EXPECT_EQ(answers_, 0u);
  finish();
}

TEST_P(Scheduling, FleetReadsALargeValue_OneAnswerATurn_AndASmallReadOvertakes) {
  put_large_value();
  for (unsigned i = 0; i < 4 * scale_; ++i) start_read(connect(), commands::single("large"), 1);
  start_read(member_.kv(), commands::single("large"), 1);
  auto listing = member_.lock().listRequest().send();
  EXPECT_FALSE(cluster_.wait(read(member_.kv(), commands::single("small"))).hasFailure());
  EXPECT_FALSE(cluster_.wait(kj::mv(listing)).hasFailure());
  EXPECT_LE(answers_, 5u);
  EXPECT_EQ(finish().answers, 1u);
}

TEST_P(Scheduling, FleetListsAPrefix_SharesOneBudget) {
  put_keys(3000);
  for (unsigned i = 0; i < scale_; ++i) start_read(connect(), commands::prefix("key/"), 3000);
  EXPECT_LE(finish().records, 7000u);
}

TEST_P(Scheduling, ClientThatDoesNotRead_GetsNoMoreAnswers_AndDelaysNobody) {
  put_large_value();
  auto taken = kj::newPromiseAndFulfiller<void>();
  auto forked = taken.promise.fork();
  auto slow = connect({.backlog = [&] { return kj::Maybe(forked.addBranch()); }});
  for (unsigned i = 0; i < scale_; ++i) start_read(slow, commands::single("large"), 1);
  cluster_.run(milliseconds(200));
  EXPECT_FALSE(cluster_.wait(read(connect(), commands::single("large"))).hasFailure());
  EXPECT_EQ(answers_, 0u);
  taken.fulfiller->fulfill();
  finish();
}

TEST_P(Scheduling, ReadThatIsQueuedUntilItsDeadline_IsRefusedAsOverloaded) {
  auto slow = connect({.backlog = [] { return kj::Maybe(kj::Promise<void>(kj::NEVER_DONE)); }});
  auto first = read(slow, commands::single("a"));
  auto second = read(slow, commands::single("a"));
  for (auto* call : {&first, &second}) {
    EXPECT_EQ(cluster_.wait(kj::mv(*call)).getFailure().getCode(),
              static_cast<int>(ErrorCode::kOverloaded));
  }
}

TEST_P(Scheduling, CancelledReads_FreeTheirPlaces) {
  put_large_value();
  for (unsigned i = 0; i < scale_; ++i) start_read(connect(), commands::single("large"), 1);
  while (answers_ == 0) cluster_.step();
  calls_.clear();
  const Instant before = cluster_.now();
  EXPECT_FALSE(cluster_.wait(read(connect(), commands::single("large"))).hasFailure());
  EXPECT_LE(cluster_.now() - before, milliseconds(10));
}

TEST_P(Scheduling, ExpensiveWrites_AreAppliedOneATurn_AndOnlyOtherConnectionsOvertake) {
  put_keys(5000);
  const auto count =
      commands::txn({.then = {commands::op_get(commands::prefix("key/"), {.count_only = true}),
                              commands::op_increment("counted", 1)}});
  const auto counted = [](schema::Kv::Client kv) {
    return send_writes(kv, {commands::txn({.then = {commands::op_increment("counted", 0)}})})
        .then([](auto&& answer) {
          return answer.getResults()[0].getTxn().getResults()[0].getIncrement();
        });
  };
  for (TestMember* entry : {&member_, &cluster_.follower()}) {
    entry_ = entry;
    cluster_.wait(send_writes(member_.kv(), {commands::put("counted", "0")}));
    auto busy = connect();
    start(send_writes(busy, std::vector(scale_, count)).ignoreResult());
    start(counted(busy).then([&](std::int64_t before) { EXPECT_GE(before, scale_); }));
    for (int i = 0; i < 5; ++i) start(send_writes(connect(), {count}).ignoreResult());
    EXPECT_LE(cluster_.wait(counted(connect())), 1);
    EXPECT_LE(finish().records, 9000u);
  }
}

TEST_P(Scheduling, ExpensiveWriteThatWasSlow_IsFollowedByAPause) {
  put_keys(200 * scale_);
  const auto count =
      commands::txn({.then = {commands::op_get(commands::prefix("key/"), {.count_only = true})}});
  member_.log().held = true;
  start(send_writes(connect(), {count, count}).ignoreResult());
  cluster_.run(milliseconds(150));
  member_.log().held = false;
  cluster_.run(milliseconds(150));
  EXPECT_EQ(answers_, 0u);
  cluster_.run(milliseconds(100));
  EXPECT_EQ(answers_, 1u);
}

TEST_P(Scheduling, ManyWritesOfMediumCost_AreSpreadOverTurns) {
  put_keys(900);
  const auto count =
      commands::txn({.then = {commands::op_get(commands::prefix("key/"), {.count_only = true})}});
  for (unsigned i = 0; i < scale_; ++i) start(send_writes(connect(), {count}).ignoreResult());
  EXPECT_LE(finish().records, 9000u);
}

TEST_P(Scheduling, LastPageOfLeases_DoesNotReadTheEarlierOnes) {
  grant_leases(100 * scale_);
  auto request = member_.lease().listRequest();
  request.setAfter(100 * scale_ - 10);
  start(request.send().then([](auto&& answer) { EXPECT_EQ(answer.getLeases().size(), 10u); }));
  EXPECT_LE(finish().records, 100u);
}

TEST_P(Scheduling, LeaderOfAnElection_IsFoundWithoutReadingTheQueue) {
  grant_leases(100 * scale_);
  write_each(100 * scale_,
             [](unsigned i) { return commands::acquire(commands::election("e"), i); });
  auto request = member_.lock().showRequest();
  request.initLock().setName(bytes("e"));
  request.getLock().setElection(true);
  request.setHoldersOnly(true);
  start(request.send().then(
      [](auto&& answer) { EXPECT_EQ(answer.getInfo().getHolders().size(), 1u); }));
  EXPECT_LE(finish().records, 20u);
}

TEST_P(Scheduling, PageOfLocks_CostsTheSame_HoweverManyTheirLeaseHolds) {
  grant_leases(1);
  write_each(30 * scale_,
             [](unsigned i) { return commands::acquire(commands::lock(std::to_string(i)), 1); });
  start(member_.lock().listRequest().send().then(
      [](auto&& answer) { EXPECT_EQ(answer.getLocks().size(), 256u); }));
  EXPECT_LE(finish().records, 2000u);
}

TEST_P(Scheduling, SessionAmongManyLeases_IsFoundInSlices) {
  grant_leases(100 * scale_);
  cluster_.wait(send_writes(member_.kv(), {commands::grant(1'000'000, {.session = true})}));
  auto request = member_.lease().listRequest();
  request.setSessionsOnly(true);
  start(request.send().then([](auto&& answer) { EXPECT_EQ(answer.getLeases().size(), 1u); }));
  EXPECT_LE(finish().records, 4000u);
}

}  // namespace
}  // namespace coord::service
