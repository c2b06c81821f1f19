// Streaming a snapshot, and installing it in another store.
#include "service/store/snapshot.h"

#include <gtest/gtest.h>

#include "tests/service/store/fixture.h"
#include "tests/service/store/memory_database.h"

namespace coord::service {
namespace {

SnapshotStream open_stream(Fixture& f) {
  std::optional<PinnedState> pinned;
  f.store->pin([&](Result<PinnedState> state) { pinned = *state; });
  while (!pinned) f.queue.run_one();
  return *SnapshotStream::open(*pinned, [] { return true; });
}

std::string read_all(SnapshotStream& stream) {
  std::string all;
  while (all.size() < stream.size()) all += stream.read(all.size(), 300'000).value().view();
  return all;
}

Result<std::unique_ptr<Database>> load(
    std::string_view bytes, const std::filesystem::path& directory,
    const OpenDatabase& open = [](const auto& path) { return open_lmdb(path); }) {
  constexpr std::size_t kPiece = 70'001;
  SnapshotLoader loader(open, directory);
  for (std::size_t offset = 0; offset < bytes.size(); offset += kPiece) {
    if (Status added = loader.add(bytes.substr(offset, kPiece)); !added.ok()) return added.error();
  }
  return loader.finish();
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
  SnapshotStream stream = open_stream(ahead);
  EXPECT_EQ(stream.position(), (raft::LogId{Term(1), Index(7)}));

  Fixture behind;
  behind.open();
  behind.store->put(kTable, "of before", "x");
  behind.checkpoint(2);
  behind.store->put(kTable, "in memory", "x");
  auto database = load(read_all(stream), behind.directory.path() / "incoming");
  ASSERT_TRUE(database.ok()) << database.error().message;
  bool done = false;
  behind.store->replace(std::move(*database), [&] { done = true; });
  EXPECT_EQ(behind.get("of before"), "x") << "the old state is served until then";
  while (!done) behind.queue.run_one();
  EXPECT_EQ(behind.scan(), keys);
  EXPECT_EQ(behind.scan({}, Table::kChanges), changes);
  EXPECT_EQ(behind.store->installed_at(), stream.position());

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
  SnapshotStream stream = open_stream(f);
  for (std::uint64_t index = 2; index < 5; ++index) {
    for (int i = 0; i < 10'000; ++i) f.store->put(kTable, fmt::format("{:05}", i), "later");
    f.checkpoint(index);
  }
  EXPECT_EQ(stream.position().index, Index(1));
  auto database = load(read_all(stream), f.directory.path() / "copy");
  ASSERT_TRUE(database.ok());
  const auto read = (*database)->read();
  const StoredTables tables(*read);
  for (int i = 0; i < 10'000; ++i) ASSERT_EQ(tables.get(kTable, fmt::format("{:05}", i)), "first");
}

TEST(Snapshot, IsReadAtAnyOffset_AndLoaded_WithRecordsOfAnySize) {
  Fixture f;
  f.open();
  for (const std::size_t size : {0, 400'000, 400'001, 400'002, 5'000'000, 7, 1'000'000}) {
    f.store->put(kTable, std::to_string(size), std::string(size, static_cast<char>(size)));
  }
  f.checkpoint();
  SnapshotStream stream = open_stream(f);
  const std::string all = read_all(stream);
  ASSERT_EQ(all.size(), stream.size());
  for (std::size_t back = 1; back < all.size(); back += 333'333) {
    const Bytes piece = *stream.read(all.size() - back, 100);
    ASSERT_FALSE(piece.empty());
    EXPECT_EQ(piece.view(), all.substr(all.size() - back, piece.size())) << back;
  }
  const auto database = load(all, f.directory.path() / "copy");
  ASSERT_TRUE(database.ok()) << database.error().message;
  const auto read = (*database)->read();
  for (auto at = f.store->seek(kTable, {}); at->valid(); at->next()) {
    EXPECT_TRUE(StoredTables(*read).get(kTable, at->key()) == at->value()) << at->key();
  }
}

TEST(Snapshot, IsRefused_WhenCorruptOrTruncated) {
  Fixture f;
  f.open();
  for (int i = 0; i < 50; ++i) f.store->put(kTable, fmt::format("{:05}", i), "value");
  f.checkpoint();
  SnapshotStream stream = open_stream(f);
  const std::string all = read_all(stream);
  raft::testing::FaultFileSystem memory;
  const auto loads = [&](std::string_view bytes) {
    MemoryDisk disk(memory);
    return load(bytes, "/copy", disk.opener()).ok();
  };
  for (std::size_t offset = 0; offset < all.size(); ++offset) {
    std::string changed = all;
    changed[offset] ^= 0x10;
    EXPECT_FALSE(loads(changed)) << "byte " << offset;
    EXPECT_FALSE(loads(all.substr(0, offset))) << "of " << offset;
  }
  EXPECT_TRUE(loads(all));
}

}  // namespace
}  // namespace coord::service
