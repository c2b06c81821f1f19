// Writing a snapshot, and installing it in another store.
#include "service/store/snapshot.h"

#include <gtest/gtest.h>

#include "tests/service/store/fixture.h"
#include "tests/service/store/memory_database.h"

namespace coord::service {
namespace {

Result<Store::Saved> save(Fixture& f, const std::filesystem::path& file) {
  std::optional<Result<Store::Saved>> saved;
  f.store->save(file, [&](Result<Store::Saved> result) { saved = std::move(result); });
  while (!saved) f.queue.run_one();
  return *std::move(saved);
}

void fill(Store& store, std::string_view value) {
  for (int i = 0; i < 10'000; ++i) store.put(kTable, fmt::format("{:05}", i), value);
  store.put(kTable, std::string(3000, 'k'), "of a long key");
  for (int i = 0; i < 100; ++i) store.append(Table::kChanges, fmt::format("{:05}", i), value);
  store.erase_before(Table::kChanges, "00050");
}

TEST(Snapshot, ReplacesAnotherStore) {
  Fixture ahead;
  ahead.open();
  fill(*ahead.store, "ahead");
  ahead.checkpoint(7);
  const std::string keys = ahead.scan();
  const std::string changes = ahead.scan({}, Table::kChanges);
  const auto file = ahead.directory.path() / "snapshot";
  const auto saved = save(ahead, file);
  ASSERT_TRUE(saved.ok()) << saved.error().message;
  EXPECT_EQ(saved->position, (raft::LogId{Term(1), Index(7)}));
  EXPECT_EQ(saved->bytes, std::filesystem::file_size(file));

  Fixture behind;
  behind.open();
  behind.store->put(kTable, "of before", "x");
  behind.checkpoint(2);
  behind.store->put(kTable, "in memory", "x");
  auto database = load_snapshot(
      behind.files, file, [](const auto& path) { return open_lmdb(path); },
      behind.directory.path() / "incoming");
  ASSERT_TRUE(database.ok()) << database.error().message;
  bool done = false;
  behind.store->replace(std::move(*database), [&] { done = true; });
  EXPECT_EQ(behind.get("of before"), "x") << "the old state is served until then";
  while (!done) behind.queue.run_one();
  EXPECT_EQ(behind.scan(), keys);
  EXPECT_EQ(behind.scan({}, Table::kChanges), changes);
  EXPECT_EQ(behind.store->installed_at(), saved->position);

  behind.store->put(kTable, "00000", "later");
  behind.checkpoint(8);
  behind.open();
  EXPECT_EQ(behind.get("00000"), "later");
  EXPECT_EQ(behind.get("00001"), "ahead");
  EXPECT_EQ(behind.scan({}, Table::kChanges), changes);
}

TEST(Snapshot, IsConsistent_DespiteConcurrentWrites) {
  Fixture f;
  f.open();
  fill(*f.store, "first");
  f.store->checkpoint({Term(1), Index(1)}, [] {});
  std::optional<Result<Store::Saved>> saved;
  const auto file = f.directory.path() / "snapshot";
  f.store->save(file, [&](Result<Store::Saved> result) { saved = std::move(result); });
  f.finish();
  for (std::uint64_t index = 2; !saved; ++index) {
    for (int i = 0; i < 10'000; ++i) f.store->put(kTable, fmt::format("{:05}", i), "later");
    f.checkpoint(index);
    if (!f.queue.empty()) f.queue.run_one();
  }
  ASSERT_TRUE(saved->ok());
  EXPECT_EQ(saved->value().position.index, Index(1));
  auto database = load_snapshot(
      f.files, file, [](const auto& path) { return open_lmdb(path); }, f.directory.path() / "copy");
  ASSERT_TRUE(database.ok());
  const auto read = (*database)->read();
  const StoredTables tables(*read);
  for (int i = 0; i < 10'000; ++i) ASSERT_EQ(tables.get(kTable, fmt::format("{:05}", i)), "first");
}

TEST(Snapshot, IsRefused_WhenCorruptOrTruncated) {
  Fixture f;
  f.open();
  for (int i = 0; i < 50; ++i) f.store->put(kTable, fmt::format("{:05}", i), "value");
  f.checkpoint();
  const auto file = f.directory.path() / "snapshot";
  const auto saved = save(f, file);
  ASSERT_TRUE(saved.ok());
  raft::testing::FaultFileSystem memory;
  const auto load = [&] {
    MemoryDisk disk(memory);
    return load_snapshot(f.files, file, disk.opener(), "/copy");
  };
  const auto change = [&](std::uint64_t offset) {
    auto opened = f.files.open(file, raft::FileSystem::Mode::kOpenExisting);
    std::byte byte{};
    ASSERT_TRUE((*opened)->read_at(offset, {&byte, 1}).ok());
    byte ^= std::byte{0x10};
    ASSERT_TRUE((*opened)->write_at(offset, {&byte, 1}).ok());
  };
  for (std::uint64_t offset = 0; offset < saved->bytes; ++offset) {
    change(offset);
    EXPECT_FALSE(load().ok()) << "byte " << offset;
    change(offset);
  }
  EXPECT_TRUE(load().ok());
  for (const std::uint64_t bytes : {saved->bytes - 1, saved->bytes / 2, std::uint64_t{0}}) {
    std::filesystem::resize_file(file, bytes);
    EXPECT_FALSE(load().ok()) << "of " << bytes;
  }
}

}  // namespace
}  // namespace coord::service
