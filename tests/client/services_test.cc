// Workers and views on the I/O thread. tests/integration/services_test.cc covers their threads.
#include <list>
#include <map>
#include <stop_token>

#include "tests/client/simulated_client.h"

namespace coord::scripted {
namespace {

class ServicesTest : public SimulatedClientTest {
 protected:
  // Its work ends only when a test says so.
  struct Worker {
    std::size_t stopping() const {
      return static_cast<std::size_t>(std::ranges::count_if(shards, is_stopping));
    }
    void end_stopped_work() { std::erase_if(shards, is_stopping); }
    static bool is_stopping(const std::pair<const std::uint32_t, Shard>& each) {
      return each.second.stop_token().stop_requested();
    }

    std::stop_source leave;
    std::optional<Status> ended;
    std::map<std::uint32_t, Shard> shards;
    std::size_t starts = 0;
  };

  ServicesTest() { options.session_ttl = seconds(3); }
  // The last Shard keeps the engine alive, whose end completes the joins.
  void TearDown() override {
    destroy_client();
    for (Worker& worker : workers_) worker.shards.clear();
  }

  Worker& join(std::string value, JoinOptions terms) {
    Worker& worker = workers_.emplace_back();
    terms.stop = worker.leave.get_token();
    const auto start = [&worker](Shard shard) {
      ++worker.starts;
      const std::uint32_t number = shard.number();
      EXPECT_TRUE(worker.shards.emplace(number, std::move(shard)).second) << "two runs at once";
    };
    const auto work = terms.shards == 0 ? std::function<void(Shard)>() : start;
    client().async_join("g", std::move(value), work, std::move(terms), into(worker.ended));
    return worker;
  }
  bool comes_to_run(const Worker& worker, std::size_t count) {
    return pass_until([&] { return worker.shards.size() == count; });
  }
  GroupInfo shown() { return perform(op::ShowGroup{"g", {}}).value(); }
  void set_reachable(bool reachable) {
    for (std::size_t i = 0; i < 3; ++i) member(i).up = reachable;
    if (!reachable) cluster.cut_all();
  }
  // The next update, as "KEY=VALUE " and "-KEY ".
  std::string next_of(View& view) {
    std::optional<Result<ViewUpdate>> answer;
    view.async_next(into(answer));
    const Result<ViewUpdate> update = wait(answer);
    if (!update.ok()) return std::string(to_string(update.error().code));
    std::string text = update->current ? "" : "cut off";
    for (const auto& [deleted, item, previous] : update->events) {
      text += deleted ? "-" + item.key + " " : item.key + "=" + item.value + " ";
    }
    return text;
  }

