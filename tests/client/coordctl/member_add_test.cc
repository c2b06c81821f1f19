// Rollback in coordctl member add and replace, against members that drop replies.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <signal.h>

#include "tests/client/loopback_cluster.h"
#include "tests/support/process.h"
#include "tests/temporary_directory.h"

namespace coord::scripted {
namespace {

using test::Milliseconds;
using test::Process;
using ::testing::ElementsAre;
using ::testing::HasSubstr;

constexpr Method kProgress = capnp::typeId<schema::Membership::ProgressParams>();
const std::string kPeer = service::TestCluster::address_of(MemberId(4));

// The fourth server waits to be added.
class CoordctlMemberAdd : public ::testing::Test {
 protected:
  CoordctlMemberAdd() {
    cluster_.with([this](Cluster& cluster) {
      cluster.on(kChangeMembers).observe = [this](Reader request, Reader response) {
        if (!response.get("made").as<bool>()) return;
        const auto change = request.as<schema::Membership::ChangeParams>().getChange();
        const char* const kinds[] = {"add", "promote", "remove", "replace", "move"};
        made_.push_back(fmt::format("{} {}", kinds[change.which()],
                                    response.get("member").as<std::uint64_t>()));
      };
    });
  }

  // The faults of the next membership changes, and of all later ones.
  void script(std::deque<Fault> next, const Fault& then = kServe) {
    cluster_.with([&](Cluster& cluster) {
      cluster.on(kChangeMembers).next = next;
      cluster.on(kChangeMembers).always = then;
    });
  }
  void configure(const std::vector<std::uint64_t>& voters,
                 const std::vector<std::uint64_t>& learners) {
    cluster_.with([&](Cluster& cluster) { cluster.configure(voters, learners); });
  }
  // The new member cannot catch up, until elect().
  void isolate_new_member() {
    cluster_.with([](Cluster& cluster) { cluster.isolate(3); });
  }
  void lose_quorum() {
    cluster_.with([](Cluster& cluster) { cluster.lose_quorum(); });
  }
  void elect() {
    cluster_.with([](Cluster& cluster) { cluster.elect(0); });
  }
  // The changes that coordctl has made.
  std::vector<std::string> made() {
    std::vector<std::string> all;
    cluster_.with([&](Cluster&) { all = made_; });
    return all;
  }
  bool eventually_made(const std::string& change) {
    return test::eventually([&] {
      const auto all = made();
      return std::find(all.begin(), all.end(), change) != all.end();
    });
  }
  // Waits until coordctl has made the call that many times.
  bool eventually_called(Method method, std::size_t times) {
    return test::eventually([&] {
      std::size_t asked = 0;
      cluster_.with([&](Cluster& cluster) { asked = cluster.on(method).calls; });
      return asked >= times;
    });
  }
  // A count of calls would not show this, because the client repeats those that time out.
  bool eventually_catching_up() {
    return test::eventually([&] { return output().find("n4 has ") != std::string::npos; });
  }

