// coordctl against scripted members: misconfigured members, refusals, and coordctl's own failures.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "tests/client/loopback_cluster.h"
#include "tests/support/cluster.h"
#include "tests/support/process.h"

namespace coord::scripted {
namespace {

using test::RunResult;
using ::testing::HasSubstr;

class CoordctlReports : public ::testing::Test {
 protected:
  RunResult ctl(const std::string& arguments) {
    return test::run(
        {"/bin/sh", "-c",
         test::program("coordctl") + " --endpoints " + cluster_.endpoints()[1] + " " + arguments});
  }
  LoopbackCluster cluster_;
};

TEST_F(CoordctlReports, MemberOfAnotherCluster_IsReportedAsForeign) {
  cluster_.with([](Cluster& cluster) {
    cluster.elect(2);
    cluster.make_foreign(0);
  });
  const RunResult json = ctl("-o json status");
  EXPECT_EQ(json.exit_code, 0) << json.err;
  const std::string foreign = test::lines(json.out).at(0);
  EXPECT_EQ(test::json_field(foreign, "name"), "n1");
  EXPECT_EQ(test::json_field(foreign, "role"), "another cluster");
  EXPECT_THAT(test::json_field(foreign, "error"), HasSubstr("belongs to another cluster"));
  EXPECT_EQ(test::json_field(test::lines(json.out).at(1), "role"), "follower");
  EXPECT_THAT(ctl("status").out, HasSubstr("another cluster"));
}

TEST_F(CoordctlReports, Outcome_IsApplied_WhenOnlyTheOutputFails) {
  const RunResult put = ctl("-o json put a 1 > /dev/full");
  EXPECT_EQ(put.exit_code, 1);
  EXPECT_EQ(test::json_field(put.err, "error"), "io");
  EXPECT_EQ(test::json_field(put.err, "outcome"), "applied");
}

TEST_F(CoordctlReports, Outcome_IsNotApplied_WhenEveryAttemptIsRefused) {
  cluster_.with([](Cluster& cluster) { cluster.lose_quorum(); });
  for (int i = 0; i < 3; ++i) {
    const RunResult compact = ctl("-o json --timeout 300ms compact 1");
    EXPECT_EQ(compact.exit_code, 7) << compact.err;
    EXPECT_EQ(test::json_field(compact.err, "outcome"), "notApplied");
  }
}

TEST_F(CoordctlReports, DelOfAPrefix_SuggestsNoRevision_WhenItCannotCountTheKeysThere) {
  ASSERT_EQ(ctl("put d/1 one").exit_code, 0);
  cluster_.with([](Cluster& cluster) {
    cluster.on(capnp::typeId<schema::Kv::ReadParams>()).always = refuse(ErrorCode::kCompacted);
  });
  const RunResult deleted = ctl("del d/ --prefix");
  EXPECT_EQ(deleted.exit_code, 0) << deleted.err;
  EXPECT_THAT(deleted.err, HasSubstr("coordctl get d/ --prefix --at TIME"));
}

TEST_F(CoordctlReports, TransferToAnEmptyName_IsAUsageError) {
  EXPECT_EQ(ctl("leader transfer \"\"").exit_code, 2);
  cluster_.with([](Cluster& cluster) { EXPECT_TRUE(cluster.server(0).node().confirmed_leader()); });
}

TEST_F(CoordctlReports, Member_IsFoundByDecimalOrHexadecimalId) {
  cluster_.with([](Cluster& cluster) { cluster.configure({1, 2, 3}, {0x1f}); });
  EXPECT_EQ(ctl("member remove 31").exit_code, 0);
  cluster_.with([](Cluster& cluster) { cluster.configure({1, 2, 3}, {0x1f}); });
  EXPECT_EQ(ctl("member remove 1f").exit_code, 0);
  // "31" is the hexadecimal ID of one member and the decimal ID of the other.
  cluster_.with([](Cluster& cluster) { cluster.configure({1, 2, 3}, {31, 0x31}); });
  EXPECT_EQ(ctl("member remove 31").exit_code, 1);
}

}  // namespace
}  // namespace coord::scripted
