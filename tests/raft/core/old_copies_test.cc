// Disks restored from older copies (raft/core/old_copies.cc).
#include "raft/core/memory_log.h"
#include "tests/raft/core/cluster.h"

namespace coord::raft {
namespace {

// Three members whose first campaign after a start skips a random number of terms.
Cluster::Options with_term_skipping() {
  Cluster::Options options;
  options.core.first_term_step_max = 1'000'000;
  options.fast_loads = true;
  return options;
}

void write(Cluster& cluster, int leader, const std::string& command, int times = 1) {
  for (int i = 0; i < times; ++i) ASSERT_TRUE(cluster.propose(leader, command));
  cluster.run(milliseconds(200));
}

Disk copy_of(Cluster& cluster, int member) {
  cluster.flush(member);
  return cluster.disk(member);
}

void stop(Cluster& cluster, std::initializer_list<int> members) {
  for (const int member : members) {
    cluster.flush(member);
    cluster.crash(member);
  }
}

bool has_stopped(Cluster& cluster, int member) {
  return cluster.count<EntriesForgotten>(member) + cluster.count<StateContradicted>(member) > 0;
}

// A member that has detected an old copy never sends another message.
void expect_silence(Cluster& cluster, int member) {
  for (const Message& message : cluster.in_flight()) EXPECT_NE(message.from, Cluster::id(member));
  const Term term = cluster.core(member).term();
  EXPECT_EQ(cluster.core(member).deadline(), Instant::max());
  const int other = member % 3 + 1;
  cluster.receive(member, cluster.message(other, member, term + 5,
                                          VoteRequest{.last = {term + 5, Index(10000)}}));
  cluster.receive(member, cluster.message(other, member, term + 5,
                                          AppendRequest{.previous = cluster.before(member).last}));
  for (const Message& message : cluster.in_flight()) EXPECT_NE(message.from, Cluster::id(member));
}

TEST(OldCopy, OfAFollower_IsDetected_UnderTheSameLeader) {
  Cluster cluster = with_new_leader(with_term_skipping());
  write(cluster, 1, "old");
  const Disk copy = copy_of(cluster, 2);
  write(cluster, 1, "new", 5);
  stop(cluster, {2});
  cluster.restore_disk(2, copy);
  cluster.run(milliseconds(200));
  ASSERT_EQ(cluster.count<EntriesForgotten>(2), 1);
  expect_silence(cluster, 2);
  write(cluster, 1, "newer");
  EXPECT_EQ(cluster.commands(3).back(), "newer") << "the others continue";
}

TEST(OldCopy, IsDetected_UnderANewLeader_BeforeTheLostEntriesAreResent) {
  Cluster cluster = with_new_leader(with_term_skipping());
  write(cluster, 1, "old");
  const Disk copy = copy_of(cluster, 1);
  write(cluster, 1, "new", 5);
  stop(cluster, {1});
  cluster.elect(2);
  cluster.run(milliseconds(200));
  cluster.restore_disk(1, copy);
  cluster.run(milliseconds(200));
  EXPECT_EQ(cluster.count<EntriesForgotten>(1), 1);
  EXPECT_EQ(cluster.disk(1).last(), copy.last());
  write(cluster, 2, "newer");
}

// If its vote counted, entries that only it and the leader had would be lost.
TEST(OldCopy, DoesNotElectACandidateThatLacksTheLostEntries) {
  Cluster cluster = with_new_leader(with_term_skipping());
  write(cluster, 1, "old");
  const Disk copy = copy_of(cluster, 2);
  write(cluster, 1, "new", 5);
  cluster.isolate(3);
  write(cluster, 1, "acknowledged by 1 and 2");
  stop(cluster, {1, 2});
  cluster.heal();
  cluster.restore_disk(2, copy);
  cluster.run(seconds(20));
  EXPECT_FALSE(cluster.leader());
  cluster.restart(1);
  cluster.run(seconds(5));
  ASSERT_TRUE(cluster.leader());
  EXPECT_EQ(cluster.commands(3).back(), "acknowledged by 1 and 2");
}

// A granted vote waits for the disk, so a refusal arrives first. Here it comes from member 1.
TEST(OldCopy, OfAMajority_IsRepairedFromTheUpToDateMember) {
  Cluster cluster = with_new_leader(with_term_skipping());
  write(cluster, 1, "old");
  const Disk second = copy_of(cluster, 2);
  const Disk third = copy_of(cluster, 3);
  write(cluster, 1, "new", 5);
  stop(cluster, {2, 3});
  cluster.run(seconds(3));
  cluster.restore_disk(2, second);
  cluster.restore_disk(3, third);
  cluster.run(seconds(5));
  EXPECT_EQ(cluster.leader(), 1);
  for (const int member : {1, 2, 3}) {
    EXPECT_FALSE(has_stopped(cluster, member)) << member;
    EXPECT_EQ(cluster.commands(member).size(), 6u) << member;
  }
}

// For all combinations of old and new leader, and various lengths of the two histories.
TEST(OldCopy, OfAMajorityThatContinued_IsDetectedByTheMemberWhoseStateIsAhead) {
  for (int seed = 0; seed < 60; ++seed) {
    Cluster cluster(with_term_skipping());
    cluster.pass(milliseconds(seed));  // other seeds
    for (const int member : {1, 2, 3}) cluster.crash(member), cluster.restart(member);
    cluster.elect(1 + seed % 3);
    write(cluster, 1 + seed % 3, "old");
    stop(cluster, {1, 2, 3});
    const Disk first = cluster.disk(1);
    const Disk second = cluster.disk(2);
    for (const int member : {1, 2, 3}) cluster.restart(member);
    cluster.elect(1 + seed / 3 % 3);
    write(cluster, 1 + seed / 3 % 3, "lost", 1 + seed % 7);
    stop(cluster, {1, 2, 3});
    cluster.restore_disk(1, first);
    cluster.restore_disk(2, second);
    cluster.elect(1 + seed % 2);
    write(cluster, 1 + seed % 2, "acknowledged", 1 + seed / 7 % 11);
    if (seed % 5 == 0) cluster.compact(1 + seed % 2);
    cluster.restart(3);
    cluster.run(seconds(10));
    ASSERT_EQ(cluster.count<StateContradicted>(3), 1) << seed;
    ASSERT_FALSE(has_stopped(cluster, 1)) << seed;
    ASSERT_FALSE(has_stopped(cluster, 2)) << seed;
    ASSERT_TRUE(cluster.leader()) << seed;
    EXPECT_EQ(cluster.commands(1).back(), "acknowledged") << seed;
    EXPECT_EQ(cluster.commands(1), cluster.commands(2)) << seed;
    expect_silence(cluster, 3);
  }
}

// Backups of three disks, taken one after the other.
TEST(OldCopy, OfEveryMemberAtDifferentTimes_KeepsAllThatAnyCopyHas) {
  Cluster cluster = with_new_leader(with_term_skipping());
  std::map<int, Disk> copies;
  for (const int member : {3, 2, 1}) {
    write(cluster, 1, "x", 3);
    copies[member] = copy_of(cluster, member);
  }
  write(cluster, 1, "lost");
  stop(cluster, {1, 2, 3});
  for (const auto& [member, copy] : copies) cluster.restore_disk(member, copy);
  cluster.run(seconds(5));
  for (const int member : {1, 2, 3}) {
    EXPECT_FALSE(has_stopped(cluster, member)) << member;
    EXPECT_EQ(cluster.commands(member).size(), 9u) << member;
  }
}

TEST(OldCopy, MemoryLog_DetectsConflictingEntries) {
  const auto entry = [](std::uint64_t term, std::uint64_t index) {
    return Entry{{Term(term), Index(index)}, EntryType::kNoop, {}};
  };
  MemoryLog log({Term(5), Index(9)}, {entry(5, 10), entry(7, 11)},
                {{Term(3), Index(4)}, {Term(5), Index(8)}, {Term(7), Index(11)}});
  const auto contradicts = [&](std::uint64_t term, std::uint64_t index) {
    return log.contradicts({Term(term), Index(index)});
  };
  EXPECT_FALSE(contradicts(0, 0));
  EXPECT_FALSE(contradicts(2, 3)) << "unknown";
  EXPECT_TRUE(contradicts(4, 3)) << "terms never decrease";
  EXPECT_FALSE(contradicts(3, 4));
  EXPECT_FALSE(contradicts(3, 7));
  EXPECT_TRUE(contradicts(5, 7));
  EXPECT_TRUE(contradicts(4, 7));
  EXPECT_FALSE(contradicts(5, 9));
  EXPECT_TRUE(contradicts(4, 9));
  EXPECT_FALSE(contradicts(7, 11));
  EXPECT_TRUE(contradicts(8, 11));
  EXPECT_FALSE(contradicts(8, 12)) << "past the end";
  log.trim(0, Index(11));
  EXPECT_FALSE(contradicts(5, 10));
  EXPECT_TRUE(contradicts(7, 10));
  EXPECT_FALSE(contradicts(7, 11));
}

}  // namespace
}  // namespace coord::raft
