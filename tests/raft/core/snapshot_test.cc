// Snapshot transfer to followers that need entries which were cut from the log (Raft §5.1).
#include <tuple>

#include "raft/core/inspect/describe.h"
#include "tests/raft/core/cluster.h"

namespace coord::raft {
namespace {

template <class FactType>
const FactType* last_fact(Cluster& cluster, int member) {
  const FactType* last = nullptr;
  for (const Fact& fact : cluster.facts(member)) {
    if (const auto* found = std::get_if<FactType>(&fact)) last = found;
  }
  return last;
}

Cluster::Options options() {
  Cluster::Options options;
  options.core.cached_log_bytes_max = 0;
  options.fast_loads = true;
  return options;
}

void propose(Cluster& cluster, int leader, int count) {
  for (int i = 0; i < count; ++i) {
    ASSERT_TRUE(cluster.propose(leader, "command " + std::to_string(i)));
    cluster.deliver();
  }
}

// 1 leads, and 3 lacks entries that 1 and 2 have cut from their logs.
Cluster with_a_laggard(Cluster::Options options, int commands = 10) {
  Cluster cluster = with_new_leader(std::move(options));
  cluster.isolate(3);
  propose(cluster, 1, commands);
  cluster.compact(1);
  cluster.compact(2);
  cluster.heal();
  return cluster;
}

// 3 is being sent a snapshot, one chunk per send_chunk(1, 3).
Cluster with_a_manual_snapshot_transfer() {
  Cluster::Options manual = options();
  manual.fast_snapshots = false;
  Cluster cluster = with_a_laggard(std::move(manual));
  cluster.run(milliseconds(200));
  return cluster;
}

TEST(Snapshot, PeerThatNeedsCutEntries_ReceivesTheSnapshot_AndThenTheLog) {
  Cluster cluster = with_a_laggard(options());
  cluster.run(milliseconds(300));
  EXPECT_EQ(cluster.count<PeerNeedsSnapshot>(1), 1);
  EXPECT_EQ(cluster.commands(3), cluster.commands(1));
  EXPECT_EQ(cluster.disk(3).base, cluster.disk(1).base) << "its log begins where the snapshot ends";
  EXPECT_FALSE(cluster.is_sending_snapshot(1, 3));
  propose(cluster, 1, 3);
  EXPECT_EQ(cluster.commands(3), cluster.commands(1));
}

TEST(Snapshot, JoiningMember_ReceivesTheSnapshot_AndItsConfiguration) {
  Cluster::Options with_joining = options();
  with_joining.joining = 1;
  Cluster cluster = with_new_leader(with_joining);
  propose(cluster, 1, 5);
  ASSERT_TRUE(cluster.change(1, voters({1, 2, 3}, {4})));
  cluster.drop(1, 4);
  cluster.deliver();
  cluster.compact(1);
  cluster.run(milliseconds(300));
  EXPECT_EQ(cluster.commands(4), cluster.commands(1));
  EXPECT_EQ(describe(cluster.configuration(4)), "voters 1 2 3, learners 4");
  cluster.crash(4);
  cluster.restart(4);
  EXPECT_EQ(describe(cluster.configuration(4)), "voters 1 2 3, learners 4");
}

TEST(Snapshot, LostChunks_AreResent_FromTheLastStoredOffset) {
  Cluster cluster = with_a_manual_snapshot_transfer();
  ASSERT_TRUE(cluster.is_sending_snapshot(1, 3));
  cluster.send_chunk(1, 3);
  cluster.deliver();
  cluster.send_chunk(1, 3);
  cluster.drop(1, 3);
  cluster.step(1, PeerUnreachable{Cluster::id(3)});
  cluster.step(1, PeerClosed{Cluster::id(3)});
  ASSERT_TRUE(cluster.is_sending_snapshot(1, 3)) << "a broken connection does not abort it";
  ASSERT_TRUE(cluster.send_chunk(1, 3));
  const auto sent = cluster.take(1, 3);
  ASSERT_EQ(sent.size(), 1u);
  EXPECT_EQ(std::get<SnapshotChunk>(sent[0].body).offset, 64u);
  cluster.step(3, Receive{sent[0]});
  cluster.deliver();
  for (int i = 0; i < 20 && cluster.is_sending_snapshot(1, 3); ++i) {
    cluster.send_chunk(1, 3);
    cluster.deliver();
  }
  EXPECT_EQ(cluster.commands(3), cluster.commands(1));
}

// The sender uses the chunk number to detect loss.
TEST(Snapshot, ChunkReply_IdentifiesTheChunk) {
  Cluster cluster = with_a_manual_snapshot_transfer();
  const Term term = cluster.core(1).term();
  const LogId last{term, Index(11)};
  Core& follower = cluster.core(3);
  follower.step(cluster.now(), SnapshotStored{Cluster::id(1), last, 5, 6, 7});
  const Output reported = follower.take_output();
  ASSERT_EQ(reported.send.size(), 1u);
  Core& leader = cluster.core(1);
  leader.step(cluster.now(), Receive{reported.send[0]});
  const Output output = leader.take_output();
  ASSERT_EQ(output.stored.size(), 1u);
  const StoredByPeer& stored = output.stored[0];
  EXPECT_EQ(std::tie(stored.peer, stored.last, stored.id, stored.received, stored.number),
            std::tuple(Cluster::id(3), last, 5u, 6u, 7u));
}

TEST(Snapshot, NothingIsAppended_ToAPeerThatIsSentASnapshot) {
  Cluster cluster = with_a_manual_snapshot_transfer();
  ASSERT_TRUE(cluster.core(1).status().peers.at(Cluster::id(3)).snapshot);
  propose(cluster, 1, 3);
  EXPECT_EQ(cluster.terms(3), "1") << "the first no-op, from before it was cut off";
  EXPECT_EQ(cluster.core(1).role(), RoleName::kLeader);
}

TEST(Snapshot, Unavailable_IsRetriedAfterAnElectionTimeout) {
  Cluster cluster = with_a_manual_snapshot_transfer();
  ASSERT_TRUE(cluster.is_sending_snapshot(1, 3));
  cluster.fail_snapshot(1, 3);
  cluster.run(milliseconds(450));
  EXPECT_FALSE(cluster.is_sending_snapshot(1, 3)) << "even though the peer replies meanwhile";
  cluster.run(milliseconds(150));
  EXPECT_TRUE(cluster.is_sending_snapshot(1, 3));
}

TEST(Snapshot, OlderThanTheCommitIndex_IsAcknowledged_ButNotInstalled) {
  Cluster cluster = with_new_leader();
  propose(cluster, 1, 5);
  const CoreStatus before = cluster.core(2).status();
  cluster.receive(2, cluster.message(1, 2, cluster.core(1).term(),
                                     SnapshotChunk{.last = {before.term, Index(3)},
                                                   .size = 8,
                                                   .id = 0,
                                                   .offset = 0,
                                                   .data = text("12345678")}));
  EXPECT_EQ(cluster.core(2).commit(), before.commit);
  const auto sent = cluster.take(2, 1);
  ASSERT_EQ(sent.size(), 1u);
  EXPECT_EQ(std::get<AppendReply>(sent[0].body).match, Index(3));
  EXPECT_EQ(cluster.count<SnapshotRestored>(2), 0);
}

TEST(Snapshot, ObsoleteOnArrival_IsNotInstalled) {
  Cluster cluster = with_new_leader();
  propose(cluster, 1, 5);
  const LogId old{cluster.core(2).term(), Index(3)};
  cluster.step(2, SnapshotReceived{old, cluster.configuration(2)});
  EXPECT_FALSE(cluster.is_installing(2));
  EXPECT_EQ(cluster.count<SnapshotRestored>(2), 0);
}

TEST(Snapshot, ObsoleteAfterVerification_IsNotAcknowledgedByALeaderToItself) {
  Cluster cluster = with_new_leader();
  propose(cluster, 1, 5);
  const LogId old{cluster.core(1).term(), Index(3)};
  cluster.step(1, SnapshotReceived{old, cluster.configuration(1)});
  EXPECT_FALSE(cluster.is_installing(1));
  EXPECT_TRUE(cluster.take(1, 1).empty());
}

TEST(Snapshot, ChunkOfAStaleTerm_IsAnsweredWithTheCurrentTerm) {
  Cluster cluster = with_new_leader();
  cluster.elect(2);
  cluster.receive(
      3, cluster.message(1, 3, Term(1), SnapshotChunk{.last = {Term(1), Index(9)}, .size = 1}));
  const auto sent = cluster.take(3, 1);
  ASSERT_EQ(sent.size(), 1u);
  EXPECT_EQ(sent[0].term, cluster.core(3).term());
  // Not a SnapshotReply: the sender may be leading and sending that snapshot again by now.
  EXPECT_FALSE(std::holds_alternative<SnapshotReply>(sent[0].body));
}

TEST(Snapshot, IsFollowedByANewerOne_WhenTheLogWasCutFurther) {
  Cluster cluster = with_a_manual_snapshot_transfer();
  cluster.send_chunk(1, 3);  // of the old one
  propose(cluster, 1, 10);
  cluster.compact(1);
  for (int i = 0; i < 50 && cluster.is_sending_snapshot(1, 3); ++i) {
    cluster.send_chunk(1, 3);
    cluster.deliver();
  }
  EXPECT_FALSE(cluster.is_sending_snapshot(1, 3));
  EXPECT_EQ(cluster.count<SnapshotRestored>(3), 2);
  EXPECT_EQ(cluster.commands(3), cluster.commands(1));
}

TEST(Snapshot, InstallAcknowledgement_MayBeLost) {
  Cluster::Options manual = options();
  manual.fast_installs = false;
  Cluster cluster = with_a_laggard(manual);
  cluster.run(milliseconds(300));
  ASSERT_TRUE(cluster.is_installing(3));
  cluster.install(3);
  cluster.drop(3, 1);
  cluster.propose(1, "z");
  cluster.run(milliseconds(200));
  EXPECT_FALSE(cluster.is_sending_snapshot(1, 3));
  EXPECT_EQ(cluster.commands(3), cluster.commands(1));
  EXPECT_EQ(cluster.count<PeerNeedsSnapshot>(1), 1);
}

TEST(Snapshot, Sending_Stops_WhenThePeerAlreadyHasIt) {
  Cluster cluster = with_a_manual_snapshot_transfer();
  cluster.send_chunk(1, 3);
  cluster.deliver();
  cluster.offer_snapshot(3, cluster.disk(2).state);
  cluster.drop(3, 1);
  cluster.send_chunk(1, 3);
  cluster.run(milliseconds(100));
  EXPECT_FALSE(cluster.is_sending_snapshot(1, 3));
  EXPECT_EQ(cluster.commands(3), cluster.commands(1));
}

TEST(Snapshot, Sending_Stops_WhenLeadershipEnds) {
  Cluster cluster = with_a_manual_snapshot_transfer();
  ASSERT_TRUE(cluster.is_sending_snapshot(1, 3));
  cluster.transfer(1, 2);
  cluster.deliver();
  ASSERT_EQ(cluster.leader(), 2);
  EXPECT_FALSE(cluster.is_sending_snapshot(1, 3));
  cluster.run(milliseconds(200));
  EXPECT_TRUE(cluster.is_sending_snapshot(2, 3)) << "the next leader starts its own";
}

TEST(Snapshot, Sending_Stops_WhenThePeerIsRemoved) {
  Cluster cluster = with_a_manual_snapshot_transfer();
  ASSERT_TRUE(cluster.is_sending_snapshot(1, 3));
  ASSERT_TRUE(cluster.change(1, voters({1, 2})));
  cluster.run(seconds(3));
  EXPECT_FALSE(cluster.is_sending_snapshot(1, 3));
}

// --- Installing while the log grows --------------------------------------------------------------

TEST(Snapshot, NothingIsApplied_WhileItIsInstalled) {
  Cluster::Options manual = options();
  manual.fast_installs = false;
  Cluster cluster = with_a_laggard(manual);
  cluster.run(milliseconds(300));
  ASSERT_TRUE(cluster.is_installing(3));
  EXPECT_TRUE(cluster.commands(3).empty());
  cluster.install(3);
  EXPECT_EQ(cluster.commands(3), cluster.commands(1));
  EXPECT_FALSE(last_fact<SnapshotRestored>(cluster, 3)->kept);
  cluster.run(milliseconds(200));
  EXPECT_EQ(cluster.core(1).status().peers.at(Cluster::id(3)).match,
            cluster.core(1).status().last.index);
}

// 3 is installing 1's state after five commands. With `entries` it has meanwhile received the whole
// log; otherwise none of the commands.
Cluster with_an_install_in_progress(Cluster::Options manual, bool entries) {
  manual.fast_installs = false;
  manual.core.cached_log_bytes_max = 1000000;
  Cluster cluster = with_new_leader(std::move(manual));
  cluster.isolate(3);
  propose(cluster, 1, 5);
  cluster.flush(1);
  propose(cluster, 1, 5);
  cluster.heal();
  cluster.offer_snapshot(3, cluster.disk(1).state);
  EXPECT_TRUE(cluster.is_installing(3));
  if (entries) cluster.run(milliseconds(300));
  return cluster;
}

TEST(Snapshot, LaterAcknowledgedEntries_AreKept) {
  Cluster cluster = with_an_install_in_progress({}, true);
  ASSERT_EQ(cluster.terms(3), cluster.terms(1));
  EXPECT_TRUE(cluster.commands(3).empty()) << "nothing is applied before the install";
  EXPECT_EQ(cluster.core(3).commit(), cluster.core(1).commit());
  cluster.install(3);
  EXPECT_TRUE(last_fact<SnapshotRestored>(cluster, 3)->kept);
  EXPECT_EQ(cluster.terms(3), cluster.terms(1));
  EXPECT_EQ(cluster.commands(3), cluster.commands(1)) << "and the later entries are applied";
}

TEST(Snapshot, Install_KeepsTheLog_WhenTheMemberHasBecomeLeader) {
  Cluster cluster = with_an_install_in_progress({}, true);
  cluster.transfer(1, 3);
  cluster.deliver();
  ASSERT_EQ(cluster.leader(), 3);
  ASSERT_TRUE(cluster.propose(3, "z"));
  cluster.deliver();
  ASSERT_EQ(cluster.commands(1).size(), 11u);
  EXPECT_TRUE(cluster.commands(3).empty());
  cluster.install(3);
  EXPECT_EQ(cluster.core(3).role(), RoleName::kLeader);
  EXPECT_EQ(cluster.commands(3), cluster.commands(1));
  EXPECT_TRUE(cluster.propose(3, "y"));
  cluster.run(milliseconds(100));
  for (const int member : {1, 2, 3}) EXPECT_EQ(cluster.commands(member).size(), 12u);
}

TEST(Snapshot, InstalledByACandidate_GivesItTheLogOfTheLeader) {
  Cluster cluster = with_an_install_in_progress({}, false);
  cluster.isolate(3);
  cluster.drop(1, 3), cluster.drop(2, 3);
  cluster.fire(3), cluster.fire(3);
  ASSERT_EQ(cluster.core(3).role(), RoleName::kPreCandidate);
  cluster.install(3);
  cluster.heal();
  cluster.run(seconds(2));
  ASSERT_TRUE(cluster.leader());
  for (const int member : {1, 2, 3}) EXPECT_EQ(cluster.commands(member).size(), 10u);
}

// If the reply to the last chunk is lost, the resent chunk may arrive in the same turn as
// SnapshotReceived.
TEST(Snapshot, ChunkInTheTurnOfSnapshotReceived_DoesNotStartAnother) {
  CoreOptions core_options;
  core_options.cluster = ClusterId(7);
  core_options.self = Cluster::id(2);
  Restored restored;
  restored.configuration = voters({1, 2, 3});
  restored.first_index = Index(1);
  Core core(core_options, restored, Instant{});
  const LogId last{Term(1), Index(4)};
  const auto next_chunk = [&] {
    core.step(Instant{},
              Receive{{ClusterId(7), Cluster::id(1), Cluster::id(2), Term(1),
                       SnapshotChunk{.last = last, .size = 8, .data = text("12345678")}}});
  };
  next_chunk();
  EXPECT_EQ(core.take_output().chunks.size(), 1u);
  next_chunk();
  core.step(Instant{}, SnapshotReceived{last, voters({1, 2, 3})});
  const Output output = core.take_output();
  EXPECT_TRUE(output.install);
  EXPECT_TRUE(output.chunks.empty());
  // During the install, the reply reports the whole snapshot as stored.
  next_chunk();
  const Output later = core.take_output();
  EXPECT_TRUE(later.chunks.empty());
  ASSERT_EQ(later.send.size(), 1u);
  EXPECT_EQ(std::get<SnapshotReply>(later.send[0].body).received, 8u);
}

TEST(Snapshot, SecondOneWhileTheFirstIsInstalled_DoesNotMixWithIt) {
  Cluster cluster = with_an_install_in_progress({}, false);
  cluster.flush(1);
  cluster.offer_snapshot(3, cluster.disk(1).state);
  cluster.install(3);
  EXPECT_EQ(cluster.commands(3).size(), 5u) << "the first";
  EXPECT_FALSE(cluster.is_installing(3));
  cluster.run(milliseconds(200));
  EXPECT_EQ(cluster.commands(3).size(), 10u);
}

TEST(Snapshot, ConflictingLog_IsDiscarded_WithItsConfiguration) {
  Cluster cluster(options());
  cluster.elect(3);
  cluster.run(milliseconds(100));
  cluster.isolate(3);
  for (int i = 0; i < 20; ++i) cluster.propose(3, "never committed");
  ASSERT_TRUE(cluster.change(3, voters({1, 3})));
  cluster.elect(1);
  propose(cluster, 1, 5);
  cluster.compact(1), cluster.compact(2);
  cluster.heal();
  cluster.run(milliseconds(500));
  EXPECT_EQ(cluster.commands(3), cluster.commands(1));
  EXPECT_EQ(cluster.terms(3), cluster.terms(1));
  EXPECT_EQ(describe(cluster.configuration(3)), "voters 1 2 3") << "not its own uncommitted one";
  EXPECT_EQ(cluster.count<PeerNeedsSnapshot>(1), 1) << "once is enough";
}

TEST(Snapshot, ItsConfiguration_TakesEffect) {
  Cluster cluster = with_settled_leader(options());
  cluster.isolate(3);
  ASSERT_TRUE(cluster.change(1, voters({1, 2}, {3})));
  cluster.deliver();
  cluster.compact(1), cluster.compact(2);
  ASSERT_EQ(describe(cluster.configuration(3)), "voters 1 2 3");
  cluster.heal();
  cluster.run(milliseconds(300));
  EXPECT_EQ(describe(cluster.configuration(3)), "voters 1 2, learners 3");
  EXPECT_EQ(cluster.core(3).deadline(), Instant::max());
}

TEST(Snapshot, WithoutTheMember_NotifiesItOfItsRemoval) {
  Cluster cluster = with_settled_leader(options());
  cluster.isolate(3);
  ASSERT_TRUE(cluster.change(1, voters({1, 2})));
  cluster.deliver();
  cluster.compact(1), cluster.compact(2);
  cluster.heal();
  cluster.run(milliseconds(500));
  EXPECT_EQ(cluster.count<Removed>(3), 1);
}

// --- Crashes -------------------------------------------------------------------------------------

TEST(Snapshot, IsResent_AfterACrashBeforeTheInstall) {
  Cluster::Options manual = options();
  manual.fast_installs = false;
  Cluster cluster = with_a_laggard(manual);
  cluster.run(milliseconds(300));
  ASSERT_TRUE(cluster.is_installing(3));
  cluster.crash(3);
  cluster.restart(3);
  EXPECT_TRUE(cluster.commands(3).empty());
  cluster.run(milliseconds(500));
  cluster.install(3);
  EXPECT_EQ(cluster.commands(3), cluster.commands(1));
}

TEST(Snapshot, CrashBetweenInstallAndLogReset_LosesNothing) {
  Cluster::Options slow = options();
  slow.fast_disk = false;
  slow.fast_installs = false;
  Cluster cluster = with_new_leader(slow);
  const auto settle = [&](std::vector<int> members) {
    for (int i = 0; i < 4; ++i) {
      for (const int member : members) cluster.persist(member);
      cluster.deliver();
    }
  };
  settle({1, 2, 3});
  cluster.isolate(3);
  propose(cluster, 1, 5);
  settle({1, 2});
  cluster.compact(1), cluster.compact(2);
  cluster.heal();
  for (int i = 0; i < 10 && !cluster.is_installing(3); ++i) {
    cluster.run(milliseconds(100));
    settle({1, 2, 3});
  }
  ASSERT_TRUE(cluster.is_installing(3));
  cluster.install(3);
  ASSERT_TRUE(cluster.has_unpersisted(3)) << "the log on disk is still the old one";
  EXPECT_TRUE(cluster.take(3, 1).empty()) << "and so nothing is acknowledged";
  cluster.crash(3);
  cluster.restart(3);
  settle({1, 2, 3});
  EXPECT_EQ(cluster.commands(3), cluster.commands(1));
  EXPECT_EQ(cluster.core(3).commit(), cluster.core(1).commit());
  EXPECT_TRUE(cluster.propose(1, "z"));
  for (int i = 0; i < 5; ++i) cluster.run(milliseconds(100)), settle({1, 2, 3});
  EXPECT_EQ(cluster.commands(3), cluster.commands(1));
}

TEST(Snapshot, UnwrittenEntries_StayInMemory_ThoughTheStateHasThem) {
  // The state is durable through 4, the log on disk ends at 1: the entries between are still to be
  // written, or there would be a gap in the log.
  CoreOptions core_options;
  core_options.cluster = ClusterId(7);
  core_options.self = Cluster::id(2);
  core_options.cached_log_bytes_max = 0;
  Restored restored;
  restored.configuration = voters({1, 2, 3});
  restored.first_index = Index(1);
  Core core(core_options, restored, Instant{});
  const auto append = [&](std::uint64_t from, std::uint64_t through, std::uint64_t commit) {
    AppendRequest request{.previous = {Term(from == 1 ? 0 : 1), Index(from - 1)},
                          .commit = Index(commit),
                          .round = {},
                          .entries = {}};
    for (std::uint64_t i = from; i <= through; ++i) {
      request.entries.push_back({{Term(1), Index(i)}, EntryType::kCommand, text("x")});
    }
    core.step(Instant{}, Receive{{ClusterId(7), Cluster::id(1), Cluster::id(2), Term(1), request}});
  };
  append(1, 1, 1);
  core.step(Instant{}, Persisted{core.take_output().durable.value().ticket});
  EXPECT_EQ(core.take_output().committed.size(), 1u);
  core.step(Instant{}, SnapshotReceived{{Term(1), Index(4)}, voters({1, 2, 3})});
  EXPECT_TRUE(core.take_output().install);
  append(2, 6, 1);
  core.step(Instant{}, SnapshotInstalled{{Term(1), Index(4)}});
  core.step(Instant{}, Applied{Index(1)});
  const Output output = core.take_output();
  ASSERT_TRUE(output.durable);
  ASSERT_EQ(output.durable->append.size(), 5u);
  EXPECT_EQ(output.durable->append.front().id.index, Index(2));
}

}  // namespace
}  // namespace coord::raft
