// Rollback in coordctl member add and replace, against fake members that drop replies.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <signal.h>

#include <fstream>
#include <sstream>

#include "tests/client/loopback_cluster.h"
#include "tests/integration/process.h"
#include "tests/temporary_directory.h"

namespace coord::fake {
namespace {

using test::Milliseconds;
using test::Process;
using ::testing::ElementsAre;
using ::testing::HasSubstr;

class CoordctlMemberAdd : public ::testing::Test {
 protected:
  CoordctlMemberAdd() {
    with([](Membership& members) { members.waiting.emplace("new:1", 4); });
  }

  void with(const std::function<void(Membership&)>& work) {
    cluster_.with([&](Cluster& cluster) { work(cluster.membership); });
  }
  std::vector<std::string> made() {
    std::vector<std::string> all;
    with([&](Membership& members) { all = members.made; });
    return all;
  }
  bool eventually_made(const std::string& change) {
    return test::eventually([&] {
      const auto all = made();
      return std::find(all.begin(), all.end(), change) != all.end();
    });
  }
  // Waits until coordctl has polled the new member's progress that many times.
  bool eventually_asked_for_progress(std::size_t times) {
    return test::eventually([&] {
      std::size_t asked = 0;
      with([&](Membership& members) { asked = members.asked_for_progress; });
      return asked >= times;
    });
  }

