// Groups in the state. assignment_property_test.cc covers which shards move.
#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "raft/base/prng.h"
#include "service/state/groups/groups.h"
#include "service/state/limits.h"
#include "tests/service/state/access_fixture.h"
#include "tests/service/state/machine.h"

namespace coord::service {
namespace {

using namespace commands;  // NOLINT: the command builders of these tests

class GroupTest : public ::testing::Test {
 protected:
  GroupTest() {
    m.apply(raise_level(kGroupsLevel));
    for (std::uint64_t id = 1; id <= 4; ++id) m.write(grant(id, {.session = true}));
  }
  const GroupRecord* group() { return m.state().groups().find("g"); }
  GroupCounts counts() { return m.state().groups().counts(); }
  HeldShard held(std::uint32_t number) { return {number, group()->shards()[number].token.value()}; }
  // For each worker its lease, its shards and those wanted back: "1:4-2 2:0".
  std::string who() {
    if (group() == nullptr) return "none";
    std::string text;
    for (const auto& [lease, worker] : group()->workers) {
      text += fmt::format("{}{}:{}", text.empty() ? "" : " ", lease, worker.shards.size());
      if (worker.wanted > 0) text += fmt::format("-{}", worker.wanted);
    }
    return text;
  }
  std::vector<HeldShard> wanted_from(std::uint64_t lease) {
    std::vector<HeldShard> wanted;
    for (std::uint32_t number = 0; group() != nullptr && number < group()->shard_count; ++number) {
      const ShardRecord& shard = group()->shards()[number];
      if (shard.wanted && shard.owner == LeaseId(lease)) wanted.push_back(held(number));
    }
    return wanted;
  }
  WriteFill hand_over(std::uint64_t lease) {
    return release_shards("g", lease, wanted_from(lease));
  }
  bool guards(HeldShard shard) {
    return !m.write(shard_guarded("g", shard, put("k", "v"))).failed();
  }
  void advance_to(std::uint64_t clock_ms) {
    m.set_clock(clock_ms);
    m.apply(advance_locks());
  }
  // Applies the write and all that continues it. Returns the most records that one entry wrote.
  std::size_t settle(const WriteFill& write) {
    m.tables().take_steps();
    EXPECT_FALSE(m.write(write).failed());
    std::size_t most = m.tables().take_steps().writes;
    for (int i = 0; i < 100 && m.state().locks_due_ms(); ++i) {
      m.apply(advance_locks());
      most = std::max(most, m.tables().take_steps().writes);
    }
    return most;
  }
  void expect_true_mirror() {
    const auto keys = m.state().range({.range = with_prefix("_coord/group/g/@owner/")});
    ASSERT_EQ(keys->items.size(), counts().shards - counts().unowned);
    for (const KeyValue& item : keys->items) {
      const ShardRecord& shard =
          group()->slots.at(std::stoul(item.key.substr(item.key.rfind('/') + 1)));
      EXPECT_EQ(item.lease, shard.owner);
      EXPECT_EQ(item.value, std::to_string(shard.owner.value()));
      EXPECT_EQ(item.create_revision.value(), shard.token.value());
    }
  }
  void expect_nothing_left() {
    EXPECT_EQ(m.read(with_prefix("_coord/")), "");
    EXPECT_EQ(m.tables().size(Table::kLocks) + m.tables().size(Table::kLeaseKeys), 0u);
    EXPECT_FALSE(m.state().locks_due_ms());
  }

