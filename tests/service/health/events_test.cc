#include <gtest/gtest.h>

#include <algorithm>
#include <string>
#include <vector>

#include "service/health/events/event_log.h"
#include "service/health/events/leader_changes.h"
#include "tests/service/api/cluster.h"

namespace coord::service {
namespace {

TEST(Events, FlappingMember_DisplacesOnlyItsOwnEvents) {
  std::deque<ClusterEvent> events;
  add_bounded(events, {.kind = "lost", .member = "n1", .text = std::string(100'000, 'x')});
  for (std::uint64_t i = 1; i <= 2 * EventLog::kEventsMax; ++i) {
    add_bounded(events, {.kind = i % 2 == 0 ? "found" : "lost", .member = "n2", .time_ms = i});
  }
  ASSERT_EQ(events.size(), EventLog::kEventsMax);
  EXPECT_EQ(events.front().member, "n1");
  EXPECT_LE(events.front().text.size(), 512u);
  EXPECT_GT(events[1].time_ms, EventLog::kEventsMax);
}

TEST(Events, Losses_DisplaceOnlyTheirOwnKind) {
  std::deque<ClusterEvent> events;
  add_bounded(events, {.kind = "hold-lost"});
  for (const char* kind : {"leader", "session-lost", "leader"}) {
    for (std::uint64_t i = 1; i <= EventLog::kEventsMax; ++i) {
      add_bounded(events, {.kind = kind, .time_ms = i});
    }
    EXPECT_EQ(std::ranges::count(events, "leader", &ClusterEvent::kind), EventLog::kEventsMax);
  }
  ASSERT_EQ(events.size(), 1 + EventLog::kLossesMax + EventLog::kEventsMax);
  EXPECT_EQ(events[0].kind, "hold-lost");
  EXPECT_EQ(events[1].time_ms, EventLog::kEventsMax - EventLog::kLossesMax + 1);
}

TEST(Events, Merge_TakesTheBestCause_OfTheTermThatEndedLast) {
  const auto record = [](const char* by, const char* cause, Term ended, std::uint64_t time_ms) {
    return ClusterEvent{.kind = "leader",
                        .cause = cause,
                        .id = "9",
                        .ended_term = ended,
                        .time_ms = time_ms,
                        .seen_by = {by}};
  };
  const auto merged =
      merge_events({record("n1", "pause", Term(8), 60'000), record("n2", "silence", Term(8), 1),
                    record("n3", "disk", Term(7), 2)});
  ASSERT_EQ(merged.size(), 1u);
  EXPECT_EQ(merged[0].cause, "pause");
  EXPECT_EQ(merged[0].time_ms, 1u);
  EXPECT_EQ(merged[0].seen_by, (std::vector<std::string>{"n1", "n2", "n3"}));
}

TEST(Events, Merge_KeepsRepeatedAndDistantOutagesApart) {
  const auto lost = [](const char* by, std::uint64_t time_ms) {
    return ClusterEvent{.kind = "lost", .member = "n3", .time_ms = time_ms, .seen_by = {by}};
  };
  std::vector<std::size_t> witnesses;
  for (const ClusterEvent& event :
       merge_events({lost("n1", 10), lost("n2", 20), lost("n1", 30), lost("n2", 60'000)})) {
    witnesses.push_back(event.seen_by.size());
  }
  EXPECT_EQ(witnesses, (std::vector<std::size_t>{1, 1, 2}));
}

TEST(Events, LeaderThatStepsDown_BlamesAPause_ThatBeganWithinTheTurn) {
  TestCluster cluster(3);
  TestMember& leader = cluster.leader();
  const auto reason_after = [&](Duration pause) {
    LeaderChanges changes(
        {leader.node(), leader.api().events, cluster.clock(), [](MemberId) { return "n"; }},
        leader.id(), milliseconds(500));
    changes.on_turn(cluster.clock().boot_clock());
    changes.on_fact(raft::BecameLeader{Term(1)});
    cluster.suspended += pause;  // the loop's time does not advance during a turn
    changes.on_fact(raft::SteppedDown{.term = Term(1), .quorum_lost = true});
    return changes.reason(leader.id());
  };
  EXPECT_TRUE(reason_after(seconds(2)).starts_with("n was paused"));
  EXPECT_TRUE(reason_after(seconds(0)).ends_with("lost contact with a majority"));
}

}  // namespace
}  // namespace coord::service