  Process start(std::vector<std::string> arguments) {
    std::vector<std::string> all = {test::program("coordctl"), "--timeout", timeout_, "member"};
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
  bool eventually_used_up_faults() {
    return test::eventually([&] {
      bool none = false;
      cluster_.with([&](Cluster& cluster) { none = cluster.on(kChangeMembers).next.empty(); });
      return none;
    });
  }
  Process start_add() { return start({"add", "n4", "--peer", kPeer}); }
  std::string endpoints() const {
    std::string all;
    for (const std::string& each : cluster_.endpoints()) all += (all.empty() ? "" : ",") + each;
    return all;
  }
  static int wait_for_exit(Process& process) {
    return process.wait(Milliseconds(20'000)).value_or(-1);
  }
  std::string output() const { return test::file_text(output_); }

  // Short, for the tests that wait it out. Those are listed under TIMING.
  std::string timeout_ = "400ms";
  std::vector<std::string> made_;  // on the cluster's thread
  LoopbackCluster cluster_{{.servers = 4}};
  test::TemporaryDirectory directory_;
  const std::string output_ = directory_.path() / "output";
};

TEST_F(CoordctlMemberAdd, Interrupt_RemovesTheLearner_RetryingIfNeeded) {
  timeout_ = "20s";
  isolate_new_member();
  Process add = start_add();
  ASSERT_TRUE(eventually_catching_up());
  script({refuse(ErrorCode::kChangeInFlight), kDropBefore});
  add.signal(SIGINT);
  EXPECT_EQ(wait_for_exit(add), 1);
  EXPECT_THAT(output(), HasSubstr("interrupted; n4 was removed again"));
  EXPECT_THAT(made(), ElementsAre("add 4", "remove 4"));
}

TEST_F(CoordctlMemberAdd, ExistingLearner_IsNotRemoved) {
  timeout_ = "20s";
  configure({1, 2, 3}, {4});
  isolate_new_member();
  // On a retry, the leader cannot know whether an earlier attempt added the learner.
  script({kApplyThenDrop});
  Process add = start_add();
  ASSERT_TRUE(eventually_catching_up());
  add.signal(SIGINT);
  EXPECT_EQ(wait_for_exit(add), 1);
  EXPECT_THAT(output(), HasSubstr("n4 remains a learner, as before"));
  EXPECT_THAT(made(), ElementsAre());
}

TEST_F(CoordctlMemberAdd, UnansweredAdd_IsRetried_AndRolledBackOnInterrupt) {
  isolate_new_member();
  script({kApplyThenStall, kStall});
  Process add = start_add();
  ASSERT_TRUE(eventually_called(kProgress, 4));
  add.signal(SIGTERM);
  EXPECT_EQ(wait_for_exit(add), 1);
  EXPECT_THAT(output(), HasSubstr("interrupted; n4 was removed again"));
  EXPECT_THAT(made(), ElementsAre("add 4", "remove 4"));
}

TEST_F(CoordctlMemberAdd, Replace_Succeeds_WhenAppliedWithoutAReplyAndInterrupted) {
  // The learner is added; no later request gets a reply.
  script({kServe, kApplyThenStall}, kStall);
  Process replace = start({"replace", "2", "n4", "--peer", kPeer});
  ASSERT_TRUE(eventually_made("replace 4"));
  replace.signal(SIGINT);
  EXPECT_EQ(wait_for_exit(replace), 0);
  EXPECT_THAT(output(), HasSubstr("has taken the place of"));
  EXPECT_THAT(made(), ElementsAre("add 4", "replace 4"));
}

TEST_F(CoordctlMemberAdd, InterruptedReplace_RollsBack_WhenAnotherClientRemovedTheOldMember) {
  timeout_ = "20s";
  isolate_new_member();
  Process replace = start({"replace", "2", "n4", "--peer", kPeer});
  ASSERT_TRUE(eventually_catching_up());
  configure({1, 3}, {4});
  replace.signal(SIGINT);
  EXPECT_EQ(wait_for_exit(replace), 1);
  EXPECT_THAT(output(), HasSubstr("interrupted; n4 was removed again"));
  EXPECT_THAT(made(), ElementsAre("add 4", "remove 4"));
}

TEST_F(CoordctlMemberAdd, UnappliedReplace_RollsBack_WhenTheOldMemberIsGone) {
  script({kServe, kStall});
  Process replace = start({"replace", "2", "n4", "--peer", kPeer});
  ASSERT_TRUE(eventually_used_up_faults());
  configure({1, 3}, {4});
  EXPECT_EQ(wait_for_exit(replace), 3);
  EXPECT_THAT(output(), HasSubstr("n4 was removed again"));
  EXPECT_THAT(made(), ElementsAre("add 4", "remove 4"));
}

TEST_F(CoordctlMemberAdd, Promotion_Succeeds_WhenAppliedWithoutAReplyAndInterrupted) {
  configure({1, 2, 3}, {4});
  script({kServe, kApplyThenStall}, kStall);
  Process add = start_add();
  ASSERT_TRUE(eventually_made("promote 4"));
  add.signal(SIGINT);
  EXPECT_EQ(wait_for_exit(add), 0);
  EXPECT_THAT(output(), HasSubstr("n4 is a member and votes"));
}

TEST_F(CoordctlMemberAdd, Promotion_HasAnUnknownOutcome_WhenNoLeaderCanConfirmIt) {
  configure({1, 2, 3}, {4});
  script({kServe, kApplyThenStall}, kStall);
  Process add = start_add();
  ASSERT_TRUE(eventually_made("promote 4"));
  lose_quorum();
  keep_interrupting(add);
  EXPECT_EQ(wait_for_exit(add), 6);
  EXPECT_THAT(output(), HasSubstr("unknown whether n4 is now a voter"));
  EXPECT_THAT(output(), HasSubstr("outcome: unknown"));
}

TEST_F(CoordctlMemberAdd, UnappliedPromotion_KeepsAnExistingLearner) {
  configure({1, 2, 3}, {4});
  script({kServe}, kStall);
  Process add = start_add();
  ASSERT_TRUE(eventually_called(kProgress, 2));
  add.signal(SIGINT);
  EXPECT_EQ(wait_for_exit(add), 1);
  EXPECT_THAT(output(), HasSubstr("n4 remains a learner, as before"));
  EXPECT_THAT(made(), ElementsAre());
}

TEST_F(CoordctlMemberAdd, FailedRollback_MakesTheOutcomeUnknown) {
  isolate_new_member();
  Process add = start_add();
  ASSERT_TRUE(eventually_catching_up());
  lose_quorum();
  keep_interrupting(add);
  EXPECT_EQ(wait_for_exit(add), 6);
  EXPECT_THAT(output(), HasSubstr("n4 could not be removed again"));
}

TEST_F(CoordctlMemberAdd, Interrupt_AddsNoMember_WhileWaitingForALeader) {
  timeout_ = "20s";
  lose_quorum();
  Process add = start_add();
  ASSERT_TRUE(eventually_called(capnp::typeId<schema::Membership::ProbeParams>(), 1));
  add.signal(SIGINT);
  elect();
  EXPECT_EQ(wait_for_exit(add), 1);
  EXPECT_THAT(output(), HasSubstr("interrupted"));
  EXPECT_THAT(made(), ElementsAre());
}

TEST_F(CoordctlMemberAdd, Interrupt_RollsBack_WhileAddingALearner) {
  script({kServeLate});
  Process add = start({"add", "n4", "--peer", kPeer, "--learner"});
  ASSERT_TRUE(eventually_made("add 4"));
  add.signal(SIGINT);
  EXPECT_EQ(wait_for_exit(add), 1);
  EXPECT_THAT(output(), HasSubstr("interrupted; n4 was removed again"));
  EXPECT_THAT(made(), ElementsAre("add 4", "remove 4"));
}

TEST_F(CoordctlMemberAdd, Add_Succeeds_WhenInterruptedDuringTheFinalStep) {
  script({kServe, kServeLate});
  Process add = start_add();
  ASSERT_TRUE(eventually_made("promote 4"));
  add.signal(SIGINT);
  EXPECT_EQ(wait_for_exit(add), 0);
  EXPECT_THAT(output(), HasSubstr("n4 is a member and votes"));
  EXPECT_THAT(made(), ElementsAre("add 4", "promote 4"));
}

TEST_F(CoordctlMemberAdd, MemberThatWasNeverAdded_IsNotReportedAsRemoved) {
  // The first attempt to add it is lost, and later ones find nobody.
  const auto misdirect = [](Builder request) {
    auto change = request.as<schema::Membership::ChangeParams>().getChange();
    if (change.isAddLearner()) change.getAddLearner().setPeerAddress("gone:1");
  };
  script({kStall}, {.edit_request = misdirect});
  Process add = start_add();
  ASSERT_TRUE(eventually_called(kProgress, 1));
  ASSERT_TRUE(eventually_used_up_faults());
  add.signal(SIGINT);
  EXPECT_EQ(wait_for_exit(add), 1);
  EXPECT_THAT(output(), HasSubstr("n4 was not added"));
  EXPECT_THAT(made(), ElementsAre());
}

TEST_F(CoordctlMemberAdd, Add_Continues_WhenStandardOutputIsClosed) {
  isolate_new_member();
  Process pipe({"/bin/sh", "-c",
                test::program("coordctl") + " member add n4 --peer " + kPeer + " | head -n 1"},
               {.environment = {{"COORDCTL_ENDPOINTS", endpoints()}}, .output_file = output_});
  // A line is printed on every fifth poll.
  EXPECT_TRUE(eventually_called(kProgress, 17));
  elect();
  EXPECT_TRUE(eventually_made("promote 4"));
  EXPECT_THAT(output(), HasSubstr("n4 has 0 of "));
}

}  // namespace
}  // namespace coord::scripted
