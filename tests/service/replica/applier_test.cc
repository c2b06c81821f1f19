#include "service/replica/applier.h"

#include <gtest/gtest.h>

#include "tests/raft/node/fake_snapshots.h"
#include "tests/raft/node/fakes.h"
#include "tests/service/state/machine.h"

namespace coord::service {
namespace {

using namespace raft::testing;

// Member 1 of three. The test plays member 2.
class ApplierOnNode final : public ApplierHost {
 public:
  ApplierOnNode() { applier.attach(node); }
  ~ApplierOnNode() noexcept {}

  bool busy() const override { return is_busy; }

  void elect() {
    now += seconds(10);
    node.pump(now);
    receive(node.term() + 1, raft::VoteReply{.pre_vote = true, .granted = true});
    node.persisted(log.last());
    receive(node.term(), raft::VoteReply{.pre_vote = false, .granted = true});
    commit();
    ASSERT_TRUE(applier.is_current());
  }
  void commit() {
    node.pump(now);
    node.persisted(log.last());
    receive(node.term(), raft::AppendReply{.accepted = true,
                                           .match = node.status().last.index,
                                           .rejected = {},
                                           .hint = {},
                                           .round = {}});
  }
  void follow_next_leader() {
    receive(node.term() + 1,
            raft::Heartbeat{.commit = {}, .round = raft::Round(1), .held_by_all = {}});
    node.persisted(log.last());
    node.pump(now);
  }
  void acknowledge_heartbeats() {
    node.pump(now);
    for (const raft::Message& sent : links.take<raft::Heartbeat>())
      receive(sent.term, raft::HeartbeatReply{.round = std::get<raft::Heartbeat>(sent.body).round});
  }
  void receive(Term term, auto body) {
    node.receive(
        {.cluster = kCluster, .from = MemberId(2), .to = MemberId(1), .term = term, .body = body});
    node.pump(now);
  }
  // Nullopt: it is still waiting.
  std::optional<bool> outcome(kj::Promise<bool> confirming) {
    return confirming.poll(scope) ? std::optional(confirming.wait(scope)) : std::nullopt;
  }

  kj::EventLoop loop;
  kj::WaitScope scope{loop};
  kj::TimerImpl timer{kj::origin<kj::TimePoint>()};
  Instant now = kStart;
  bool is_busy = false;
  Machine machine;
  Applier applier{machine.state(),
                  {.timer = timer, .now = [this] { return now; }, .wall_ms = [] { return 0u; }},
                  *this};
  Journal journal;
  FakeLog log{journal};
  FakeLinks links{journal};
  FakeObserver observer;
  NoSnapshots snapshots;
  raft::Node node{options(),
                  restored(),
                  {.log = log,
                   .peers = links,
                   .state_machine = applier,
                   .observer = observer,
                   .snapshots = snapshots,
                   .clock = {},
                   .logger = &silent()},
                  now};

 private:
  static raft::NodeOptions options() {
    raft::NodeOptions options;
    options.core.cluster = kCluster;
    options.core.self = MemberId(1);
    return options;
  }
  static raft::Restored restored() {
    raft::Restored restored;
    restored.configuration = voters({1, 2, 3});
    restored.first_index = Index(1);
    return restored;
  }
};

TEST(Applier, Confirmation_Succeeds_OnceAMajorityHasAnswered) {
  ApplierOnNode member;
  member.elect();
  auto confirming = member.applier.confirm_leadership(member.node.term());
  member.node.pump(member.now);
  EXPECT_FALSE(confirming.poll(member.scope));
  member.acknowledge_heartbeats();
  EXPECT_EQ(member.outcome(kj::mv(confirming)), true);
}

TEST(Applier, Confirmation_Waits_UntilWhatIsCommittedIsApplied) {
  ApplierOnNode member;
  member.elect();
  member.is_busy = true;
  ASSERT_TRUE(member.node.propose(encode_compact(Revision(), member.applier.stamp())).ok());
  member.commit();
  auto confirming = member.applier.confirm_leadership(member.node.term());
  member.acknowledge_heartbeats();
  EXPECT_FALSE(confirming.poll(member.scope));
  member.is_busy = false;
  member.node.pump(member.now);
  EXPECT_EQ(member.outcome(kj::mv(confirming)), true);
}

TEST(Applier, Confirmation_Fails_ForAnEarlierTerm) {
  ApplierOnNode member;
  member.elect();
  const Term first = member.node.term();
  member.follow_next_leader();
  member.elect();
  auto confirming = member.applier.confirm_leadership(first);
  member.acknowledge_heartbeats();
  EXPECT_EQ(member.outcome(kj::mv(confirming)), false);
}

// The node starts a barrier at the end of the turn, and is a follower by then.
TEST(Applier, Confirmation_Fails_IfTheNextLeaderAnswersItsBarrier) {
  ApplierOnNode member;
  member.elect();
  auto confirming = member.applier.confirm_leadership(member.node.term());
  member.follow_next_leader();
  const auto requests = member.links.take<raft::ReadIndexRequest>();
  ASSERT_EQ(requests.size(), 1u);
  member.receive(member.node.term(),
                 raft::ReadIndexReply{.id = std::get<raft::ReadIndexRequest>(requests[0].body).id,
                                      .granted = true,
                                      .index = member.node.applied()});
  EXPECT_EQ(member.outcome(kj::mv(confirming)), false);
}

}  // namespace
}  // namespace coord::service
