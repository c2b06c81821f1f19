#include "service/disk/disk_space.h"

#include <gtest/gtest.h>

#include "tests/temporary_directory.h"

namespace coord::service {
namespace {

using enum DiskLevel;

constexpr std::uint64_t kMiB = limits::kMiB;

struct Row {
  std::uint64_t available_mib;
  std::uint64_t reusable_mib;
  std::uint64_t log_room_mib;
  bool has_history;
  DiskLevel before;
  DiskLevel level;
  const char* why;
};

// The reserve is 80 MiB.
constexpr Row kTable[] = {
    {500, 0, 0, true, kEnough, kEnough, ""},
    {20, 480, 0, true, kEnough, kEnough, "space inside the state file counts"},
    {160, 0, 0, true, kEnough, kEnough, ""},
    {159, 0, 0, true, kEnough, kLow, "less than twice the reserve"},
    {165, 0, 0, true, kLow, kLow, "hysteresis"},
    {170, 0, 0, true, kLow, kEnough, ""},
    {80, 0, 0, true, kEnough, kLow, ""},
    {79, 0, 0, true, kLow, kShort, "history is compacted first"},
    {79, 0, 0, false, kLow, kFull, "no history to compact"},
    {60, 0, 0, true, kShort, kShort, ""},
    {59, 0, 0, true, kShort, kFull, "compaction is too slow"},
    {30, 29, 0, true, kShort, kFull, ""},
    {75, 0, 0, true, kFull, kFull, "writes do not resume at once"},
    {89, 0, 0, true, kFull, kFull, ""},
    {90, 0, 0, true, kFull, kShort, "they resume just above the reserve"},
    {119, 0, 0, true, kShort, kShort, "compacts up to 1.5 times the reserve"},
    {120, 0, 0, true, kShort, kLow, ""},
    {9, 0, 0, true, kFull, kExhausted, "the log is about to run out of space"},
    {9, 400, 0, true, kEnough, kExhausted, "the log cannot use the state file"},
    {9, 400, 2, true, kEnough, kFull, "but it can use space in its own files"},
    {15, 400, 20, true, kFull, kFull, ""},
    {15, 400, 0, true, kExhausted, kExhausted, ""},
    {19, 0, 20, true, kFull, kExhausted, "room is kept for a snapshot"},
    {29, 0, 0, true, kExhausted, kExhausted, ""},
    {30, 0, 0, true, kExhausted, kFull, ""},
    {20, 400, 0, true, kExhausted, kEnough, ""},
    {0, 0, 0, false, kEnough, kExhausted, ""},
};

TEST(DiskLevel, DependsOnFreeSpaceAndPreviousLevel) {
  for (const Row& row : kTable) {
    const DiskUsage usage{.total = 1000 * kMiB,
                          .available = row.available_mib * kMiB,
                          .reusable = row.reusable_mib * kMiB,
                          .log_room = row.log_room_mib * kMiB};
    EXPECT_EQ(disk_level(usage, 80 * kMiB, row.has_history, row.before), row.level)
        << row.available_mib << " + " << row.reusable_mib << " MiB, before "
        << static_cast<int>(row.before) << ": " << row.why;
  }
}

TEST(DiskLevel, WhileACheckpointWaitsForSpace_IsFull) {
  const DiskUsage usage{.total = 1000 * kMiB, .available = 100 * kMiB, .checkpoint_blocked = true};
  EXPECT_EQ(disk_level(usage, 80 * kMiB, true, kEnough), kFull);
}

TEST(DiskLevel, WithoutAReserve_IsAlwaysEnough) {
  EXPECT_EQ(disk_level({.total = kMiB}, 0, false, kEnough), kEnough);
}

// A reserve larger than the disk refuses new data but does not stop the log.
TEST(DiskLevel, IsOnlyFull_WhenTheReserveExceedsTheDisk) {
  EXPECT_EQ(disk_level({.total = 100 * kMiB, .available = 64 * kMiB}, 4096 * kMiB, true, kEnough),
            kFull);
}

TEST(DiskBudget, LeavesMoreThanHalfForData_OnSmallDisks) {
  for (const std::uint64_t mib : {160, 500, 1000, 4000}) {
    const DiskBudget shares = disk_budget(mib * kMiB);
    // The log: the tail, the part kept for lagging members, the current segment and two spares.
    const std::uint64_t log =
        shares.log_tail_bytes + shares.log_bytes_kept + 3 * shares.segment_bytes;
    EXPECT_LT(shares.reserve + log, mib * kMiB / 2) << mib;
    // The changes in memory when writes are refused: the checkpoint being copied, and the next one,
    // which is written both as a journal and as a copy.
    EXPECT_LE(3 * shares.checkpoint_bytes, shares.reserve * 3 / 4) << mib;
  }
}

TEST(DiskBudget, IsTheDefault_OnLargeDisks) {
  const DiskBudget shares = disk_budget(20'000 * kMiB);
  EXPECT_EQ(shares.checkpoint_bytes, kCheckpointBytes);
  EXPECT_EQ(shares.segment_bytes, limits::kSegmentBytes);
  EXPECT_EQ(shares.uncommitted_bytes, limits::kUncommittedBytesMax);
  EXPECT_EQ(shares.log_tail_bytes, limits::kLogTailBytesMax);
  EXPECT_GE(shares.log_bytes_kept, limits::kLogBytesKept);
  EXPECT_EQ(shares.reserve, 288 * kMiB);
}

TEST(DiskSpace, Reason_NamesMemberDirectoryAndSizes) {
  const test::TemporaryDirectory directory;
  DiskSpace space(directory.path(), "n1", std::uint64_t{1} << 60);
  space.poll({}, false);
  EXPECT_EQ(space.space_status().amount, SpaceStatus::Amount::kNone);
  EXPECT_NE(space.space_status().reason.find("the disk of n1 is full"), std::string::npos);
  EXPECT_NE(space.space_status().reason.find(directory.path().string()), std::string::npos);
  EXPECT_NE(space.space_status().reason.find("1.0 EiB"), std::string::npos)
      << space.space_status().reason;
  EXPECT_NE(space.space_status().reason.find("writes resume once 1.1 EiB"), std::string::npos);
}

TEST(DiskSpace, SmallMap_LimitsNewData_ButNeitherSnapshotsNorTheReserve) {
  const test::TemporaryDirectory directory;
  const DiskUsage roomy{.map_bytes = 16 * kMiB, .map_room = 15 * kMiB};
  DiskSpace space(directory.path(), "n1", 8 * kMiB);
  space.poll(roomy, false);
  EXPECT_EQ(space.level(), DiskLevel::kEnough);
  EXPECT_GT(space.snapshot_bytes_max(), roomy.map_bytes);
  space.poll({.map_bytes = 16 * kMiB, .map_room = kMiB}, false);
  EXPECT_GE(space.level(), DiskLevel::kFull);

  DiskSpace reserved(directory.path(), "n1", std::uint64_t{1} << 60);
  reserved.poll(roomy, false);
  EXPECT_GE(reserved.level(), DiskLevel::kFull);
}

TEST(DiskSpace, RoomToResume_IsWhereTheFullLevelEnds) {
  constexpr std::uint64_t kReserved = 32 * kMiB;
  const auto is_full = [](const DiskUsage& usage) {
    return disk_level(usage, kReserved, false, DiskLevel::kFull) >= DiskLevel::kFull;
  };
  EXPECT_EQ(room_to_resume({.available = 33 * kMiB}, kReserved), "36.0 MiB are free");
  EXPECT_TRUE(is_full({.available = 36 * kMiB - 1}));
  EXPECT_FALSE(is_full({.available = 36 * kMiB}));
  EXPECT_EQ(room_to_resume({.available = kMiB, .reusable = 90 * kMiB}, kReserved),
            "8.0 MiB are free outside the state file");
  EXPECT_TRUE(is_full({.available = 8 * kMiB - 1, .reusable = 90 * kMiB}));
  EXPECT_FALSE(is_full({.available = 8 * kMiB, .reusable = 90 * kMiB}));
}

TEST(DiskLevel, Exhausted_AcceptsOnlySmallEntries) {
  const auto message = [](std::size_t bytes) {
    raft::Entry entry;
    entry.payload = Bytes::copy_of(std::string(bytes, 'x'));
    raft::Message message;
    message.body = raft::AppendRequest{.entries = {entry}};
    return message;
  };
  const DiskUsage usage{.reusable = 100 * kMiB, .log_room = kMiB};
  EXPECT_FALSE(fits_log(usage, message(20'000)));
  EXPECT_TRUE(fits_log(usage, message(10'000)));
  EXPECT_TRUE(fits_log({}, message(0))) << "a new leader's first entry";
  raft::Message heartbeat;
  heartbeat.body = raft::Heartbeat{};
  EXPECT_TRUE(fits_log({}, heartbeat));
}

}  // namespace
}  // namespace coord::service