  Machine m;
};

TEST(GroupLevel, BelowIt_WritesFailAsWithoutGroups) {
  Machine m;
  m.apply(raise_level(kGroupsLevel - 1));
  m.write(grant(1));
  EXPECT_EQ(error_of(m.write(join_group("g", 1, {.shards = 1}))), ErrorCode::kUnsupported);
  EXPECT_EQ(error_of(m.write(shard_guarded("g", {0, 1}, put("k", "v")))), ErrorCode::kEmptyKey);
  EXPECT_EQ(m.tables().size(Table::kLocks), 0u);
}

TEST_F(GroupTest, MirrorKeys_ShowCountWorkersAndOwners) {
  m.write(join_group("g", 1, {.shards = 1, .value = "a"}));
  m.write(join_group("g/registry", 2, {.value = "b"}));
  EXPECT_EQ(m.read(with_prefix(group_mirror_prefix("g"))),
            "_coord/group/g/@owner/0=1 _coord/group/g/@shards=1 _coord/group/g/@worker/1=a");
  EXPECT_EQ(m.state().groups().list("g", "", 9).size(), 2u);
  EXPECT_EQ(m.state().groups().list("g", "g", 9).at(0)->name, "g/registry");
  m.write_all({revoke(1), leave_group("g/registry", 2)});
  expect_nothing_left();
}

TEST_F(GroupTest, RepeatedJoin_OnlyPublishesANewValue) {
  const WriteFill first = in_session(1, 1, join_group("g", 1, {.shards = 2, .value = "a"}));
  m.write(first);
  const Revision before = m.state().revision();
  EXPECT_EQ(m.write(join_group("g", 1, {.shards = 2, .value = "a"})).revision, before);
  m.write(join_group("g", 1, {.shards = 2, .value = "b"}));
  m.restart();
  expect<GroupResult>(m.write(first));
  EXPECT_EQ(m.state().groups().value_of("g", LeaseId(1)), "b");
  EXPECT_EQ(held(0).token, before.value());
}

TEST_F(GroupTest, RefusedJoin_ChangesNothing) {
  m.write(join_group("g", 1, {.shards = 2}));
  const auto before = m.tables().contents();
  const auto refusal = [&](std::string name, std::uint64_t lease, WorkerOptions options) {
    return error_of(m.write(join_group(std::move(name), lease, std::move(options))));
  };
  EXPECT_EQ(refusal("g", 2, {.shards = 3}), ErrorCode::kLockModeMismatch);
  EXPECT_EQ(refusal("g", 1, {.shards = 2, .delay_ms = 1}), ErrorCode::kLockModeMismatch);
  EXPECT_EQ(refusal("h", 9, {}), ErrorCode::kLeaseNotFound);
  EXPECT_EQ(refusal("", 2, {}), ErrorCode::kEmptyKey);
  EXPECT_EQ(refusal("g/@owner", 2, {}), ErrorCode::kInvalidArgument);
  EXPECT_EQ(refusal("h", 2, {.shards = limits::kGroupShardsMax + 1}), ErrorCode::kInvalidArgument);
  EXPECT_EQ(refusal("h", 2, {.delay_ms = limits::kLockDelayMsMax + 1}),
            ErrorCode::kInvalidArgument);
  EXPECT_EQ(refusal("h", 2, {.value = std::string(limits::kWorkerValueBytesMax + 1, 'v')}),
            ErrorCode::kValueTooLarge);
  EXPECT_TRUE(m.tables().contents() == before);
}

TEST_F(GroupTest, WorkersAndShards_AreLimited) {
  std::vector<WriteFill> joins;
  for (std::uint64_t id = 10; id < 10 + limits::kGroupWorkersMax; ++id) {
    joins.insert(joins.end(), {grant(id), join_group("g", id, {})});
  }
  for (std::size_t i = 0; i < limits::kShardsMax / limits::kGroupShardsMax; ++i) {
    joins.push_back(join_group(std::to_string(i), 1, {.shards = limits::kGroupShardsMax}));
  }
  EXPECT_TRUE(std::ranges::none_of(m.write_all(joins), &WriteResult::failed));
  m.restart();
  EXPECT_EQ(error_of(m.write(join_group("g", 1, {}))), ErrorCode::kTooManyOperations);
  EXPECT_EQ(error_of(m.write(join_group("h", 1, {.shards = 1}))), ErrorCode::kTooManyOperations);
  settle(revoke(1));
  expect<GroupResult>(m.write(join_group("h", 2, {.shards = 1})));
}

TEST_F(GroupTest, Shard_MovesOnlyOnceItsOwnerReleasesIt) {
  m.write(join_group("g", 1, {.shards = 4, .delay_ms = 500}));
  m.set_clock(70);
  m.observer().take();
  m.write(join_group("g", 2, {.shards = 4}));
  EXPECT_EQ(m.observer().take().back(), "group g changed for 1");
  advance_to(1'000'000);
  EXPECT_EQ(counts().oldest_wanted_at_ms, 70u);
  const HeldShard old = wanted_from(1).at(0);
  m.write(release_shards("g", 2, {old}));
  m.write(release_shards("g", 1, {{old.number, old.token + 1}, {old.number, 0}, {4, old.token}}));
  EXPECT_EQ(who(), "1:4-2 2:0");
  EXPECT_TRUE(guards(old));
  m.write(release_shards("g", 1, {old, old}));
  EXPECT_EQ(m.observer().take().back(), "group g changed for 2");
  EXPECT_EQ(who(), "1:3-1 2:1");
  EXPECT_FALSE(guards(old));
  EXPECT_GT(held(old.number).token, old.token);
  EXPECT_TRUE(guards(held(old.number)));
}

TEST_F(GroupTest, LeavingWorker_GetsNothingNew_AndIsGoneAfterItsLastRelease) {
  m.write_all({join_group("g", 1, {.shards = 4}), join_group("g", 2, {.shards = 4})});
  m.write_all({leave_group("g", 1), revoke(2)});
  EXPECT_EQ(error_of(m.write(join_group("g", 1, {.shards = 4}))), ErrorCode::kLockModeMismatch);
  EXPECT_EQ(who(), "1:2-2");
  m.write(hand_over(1));
  expect<GroupResult>(m.write(leave_group("g", 1)));
  expect_nothing_left();
}

TEST_F(GroupTest, Delay_FollowsAnExpiry_ButNotARevoke) {
  m.write(join_group("g", 1, {.shards = 2, .delay_ms = 500}));
  m.write_all({join_group("g", 2, {.shards = 2, .delay_ms = 500}), revoke(1)});
  EXPECT_EQ(who(), "2:2");
  const HeldShard old = held(0);
  m.apply(expire({m.expiry(2)}));
  EXPECT_FALSE(guards(old));
  EXPECT_EQ(error_of(m.write(join_group("g", 3, {.shards = 1}))), ErrorCode::kLockModeMismatch);
  m.write(join_group("g", 3, {.shards = 2}));
  EXPECT_EQ(m.state().locks_due_ms(), 501u);
  advance_to(500);
  EXPECT_EQ(who(), "3:0");
  advance_to(501);
  EXPECT_EQ(who(), "3:2");
}

TEST_F(GroupTest, Break_EndsOneHold_AndCountsAsALoss) {
  m.write(join_group("g", 1, {.shards = 2, .delay_ms = 500}));
  const HeldShard old = held(0);
  EXPECT_EQ(error_of(m.write(break_shard("h", old))), ErrorCode::kLockNotFound);
  EXPECT_EQ(error_of(m.write(break_shard("g", {2, old.token}))), ErrorCode::kStaleToken);
  EXPECT_EQ(error_of(m.write(skipping_delay(break_shard("g", {0, 0})))), ErrorCode::kStaleToken);
  const Revision broken = m.write(break_shard("g", old)).revision;
  EXPECT_EQ(m.state().lease(LeaseId(1))->lost_at, broken);
  EXPECT_FALSE(guards(old));
  EXPECT_TRUE(guards({1, old.token}));
  EXPECT_EQ(error_of(m.write(break_shard("g", old))), ErrorCode::kStaleToken);
  EXPECT_EQ(who(), "1:1");
  m.write(skipping_delay(break_shard("g", old)));
  EXPECT_EQ(who(), "1:2");
  EXPECT_GT(held(0).token, broken.value());
}

TEST_F(GroupTest, Worker_DoesNotOnlyWait) {
  m.write_all({acquire(lock("l"), 2), acquire(lock("l"), 1), join_group("g", 1, {})});
  EXPECT_FALSE(m.state().lease_only_waits(LeaseId(1)));
  m.write(leave_group("g", 1));
  EXPECT_TRUE(m.state().lease_only_waits(LeaseId(1)));
}

TEST_F(GroupTest, LargeChanges_ContinueInSmallEntries) {
  constexpr std::size_t kRecordsMax = 5 * limits::kGroupStepsMax;
  EXPECT_LT(settle(join_group("g", 1, {.shards = 4096})), kRecordsMax);
  EXPECT_LT(settle(join_group("g", 2, {.shards = 4096})), kRecordsMax);
  EXPECT_LT(settle(hand_over(1)), kRecordsMax);
  EXPECT_EQ(who(), "1:2048 2:2048");
  const HeldShard last = held(4095);
  m.write_all({revoke(1), revoke(2)});
  EXPECT_FALSE(guards(last));
  m.restart();
  EXPECT_LT(settle(join_group("g", 3, {.shards = 5})), kRecordsMax) << "while old keys remain";
  EXPECT_EQ(who(), "3:5");
  expect_true_mirror();
  m.write(revoke(3));
  expect_nothing_left();
}

TEST_F(GroupTest, LeaseInManyGroups_LeavesThemInSeveralEntries) {
  std::vector<WriteFill> joins;
  for (std::size_t i = 0; i <= limits::kGroupDropStepsMax; ++i) {
    joins.push_back(join_group(std::to_string(i), 1, {}));
  }
  m.write_all(joins);
  const Unfinished removal = expect<Unfinished>(m.write(revoke(1)));
  m.restart();
  EXPECT_EQ(counts().workers, 1u);
  expect<LeaseRevokeResult>(m.apply(next_batch(removal.number)).writes.at(0));
  settle(put("k", "v"));
  expect_nothing_left();
}

TEST_F(GroupTest, LargeDelete_Stops_WhenItsShardIsLost) {
  m.write_all({join_group("g", 1, {.shards = 2}), put("a1", ""), put("a2", ""), put("a3", "")});
  const auto delete_one_key = [&](const CommandFill& command) {
    const auto limited = [&](schema::Command::Builder builder) {
      command(builder);
      builder.setDeleteBytesMax(1);
    };
    return m.apply(limited).writes.at(0);
  };
  const CommandFill start = writes({shard_guarded("g", held(1), erase(prefix("a")))});
  const CommandFill next = next_batch(expect<Unfinished>(delete_one_key(start)).number);
  m.restart();
  m.write(break_shard("g", held(1)));
  EXPECT_NE(expect<Error>(delete_one_key(next)).message.find("shard 1"), std::string::npos);
  EXPECT_EQ(m.read(with_prefix("a")), "a2= a3=");
}

TEST_F(GroupTest, RandomCommands_GiveTheSameState_WithAndWithoutRestarts) {
  constexpr std::uint32_t kShards = 37;  // more than one record holds
  Prng prng(1);
  Machine restarted;
  restarted.become(m);
  for (std::uint64_t i = 0; i < 1000; ++i) {
    const std::uint64_t lease = 1 + prng.below(4);
    const WorkerOptions terms{.shards = kShards, .delay_ms = lease % 2 == 0 ? 0u : 5u};
    const CommandFill joining =
        writes({grant(lease, {.ttl_ms = 9}), join_group("g", lease, terms)});
    std::vector<CommandFill> choices = {joining, joining, advance_locks(),
                                        writes({hand_over(lease)}),
                                        writes({leave_group("g", lease)})};
    if (m.state().lease(LeaseId(lease))) choices.push_back(expire({m.expiry(lease)}));
    if (group() != nullptr) choices.push_back(writes({break_shard("g", held(i % kShards))}));
    if (i > 400) choices.push_back(writes({prng.chance(1, 2) ? kill(lease) : revoke(lease)}));
    if (i > 400 && group() != nullptr) {
      const HeldShard some = held(static_cast<std::uint32_t>(prng.below(kShards)));
      choices.push_back(writes({release_shards("g", lease, {some})}));
      choices.push_back(writes({skipping_delay(break_shard("g", some))}));
    }
    const CommandFill command =
        i == 400 ? raise_level(kBreakWaitLevel) : choices[prng.below(choices.size())];
    m.set_clock(i);
    restarted.set_clock(i);
    restarted.restart();
    ASSERT_EQ(show(m.apply(command)), show(restarted.apply(command))) << i;
    ASSERT_EQ(m.state().position().digest, restarted.state().position().digest) << i;
    expect_true_mirror();
  }
  m.write_all({revoke(1), revoke(2), revoke(3), revoke(4)});
  advance_to(3000);
  expect_nothing_left();
}

class WorkerIds : public GroupTest {
 protected:
  using Trouble = schema::ShardTrouble;