 private:
  std::list<Worker> workers_;
};

TEST(ShardOf, IsCrc32ModuloTheCount) {
  EXPECT_EQ(shard_of("123456789", UINT32_MAX), 0xCBF43926u);
  EXPECT_EQ(shard_of("\xff", 4093), 0xFF000000u % 4093);
}

TEST_F(ServicesTest, Shard_MovesOnlyAfterItsWorkHasEnded_WhileTheOthersRun) {
  Worker& a = join("a", {.shards = 4});
  ASSERT_TRUE(comes_to_run(a, 4));
  Worker& b = join("b", {.shards = 4});
  pass(seconds(10));
  ASSERT_EQ(a.stopping(), 2u);
  EXPECT_EQ(b.starts, 0u);
  const Guard wanted = std::ranges::find_if(a.shards, Worker::is_stopping)->second.guard();
  EXPECT_TRUE(put("checkpoint", "", {.guard = wanted}).ok());

  cluster.on(kWrite).next = {kDropBefore, kApplyThenDrop};
  a.end_stopped_work();
  ASSERT_TRUE(comes_to_run(b, 2));
  EXPECT_GT(b.shards.at(*wanted.shard).token(), wanted.token);
  EXPECT_EQ(put("checkpoint", "", {.guard = wanted}).error().code, ErrorCode::kStaleToken);
  EXPECT_EQ(a.starts, 4u);
  EXPECT_EQ(a.stopping(), 0u);
}

TEST_F(ServicesTest, LeavingWorker_ReleasesEachShardAsItsWorkEnds_WithoutTheDelay) {
  Worker& a = join("a", {.shards = 2, .delay = seconds(600)});
  ASSERT_TRUE(comes_to_run(a, 2));
  a.leave.request_stop();
  Worker& b = join("b", {.shards = 2});
  a.shards.erase(0);
  ASSERT_TRUE(comes_to_run(b, 1));
  pass(seconds(10));
  EXPECT_FALSE(a.ended.has_value());
  EXPECT_TRUE(a.shards.at(1).held());
  a.end_stopped_work();
  EXPECT_TRUE(wait(a.ended).ok());
  EXPECT_TRUE(comes_to_run(b, 2));
}

TEST_F(ServicesTest, ShardWhoseWorkEndedEarly_StaysUntilItIsWantedBack) {
  Worker& a = join("a", {.shards = 2});
  ASSERT_TRUE(comes_to_run(a, 2));
  a.shards.clear();
  pass(seconds(5));
  EXPECT_TRUE(comes_to_run(join("b", {.shards = 2}), 1));
  EXPECT_EQ(a.starts, 2u);
}

TEST_F(ServicesTest, BrokenShard_IsLostAlone_AndStartsAgainAfterItsOldWork) {
  Worker& a = join("a", {.shards = 2});
  ASSERT_TRUE(comes_to_run(a, 2));
  const LockToken token = a.shards.at(1).token();
  ASSERT_TRUE(perform(op::BreakShard{"g", 1, token, {}}).ok());
  pass(milliseconds(200));
  EXPECT_FALSE(a.shards.at(1).held());
  EXPECT_EQ(a.stopping(), 1u);
  a.end_stopped_work();
  ASSERT_TRUE(comes_to_run(a, 2));
  EXPECT_GT(a.shards.at(1).token(), token);
}

TEST_F(ServicesTest, FailingShard_IsMarkedOncePerFailure_PausesEverLonger_AndRecovers) {
  Worker& a = join("a", {.shards = 2});
  ASSERT_TRUE(comes_to_run(a, 2));
  const std::string reason = std::string(255, 'x') + "ä";
  milliseconds pause = a.shards.at(1).report_failure(reason);
  EXPECT_LE(pause, milliseconds(250));
  ASSERT_TRUE(pass_until([&] { return shown().failing == 1; }));
  EXPECT_EQ(shown().shards.at(1).reason, std::string(255, 'x'));
  const std::size_t writes = cluster.on(kWrite).calls;
  for (int i = 0; i < 9; ++i) {
    pass(pause);
    pause = a.shards.at(1).report_failure(reason);
  }
  EXPECT_TRUE(pause > seconds(20) && pause <= seconds(30)) << pause.count();
  pass(pause + seconds(9));
  EXPECT_EQ(cluster.on(kWrite).calls, writes + 9);
  pass(seconds(2));
  EXPECT_EQ(shown().failing, 0u);
  EXPECT_LE(a.shards.at(1).report_failure(""), milliseconds(250));
}

TEST_F(ServicesTest, GrantBehindHungWork_IsMarked_IfFailuresAreHandled) {
  Worker& a = join("a", {.shards = 2, .on_error = [](const Shard&, const Error&) {}});
  ASSERT_TRUE(comes_to_run(a, 2));
  ASSERT_TRUE(perform(op::BreakShard{"g", 1, a.shards.at(1).token(), {.skip_delay = true}}).ok());
  pass(seconds(11));
  EXPECT_EQ(shown().shards.at(1).trouble, ShardTrouble::kHung);
  EXPECT_EQ(a.stopping(), 1u);
  a.end_stopped_work();
  ASSERT_TRUE(comes_to_run(a, 2));
  EXPECT_TRUE(pass_until([&] { return shown().hung == 0; }));
}

TEST_F(ServicesTest, GrantBehindHungWork_OtherwiseMakesTheWorkerLeave_UntilThatEnds) {
  Worker& a = join("a", {.shards = 1});
  ASSERT_TRUE(comes_to_run(a, 1));
  ASSERT_TRUE(perform(op::BreakShard{"g", 0, a.shards.at(0).token(), {.skip_delay = true}}).ok());
  pass(seconds(1));
  Worker& b = join("b", {.shards = 1});
  pass(seconds(10));
  EXPECT_EQ(b.starts, 1u);
  a.end_stopped_work();
  EXPECT_TRUE(pass_until([&] { return shown().worker_count == 2; }));
}

TEST_F(ServicesTest, LargeGroup_IsShownWhole) {
  ASSERT_TRUE(comes_to_run(join("a", {.shards = 1025, .worker_id = "pod"}), 1025));
  const GroupInfo group = shown();
  EXPECT_EQ(group.workers.size(), 1u);
  EXPECT_EQ(std::ranges::count(group.shards, "pod", &GroupInfo::Slot::worker_id), 1025);
}

TEST_F(ServicesTest, Worker_ReportsTheOutageThatItOutlasts) {
  set_reachable(false);
  auto errors = std::make_shared<int>();
  Worker& a = join("a", {.shards = 1, .on_retry = [errors](const Error&) { ++*errors; }});
  pass(seconds(20));
  EXPECT_GT(*errors, 0);
  set_reachable(true);
  EXPECT_TRUE(comes_to_run(a, 1));
}

TEST_F(ServicesTest, WorkWithoutShards_IsRefused) {
  std::optional<Status> ended;
  client().async_join(
      "g", "a", [](Shard) {}, {}, into(ended));
  pass(seconds(1));
  destroy_client();
  ASSERT_TRUE(ended.has_value());
  EXPECT_EQ(ended->error().code, ErrorCode::kInvalidArgument);
}

TEST_F(ServicesTest, Worker_Ends_WhenOnlyAnotherClusterResponds_BesideADeadAddress) {
  Worker& a = join("a", {.shards = 0});
  pass(seconds(5));
  member(2).up = false;
  cluster.restart_alone(0);
  cluster.restart_alone(1);
  cluster.cut_all();
  pass(seconds(20));
  EXPECT_FALSE(a.ended.has_value());
  pass(seconds(30));
  ASSERT_TRUE(a.ended.has_value());
  EXPECT_EQ(a.ended->error().code, ErrorCode::kWrongCluster);
}

TEST_F(ServicesTest, CutOffWorker_StopsBeforeItsLeaseEnds_AndJoinsAgainAfterItsWork) {
  Worker& a = join("a", {.shards = 2});
  ASSERT_TRUE(comes_to_run(a, 2));
  const LeaseId first = a.shards.at(0).session().id();
  set_reachable(false);
  ASSERT_TRUE(pass_until([&] { return a.stopping() == 2; }));
  EXPECT_TRUE(cluster.state().lease(first).has_value());
  set_reachable(true);
  pass(seconds(10));
  EXPECT_TRUE(sessions().empty());
  a.end_stopped_work();
  ASSERT_TRUE(comes_to_run(a, 2));
  EXPECT_NE(a.shards.at(0).session().id(), first);
}

TEST_F(ServicesTest, DestroyedClient_StopsTheWork_AndLeavesTheSessionToExpire) {
  Worker& a = join("a", {.shards = 1});
  ASSERT_TRUE(comes_to_run(a, 1));
  destroy_client();
  pass(seconds(1));
  EXPECT_EQ(a.stopping(), 1u);
  EXPECT_EQ(sessions().size(), 1u);
  EXPECT_EQ(wait(a.ended).error().code, ErrorCode::kCancelled);
}

TEST_F(ServicesTest, DestroyedClient_DoesNotResign_WhileTheLeadersWorkRuns) {
  const Result<Leadership> leadership = perform(op::Campaign{"e", "a", {}});
  ASSERT_TRUE(leadership.ok());
  destroy_client();
  pass(seconds(1));
  EXPECT_TRUE(leadership->stop_token().stop_requested());
  EXPECT_EQ(sessions().size(), 1u);
}

TEST_F(ServicesTest, Join_EndsWithAnErrorThatWaitingCannotMend) {
  Worker& a = join("a", {.shards = 2});
  ASSERT_TRUE(comes_to_run(a, 2));
  EXPECT_EQ(wait(join("b", {.shards = 3}).ended).error().code, ErrorCode::kLockModeMismatch);
  EXPECT_EQ(sessions().size(), 1u);
  cluster.on(kRenew).always = refuse(ErrorCode::kPermissionDenied);
  ASSERT_TRUE(pass_until([&] { return a.stopping() == 2; }));
  a.end_stopped_work();
  EXPECT_EQ(wait(a.ended).error().code, ErrorCode::kPermissionDenied);
}

TEST_F(ServicesTest, WaitForTheCluster_EndsAtItsStopOrLimit) {
  set_reachable(false);
  Worker& a = join("a", {.shards = 2});
  EXPECT_EQ(perform(op::OpenView{"", {.wait = seconds(12)}}).error().code,
            ErrorCode::kDeadlineExceeded);
  EXPECT_FALSE(a.ended.has_value());
  a.leave.request_stop();
  EXPECT_TRUE(pass_until([&] { return a.ended && a.ended->ok(); }, milliseconds(10)));
  EXPECT_EQ(perform(op::OpenView{"", {.stop = a.leave.get_token()}}).error().code,
            ErrorCode::kCancelled);
}

TEST_F(ServicesTest, Group_RoutesAKeyToTheOwnerOfItsShard) {
  const Group group = perform(op::OpenGroup{"g", {}}).value();
  EXPECT_EQ(group.owner_of("k").error().code, ErrorCode::kLockNotFound);
  Worker& a = join("a", {.shards = 12});
  ASSERT_TRUE(comes_to_run(a, 12));
  Worker& b = join("b", {.shards = 12});
  pass(seconds(1));
  a.end_stopped_work();
  pass(seconds(1));
  EXPECT_EQ(group.workers()->size(), 2u);
  for (int key = 0; key < 50; ++key) {
    const ShardOwner owner = group.owner_of(std::to_string(key)).value();
    const Shard& shard = (owner.value == "a" ? a : b).shards.at(shard_of(std::to_string(key), 12));
    EXPECT_EQ(owner.token, shard.token());
    EXPECT_EQ(owner.session, shard.session().id());
  }
}

TEST_F(ServicesTest, View_ReportsTheDifference_AcrossAnOutageAndACompaction) {
  for (const char* key : {"v/a", "v/b", "v/c", "w"}) ASSERT_TRUE(put(key, "1").ok());
  View view = perform(op::OpenView{"v/", {}}).value();
  const ViewSnapshot first = view.snapshot().value();
  for (const char* value : {"2", "3"}) ASSERT_TRUE(put("v/a", value).ok());
  pass(seconds(1));
  EXPECT_EQ(next_of(view), "v/a=3 ");
  EXPECT_EQ(first.find("v/a")->value, "1");
  EXPECT_EQ(first.find("w"), nullptr);

  cluster.on(kWatch).always = refuse(ErrorCode::kNoQuorum);
  cluster.cut_all();
  EXPECT_EQ(next_of(view), "cut off");
  ASSERT_TRUE(perform(op::Delete{KeyRange::key("v/b"), {}}).ok());
  ASSERT_TRUE(put("v/d", "1").ok());
  ASSERT_TRUE(perform(op::Compact{put("w", "2")->revision, {}}).ok());
  pass(seconds(1));
  EXPECT_NE(view.snapshot()->find("v/b"), nullptr);
  cluster.on(kWatch).always.reset();
  EXPECT_EQ(next_of(view), "-v/b v/d=1 ");

  cluster.cut_all();
  EXPECT_EQ(next_of(view), "cut off");
  EXPECT_EQ(next_of(view), "");

  cluster.on(kWatch).always = refuse(ErrorCode::kPermissionDenied);
  cluster.cut_all();
  ASSERT_TRUE(pass_until([&] { return !view.snapshot().ok(); }));
  EXPECT_EQ(next_of(view), "permissionDenied");
}

TEST_F(ServicesTest, View_BecomesEmpty_WhenItMissedTheLastDelete) {
  ASSERT_TRUE(put("v/a", "1").ok());
  View view = perform(op::OpenView{"v/", {}}).value();
  EXPECT_EQ(view.snapshot()->items().size(), 1u);
  cluster.on(kWatch).always = refuse(ErrorCode::kNoQuorum);
  cluster.cut_all();
  EXPECT_EQ(next_of(view), "cut off");
  ASSERT_TRUE(perform(op::Delete{KeyRange::key("v/a"), {}}).ok());
  ASSERT_TRUE(put("w", "1").ok());
  ASSERT_TRUE(perform(op::Compact{put("w", "2")->revision, {}}).ok());
  cluster.on(kWatch).always.reset();
  EXPECT_EQ(next_of(view), "-v/a ");
  EXPECT_TRUE(view.snapshot()->items().empty());
}

TEST_F(ServicesTest, View_NamesTheOutageThatItOutlasts) {
  View view = perform(op::OpenView{"v/", {}}).value();
  set_reachable(false);
  pass(seconds(5));
  EXPECT_TRUE(view.last_error().has_value());
  set_reachable(true);
  ASSERT_TRUE(pass_until([&] { return view.current(); }));
  EXPECT_FALSE(view.last_error().has_value());
}

TEST_F(ServicesTest, View_ShowsNoPartOfARevision) {
  View view = perform(op::OpenView{"v/", {}}).value();
  cluster.on(capnp::typeId<schema::WatchSink::DeliverParams>()).next = {
      Fault{.edit_request = [](Builder request) {
        request.as<schema::WatchSink::DeliverParams>().getBatch().setPartial(true);
      }}};
  ASSERT_TRUE(put("v/a", "1").ok());
  pass(milliseconds(200));
  EXPECT_TRUE(view.snapshot()->items().empty());
  ASSERT_TRUE(put("v/b", "1").ok());
  EXPECT_EQ(next_of(view), "v/a=1 v/b=1 ");
}

}  // namespace
}  // namespace coord::scripted
