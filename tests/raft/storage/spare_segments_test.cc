// Tests the creation of spare segments on a slow or full file system.
#include "raft/storage/spare_segments.h"

#include <gtest/gtest.h>

#include <future>

#include "raft/storage/posix_file_system.h"
#include "tests/raft/storage/borrowed_file_system.h"
#include "tests/raft/storage/fault_file_system.h"
#include "tests/temporary_directory.h"

namespace coord::raft::testing {
namespace {

// Blocks the first rename until the test releases it.
class HeldAtRename final : public BorrowedFileSystem {
 public:
  using BorrowedFileSystem::BorrowedFileSystem;
  void await_rename() { begun_.get_future().wait(); }
  void go_on() { allowed_.set_value(); }

  Status rename(const std::filesystem::path& from, const std::filesystem::path& to) override {
    begun_.set_value();
    allowed_.get_future().wait();
    return BorrowedFileSystem::rename(from, to);
  }

 private:
  std::promise<void> begun_;
  std::promise<void> allowed_;
};

TEST(SpareSegments, SlowRename_DoesNotBlockTheLog) {
  constexpr std::uint64_t kFileBytes = 8192;
  const test::TemporaryDirectory directory;
  PosixFileSystem disk;
  HeldAtRename files(disk);
  SpareSegments spares(files, {.directory = directory.path(), .file_bytes = kFileBytes});
  spares.prepare();
  files.await_rename();

  auto log = std::async(std::launch::async, [&spares] {
    spares.prepare();
    return !spares.take() && spares.disk_bytes() == kFileBytes;
  });
  EXPECT_EQ(log.wait_for(std::chrono::seconds(30)), std::future_status::ready);
  files.go_on();
  EXPECT_TRUE(log.get());
}

// For example on a full disk. From the middle of a segment on, every log write asks for a spare.
TEST(SpareSegments, FailedSpare_IsRetriedOncePerSegment) {
  FaultFileSystem files;
  files.set_capacity(0);
  SpareSegments spares(files, {.directory = "/log", .file_bytes = 8192, .in_background = false});
  for (int segment = 0; segment < 3; ++segment) {
    const auto before = files.operations();
    spares.prepare();
    const auto tried = files.operations();
    EXPECT_GT(tried, before);
    spares.prepare();
    EXPECT_EQ(files.operations(), tried);
    EXPECT_FALSE(spares.take());
  }
  files.set_capacity(UINT64_MAX);
  spares.prepare();
  EXPECT_TRUE(spares.take());
}

}  // namespace
}  // namespace coord::raft::testing
