// Snapshot downloads by clients: chunks, the limit on readers, and the idle timeout.
#include <gtest/gtest.h>

#include <optional>
#include <string>

#include "service/api/codec.h"
#include "tests/service/api/cluster.h"

namespace coord::service {
namespace {

class SnapshotCalls : public ::testing::Test {
 protected:
  SnapshotCalls() { cluster_.leader().snapshot = "0123456789"; }

  // The error's code, if it is refused.
  std::optional<ErrorCode> open(TestMember& member, bool local = false) {
    auto request = member.maintenance().snapshotRequest();
    request.setLocal(local);
    request.setDeadlineMs(1000);
    auto answer = cluster_.wait(request.send());
    if (answer.hasFailure()) return static_cast<ErrorCode>(answer.getFailure().getCode());
    readers_.push_back(answer.getSnapshot());
    return std::nullopt;
  }
  auto read(std::size_t reader, std::uint64_t offset) {
    auto request = readers_.at(reader).readRequest();
    request.setOffset(offset);
    return cluster_.wait(request.send());
  }

  TestCluster cluster_{3};
  std::vector<schema::SnapshotReader::Client> readers_;
};

TEST_F(SnapshotCalls, File_IsReadInChunks_OnceWritten) {
  cluster_.leader().snapshot_takes = seconds(2);
  ASSERT_EQ(open(cluster_.leader()), std::nullopt);
  EXPECT_EQ(read(0, 0).getSize(), 0u) << "answered before it is written";
  cluster_.run(seconds(2));
  std::string all;
  while (all.size() < 10) {
    const auto piece = read(0, all.size());
    ASSERT_FALSE(piece.hasFailure());
    EXPECT_EQ(piece.getSize(), 10u);
    all += view(piece.getData());
  }
  EXPECT_EQ(all, "0123456789");
  EXPECT_EQ(read(0, 10).getData().size(), 0u);
}

TEST_F(SnapshotCalls, Readers_AreLimitedToTwo_AndFreeTheirSlots) {
  TestMember& member = cluster_.leader();
  ASSERT_EQ(open(member), std::nullopt);
  ASSERT_EQ(open(member), std::nullopt);
  EXPECT_EQ(open(member), ErrorCode::kOverloaded);
  readers_.pop_back();
  cluster_.run(milliseconds(5));
  ASSERT_EQ(open(member), std::nullopt) << "one was released";
  // One reader continues slowly; the other has stopped.
  for (int i = 0; i < 4; ++i) {
    cluster_.run(seconds(30));
    EXPECT_FALSE(read(0, 0).hasFailure());
  }
  EXPECT_EQ(static_cast<ErrorCode>(read(1, 0).getFailure().getCode()), ErrorCode::kCancelled);
  EXPECT_EQ(open(member), std::nullopt);
  EXPECT_EQ(open(member), ErrorCode::kOverloaded);
}

TEST_F(SnapshotCalls, Snapshot_NeedsAMajority_UnlessLocal) {
  TestMember& member = cluster_.follower();
  cluster_.isolate(member.id());
  cluster_.run(seconds(5));
  EXPECT_EQ(open(member), ErrorCode::kNoQuorum);
  EXPECT_EQ(open(member, true), std::nullopt);
}

}  // namespace
}  // namespace coord::service
