// One test for each claim that the dissertation makes about Raft, named after it.
#include <set>

#include "raft/base/prng.h"
#include "raft/core/inspect/describe.h"
#include "tests/raft/core/cluster.h"
#include "tests/raft/core/scenario.h"

namespace coord::raft {
namespace {

constexpr std::uint64_t kSeeds = 30;

// Runs random commands of all kinds. The cluster checks safety after each step.
void run_random_commands(Cluster& cluster, Prng& prng, int commands) {
  for (int i = 0; i < commands; ++i) {
    const auto draw = [&](std::uint64_t bound) { return static_cast<int>(prng.below(bound)); };
    // Let the cluster make progress in between, or most commands would have no effect.
    if (i % 6 == 5) execute(cluster, {CommandKind::kRun, 0, draw(8), 0}, 0);
    const Command command{static_cast<CommandKind>(prng.below(28)), draw(32), draw(32), draw(32)};
    execute(cluster, command, static_cast<std::uint64_t>(i));
  }
}

Cluster::Options random_options(Prng& prng) {
  Setup setup;
  setup.voters = prng.between(3, 5);
  setup.learners = prng.below(2);
  setup.fast_disk = prng.chance(1, 2);
  setup.fast_snapshots = true;
  setup.fast_installs = true;
  setup.small = prng.chance(1, 2);
  Cluster::Options options = options_of(setup);
  options.fail_test = true;
  return options;
}

// --- Safety (figure 3.2) -------------------------------------------------------------------------

// No term has two leaders (§3.4).
TEST(Claim, ElectionSafety) {
  for (std::uint64_t seed = 0; seed < kSeeds; ++seed) {
    Prng prng(seed);
    Cluster cluster(random_options(prng));
    run_random_commands(cluster, prng, 150);
    std::map<Term, std::set<int>> leaders;
    for (int member = 1; member <= cluster.size(); ++member) {
      for (const Fact& fact : cluster.facts(member)) {
        if (const auto* leads = std::get_if<BecameLeader>(&fact))
          leaders[leads->term].insert(member);
      }
    }
    for (const auto& [term, of_term] : leaders) EXPECT_EQ(of_term.size(), 1u) << term.value();
  }
}

// A leader's log only grows (§3.5).
TEST(Claim, LeaderAppendOnly) {
  for (std::uint64_t seed = 0; seed < kSeeds; ++seed) {
    Prng prng(seed);
    Cluster cluster(random_options(prng));
    std::map<int, std::pair<Term, std::string>> led;
    for (int round = 0; round < 40; ++round) {
      run_random_commands(cluster, prng, 6);
      for (int member = 1; member <= cluster.size(); ++member) {
        if (!cluster.is_up(member) || cluster.core(member).role() != RoleName::kLeader) continue;
        const Term term = cluster.core(member).term();
        const std::string terms = cluster.terms(member);
        auto& [term_before, before] = led[member];
        // Compaction removes a prefix, so skip compacted logs.
        if (term_before == term && cluster.disk(member).base.index.is_zero()) {
          EXPECT_EQ(terms.substr(0, before.size()), before);
        }
        led[member] = {term, terms};
      }
    }
  }
}

// Two logs that agree on the term at an index agree on everything up to it (§3.5).
TEST(Claim, LogMatching) {
  for (std::uint64_t seed = 0; seed < kSeeds; ++seed) {
    Prng prng(seed);
    Cluster cluster(random_options(prng));
    run_random_commands(cluster, prng, 150);
    for (int one = 1; one <= cluster.size(); ++one) {
      for (int other = 1; other < one; ++other) {
        const Disk& a = cluster.disk(one);
        const Disk& b = cluster.disk(other);
        bool same_from_here_down = false;
        for (Index index = std::min(a.last().index, b.last().index);
             a.find(index) != nullptr && b.find(index) != nullptr; index = index.prev()) {
          const Entry& left = *a.find(index);
          const Entry& right = *b.find(index);
          same_from_here_down = same_from_here_down || left.id == right.id;
          EXPECT_TRUE(!same_from_here_down || left == right);
        }
      }
    }
  }
}

// Leaders of later terms have every committed entry (§3.6).
TEST(Claim, LeaderCompleteness) {
  for (std::uint64_t seed = 0; seed < kSeeds; ++seed) {
    Prng prng(seed);
    Cluster cluster(random_options(prng));
    for (int round = 0; round < 25; ++round) {
      run_random_commands(cluster, prng, 6);
      const Index committed = cluster.committed();
      ASSERT_EQ(recover(cluster), "");
      const int leader = cluster.leader().value();
      EXPECT_GE(cluster.core(leader).status().last.index, committed);
      EXPECT_GE(cluster.core(leader).commit(), committed);
    }
  }
}

// All members apply the same entry at each index (§3.6.3).
TEST(Claim, StateMachineSafety) {
  for (std::uint64_t seed = 0; seed < kSeeds; ++seed) {
    Prng prng(seed);
    Cluster cluster(random_options(prng));
    run_random_commands(cluster, prng, 150);
    ASSERT_EQ(recover(cluster), "");
    const auto& longest = cluster.commands(cluster.leader().value());
    for (int member = 1; member <= cluster.size(); ++member) {
      const auto& commands = cluster.commands(member);
      for (std::size_t i = 0; i < std::min(commands.size(), longest.size()); ++i) {
        ASSERT_EQ(commands[i], longest[i]) << member;
      }
    }
  }
}

// Members persist their term, their vote and the entries that they acknowledge (§3.8).
TEST(Claim, ServersCanRestartWithoutLosingSafety) {
  for (std::uint64_t seed = 0; seed < kSeeds; ++seed) {
    Prng prng(seed);
    Cluster::Options options = random_options(prng);
    options.fast_disk = false;
    Cluster cluster(options);
    std::uint64_t committed = 0;
    for (int round = 0; round < 10; ++round) {
      run_random_commands(cluster, prng, 10);
      for (int member = 1; member <= cluster.size(); ++member) {
        if (cluster.is_up(member)) cluster.crash(member);
      }
      EXPECT_GE(cluster.committed().value(), committed);
      committed = cluster.committed().value();
      ASSERT_EQ(recover(cluster), "") << "everything committed is on the disks of a majority";
    }
  }
}

// The old and the new configuration never make decisions independently (§4.3).
TEST(Claim, NoTwoMajoritiesDuringAChange) {
  for (int reached = 0; reached < 8; ++reached) {
    Cluster cluster = with_new_leader({.members = 3, .learners = 2});
    cluster.run(milliseconds(300));
    ASSERT_TRUE(cluster.change(1, voters({1, 4, 5})));
    // The change has reached an arbitrary subset of the others.
    for (int bit = 0; bit < 3; ++bit) {
      const int member = bit == 0 ? 2 : bit + 3;
      if ((reached >> bit & 1) != 0) cluster.deliver(1, member);
    }
    for (int member = 2; member <= 5; ++member) cluster.drop(1, member), cluster.drop(member, 1);
    // Partition the old voters from the leader and the new voters. Both sides try to lead.
    for (const int old : {2, 3}) {
      for (const int incoming : {1, 4, 5}) cluster.cut(old, incoming);
    }
    cluster.run(seconds(4));
    for (const int old : {2, 3}) {
      if (cluster.core(old).role() != RoleName::kLeader) continue;
      for (const int incoming : {1, 4, 5}) {
        EXPECT_FALSE(cluster.core(incoming).role() == RoleName::kLeader &&
                     cluster.core(incoming).confirmed())
            << reached;
      }
    }
    cluster.heal();
    EXPECT_EQ(recover(cluster), "");
  }
}

// A linearizable read sees every write that was acknowledged before it began (§6.4).
TEST(Claim, ReadsAreLinearizable) {
  for (std::uint64_t seed = 0; seed < kSeeds; ++seed) {
    Prng prng(seed);
    Cluster cluster(random_options(prng));
    std::size_t answered = 0;
    for (int i = 0; i < 40; ++i) {
      run_random_commands(cluster, prng, 4);
      for (int member = 1; member <= cluster.size(); ++member) {
        cluster.step(member, Read{ReadId(1000 + static_cast<std::uint64_t>(i))});
      }
    }
    ASSERT_EQ(recover(cluster), "");
    for (int member = 1; member <= cluster.size(); ++member) {
      answered += cluster.reads(member).size();
    }
    EXPECT_GT(answered, 0u);
  }
}

// --- Liveness ------------------------------------------------------------------------------------

// A leader is elected, and split votes are resolved, as long as a majority is up (§3.4, §3.9).
TEST(Claim, AMajorityElectsALeader) {
  for (const std::uint64_t members : {1u, 2u, 3u, 4u, 5u, 7u}) {
    Cluster cluster({.members = members});
    for (std::uint64_t down = 0; down < (members - 1) / 2; ++down) {
      cluster.crash(static_cast<int>(members - down));
    }
    cluster.run(seconds(6));
    EXPECT_TRUE(cluster.leader()) << members;
  }
}

TEST(Claim, NoLeaderWithoutAMajority) {
  for (const std::uint64_t members : {2u, 3u, 4u, 5u}) {
    Cluster cluster({.members = members});
    cluster.run(seconds(4));
    for (std::uint64_t down = 0; down < members - members / 2; ++down) {
      cluster.crash(static_cast<int>(members - down));
    }
    cluster.run(seconds(4));
    EXPECT_FALSE(cluster.leader()) << members << ": an existing leader steps down too (§6.2)";
  }
}

// Any follower log converges to the leader's (§3.5, figure 3.6).
TEST(Claim, FollowersLogsConvergeToTheLeaders) {
  const std::vector<std::vector<std::uint64_t>> followers{{1, 1, 1, 4, 4, 5, 5, 6, 6},
                                                          {1, 1, 1, 4},
                                                          {1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6},
                                                          {1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7},
                                                          {1, 1, 1, 4, 4, 4, 4},
                                                          {1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3}};
  Cluster cluster({.members = 7});
  const auto set = [&](int member, const std::vector<std::uint64_t>& terms) {
    Disk& disk = cluster.edit_disk(member);
    disk.hard_state.term = Term(7);
    for (const std::uint64_t term : terms) {
      disk.entries.push_back({{Term(term), disk.last().index.next()}, EntryType::kNoop, {}});
    }
    cluster.crash(member);
    cluster.restart(member);
  };
  set(1, {1, 1, 1, 4, 4, 5, 5, 6, 6, 6});
  for (int member = 2; member <= 7; ++member) {
    set(member, followers[static_cast<std::size_t>(member) - 2]);
  }
  cluster.elect(1);
  cluster.run(milliseconds(300));
  for (int member = 2; member <= 7; ++member) EXPECT_EQ(cluster.terms(member), cluster.terms(1));
}

// Entries that earlier leaders left uncommitted are committed with the new leader's first (§3.6.2).
TEST(Claim, EntriesOfEarlierTermsAreCommittedWithThoseOfTheNewOne) {
  Cluster cluster = with_settled_leader();
  cluster.propose(1, "a");
  cluster.deliver(1, 2);
  cluster.crash(1);
  cluster.drop(2, 1), cluster.drop(1, 3);
  cluster.elect(2);
  EXPECT_EQ(cluster.commands(2), std::vector<std::string>{"a"}) << "without another write";
}

// A configuration change is either finished by a later leader or rolled back (§4.3).
TEST(Claim, AChangeIsFinishedOrUndoneAfterALeaderCrash) {
  for (int after = 0; after < 12; ++after) {
    Cluster cluster = with_new_leader({.members = 3, .learners = 2});
    cluster.run(milliseconds(300));
    ASSERT_TRUE(cluster.change(1, voters({1, 4, 5})));
    for (int i = 0; i < after && !cluster.in_flight().empty(); ++i) {
      const Message& next = cluster.in_flight().front();
      cluster.deliver_one(static_cast<int>(next.from.value()), static_cast<int>(next.to.value()), 0,
                          /*again=*/false);
    }
    cluster.crash(1);
    cluster.run(seconds(6));
    ASSERT_TRUE(cluster.leader()) << after;
    const std::string now = describe(cluster.configuration(*cluster.leader()));
    EXPECT_TRUE(now == "voters 1 2 3, learners 4 5" || now == "voters 1 4 5") << now;
    EXPECT_EQ(recover(cluster), "") << after;
  }
}

// Removed or partitioned members do not disrupt a working cluster (§4.2.3, §9.6).
TEST(Claim, NobodyDisruptsAWorkingLeader) {
  Cluster cluster = with_new_leader({.members = 5});
  cluster.run(milliseconds(200));
  const Term term = cluster.core(1).term();
  cluster.isolate(5), cluster.isolate(4);
  ASSERT_TRUE(cluster.change(1, voters({1, 2, 3, 4})));
  cluster.run(seconds(5));
  cluster.heal();
  cluster.cut_one_way(1, 3);  // 3 can send, but receives nothing from the leader
  cluster.run(seconds(10));
  EXPECT_EQ(cluster.core(1).role(), RoleName::kLeader);
  EXPECT_EQ(cluster.core(1).term(), term);
}

// New members catch up as learners while the cluster stays available (§4.2.1).
TEST(Claim, CatchingUpCostsNoAvailability) {
  Cluster cluster = with_new_leader({.members = 2, .joining = 1});
  ASSERT_TRUE(cluster.change(1, voters({1, 2}, {3})));
  cluster.isolate(3);
  for (int i = 0; i < 20; ++i) {
    ASSERT_TRUE(cluster.propose(1, "x"));
    cluster.run(milliseconds(10));
  }
  EXPECT_EQ(cluster.commands(2).size(), 20u) << "though the new one has nothing";
}

// The leader's disk may be written in parallel with the followers' (§10.2.1). Deviation: the commit
// waits for it, so that the leader can apply all that it commits.
TEST(Claim, TheLeadersDiskIsWrittenInParallel_AndTheCommitWaitsForIt) {
  Cluster cluster = with_new_leader({.members = 3, .core = {}, .fast_disk = false});
  const Index place = cluster.propose(1, "a").value().index;
  cluster.deliver();
  cluster.persist(2), cluster.persist(3);
  cluster.deliver();
  EXPECT_GE(cluster.core(2).status().durable, place);
  EXPECT_LT(cluster.core(1).commit(), place);
  cluster.persist(1);
  EXPECT_GE(cluster.core(1).commit(), place) << "without another message";
}

// A leadership transfer needs no election timeout and loses no entry (§3.10).
TEST(Claim, TransferNeedsNoElectionTimeout) {
  Cluster cluster = with_settled_leader({.members = 5});
  cluster.propose(1, "a");
  const Instant before = cluster.now();
  cluster.transfer(1, 3);
  cluster.deliver();
  EXPECT_EQ(cluster.leader(), 3);
  EXPECT_EQ(cluster.now(), before);
  EXPECT_EQ(cluster.commands(3), std::vector<std::string>{"a"});
}

}  // namespace
}  // namespace coord::raft
