// Tests the real file system: error messages, open modes, direct I/O and asynchronous writes.
#include "raft/storage/posix_file_system.h"

#include <fcntl.h>
#include <gtest/gtest.h>
#include <poll.h>
#include <unistd.h>

#include <array>
#include <cerrno>
#include <limits>
#include <vector>

#include "raft/storage/background_write.h"
#include "tests/temporary_directory.h"

namespace coord::raft::testing {

namespace {

TEST(PosixFileSystemTest, Error_NamesTheFileByItsCurrentName) {
  const test::TemporaryDirectory directory;
  const std::filesystem::path before = directory.path() / "spare";
  const std::filesystem::path after = directory.path() / "segment";
  PosixFileSystem files;
  const auto file = *files.open(before, FileSystem::Mode::kCreateNew);
  ASSERT_TRUE(files.rename(before, after).ok());
  const Status failed = file->truncate(std::numeric_limits<std::uint64_t>::max());
  ASSERT_FALSE(failed.ok());
  EXPECT_EQ(failed.error().message,
            "cannot truncate " + std::filesystem::canonical(after).string() + ": Invalid argument");
}

// Not even root can open a running executable for writing.
TEST(PosixFileSystemTest, Reading_NeedsNoPermissionToWrite) {
  PosixFileSystem files;
  const std::filesystem::path program = "/proc/self/exe";
  EXPECT_FALSE(files.open(program, FileSystem::Mode::kOpenExisting).ok());
  const auto file = files.open(program, FileSystem::Mode::kReadExisting);
  ASSERT_TRUE(file.ok()) << file.error().message;
  std::array<std::byte, 4> bytes{};
  EXPECT_EQ(*(*file)->read_at(0, bytes), bytes.size());
  EXPECT_EQ(bytes[1], std::byte{'E'});
}

std::vector<Block> blocks_of(char letter, std::size_t count) {
  std::vector<Block> blocks(count);
  for (Block& block : blocks) block.bytes.fill(static_cast<std::byte>(letter));
  return blocks;
}

class BackgroundWriteTest : public ::testing::Test {
 protected:
  void SetUp() override {
    if (!background_) GTEST_SKIP() << "Linux AIO is not available";
  }
  // Waits for a write to finish; false on timeout.
  bool await() {
    pollfd polled = {.fd = background_->descriptor(), .events = POLLIN, .revents = 0};
    return ::poll(&polled, 1, 30'000) == 1;
  }
  std::string content() {
    std::string text(3 * kBlockBytes, '?');
    const auto count = (*files_.open(path_, FileSystem::Mode::kOpenExisting))
                           ->read_at(0, std::as_writable_bytes(std::span(text)));
    text.resize(count.ok() ? *count : 0);
    return text;
  }

  const test::TemporaryDirectory directory_;
  const std::filesystem::path path_ = directory_.path() / "file";
  const std::unique_ptr<BackgroundWrite> background_ = BackgroundWrite::open();
  PosixFileSystem files_{background_.get()};
  const std::unique_ptr<File> file_ = *files_.open(path_, FileSystem::Mode::kCreateNew);
};

TEST_F(BackgroundWriteTest, Completion_IsReportedOnce_AndOnlyByReport) {
  const int file = ::open(path_.c_str(), O_WRONLY | O_DSYNC | O_CLOEXEC);
  std::vector<std::int64_t> results;
  const auto note = [&](std::int64_t result) { results.push_back(result); };
  for (const char letter : {'a', 'b'}) {
    const auto blocks = blocks_of(letter, 2);
    background_->begin(file, 0, std::as_bytes(std::span(blocks)), note);
    ASSERT_TRUE(await());
    EXPECT_TRUE(results.empty());
    background_->report();
    background_->report();
    EXPECT_EQ(std::exchange(results, {}), std::vector<std::int64_t>{2 * kBlockBytes});
    EXPECT_EQ(content(), std::string(2 * kBlockBytes, letter));
  }
  ::close(file);
}

TEST_F(BackgroundWriteTest, FailedSubmission_IsReportedAsACompletion) {
  const auto blocks = blocks_of('a', 1);
  std::optional<std::int64_t> result;
  background_->begin(-1, 0, std::as_bytes(std::span(blocks)),
                     [&](auto outcome) { result = outcome; });
  EXPECT_FALSE(result);
  ASSERT_TRUE(await());
  background_->report();
  EXPECT_EQ(result, -EBADF);
}

TEST_F(BackgroundWriteTest, Close_WaitsForTheWrite_WithoutCallingBack) {
  ASSERT_TRUE(file_->allocate(3 * kBlockBytes).ok());
  for (const char letter : {'a', 'b', 'c', 'd', 'e'}) {
    auto file = *files_.open_blocks(path_);
    // After the first write, this also depends on how long the submissions took.
    if (letter == 'a' && !file->can_begin_write()) {
      GTEST_SKIP() << "asynchronous writes are not available";
    }
    auto blocks = blocks_of(letter, 3);
    file->begin_write(0, blocks, [](const Status&) { FAIL(); });
    file.reset();
    // Too late to reach the disk.
    blocks = blocks_of('?', 3);
    EXPECT_EQ(content(), std::string(3 * kBlockBytes, letter));
    background_->report();
  }
}

TEST(SubmitLatency, ConsecutiveSlowSubmissions_StartACooldown) {
  SubmitLatency times;
  SubmitLatency::Time now{std::chrono::hours(1)};
  const auto begin = [&](std::chrono::microseconds time) {
    times.note(now, now + time);
    now += time;
    return times.allow(now);
  };
  constexpr auto kSlow = SubmitLatency::kSlow;
  for (int i = 0; i < 10; ++i) {
    EXPECT_TRUE(begin(kSlow));
    EXPECT_TRUE(begin(2 * kSlow));
    EXPECT_TRUE(begin(kSlow / 10));
  }
  EXPECT_TRUE(begin(kSlow));
  EXPECT_TRUE(begin(kSlow));
  EXPECT_FALSE(begin(kSlow));
  now += SubmitLatency::kCooldown;
  EXPECT_TRUE(times.allow(now));
  EXPECT_TRUE(begin(kSlow));
  EXPECT_FALSE(begin(SubmitLatency::kTooSlow));
}

// A file system where submitting always blocks, then a single preemption by the host.
TEST(SubmitLatency, Cooldown_GrowsWhileSubmissionsStaySlow_AndThenResets) {
  SubmitLatency times;
  SubmitLatency::Time now{std::chrono::hours(1)};
  const auto pause_after = [&](std::chrono::microseconds time) {
    times.note(now, now + time);
    now += time;
    const auto begun = now;
    while (!times.allow(now)) now += std::chrono::milliseconds(1);
    return now - begun;
  };
  int slow_ones = 0;
  for (; pause_after(SubmitLatency::kTooSlow) < SubmitLatency::kCooldownMax; ++slow_ones) {
    ASSERT_LT(slow_ones, 10);
  }
  now += 2 * SubmitLatency::kCooldownMax;
  EXPECT_EQ(pause_after(SubmitLatency::kTooSlow), SubmitLatency::kCooldown);
}

TEST_F(BackgroundWriteTest, DirectWrites_AreVisibleToReaders_EvenOverCachedPages) {
  ASSERT_TRUE(file_->allocate(3 * kBlockBytes).ok());
  const auto blocks = files_.open_blocks(path_);
  ASSERT_TRUE(blocks.ok()) << blocks.error().message;
  for (const char letter : {'a', 'b', 'c'}) {
    ASSERT_TRUE((*blocks)->write(kBlockBytes, blocks_of(letter, 1)).ok());
    EXPECT_EQ(content(), std::string(kBlockBytes, 0) + std::string(kBlockBytes, letter) +
                             std::string(kBlockBytes, 0));
  }
}

}  // namespace

}  // namespace coord::raft::testing
