#include "service/membership/first_start.h"

#include <gtest/gtest.h>

#include <set>

#include "raft/base/prng.h"

namespace coord::service {
namespace {

constexpr ClusterId kOrigin{7};

// Initial members, numbered from 1, that survey each other without a network.
class Founders {
 public:
  explicit Founders(std::uint64_t size) : size_(size) {
    for (std::uint64_t id = 1; id <= size; ++id) wipe(id);
  }

  static Identity identity_of(std::uint64_t member, std::uint64_t size) {
    Identity identity{
        .cluster = kOrigin, .member = MemberId(member), .name = "n", .incarnation = {}};
    for (std::uint64_t id = 1; id <= size; ++id) {
      identity.add_initial(MemberId(id), fmt::format("n{}", id), fmt::format("h:{}", id));
    }
    return identity;
  }

  FirstStart& operator[](std::uint64_t id) { return hosts_.at(id).start; }
  bool stopped(std::uint64_t id) const { return hosts_.at(id).stopped; }

  void wipe(std::uint64_t id, FoundingRecord record = {}) {
    Identity identity = identity_of(id, size_);
    identity.incarnation = Incarnation(++incarnations_);
    hosts_.insert_or_assign(id, Host{identity.incarnation, FirstStart(identity, record)});
    (*this)[id].end_listening();
  }
  // As version 0.1 or 0.2 leaves the first `count` members.
  void found_under_the_origin(std::uint64_t count) {
    for (std::uint64_t id = 1; id <= count; ++id) wipe(id, {.cluster = kOrigin});
    run_first(count);
  }

  void survey(std::uint64_t from, std::uint64_t to, bool in_reach) {
    Host& asker = hosts_.at(from);
    Host& peer = hosts_.at(to);
    if (from == to || asker.stopped || asker.start.is_complete()) return;
    Result<raft::Survey> result = make_error(ErrorCode::kUnreachable, "silent");
    if (in_reach && !peer.stopped) {
      raft::Survey found;
      found.identity.cluster = peer.start.cluster();
      found.identity.member = MemberId(to);
      found.identity.incarnation = peer.incarnation;
      found.founding = {.origin = kOrigin, .vote = peer.start.record().vote};
      if (!found.identity.cluster.is_zero() &&
          peer.met.emplace(from, asker.incarnation).first->second != asker.incarnation) {
        found.refusal = make_error(ErrorCode::kWrongIncarnation, "another disk");
        asker.stopped = asker.start.heeds(found);
      }
      result = found;
    }
    asker.start.surveyed(MemberId(to), result);
    asker.stopped = asker.stopped || !asker.start.decide().ok();
  }

  // Lets these members run until nothing changes. The others are out of reach.
  void run(const std::set<std::uint64_t>& up) {
    for (int round = 0; round < 5; ++round) {
      for (const std::uint64_t from : up) {
        for (std::uint64_t to = 1; to <= size_; ++to) survey(from, to, up.contains(to));
      }
    }
  }
  void run_first(std::uint64_t count) {
    std::set<std::uint64_t> up;
    for (std::uint64_t id = 1; id <= count; ++id) up.insert(id);
    run(up);
  }

 private:
  struct Host {
    Incarnation incarnation;
    FirstStart start;
    std::map<std::uint64_t, Incarnation> met = {};
    bool stopped = false;
  };