  WorkerIds() {
    m.apply(raise_level(kWorkerIdsLevel));
    for (std::uint64_t id = 5; id <= 9; ++id) m.write(grant(id, {.session = true}));
  }
  void join(std::uint64_t lease, std::string id, std::uint32_t return_within_ms = 0) {
    expect<GroupResult>(m.write(join_group(
        "g", lease,
        {.shards = shards_, .id = std::move(id), .return_within_ms = return_within_ms})));
    hand_over_all();
  }
  void leave(std::uint64_t lease) {
    m.write(leave_group("g", lease));
    hand_over_all();
  }
  void hand_over_all() {
    for (std::uint64_t lease = 1; lease <= 9; ++lease) m.write(hand_over(lease));
  }
  // The id that each shard belongs to.
  std::string ids() {
    std::string text;
    for (const ShardRecord& shard : group()->shards()) text += group()->id_of(shard.share);
    return text;
  }
  Trouble trouble(std::uint32_t number) {
    return group()->trouble(number, m.state().clock_ms()).trouble;
  }

  std::uint32_t shards_ = 7;
};

TEST_F(GroupTest, IdsAndMarks_NeedTheirLevel) {
  m.write(join_group("g", 1, {.shards = 1}));
  EXPECT_EQ(error_of(m.write(join_group("g", 2, {.shards = 1, .id = "a"}))),
            ErrorCode::kUnsupported);
  EXPECT_EQ(error_of(m.write(mark_shard("g", 1, held(0), schema::ShardTrouble::HUNG))),
            ErrorCode::kUnsupported);
}

TEST_F(WorkerIds, SessionsOfOneId_HaveOneShare_WhichTheNewestInherits) {
  shards_ = 4;
  join(1, "a");
  join(5, "b");
  const HeldShard old = held(*group()->workers.at(LeaseId(5)).shards.begin());
  for (const std::uint64_t lease : {9u, 2u, 4u}) join(lease, "b");
  EXPECT_EQ(who(), "1:2 2:0 4:0 5:2 9:0");
  m.restart();
  m.apply(expire({m.expiry(5)}));
  EXPECT_EQ(who(), "1:2 2:0 4:2 9:0");
  EXPECT_GT(held(old.number).token, old.token);
  m.apply(expire({m.expiry(9)}));
  EXPECT_EQ(who(), "1:2 2:0 4:2");
}

TEST_F(WorkerIds, RollingDeploy_MovesNoShardToAnotherId_InEitherOrder) {
  for (std::uint64_t i = 0; i < 3; ++i) join(1 + i, std::string(1, "abc"[i]), 100);
  const std::string before = ids();
  for (std::uint64_t i = 0; i < 3; ++i) {
    leave(1 + i);
    EXPECT_EQ(ids(), before);
    EXPECT_EQ(counts().waiting, std::size_t(std::ranges::count(before, "abc"[i])));
    join(4 + i, std::string(1, "abc"[i]));
    join(7 + i, std::string(1, "abc"[i]));
    leave(4 + i);
    EXPECT_EQ(ids(), before);
    EXPECT_EQ(counts().unowned, 0u);
  }
}

TEST_F(WorkerIds, Heir_GetsAShard_OnlyAfterItsRelease_OrItsDelay) {
  const WorkerOptions terms{.shards = 2, .delay_ms = 50, .id = "a"};
  for (const std::uint64_t lease : {1u, 2u}) m.write(join_group("g", lease, terms));
  m.write(leave_group("g", 1));
  EXPECT_EQ(who(), "1:2-2 2:0");
  m.write(release_shards("g", 1, {held(0)}));
  m.apply(expire({m.expiry(1)}));
  EXPECT_EQ(who(), "2:1");
  advance_to(51);
  EXPECT_EQ(who(), "2:2");
}

TEST_F(WorkerIds, WorkerThatDoesNotReturn_LosesItsShare_OnTime) {
  shards_ = 4;
  join(1, "a", 100);
  join(2, "");
  m.set_clock(10);
  m.apply(expire({m.expiry(1)}));
  m.restart();
  EXPECT_EQ(m.state().locks_due_ms(), 110u);
  m.set_clock(109);
  hand_over_all();
  EXPECT_EQ(who(), "2:2");
  advance_to(110);
  EXPECT_EQ(who(), "2:4");
  EXPECT_TRUE(group()->shares.empty());
}

TEST_F(WorkerIds, WaitingShards_KeepTheGroup_UntilAnOperatorEndsTheirWait) {
  shards_ = 1;
  join(1, "a", 100);
  leave(1);
  EXPECT_EQ(trouble(0), Trouble::WAITING);
  EXPECT_EQ(error_of(m.write(join_group("g", 2, {.shards = 2}))), ErrorCode::kLockModeMismatch);
  expect<GroupResult>(m.write(skipping_delay(break_shard("g", {0, 0}))));
  expect_nothing_left();
}

TEST_F(WorkerIds, KilledWorkersShard_WaitsForIt_AlsoOnceItHasLeftItsId) {
  m.apply(raise_level(kBreakWaitLevel));
  shards_ = 1;
  join(1, "a", 60'000);
  join(2, "");
  m.write(kill(1));
  expect<GroupResult>(m.write(break_shard("g", {0, 0})));
  EXPECT_EQ(who(), "2:0");
  advance_to(1001);
  EXPECT_EQ(who(), "2:1");
}

TEST_F(WorkerIds, BrokenShard_DoesNotWait_ForAnActiveWorker_OrWithoutItsDelay) {
  m.write(join_group("g", 1, {.shards = 2, .delay_ms = 50, .id = "a", .return_within_ms = 100}));
  m.write(break_shard("g", held(0)));
  EXPECT_EQ(trouble(0), Trouble::NONE);
  m.write_all({leave_group("g", 1), join_group("g", 2, {.shards = 2})});
  m.write(skipping_delay(break_shard("g", held(1))));
  EXPECT_EQ(who(), "2:1");
}

TEST_F(WorkerIds, SmallGroups_SpreadOverTheirWorkers) {
  std::map<LeaseId, int> owned;
  for (int i = 0; i < 30; ++i) {
    const std::string name = fmt::format("small/{}", i);
    for (std::uint64_t lease = 1; lease <= 3; ++lease) {
      m.write(join_group(name, lease, {.shards = 1, .id = std::to_string(lease)}));
      const ShardRecord shard = m.state().groups().find(name)->slots[0];
      if (shard.wanted)
        m.write(release_shards(name, shard.owner.value(), {{0, shard.token.value()}}));
    }
    ++owned[m.state().groups().find(name)->slots[0].owner];
  }
  for (std::uint64_t lease = 1; lease <= 3; ++lease) EXPECT_GE(owned[LeaseId(lease)], 5);
}

TEST_F(WorkerIds, Mark_IsOnlyTheOwners_AndEndsWithTheHold) {
  shards_ = 1;
  join(1, "");
  join(2, "");
  m.write(mark_shard("g", 2, held(0), Trouble::FAILING));
  m.write(mark_shard("g", 1, {0, held(0).token + 1}, Trouble::FAILING));
  EXPECT_EQ(trouble(0), Trouble::NONE);
  m.write(mark_shard("g", 1, held(0), Trouble::FAILING, "first"));
  m.set_clock(70);
  m.write(mark_shard("g", 1, held(0), Trouble::FAILING, "second"));
  m.restart();
  EXPECT_EQ(group()->trouble(0, 70).ms, 70u);
  EXPECT_EQ(group()->trouble(0, 70).reason, "second");
  m.write(break_shard("g", held(0)));
  EXPECT_EQ(trouble(0), Trouble::NONE);
}

TEST_F(GroupTest, ShardThatStaysWanted_CountsAsHung_WithoutAMark) {
  m.write_all({join_group("g", 1, {.shards = 1}), grant(5)});
  m.write(leave_group("g", 1));
  advance_to(GroupRecord::kHungAfterMs - 1);
  EXPECT_EQ(counts().hung, 0u);
  advance_to(GroupRecord::kHungAfterMs);
  EXPECT_EQ(counts().hung, 1u);
}

TEST_F(WorkerIds, CrashLoop_ShowsAsFailing_UntilADeathIsOverdue) {
  shards_ = 1;
  for (const bool expires : {true, false}) {
    const std::uint64_t deaths = expires ? 3 : 6;
    for (std::uint64_t lease = 1; lease <= deaths + 1; ++lease) {
      EXPECT_EQ(counts().failing, 0u) << lease;
      m.write(grant(lease));
      join(lease, expires ? "a" : "");
      advance_to(m.state().clock_ms() + 5'000);
      if (lease > 1) m.apply(expires ? expire({m.expiry(lease - 1)}) : writes({revoke(lease - 1)}));
    }
    advance_to(m.state().clock_ms() + 34'999);
    EXPECT_EQ(group()->trouble(0, m.state().clock_ms()).reason, "its workers keep dying");
    advance_to(m.state().clock_ms() + 1);
    EXPECT_EQ(trouble(0), Trouble::NONE);
    leave(deaths + 1);
  }
}

TEST_F(WorkerIds, FleetThatExpires_IsNoCrashLoop) {
  for (std::uint64_t lease = 1; lease <= 9; ++lease) join(lease, "");
  for (std::uint64_t lease = 1; lease <= 8; ++lease) m.apply(expire({m.expiry(lease)}));
  EXPECT_EQ(counts().failing, 0u);
}

TEST_F(WorkerIds, FailingShard_Stays_BelowItsLevel) {
  join(1, "");
  join(2, "");
  for (const std::uint64_t now : {0u, 20'000u}) {
    m.set_clock(now);
    m.write(mark_shard("g", group()->slots[0].owner.value(), held(0), Trouble::FAILING));
  }
  EXPECT_EQ(counts().moving, 0u);
  EXPECT_TRUE(group()->slots[0].setback.failures.token.is_zero());
}

// The parameter: whether the workers have ids.
class ShardLoans : public WorkerIds,
                   public ::testing::WithParamInterface<std::tuple<bool, std::uint16_t>> {
 protected:
  ShardLoans() { m.apply(raise_level(std::get<std::uint16_t>(GetParam()))); }
  void join_up_to(std::uint64_t last) {
    for (std::uint64_t lease = 1; lease <= last; ++lease) join(lease, id_of(lease), 60'000);
  }
  static std::string id_of(std::uint64_t lease) {
    return std::get<bool>(GetParam()) ? std::to_string(lease) : "";
  }
  std::uint64_t owner(std::uint32_t number) { return group()->slots[number].owner.value(); }
  void pass(std::uint64_t ms) {
    m.restart();
    advance_to(m.state().clock_ms() + ms);
  }
  WriteFill failure(std::uint32_t number) {
    return mark_shard("g", owner(number), held(number), Trouble::FAILING);
  }
  // Returns after how many seconds of failures the shard has moved.
  int fail_until_moved(std::uint32_t number) {
    int seconds = 0;
    for (m.write(failure(number)); !group()->slots[number].wanted && seconds < 999; seconds += 5) {
      pass(5'000);
      m.write(failure(number));
    }
    hand_over_all();
    return seconds;
  }
  std::vector<std::uint64_t> tokens_from(std::uint32_t number) {
    std::vector<std::uint64_t> tokens;
    for (; number < shards_; ++number) tokens.push_back(held(number).token);
    return tokens;
  }
};
INSTANTIATE_TEST_SUITE_P(
    Ids, ShardLoans,
    ::testing::Combine(::testing::Bool(), ::testing::Values(kShardLoansLevel, kShardTrialsLevel)));

class ShardTrials : public ShardLoans {
 protected:
  ShardTrials() {
    shards_ = 16;
    join_up_to(4);
    for (std::uint32_t number = 0; number < shards_; ++number) homes_.push_back(owner(number));
  }
  void fail_for(int seconds, const std::function<bool(std::uint32_t)>& fails) {
    for (; seconds > 0; seconds -= 10) {
      for (std::uint32_t number = 0; number < shards_; ++number) {
        if (fails(number)) m.write(failure(number));
        hand_over_all();
      }
      pass(10'000);
    }
  }
  int away() {
    int count = 0;
    for (std::uint32_t number = 0; number < shards_; ++number)
      count += owner(number) != homes_[number];
    return count;
  }

  std::vector<std::uint64_t> homes_;
};
INSTANTIATE_TEST_SUITE_P(Ids, ShardTrials,
                         ::testing::Combine(::testing::Bool(),
                                            ::testing::Values(kShardTrialsLevel,
                                                              kShardRecoveryLevel)));

TEST_P(ShardTrials, SharedOutage_MovesTwoShards_WhichReturnToTheirIds) {
  fail_for(20, [](std::uint32_t) { return true; });
  EXPECT_EQ(away(), 2);
  fail_for(400, [](std::uint32_t) { return true; });
  EXPECT_LE(away(), 2);
  pass(600'000);
  hand_over_all();
  EXPECT_EQ(who(), "1:4 2:4 3:4 4:4");
  EXPECT_TRUE(id_of(1).empty() || away() == 0);
}

TEST_P(ShardTrials, RecoveredShards_DoNotKeepShardsAtASickWorker_FromTheirLevelOn) {
  fail_for(10, [](std::uint32_t) { return true; });
  for (std::uint32_t number = 0; number < shards_; ++number) {
    if (owner(number) != 1) m.write(mark_shard("g", owner(number), held(number), Trouble::NONE));
  }
  fail_for(30, [&](std::uint32_t number) { return owner(number) == 1; });
  EXPECT_EQ(away(), m.state().level() >= kShardRecoveryLevel ? 4 : 2);
}

TEST_P(ShardTrials, SharedOutage_MovesTwoShards_AlsoIfMarksEndBetweenSlowFailures) {
  for (int round = 0; round < 3; ++round) {
    for (std::uint32_t number = 0; number < shards_; ++number) {
      m.write(failure(number));
      pass(3'000);
      m.write(mark_shard("g", owner(number), held(number), Trouble::NONE));
      hand_over_all();
    }
  }
  EXPECT_LE(away(), 2);
}

TEST_P(ShardTrials, SickMajority_LosesItsShards_AsTrialsSucceed) {
  fail_for(580, [&](std::uint32_t number) { return owner(number) != 4; });
  EXPECT_EQ(who(), "1:0 2:0 3:0 4:16");
}

TEST_P(ShardTrials, PoisonShards_DoNotKeepShardsAtASickWorker) {
  fail_for(30, [](std::uint32_t number) { return number < 3; });
  fail_for(30, [&](std::uint32_t number) { return number < 3 || owner(number) == 1; });
  for (std::uint32_t number = 3; number < shards_; ++number) EXPECT_NE(owner(number), 1u);
}

TEST_P(ShardLoans, PoisonShard_VisitsAllWorkers_AfterGrowingPauses_AndMovesNoOther) {
  join_up_to(4);
  const auto others = tokens_from(1);
  std::set<std::uint64_t> visited;
  for (const int seconds : {10, 20, 40, 80, 160, 320, 320}) {
    EXPECT_EQ(fail_until_moved(0), seconds);
    EXPECT_EQ(visited.insert(owner(0)).second, seconds <= 80);
  }
  pass(600'000);
  hand_over_all();
  EXPECT_EQ(tokens_from(1), others);
  EXPECT_EQ(fail_until_moved(0), 10);
  expect_true_mirror();
}

TEST_P(ShardLoans, ShardThatEndsItsBorrower_RestsAtItsLender_ForGrowingPauses) {
  shards_ = 12;
  join_up_to(3);
  const std::uint64_t lender = owner(0);
  for (const int seconds : {10, 20, 40, 80}) {
    EXPECT_EQ(fail_until_moved(0), seconds);
    const std::uint64_t borrower = owner(0);
    ASSERT_NE(borrower, lender);
    if (seconds <= 20) {
      leave(borrower);
    } else {
      m.apply(expire({m.expiry(borrower)}));
      m.write(grant(borrower));
    }
    ASSERT_EQ(owner(0), lender);
    join(borrower, id_of(borrower), 60'000);
    ASSERT_EQ(owner(0), lender);
  }
}

TEST_P(ShardLoans, SickWorker_LosesAllShards_UntilTenMinutesHavePassed_OrItRestarts) {
  shards_ = 8;
  join_up_to(2);
  const auto fail_all = [&] {
    const std::set<std::uint32_t> own = group()->workers.at(LeaseId(1)).shards;
    for (const std::uint64_t ms : {0u, 10'000u}) {
      pass(ms);
      for (const std::uint32_t number : own) m.write(failure(number));
    }
    hand_over_all();
  };
  fail_all();
  pass(599'999);
  EXPECT_EQ(who(), "1:0 2:8");
  pass(1);
  hand_over_all();
  EXPECT_EQ(who(), "1:4 2:4");
  const std::set<std::uint32_t> healthy = group()->workers.at(LeaseId(2)).shards;
  fail_all();
  m.write(leave_group("g", 1));
  EXPECT_EQ(who(), "2:8");
  join(3, id_of(1));
  EXPECT_EQ(group()->workers.at(LeaseId(2)).shards, healthy);
}

TEST_P(ShardLoans, Shard_MovesOnlyAtARepeatedFailure_AndToAnotherWorker) {
  shards_ = 1;
  join_up_to(1);
  const auto fail_after = [&](std::uint64_t ms) {
    m.write(mark_shard("g", owner(0), held(0), Trouble::NONE));
    pass(ms);
    m.write(failure(0));
    return counts().moving;
  };
  EXPECT_EQ(fail_after(0), 0u);
  EXPECT_EQ(fail_after(60'000), 0u);
  join_up_to(2);
  const std::uint64_t sick = owner(0);
  EXPECT_EQ(fail_after(180'001), 0u);
  EXPECT_EQ(fail_after(180'001), 0u);
  EXPECT_EQ(fail_after(180'000), 1u);
  hand_over_all();
  hand_over_all();
  EXPECT_EQ(owner(0), 3 - sick);
}

TEST_P(ShardLoans, RandomCommands_KeepTheCountsEven_WithAndWithoutRestarts) {
  Prng prng(3);
  Machine restarted;
  restarted.become(m);
  std::uint64_t now = 0;
  const auto apply = [&](const CommandFill& command) {
    m.set_clock(now += 3);
    restarted.set_clock(now);
    restarted.restart();
    ASSERT_EQ(show(m.apply(command)), show(restarted.apply(command))) << now;
    ASSERT_EQ(m.state().position().digest, restarted.state().position().digest) << now;
  };
  std::size_t lent = 0;
  for (const std::uint32_t shards : {2u, 11u}) {
    for (int i = 1; i <= 900; ++i) {
      now += prng.below(30) * 1000;
      const std::uint64_t lease = 1 + prng.below(6);
      const WorkerOptions terms{.shards = shards,
                                .delay_ms = lease % 2 == 0 ? 0u : 5u,
                                .id = shards > 2 && lease == 6 ? "" : id_of(lease % 4),
                                .return_within_ms = lease % 3 == 0 ? 0u : 9u};
      const CommandFill joining = writes({grant(lease), join_group("g", lease, terms)});
      std::vector<CommandFill> choices = {joining, joining, joining, writes({hand_over(lease)}),
                                          writes({leave_group("g", lease)})};
      if (m.state().lease(LeaseId(lease))) choices.push_back(expire({m.expiry(lease)}));
      if (group() != nullptr) {
        const auto any = static_cast<std::uint32_t>(prng.below(shards));
        const WriteFill breaking = break_shard("g", held(any));
        choices.push_back(writes({lease == 1 ? skipping_delay(breaking) : breaking}));
        choices.insert(choices.end(), 6, writes({failure(any), failure(any / 2)}));
      }
      ASSERT_NO_FATAL_FAILURE(apply(choices[prng.below(choices.size())]));
      if (i % 15 != 0) continue;
      for (std::uint64_t step = 0; step < 48; ++step) {
        apply(step % 2 == 0 ? writes({hand_over(1 + step / 2 % 6)}) : advance_locks());
      }
      if (group() == nullptr) continue;
      ASSERT_EQ(counts().unowned + counts().moving, 0u) << now;
      std::map<LeaseId, std::size_t> loads;
      for (const auto& [each, worker] : group()->workers) {
        if (worker.is_active()) loads[each] = 0;
        EXPECT_EQ(worker.wanted, 0u);
      }
      for (const ShardRecord& shard : group()->shards()) {
        ++loads.at(shard.is_lent() ? shard.setback.lender : shard.owner);
        lent += shard.is_lent();
        EXPECT_TRUE(loads.contains(shard.owner) && shard.owner != shard.setback.lender);
        EXPECT_EQ(shard.share, shard.is_lent() ? 0 : group()->workers.at(shard.owner).share);
      }
      for (const auto& [each, load] : loads) EXPECT_LE(load - shards / loads.size(), 1u) << now;
    }
    for (std::uint64_t lease = 1; lease <= 6; ++lease) apply(writes({revoke(lease)}));
    now += 100;
    apply(advance_locks());
    expect_nothing_left();
  }
  EXPECT_GT(lent, 50u);
}

TEST_F(WorkerIds, RandomCommands_KeepOneActiveWorker_AndEndInBalance_WithAndWithoutRestarts) {
  Prng prng(2);
  Machine restarted;
  restarted.become(m);
  std::uint64_t now = 0;
  const auto apply = [&](const CommandFill& command) {
    m.set_clock(++now);
    restarted.set_clock(now);
    restarted.restart();
    ASSERT_EQ(show(m.apply(command)), show(restarted.apply(command))) << now;
    ASSERT_EQ(m.state().position().digest, restarted.state().position().digest) << now;
  };
  for (const std::uint32_t shards : {2u, 37u}) {
    for (int i = 1; i <= 600; ++i) {
      const std::uint64_t lease = 1 + prng.below(9);
      const WorkerOptions terms{.shards = shards,
                                .delay_ms = lease % 2 == 0 ? 0u : 5u,
                                .id = shards > 2 && lease == 9 ? "" : std::to_string(lease % 4),
                                .return_within_ms = lease % 3 == 0 ? 0u : 9u};
      const CommandFill joining = writes({grant(lease), join_group("g", lease, terms)});
      std::vector<CommandFill> choices = {joining, joining, writes({hand_over(lease)}),
                                          writes({leave_group("g", lease)})};
      if (m.state().lease(LeaseId(lease))) choices.push_back(expire({m.expiry(lease)}));
      if (group() != nullptr) {
        const HeldShard any = held(static_cast<std::uint32_t>(prng.below(shards)));
        choices.push_back(writes({break_shard("g", any)}));
        choices.push_back(writes({mark_shard("g", lease, any, Trouble::FAILING, "why")}));
      }
      ASSERT_NO_FATAL_FAILURE(apply(choices[prng.below(choices.size())]));
      if (i % 30 != 0) continue;
      for (std::uint64_t step = 0; step < 36; ++step) {
        apply(step % 2 == 0 ? writes({hand_over(1 + step / 2 % 9)}) : advance_locks());
      }
      if (group() == nullptr) continue;
      std::map<std::string_view, int> active;
      std::vector<std::size_t> loads;
      for (const auto& [each, worker] : group()->workers) {
        active[group()->id_of(worker.share)] += worker.is_active();
        if (worker.is_active()) loads.push_back(worker.shards.size());
        EXPECT_TRUE(worker.is_active() || worker.shards.empty());
      }
      for (const auto& [id, count] : active) EXPECT_EQ(count, 1) << id;
      EXPECT_EQ(counts().unowned + counts().moving, 0u) << now;
      EXPECT_LE(std::ranges::max(loads), std::ranges::min(loads) + 1) << who();
    }
    for (std::uint64_t lease = 1; lease <= 9; ++lease) apply(writes({revoke(lease)}));
    now += 100;
    apply(advance_locks());
    expect_nothing_left();
  }
}

class GroupRights : public AccessFixture {
 protected:
  GroupRights() { administer({allow("ann", Right::kLock, single("g"))}); }
};

TEST_F(GroupRights, Worker_NeedsTheLockRight_AlsoToRenew) {
  m_.apply(raise_level(kGroupsLevel));
  write_as("ann", grant(1));
  write_as("bob", grant(2));
  EXPECT_EQ(expect<Error>(write_as("ann", join_group("h", 1, {}))).message,
            R"(user "ann" lacks the lock right on the group "h")");
  EXPECT_EQ(code(write_as("ann", leave_group("g", 2))), "permissionDenied");
  EXPECT_EQ(code(write_as("ann", join_group("g", 1, {.shards = 1}))), "ok");
  const HeldShard shard{0, m_.state().revision().value()};
  EXPECT_EQ(code(write_as("ann", shard_guarded("g", shard, txn({})))), "ok");
  EXPECT_EQ(code(write_as("bob", shard_guarded("g", shard, txn({})))), "permissionDenied");
  EXPECT_EQ(code(write_as("ann", break_shard("g", shard))), "permissionDenied");
  EXPECT_EQ(code(access().check_renewal({.user = "ann"}, LeaseId(1))), "ok");
  administer({deny("ann", Right::kLock, single("g"))});
  EXPECT_EQ(code(access().check_renewal({.user = "ann"}, LeaseId(1))), "permissionDenied");
}

TEST_F(GroupRights, Id_BelongsToItsUser_WhileItsShardsWait) {
  m_.apply(raise_level(kWorkerIdsLevel));
  administer({allow("bob", Right::kLock, single("g"))});
  write_as("ann", grant(1));
  write_as("ann", grant(2));
  write_as("bob", grant(3));
  const WorkerOptions terms{.shards = 1, .id = "a", .return_within_ms = 100};
  EXPECT_EQ(code(write_as("ann", join_group("g", 1, terms))), "ok");
  EXPECT_EQ(code(write_as("bob", join_group("g", 3, terms))), "permissionDenied");
  write_as("ann", revoke(1));
  EXPECT_EQ(code(write_as("bob", join_group("g", 3, terms))), "permissionDenied");
  EXPECT_EQ(code(write_as("ann", join_group("g", 2, {.shards = 1, .id = "a"}))), "ok");
  write_as("ann", revoke(2));
  EXPECT_EQ(code(write_as("bob", join_group("g", 3, terms))), "ok");
}

TEST_F(GroupRights, LockRight_ReadsTheMirrorKeysOfThatGroup_ExceptInAWrite) {
  const auto reads = [&](const KeyRange& range) {
    const Access read{.action = Access::Action::kReadKeys, .range = range};
    return access().check({.user = "ann"}, read).ok();
  };
  EXPECT_TRUE(reads(with_prefix("_coord/group/g/@")));
  EXPECT_TRUE(reads(key("_coord/group/g/@shards")));
  EXPECT_FALSE(reads(with_prefix("_coord/group/g")));
  EXPECT_FALSE(reads(with_prefix("_coord/group/g/h/@")));
  EXPECT_FALSE(reads({.kind = KeyRange::Kind::kToEnd, .begin = "_coord/group/g/@"}));
  EXPECT_EQ(code(write_as("ann", txn({.then = {op_get(prefix("_coord/group/g/@"))}}))),
            "permissionDenied");
}

}  // namespace
}  // namespace coord::service
