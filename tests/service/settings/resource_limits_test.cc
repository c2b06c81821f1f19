#include "service/settings/resource_limits.h"

#include <gtest/gtest.h>
#include <cstdint>
#include <fstream>
#include <limits>
#include <string>
#include "tests/temporary_directory.h"

namespace coord::service {
namespace {

TEST(ConnectionLimits, AlwaysLeaveAReserve) {
  for (const std::uint64_t limit : {0u, 1u, 64u, 256u, 1024u, 4096u, 20'000u, 1'048'576u}) {
    const ConnectionLimits shares = connection_limits(limit);
    const std::uint64_t left = limit - shares.clients - shares.members - shares.monitoring;
    EXPECT_GE(left, std::min(kDescriptorReserve, limit / 2)) << limit;
    EXPECT_LE(left, limit) << limit;
  }
}

TEST(ConnectionLimits, AreUsableAtTheDefaultLimit_AndCappedAtLargeOnes) {
  EXPECT_EQ(connection_limits(1024).logins, 506u);
  EXPECT_EQ(connection_limits(1024).members, 192u);
  EXPECT_EQ(connection_limits(1'048'576).logins, kClientConnectionsMax);
  EXPECT_EQ(connection_limits(UINT64_MAX).members, kMemberConnectionsMax);
}

TEST(ConnectionLimits, FollowTheSetting_AsFarAsDescriptorsAllow) {
  EXPECT_EQ(connection_limits(1'048'576, 50'000).logins, 50'000u);
  EXPECT_EQ(connection_limits(1'048'576, 3).logins, 3u);
  EXPECT_EQ(connection_limits(1024, 50'000).logins, connection_limits(1024).logins);
}

TEST(ConnectionLimits, LeaveRoomToDeliverRefusals) {
  for (const std::uint64_t limit : {256u, 1024u, 1'048'576u}) {
    EXPECT_GT(connection_limits(limit).clients, connection_limits(limit).logins) << limit;
    EXPECT_GT(connection_limits(limit).monitoring, 0u) << limit;
  }
}

TEST(CoreDumps, LoseTheirMemory_UnlessTheOperatorChoseAFilter) {
  test::TemporaryDirectory directory;
  const auto filter_after = [file = directory.path() / "filter"](const char* before) {
    std::ofstream(file) << before;
    keep_memory_out_of_core_dumps(file);
    std::string after;
    std::ifstream(file) >> after;
    return after;
  };
  EXPECT_EQ(filter_after("00000033\n"), "0x10");
  EXPECT_EQ(filter_after("0000003f\n"), "0000003f");
}

class ControlGroupsTest : public testing::Test {
 protected:
  void SetUp() override { write("self", "12:cpu:/old\n0::/a/b\n"); }
  void write(const std::string& file, const std::string& text) const {
    const auto path = directory_.path() / file;
    std::filesystem::create_directories(path.parent_path());
    std::ofstream(path) << text;
  }
  double processors() const {
    return cgroup_processors(directory_.path(), directory_.path() / "self");
  }

  test::TemporaryDirectory directory_;
};

TEST_F(ControlGroupsTest, Memory_IsTheLowestLimit_OfEitherVersion) {
  const auto memory = [&] { return cgroup_memory(directory_.path(), directory_.path() / "self"); };
  write("a/b/memory.max", "max\n");
  write("a/b/memory.high", "max\n");
  EXPECT_EQ(memory(), std::numeric_limits<double>::infinity());
  write("a/memory.max", "8589934592\n");
  EXPECT_EQ(memory(), 8589934592);
  write("a/b/memory.high", "5000\n");
  EXPECT_EQ(memory(), 5000);

  // A container that sees only its own group, whose parent has the limit.
  write("self", "4:memory:/docker/abc\n0::/\n");
  write("memory/memory.limit_in_bytes", "9223372036854771712\n");
  write("memory/memory.stat", "cache 0\nhierarchical_memory_limit 4000\ntotal_rss 1\n");
  EXPECT_EQ(memory(), 4000);
  write("memory/docker/abc/memory.limit_in_bytes", "3000\n");
  EXPECT_EQ(memory(), 3000);
}

TEST_F(ControlGroupsTest, Quota_IsUnlimited_WithoutFiles) {
  EXPECT_EQ(processors(), std::numeric_limits<double>::infinity());
}

TEST_F(ControlGroupsTest, Quota_IsUnlimited_WhenTheFileSaysMax) {
  write("a/cpu.max", "max 100000\n");
  EXPECT_EQ(processors(), std::numeric_limits<double>::infinity());
}

TEST_F(ControlGroupsTest, Quota_IsTheMinimumOfTheGroupAndItsAncestors) {
  write("a/other/cpu.max", "1 100000\n");
  write("a/cpu.max", "200000 100000\n");
  EXPECT_EQ(processors(), 2);
  write("cpu.max", "400000 100000\n");
  write("a/b/cpu.max", "150000 100000\n");
  EXPECT_EQ(processors(), 1.5);
}

TEST_F(ControlGroupsTest, Quota_IsReadFromVersion1_AlsoInAContainerThatSeesOnlyItsOwnGroup) {
  write("self", "5:cpuset:/other\n4:cpu,cpuacct:/docker/abc\n0::/\n");
  write("cpu,cpuacct/cpu.cfs_period_us", "100000\n");
  write("cpu,cpuacct/cpu.cfs_quota_us", "-1\n");
  write("cpu/other/cpu.cfs_period_us", "100000\n");
  write("cpu/other/cpu.cfs_quota_us", "1000\n");
  EXPECT_EQ(processors(), std::numeric_limits<double>::infinity());
  write("cpu,cpuacct/cpu.cfs_quota_us", "150000\n");
  EXPECT_EQ(processors(), 1.5);
  write("cpu/docker/abc/cpu.cfs_period_us", "100000\n");
  write("cpu/docker/abc/cpu.cfs_quota_us", "50000\n");
  EXPECT_EQ(processors(), 0.5);
}

TEST_F(ControlGroupsTest, Quota_IsReadFromTheRootGroup) {
  write("self", "0::/\n");
  write("cpu.max", "300000 100000\n");
  EXPECT_EQ(processors(), 3);
}

}  // namespace
}  // namespace coord::service