  const std::uint64_t size_;
  std::uint64_t incarnations_ = 0;
  std::map<std::uint64_t, Host> hosts_;
};

TEST(FirstStart, NeedsMoreThanHalfOfThePeers) {
  for (const auto& [size, needed] :
       std::map<std::uint64_t, std::uint64_t>{{2, 2}, {3, 3}, {4, 3}, {5, 4}, {6, 4}, {7, 5}}) {
    Founders members(size);
    members.run_first(needed - 1);
    EXPECT_TRUE(members[1].cluster().is_zero()) << size;
    members.run_first(needed);
    for (std::uint64_t id = 1; id <= needed; ++id) EXPECT_TRUE(members[id].is_complete()) << size;
    members.run_first(size);
    EXPECT_TRUE(members[size].is_complete()) << "a late member of " << size;
    EXPECT_EQ(members[size].cluster(), members[1].cluster());
  }
}

TEST(FirstStart, AgreesOnOneId_WhateverTheOrderAndTheLosses) {
  for (std::uint64_t seed = 0; seed < 600; ++seed) {
    Prng rng(seed);
    const std::uint64_t size = 2 + seed % 6;
    Founders members(size);
    for (std::uint64_t step = 0; step < 6 * size * size; ++step) {
      members.survey(1 + rng.below(size), 1 + rng.below(size), rng.chance(2, 3));
    }
    members.run_first(size);
    for (std::uint64_t id = 1; id <= size; ++id) {
      ASSERT_TRUE(members[id].is_complete()) << "seed " << seed;
      ASSERT_EQ(members[id].cluster(), members[1].cluster()) << "seed " << seed;
    }
  }
}

TEST(FirstStart, GivesANewId_AndIgnoresTheOldDisk_WhenTheClusterIsFoundedAgain) {
  Founders members(5);
  members.run_first(5);
  for (std::uint64_t id = 1; id <= 4; ++id) members.wipe(id);
  members.run_first(4);
  members.run_first(5);
  EXPECT_TRUE(members[1].is_complete());
  EXPECT_FALSE(members.stopped(1));
  EXPECT_NE(members[1].cluster(), members[5].cluster());
}

TEST(FirstStart, FoundsNothing_WhileOneMemberOfTheClusterIsInReach) {
  Founders members(5);
  members.run_first(5);
  for (std::uint64_t id = 1; id <= 4; ++id) members.wipe(id);
  members.run_first(5);
  for (std::uint64_t id = 1; id <= 4; ++id) EXPECT_TRUE(members[id].cluster().is_zero());
}

TEST(FirstStart, FoundsNothing_AfterAListedMemberOfAnotherClusterFallsSilent) {
  Founders members(5);
  raft::Survey joined;
  joined.identity.cluster = joined.founding.origin = ClusterId(8);
  for (std::uint64_t id = 1; id <= 4; ++id) members[id].surveyed(MemberId(5), joined);
  members.run_first(4);
  EXPECT_TRUE(members[1].cluster().is_zero());
}

TEST(FirstStart, Stops_WhenBlankFoundersAreDialledByAnUnlistedMember) {
  Founders members(3);
  members[1].dialled(ClusterId(8), "h:4");
  members.run_first(3);
  EXPECT_TRUE(members.stopped(1));
  EXPECT_FALSE(members[2].is_complete());
}

TEST(FirstStart, OfALateMember_Completes_AlthoughTheClusterHasGrown) {
  for (const bool has_the_origin : {false, true}) {
    Founders members(5);
    has_the_origin ? members.found_under_the_origin(4) : members.run_first(4);
    members[5].dialled(members[1].cluster(), "h:6");
    members.run({5});
    members.run({1, 2, 3, 5});
    EXPECT_TRUE(members[5].is_complete());
    EXPECT_EQ(members[5].cluster() == kOrigin, has_the_origin);
  }
}

TEST(FirstStart, KeepsLostDisksOut_OfAClusterWhoseIdIsItsOrigin) {
  Founders members(5);
  members.found_under_the_origin(4);
  for (std::uint64_t id = 1; id <= 3; ++id) members.wipe(id);
  members.run({1, 2, 3, 4});
  for (std::uint64_t id = 1; id <= 3; ++id) EXPECT_TRUE(members.stopped(id));
}

TEST(FirstStart, OfAClusterOfOne_ListensFirst) {
  for (const bool dialled : {false, true}) {
    FirstStart alone(Founders::identity_of(1, 1), {});
    EXPECT_TRUE(alone.decide().ok());
    EXPECT_FALSE(alone.is_complete());
    if (dialled) alone.dialled(ClusterId(8), "h:2");
    alone.end_listening();
    EXPECT_EQ(alone.decide().ok(), !dialled);
    EXPECT_EQ(alone.is_complete(), !dialled);
  }
}

TEST(FirstStart, IsNeeded_OnlyByAnInitialMemberWithAnEmptyOrRestoredDisk) {
  const Identity initial = Founders::identity_of(1, 3);
  raft::Restored restored;
  EXPECT_TRUE(needs_first_start(initial, restored, false));
  EXPECT_FALSE(needs_first_start(initial, restored, true));
  EXPECT_FALSE(needs_first_start(Founders::identity_of(1, 0), restored, false));
  restored.applied = {.term = Term(1), .index = Index(5)};
  restored.hard_state.term = Term(1);
  EXPECT_TRUE(needs_first_start(initial, restored, false));
  restored.hard_state.vote = MemberId(2);
  EXPECT_FALSE(needs_first_start(initial, restored, false));
}

TEST(FirstStart, Message_NamesTheMissingPeers) {
  const auto describe = [](MemberId member) { return fmt::format("n{} at h:{}", member, member); };
  Founders three(3);
  EXPECT_EQ(three[1].text(describe), "the first start waits for n2 at h:2; n3 at h:3");
  three.run({1, 2});
  EXPECT_EQ(three[1].text(describe), "the first start waits for n3 at h:3");
  Founders four(4);
  four.run({1, 3});
  EXPECT_EQ(four[1].text(describe), "the first start waits for 1 of these 2: n2 at h:2; n4 at h:4");
}

}  // namespace
}  // namespace coord::service
