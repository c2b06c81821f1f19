#include "service/server/first_start_quorum.h"

#include <gtest/gtest.h>

#include <bit>

namespace coord::service {
namespace {

Identity member_one_of(std::uint64_t members) {
  Identity identity{
      .cluster = ClusterId(1), .member = MemberId(1), .name = "n1", .incarnation = Incarnation(1)};
  for (std::uint64_t id = 1; id <= members; ++id) {
    identity.add_initial(MemberId(id), "n" + std::to_string(id), "h:1");
  }
  return identity;
}

// The number of peers that must accept the member.
std::uint64_t needed(std::uint64_t members) {
  FirstStartQuorum first_start(member_one_of(members), {}, false);
  std::uint64_t accepted = 0;
  for (std::uint64_t id = 2; !first_start.reached() && id <= members; ++id) {
    EXPECT_TRUE(first_start.accepted_by(MemberId(id)));
    EXPECT_FALSE(first_start.accepted_by(MemberId(id))) << "each peer counts once";
    ++accepted;
  }
  EXPECT_TRUE(first_start.reached());
  return accepted;
}

TEST(FirstStartQuorum, IsTheSmallestSizeAtWhichAnyTwoSetsIntersect) {
  EXPECT_EQ(needed(2), 1u);
  EXPECT_EQ(needed(3), 2u);
  EXPECT_EQ(needed(4), 2u);
  EXPECT_EQ(needed(5), 3u);
  EXPECT_EQ(needed(7), 4u);
  for (std::uint64_t members = 2; members <= 9; ++members) {
    const std::uint64_t others = members - 1;
    const int g = static_cast<int>(needed(members));
    bool always = true;
    bool with_one_less = true;
    for (unsigned a = 0; a < (1u << others); ++a) {
      for (unsigned b = 0; b < (1u << others); ++b) {
        if ((a & b) != 0) continue;
        if (std::popcount(a) == g && std::popcount(b) == g) always = false;
        if (std::popcount(a) == g - 1 && std::popcount(b) == g - 1) with_one_less = false;
      }
    }
    EXPECT_TRUE(always) << members;
    EXPECT_FALSE(with_one_less) << members;
  }
}

TEST(FirstStartQuorum, IsNotNeeded_ForALoneOrJoiningMember) {
  EXPECT_TRUE(FirstStartQuorum(member_one_of(1), {}, false).reached());
  EXPECT_TRUE(FirstStartQuorum(member_one_of(0), {}, false).reached()) << "it joins later";
}

TEST(FirstStartQuorum, IsNotNeeded_WhenTheDiskHasData) {
  raft::Restored voted;
  voted.hard_state.term = Term(1);
  EXPECT_TRUE(FirstStartQuorum(member_one_of(3), voted, false).reached());
  raft::Restored flushed;
  flushed.applied = {.term = Term(1), .index = Index(5)};
  EXPECT_TRUE(FirstStartQuorum(member_one_of(3), flushed, false).reached());
  EXPECT_FALSE(FirstStartQuorum(member_one_of(3), {}, false).reached());
  EXPECT_TRUE(FirstStartQuorum(member_one_of(3), {}, true).reached()) << "reached before";
}

TEST(FirstStartQuorum, IgnoresNonMembers) {
  FirstStartQuorum first_start(member_one_of(3), {}, false);
  EXPECT_FALSE(first_start.accepted_by(MemberId(1)));
  EXPECT_FALSE(first_start.accepted_by(MemberId(8)));
  EXPECT_FALSE(first_start.accepted_by(MemberId(9)));
  EXPECT_FALSE(first_start.reached());
}

TEST(FirstStartQuorum, Message_NamesTheMissingPeers) {
  const auto describe = [](MemberId member) { return fmt::format("n{} at h:{}", member, member); };
  FirstStartQuorum of_three(member_one_of(3), {}, false);
  EXPECT_EQ(of_three.text(describe), "the first start waits for n2 at h:2; n3 at h:3");
  of_three.accepted_by(MemberId(2));
  EXPECT_EQ(of_three.text(describe), "the first start waits for n3 at h:3");
  FirstStartQuorum of_four(member_one_of(4), {}, false);
  of_four.accepted_by(MemberId(3));
  EXPECT_EQ(of_four.text(describe), "the first start waits for 1 of these 2: n2 at h:2; n4 at h:4");
}

}  // namespace
}  // namespace coord::service
