// Tests the real file system's error messages and open modes.
#include "raft/storage/posix_file_system.h"

#include <gtest/gtest.h>

#include <array>
#include <limits>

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

}  // namespace
}  // namespace coord::raft::testing
