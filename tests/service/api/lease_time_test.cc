// Lease time in a cluster: leader changes, lost quorums, hanging disks and upgrades.
#include <gtest/gtest.h>

#include "service/replica/commands.h"
#include "tests/service/api/cluster.h"

namespace coord::service {
namespace {

class ClusterLeases : public testing::Test {
 protected:
  static constexpr LeaseId kLease{7};

  void grant(milliseconds ttl) {
    auto request = cluster_.leader().kv().writeRequest();
    fill_grant(request.initWrites(1)[0], kLease.value(), static_cast<std::uint64_t>(ttl.count()));
    ASSERT_TRUE(cluster_.wait(request.send()).getResults()[0].isLeaseGrant());
  }
  // In milliseconds; -1 once the lease has ended.
  double remaining() {
    auto request = cluster_.leader().lease().getRequest();
    request.setId(kLease.value());
    const auto answer = cluster_.wait(request.send());
    return answer.hasFailure() ? -1 : static_cast<double>(answer.getInfo().getRemainingMs());
  }
  // The same member leads before and after, so whatever it proposed meanwhile commits.
  void hang_follower_disks(milliseconds time) {
    const MemberId leader = cluster_.leader().id();
    for (std::size_t i = 1; i <= 3; ++i) cluster_.member(i).log().held = MemberId(i) != leader;
    cluster_.run(time);
    for (std::size_t i = 1; i <= 3; ++i) cluster_.member(i).log().held = false;
    cluster_.run(milliseconds(100));
  }
  void transfer() {
    ASSERT_TRUE(cluster_.leader().node().transfer_leadership({}).ok());
    cluster_.run(milliseconds(20));
  }

  TestCluster cluster_{3};
};

TEST_F(ClusterLeases, Failover_AddsOneGracePeriod_AndDoesNotCountTheElection) {
  grant(seconds(16));
  cluster_.run(seconds(11));
  cluster_.isolate(cluster_.leader().id());
  EXPECT_NEAR(remaining(), 15'250, 300);
}

TEST_F(ClusterLeases, LostQuorum_UsesUpNoTtl) {
  grant(seconds(15));
  cluster_.run(seconds(11));
  for (std::size_t i = 1; i <= 3; ++i) cluster_.isolate(MemberId(i));
  cluster_.run(seconds(20));
  cluster_.heal();
  EXPECT_NEAR(remaining(), 14'000, 800);
}

TEST_F(ClusterLeases, LeaseThatIsDueWhileNothingCommits_GetsAGracePeriod) {
  grant(seconds(2));
  cluster_.run(milliseconds(1900));
  hang_follower_disks(seconds(3));
  EXPECT_NEAR(remaining(), 1900, 100);
  transfer();
  EXPECT_NEAR(remaining(), 1900, 150) << "the next leader knows of the outage";
  cluster_.run(milliseconds(2200));
  EXPECT_EQ(remaining(), -1);
}

TEST_F(ClusterLeases, AbandonedLease_Ends_UnderFrequentTransfers) {
  grant(seconds(2));
  for (int i = 0; i < 25; ++i) {
    cluster_.run(milliseconds(200));
    transfer();
  }
  EXPECT_EQ(remaining(), -1);
}

TEST_F(ClusterLeases, LeaseFromLevelOne_KeepsItsTtl_WhenTheLevelIsRaised) {
  cluster_.leader_without_gate();
  cluster_.run(seconds(10));
  grant(seconds(5));
  ASSERT_EQ(cluster_.leader().state().level(), 1);
  transfer();
  cluster_.run(seconds(1));
  EXPECT_NEAR(remaining(), 4000, 100);
  transfer();
  EXPECT_NEAR(remaining(), 5000, 100);
}

TEST_F(ClusterLeases, CommandThatIsAheadOfTheClock_IsRefused) {
  Applier& applier = cluster_.leader().applier();
  Stamp stamp = applier.stamp();
  stamp.clock_ms += 500;
  const auto result =
      cluster_.wait(applier.commit(encode_compact(Revision(), stamp), cluster_.now() + seconds(1)));
  ASSERT_FALSE(result.ok());
  EXPECT_EQ(result.error().outcome, Outcome::kNotApplied);
}

}  // namespace
}  // namespace coord::service
