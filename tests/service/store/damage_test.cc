// The store either returns what was written or reports corruption.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <sys/wait.h>
#include <unistd.h>

#include <filesystem>
#include <fstream>
#include <functional>

#include "raft/base/prng.h"
#include "tests/service/store/fixture.h"
#include "tests/service/store/memory_database.h"
#include "tests/service/store/short_file.h"

namespace coord::service {
namespace {

using testing::HasSubstr;

void change_byte(const std::filesystem::path& path, std::uint64_t offset, int by) {
  std::fstream file(path, std::ios::in | std::ios::out | std::ios::binary);
  file.seekg(static_cast<std::streamoff>(offset));
  const int byte = file.get();
  file.seekp(static_cast<std::streamoff>(offset));
  file.put(static_cast<char>(byte ^ by));
}

// Writes a store, then corrupts one record of its database with `damage`.
Status reopened_with(const std::function<void(MemoryDisk::Contents&)>& damage) {
  raft::testing::FaultFileSystem files;
  MemoryDisk disk(files);
  test::PostedLoop queue;
  const auto open = [&] {
    return Store::open({.directory = "/state", .open = disk.opener()}, files, queue.post(),
                       [](const Error&) {});
  };
  {
    auto store = *open();
    for (const char* key : {"a", "b", "c"}) store->put(kTable, key, "value");
    store->append(Table::kChanges, "1", "change");
    store->put(Table::kValues, "1", "large");
    store->checkpoint({Term(1), Index(1)}, [] {});
    while (store->checkpointing()) queue.run_one();
  }
  damage(disk.at("/state"));
  const auto store = open();
  return store.ok() ? Status::success() : Status(store.error());
}

TEST(Damage, OfAnyKind_IsDetectedAtStartup) {
  const auto keys = [](MemoryDisk::Contents & contents) -> auto& {
    return contents.tables[1];
  };
  EXPECT_TRUE(reopened_with([](auto&) {}).ok());
  const auto expect_corrupt = [](const char* what, const auto& damage) {
    const Status status = reopened_with(damage);
    ASSERT_FALSE(status.ok()) << what;
    EXPECT_EQ(status.error().code, ErrorCode::kCorrupt) << what;
    EXPECT_THAT(status.error().message, HasSubstr("/state")) << what;
  };
  expect_corrupt("a changed value", [&](auto& contents) { keys(contents)["b"][2] ^= 1; });
  expect_corrupt("an empty value", [&](auto& contents) { keys(contents)["b"].clear(); });
  expect_corrupt("a record that is gone", [&](auto& contents) { keys(contents).erase("b"); });
  expect_corrupt("another record's value",
                 [&](auto& contents) { keys(contents)["b"] = keys(contents)["a"]; });
  expect_corrupt("a record that is there twice",
                 [&](auto& contents) { keys(contents)["bb"] = keys(contents)["b"]; });
  expect_corrupt("a record of another table",
                 [&](auto& contents) { contents.tables[2]["a"] = keys(contents)["a"]; });
  expect_corrupt("a property", [&](auto& contents) { contents.properties["position"][0] ^= 1; });
  expect_corrupt("a lost value", [&](auto& contents) { contents.tables[16].clear(); });
  expect_corrupt("a lost table", [&](auto& contents) { contents.tables[2].clear(); });
}

TEST(Damage, OfAValueFile_IsDetectedAtStartup) {
  using Path = const std::filesystem::path&;
  const std::function<void(Path)> damages[] = {
      [](Path file) { change_byte(file, 1500, 1); },
      [](Path file) { std::filesystem::resize_file(file, 1500); },
      [](Path file) { std::filesystem::remove(file); }};
  for (const auto& damage : damages) {
    Fixture f;
    f.open();
    for (const char* key : {"1", "2"}) f.store->put(Table::kValues, key, std::string(1000, 'v'));
    f.checkpoint();
    f.store.reset();
    damage(f.directory.path() / "0000000000000001.values");
    const auto opened = f.try_open();
    ASSERT_FALSE(opened.ok());
    EXPECT_EQ(opened.error().code, ErrorCode::kCorrupt);
    EXPECT_THAT(opened.error().message, HasSubstr(".values"));
  }
}

TEST(Damage, TruncatedDataFile_IsRefused) {
  Fixture f;
  f.open();
  for (int i = 0; i < 10'000; ++i) f.store->put(kTable, fmt::format("{:05}", i), "value");
  f.checkpoint();
  f.store.reset();
  const auto file = f.directory.path() / kDataFile;
  std::filesystem::resize_file(file, std::filesystem::file_size(file) / 2);
  const auto opened = f.try_open();
  ASSERT_FALSE(opened.ok());
  EXPECT_EQ(opened.error().code, ErrorCode::kCorrupt);
  EXPECT_THAT(opened.error().message, HasSubstr(file.string()));
}

TEST(Damage, FileThatEndsBeforeItsFreePages_IsHealthy) {
  Fixture f;
  f.open();
  f.store->put(kTable, "a", "1");
  f.checkpoint();
  f.store.reset();
  ASSERT_TRUE(leave_last_pages_unwritten(f.directory.path() / kDataFile, "t1"));
  auto opened = f.try_open();
  ASSERT_TRUE(opened.ok()) << opened.error().message;
  f.store = std::move(*opened);
  f.store->put(kTable, "b", "2");
  f.checkpoint();
  f.open();
  EXPECT_EQ(f.scan(), "a=1 b=2");
}

// The cuts remove free pages, pages of the free list and pages of records, in whole and in part.
TEST(Damage, TruncationAtAnyLength_IsRefused_UnlessOnlyFreePagesAreLost) {
  Fixture f;
  f.open();
  for (int round = 0; round < 6; ++round) {
    for (int i = 0; i < 100; ++i) {
      f.store->put(kTable, fmt::format("{:05}", i), std::string(i == 7 ? 9000 : 300, 'v'));
    }
    f.checkpoint();
  }
  const std::string expected = f.scan();
  f.store.reset();
  const auto file = f.directory.path() / kDataFile;
  ASSERT_TRUE(leave_last_pages_unwritten(file, "t1"));
  constexpr std::uintmax_t kStep = 2048;
  int refused = 0;
  for (auto bytes = std::filesystem::file_size(file); bytes > 2 * kStep; bytes -= kStep) {
    SCOPED_TRACE(bytes);
    std::filesystem::resize_file(file, bytes);
    if (auto opened = f.try_open(); opened.ok()) {
      f.store = std::move(*opened);
      EXPECT_EQ(f.scan(), expected);
      f.store.reset();
    } else {
      ++refused;
      EXPECT_EQ(opened.error().code, ErrorCode::kCorrupt);
      EXPECT_THAT(opened.error().message, HasSubstr("is truncated"));
    }
    ASSERT_EQ(std::filesystem::file_size(file), bytes);
  }
  EXPECT_GT(refused, 20);
}

// Every corrupted byte is either detected or harmless. LMDB may abort if its own pages are corrupt,
// so each case runs in a child process.
TEST(Damage, OfAnyByteOfTheDataFile_ServesNoChangedValue) {
  constexpr int kKeys = 300;
  Fixture f;
  f.open();
  for (int i = 0; i < kKeys; ++i)
    f.store->put(kTable, fmt::format("{:05}", i), std::string(50, 'v'));
  f.checkpoint();
  const std::string expected = f.scan();
  f.store.reset();
  while (!f.queue.empty()) f.queue.run_one();
  const auto file = f.directory.path() / kDataFile;
  Prng random(1);
  int found = 0;
  for (int round = 0; round < 60; ++round) {
    const std::uint64_t offset = random.below(std::filesystem::file_size(file));
    const int by = 1 << random.below(8);
    change_byte(file, offset, by);
    const pid_t child = ::fork();
    ASSERT_GE(child, 0);
    if (child == 0) {
      const auto opened = f.try_open();
      if (!opened.ok()) ::_exit(1);
      f.store.reset();
      ::_exit(0);
    }
    int status = 0;
    ASSERT_EQ(::waitpid(child, &status, 0), child);
    if (status != 0) {
      ++found;
    } else {
      f.open();
      EXPECT_EQ(f.scan(), expected) << "bit " << by << " of byte " << offset;
      f.store.reset();
      while (!f.queue.empty()) f.queue.run_one();
    }
    change_byte(file, offset, by);
  }
  EXPECT_GT(found, 5);
}

}  // namespace
}  // namespace coord::service
