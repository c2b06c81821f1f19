// The rule for giving way, and the correction of a wrong clock. tests/sim/cluster/majority.cc
// tries both in whole clusters.
#include "service/health/fitness.h"

#include <gtest/gtest.h>

#include "service/health/peer_clocks.h"

namespace coord::service {
namespace {

using enum Vitals::Room;
const MemberId kOne(1);
const MemberId kTwo(2);
const MemberId kThree(3);

// Member 1 judges itself. Voters beyond the list do not answer.
Verdict verdict_on(const std::vector<Vitals>& vitals, std::size_t voters = 3,
                   Duration round_trip = milliseconds(1), MemberId leader = kOne) {
  Examination examination{.self = kOne,
                          .configuration = {},
                          .vitals = {},
                          .election_timeout = milliseconds(500),
                          .round_trip = round_trip,
                          .leader = leader};
  for (std::size_t i = 0; i < voters; ++i) {
    examination.configuration.voters.emplace_back(i + 1);
    if (i < vitals.size()) examination.vitals.emplace(MemberId(i + 1), vitals[i]);
  }
  return judge(examination);
}

const Vitals kWell{.log_write = milliseconds(1)};
const Vitals kStalled{.stall = seconds(2)};
const Vitals kFull{.room = kNone};
const Vitals kSlow{.log_write = milliseconds(300)};

TEST(Fitness, Ailment_Counts_OnlyIfAMajorityIsFreeOfIt) {
  for (const auto& [sick, ailment] : {std::pair(kStalled, Ailment::kStall),
                                      {kFull, Ailment::kFullDisk},
                                      {{.expired = true}, Ailment::kExpired},
                                      {kSlow, Ailment::kSlowLog}}) {
    EXPECT_EQ(verdict_on({sick, kWell, kWell}).ailment, ailment);
    EXPECT_EQ(verdict_on({sick, sick, kWell, kWell, kWell}, 5).ailment, ailment);
    EXPECT_EQ(verdict_on({sick, sick, kWell}).ailment, Ailment::kNone);
    EXPECT_EQ(verdict_on({kWell, sick, kWell}).ailment, Ailment::kNone);
  }
}

TEST(Fitness, SilentVoter_IsPresumedWell_IfAnotherReachesIt) {
  EXPECT_EQ(verdict_on({kFull, {}}).successors, std::vector{kTwo});
  EXPECT_EQ(verdict_on({kFull, {.unreached = {kThree}}}).ailment, Ailment::kNone);
  EXPECT_EQ(verdict_on({kFull, kFull}).ailment, Ailment::kNone);
  EXPECT_EQ(verdict_on({{}, {.unreached = {kOne}}}).ailment, Ailment::kUnreachable);
}

TEST(Fitness, OthersThatAreOnlyALittleBetter_DoNotTakeOver) {
  for (const auto& [own, theirs] :
       {std::pair(kStalled, Vitals{.stall = milliseconds(600)}),
        {kFull, {.room = kLittle}},
        {kSlow, {.log_write = milliseconds(90)}},
        {kSlow, {}},
        {kSlow, {.stall = milliseconds(200), .log_write = milliseconds(1)}},
        {kSlow, {.log_write = milliseconds(1), .room = kNone}}}) {
    EXPECT_EQ(verdict_on({own, theirs, theirs}).ailment, Ailment::kNone);
  }
}

TEST(Fitness, BusyLoop_IsNoAilment) {
  for (const Vitals& own : {kSlow, kStalled}) {
    EXPECT_EQ(verdict_on({own, kWell, kWell}, 3, milliseconds(600)).ailment, Ailment::kNone);
  }
}

TEST(Fitness, Member_IsUnreachable_UnlessAMajorityConnectsBothWays) {
  const Vitals walled_out{.unreached = {kOne}};
  EXPECT_EQ(verdict_on({{}, walled_out, walled_out}).ailment, Ailment::kUnreachable);
  EXPECT_EQ(verdict_on({{}, walled_out, {}}).ailment, Ailment::kNone);
  const Vitals alone{.unreached = {kOne, kThree}};
  EXPECT_EQ(verdict_on({{}, alone, walled_out}).ailment, Ailment::kNone);
}

TEST(Fitness, Follower_ThatReachesOnlyTheLeader_StillServes) {
  const Vitals apart{.unreached = {kOne}};
  const std::vector<Vitals> all = {{}, {}, apart, apart, apart};
  EXPECT_EQ(verdict_on(all, 5, {}, kTwo).ailment, Ailment::kFewLinks);
  EXPECT_EQ(verdict_on(all, 5, {}, kThree).ailment, Ailment::kUnreachable);
  EXPECT_EQ(verdict_on(all, 5, {}, kOne).ailment, Ailment::kUnreachable);
}

TEST(Fitness, Successors_HaveTheLeastAilment) {
  EXPECT_EQ(verdict_on({kStalled, kSlow, {}}).successors, std::vector{kThree});
  EXPECT_EQ(verdict_on({kStalled, kSlow, kFull}).successors, std::vector{kTwo});
}

TEST(PeerClocks, OwnClock_IsReplaced_WhileAMajorityContradictsIt) {
  constexpr std::uint64_t kNow = 1'700'000'000'000;
  constexpr std::uint64_t kHour = 3'600'000;
  const std::vector voters = {kOne, kTwo, kThree};
  const Instant boot(seconds(50));
  PeerClocks clocks;
  clocks.note(kTwo, {kNow, boot}, voters);
  clocks.note(kThree, {kNow + kHour, boot}, voters);
  EXPECT_EQ(clocks.corrected({kNow - kHour, boot}), kNow - kHour);
  clocks.note(kThree, {kNow, boot}, voters);
  EXPECT_EQ(clocks.corrected({kNow + 4000, boot}), kNow + 4000);
  EXPECT_EQ(clocks.corrected({kNow + kHour, boot + seconds(1)}), kNow + 1000);
  EXPECT_EQ(clocks.corrected({kNow - kHour, boot}), kNow);
  EXPECT_EQ(clocks.corrected({kNow + kHour, boot + seconds(31)}), kNow + kHour);
}

TEST(PeerClocks, MajorityThatJumps_ReplacesNoSteadyClock) {
  constexpr std::uint64_t kNow = 1'700'000'000'000;
  constexpr std::uint64_t kHour = 3'600'000;
  const Instant boot(seconds(50));
  PeerClocks clocks;
  for (const std::uint64_t theirs : {kNow, kNow + kHour, kNow - kHour, kNow}) {
    for (const MemberId peer : {kTwo, kThree})
      clocks.note(peer, {theirs, boot}, {kOne, kTwo, kThree});
    EXPECT_EQ(clocks.corrected({kNow, boot}), kNow);
    EXPECT_EQ(clocks.skew({kNow, boot}), milliseconds(kNow) - milliseconds(theirs));
  }
  EXPECT_EQ(clocks.corrected({kNow + kHour, boot}), kNow) << "now this one has jumped";
}

}  // namespace
}  // namespace coord::service