  Process start(std::vector<std::string> arguments) {
    std::vector<std::string> all = {test::program("coordctl"), "--timeout", "400ms", "member"};
    all.insert(all.end(), arguments.begin(), arguments.end());
    return Process(std::move(all),
                   {.environment = {{"COORDCTL_ENDPOINTS", endpoints()}}, .output_file = output_});
  }
  // Signals until the process exits: a signal may arrive before the previous one is handled.
  void keep_interrupting(Process& process) {
    test::eventually([&] {
      if (process.running()) process.signal(SIGINT);
      return process.wait(Milliseconds(300)).has_value();
    });
  }
  void elect(std::optional<std::size_t> member) {
    cluster_.with([&](Cluster& cluster) {
      cluster.elect(member.has_value() ? &cluster.member(*member) : nullptr);
    });
  }
  bool eventually_used_up_faults() {
    return test::eventually([&] {
      bool none = false;
      with([&](Membership& members) { none = members.faults.empty(); });
      return none;
    });
  }
  Process start_add() { return start({"add", "n4", "--peer", "new:1"}); }
  std::string endpoints() const {
    std::string all;
    for (const std::string& each : cluster_.endpoints()) all += (all.empty() ? "" : ",") + each;
    return all;
  }
  static int wait_for_exit(Process& process) {
    return process.wait(Milliseconds(20'000)).value_or(-1);
  }
  std::string output() const {
    std::ifstream file(output_);
    std::ostringstream text;
    text << file.rdbuf();
    return text.str();
  }

  LoopbackCluster cluster_;
  test::TemporaryDirectory directory_;
  const std::string output_ = directory_.path() / "output";
};

TEST_F(CoordctlMemberAdd, Interrupt_RemovesTheLearner_RetryingIfNeeded) {
  with([](Membership& members) { members.caught_up = false; });
  Process add = start_add();
  ASSERT_TRUE(eventually_asked_for_progress(3));
  with([](Membership& members) { members.faults = {Fault::kChangeInFlight, Fault::kDropBefore}; });
  add.signal(SIGINT);
  EXPECT_EQ(wait_for_exit(add), 1);
  EXPECT_THAT(output(), HasSubstr("interrupted; n4 was removed again"));
  EXPECT_THAT(made(), ElementsAre("add 4", "remove 4"));
}

TEST_F(CoordctlMemberAdd, ExistingLearner_IsNotRemoved) {
  with([](Membership& members) {
    members.learners = {4};
    members.caught_up = false;
    // On a retry, the leader cannot know whether an earlier attempt added the learner.
    members.faults = {Fault::kApplyThenDrop};
  });
  Process add = start_add();
  ASSERT_TRUE(eventually_asked_for_progress(3));
  add.signal(SIGINT);
  EXPECT_EQ(wait_for_exit(add), 1);
  EXPECT_THAT(output(), HasSubstr("n4 remains a learner, as before"));
  EXPECT_THAT(made(), ElementsAre());
}

TEST_F(CoordctlMemberAdd, UnansweredAdd_IsRetried_AndRolledBackOnInterrupt) {
  with([](Membership& members) {
    members.caught_up = false;
    members.faults = {Fault::kApplyThenStall, Fault::kStall};
  });
  Process add = start_add();
  ASSERT_TRUE(eventually_asked_for_progress(4));
  add.signal(SIGTERM);
  EXPECT_EQ(wait_for_exit(add), 1);
  EXPECT_THAT(output(), HasSubstr("interrupted; n4 was removed again"));
  EXPECT_THAT(made(), ElementsAre("add 4", "remove 4"));
}

TEST_F(CoordctlMemberAdd, Replace_Succeeds_WhenAppliedWithoutAReplyAndInterrupted) {
  with([](Membership& members) {
    // The learner is added; no later request gets a reply.
    members.faults = std::deque<Fault>(100, Fault::kStall);
    members.faults[0] = Fault::kServe;
    members.faults[1] = Fault::kApplyThenStall;
  });
  Process replace = start({"replace", "2", "n4", "--peer", "new:1"});
  ASSERT_TRUE(eventually_made("replace 2 4"));
  replace.signal(SIGINT);
  EXPECT_EQ(wait_for_exit(replace), 0);
  EXPECT_THAT(output(), HasSubstr("has taken the place of"));
  EXPECT_THAT(made(), ElementsAre("add 4", "replace 2 4"));
}

TEST_F(CoordctlMemberAdd, InterruptedReplace_RollsBack_WhenAnotherClientRemovedTheOldMember) {
  with([](Membership& members) { members.caught_up = false; });
  Process replace = start({"replace", "2", "n4", "--peer", "new:1"});
  ASSERT_TRUE(eventually_asked_for_progress(3));
  with([](Membership& members) { members.voters.erase(2); });
  replace.signal(SIGINT);
  EXPECT_EQ(wait_for_exit(replace), 1);
  EXPECT_THAT(output(), HasSubstr("interrupted; n4 was removed again"));
  EXPECT_THAT(made(), ElementsAre("add 4", "remove 4"));
}

TEST_F(CoordctlMemberAdd, UnappliedReplace_RollsBack_WhenTheOldMemberIsGone) {
  with([](Membership& members) { members.faults = {Fault::kServe, Fault::kStall}; });
  Process replace = start({"replace", "2", "n4", "--peer", "new:1"});
  ASSERT_TRUE(eventually_used_up_faults());
  with([](Membership& members) { members.voters.erase(2); });
  EXPECT_EQ(wait_for_exit(replace), 3);
  EXPECT_THAT(output(), HasSubstr("n4 was removed again"));
  EXPECT_THAT(made(), ElementsAre("add 4", "remove 4"));
}

TEST_F(CoordctlMemberAdd, Promotion_Succeeds_WhenAppliedWithoutAReplyAndInterrupted) {
  with([](Membership& members) {
    members.learners = {4};
    members.faults = std::deque<Fault>(100, Fault::kStall);
    members.faults[0] = Fault::kServe;
    members.faults[1] = Fault::kApplyThenStall;
  });
  Process add = start_add();
  ASSERT_TRUE(eventually_made("promote 4"));
  add.signal(SIGINT);
  EXPECT_EQ(wait_for_exit(add), 0);
  EXPECT_THAT(output(), HasSubstr("n4 is a member and votes"));
}

TEST_F(CoordctlMemberAdd, Promotion_HasAnUnknownOutcome_WhenNoLeaderCanConfirmIt) {
  with([](Membership& members) {
    members.learners = {4};
    members.faults = std::deque<Fault>(1000, Fault::kStall);
    members.faults[0] = Fault::kServe;
    members.faults[1] = Fault::kApplyThenStall;
  });
  Process add = start_add();
  ASSERT_TRUE(eventually_made("promote 4"));
  elect(std::nullopt);
  keep_interrupting(add);
  EXPECT_EQ(wait_for_exit(add), 6);
  EXPECT_THAT(output(), HasSubstr("unknown whether n4 is now a voter"));
  EXPECT_THAT(output(), HasSubstr("outcome: unknown"));
}

TEST_F(CoordctlMemberAdd, UnappliedPromotion_KeepsAnExistingLearner) {
  with([](Membership& members) {
    members.learners = {4};
    members.faults = std::deque<Fault>(1000, Fault::kStall);
    members.faults[0] = Fault::kServe;
  });
  Process add = start_add();
  ASSERT_TRUE(eventually_asked_for_progress(2));
  add.signal(SIGINT);
  EXPECT_EQ(wait_for_exit(add), 1);
  EXPECT_THAT(output(), HasSubstr("n4 remains a learner, as before"));
  EXPECT_THAT(made(), ElementsAre());
}

TEST_F(CoordctlMemberAdd, FailedRollback_MakesTheOutcomeUnknown) {
  with([](Membership& members) { members.caught_up = false; });
  Process add = start_add();
  ASSERT_TRUE(eventually_asked_for_progress(3));
  elect(std::nullopt);
  keep_interrupting(add);
  EXPECT_EQ(wait_for_exit(add), 6);
  EXPECT_THAT(output(), HasSubstr("n4 could not be removed again"));
}

TEST_F(CoordctlMemberAdd, Interrupt_AddsNoMember_WhileWaitingForALeader) {
  elect(std::nullopt);
  Process add = start_add();
  ASSERT_TRUE(eventually_asked_for_progress(1));
  add.signal(SIGINT);
  elect(0);
  EXPECT_EQ(wait_for_exit(add), 1);
  EXPECT_THAT(output(), HasSubstr("interrupted"));
  EXPECT_THAT(made(), ElementsAre());
}

TEST_F(CoordctlMemberAdd, Interrupt_RollsBack_WhileAddingALearner) {
  with([](Membership& members) { members.faults = {Fault::kServeLate}; });
  Process add = start({"add", "n4", "--peer", "new:1", "--learner"});
  ASSERT_TRUE(eventually_made("add 4"));
  add.signal(SIGINT);
  EXPECT_EQ(wait_for_exit(add), 1);
  EXPECT_THAT(output(), HasSubstr("interrupted; n4 was removed again"));
  EXPECT_THAT(made(), ElementsAre("add 4", "remove 4"));
}

TEST_F(CoordctlMemberAdd, Add_Succeeds_WhenInterruptedDuringTheFinalStep) {
  with([](Membership& members) { members.faults = {Fault::kServe, Fault::kServeLate}; });
  Process add = start_add();
  ASSERT_TRUE(eventually_made("promote 4"));
  add.signal(SIGINT);
  EXPECT_EQ(wait_for_exit(add), 0);
  EXPECT_THAT(output(), HasSubstr("n4 is a member and votes"));
  EXPECT_THAT(made(), ElementsAre("add 4", "promote 4"));
}

TEST_F(CoordctlMemberAdd, MemberThatWasNeverAdded_IsNotReportedAsRemoved) {
  with([](Membership& members) { members.faults = {Fault::kStall}; });
  Process add = start_add();
  ASSERT_TRUE(eventually_asked_for_progress(1));
  ASSERT_TRUE(eventually_used_up_faults());
  with([](Membership& members) { members.waiting.clear(); });
  add.signal(SIGINT);
  EXPECT_EQ(wait_for_exit(add), 1);
  EXPECT_THAT(output(), HasSubstr("n4 was not added"));
  EXPECT_THAT(made(), ElementsAre());
}

TEST_F(CoordctlMemberAdd, Add_Continues_WhenStandardOutputIsClosed) {
  with([](Membership& members) { members.caught_up = false; });
  Process pipe(
      {"/bin/sh", "-c", test::program("coordctl") + " member add n4 --peer new:1 | head -n 1"},
      {.environment = {{"COORDCTL_ENDPOINTS", endpoints()}}, .output_file = output_});
  // A line is printed on every fifth poll.
  EXPECT_TRUE(eventually_asked_for_progress(17));
  with([](Membership& members) { members.caught_up = true; });
  EXPECT_TRUE(eventually_made("promote 4"));
  EXPECT_THAT(output(), HasSubstr("n4 has 10 of 1000 entries"));
}

}  // namespace
}  // namespace coord::fake
