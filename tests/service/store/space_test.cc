// Space returns to the file system, while the store is in use.
#include <gtest/gtest.h>

#include <fstream>

#include "service/store/stored_tables.h"
#include "tests/service/state/map_tables.h"
#include "tests/service/store/fixture.h"

namespace coord::service {
namespace {

class Space : public testing::Test, protected Fixture {
 protected:
  Space() { open(); }

  static std::string nth(int i) { return fmt::format("{:06}", i); }
  void put(Table table, int i, std::size_t bytes) {
    store->put(table, nth(i), expected(table)[nth(i)] = std::string(bytes, 'v') + nth(i));
  }
  void erase(Table table, int i) {
    store->erase(table, nth(i));
    expected(table).erase(nth(i));
  }
  // Leaves one record in `every`.
  void fill_and_thin_out(Table table, int records, std::size_t bytes, int every) {
    for (int i = 0; i < records; ++i) put(table, i, bytes);
    checkpoint();
    for (int i = 0; i < records; ++i) {
      if (i % every != 0) erase(table, i);
    }
    checkpoint();
  }
  std::uint64_t bytes_on_disk() const {
    std::uint64_t bytes = 0;
    for (const auto& entry : std::filesystem::recursive_directory_iterator(directory.path())) {
      if (entry.is_regular_file()) bytes += entry.file_size();
    }
    return bytes;
  }
  void expect_whole() {
    EXPECT_TRUE(contents_of(*store) == reference);
    open();
    EXPECT_TRUE(contents_of(*store) == reference);
    EXPECT_TRUE(failures.empty());
  }
  std::map<std::string, std::string>& expected(Table table) {
    return reference[static_cast<std::size_t>(table)];
  }

  Reference reference;
};

// An empty data.mdb as LMDB creates it on a kernel with larger pages: two pages with an MDB_meta.
void create_with_pages(const std::filesystem::path& file, std::uint64_t page_bytes) {
  constexpr std::uint64_t kMetaPage = 8 << 16, kMagicAndVersion = 0x1'BEEFC0DE;
  constexpr std::uint64_t kIntegerKeys = 8ULL << 32, kNoRoot = UINT64_MAX, kLastPage = 1;
  std::ofstream out(file);
  for (const std::uint64_t number : {0, 1}) {
    std::vector<std::uint64_t> page = {number, kMetaPage, kMagicAndVersion, 0, 0};
    page.insert(page.end(), {kIntegerKeys | page_bytes, 0, 0, 0, 0, kNoRoot});
    page.insert(page.end(), {0, 0, 0, 0, 0, kNoRoot, kLastPage});
    page.resize(page_bytes / sizeof number);
    out.write(reinterpret_cast<const char*>(page.data()), static_cast<std::streamsize>(page_bytes));
  }
}

TEST_F(Space, ScatteredChanges_TakeLittleRoom_WithPagesOf32KiB) {
  store.reset();
  create_with_pages(directory.path() / kDataFile, 32 << 10);
  open();
  constexpr int kRecords = 9000;  // about three to a page
  for (int i = 0; i < kRecords; ++i) put(kTable, i, 10'000);
  checkpoint();
  const std::uint64_t before = bytes_on_disk();
  for (int i = 0; i < kRecords; i += 3) erase(kTable, i);
  checkpoint();
  EXPECT_LT(bytes_on_disk(), before + (std::uint64_t{60} << 20));
  expect_whole();
}

TEST_F(Space, SparseValueFiles_AreEmptied_OnceThereIsRoomForTheirRest) {
  fill_and_thin_out(Table::kValues, 2000, 4000, 10);
  reclaim({.available = 1000, .spare = 0});
  EXPECT_GT(bytes_on_disk(), 8'000'000u);
  reclaim({.available = 200'000, .spare = 0});
  EXPECT_LT(bytes_on_disk(), 1'300'000u);
  expect_whole();
}

TEST_F(Space, FullerValueFiles_AreEmptied_OnlyOnALowDisk) {
  for (int i = 0; i < 1000; ++i) put(Table::kValues, i, 4000);
  checkpoint();
  for (int i = 0; i < 1000; i += 4) erase(Table::kValues, i);
  checkpoint();
  reclaim();
  EXPECT_GT(bytes_on_disk(), 4'000'000u);
  reclaim({.available = 24 << 20, .spare = 8 << 20});
  EXPECT_LT(bytes_on_disk(), 3'500'000u);
}

TEST_F(Space, PinnedState_KeepsItsValues_AndNothingIsCopiedInVain) {
  fill_and_thin_out(Table::kValues, 200, 4000, 10);
  const Reference before = reference;
  const std::uint64_t bytes = bytes_on_disk();
  PinnedState pinned;
  store->pin([&](Result<PinnedState> state) { pinned = *state; });
  reclaim({.available = 8 << 20, .spare = 4 << 20});
  EXPECT_EQ(bytes_on_disk(), bytes);
  for (int i = 0; i < 200; i += 10) erase(Table::kValues, i);
  checkpoint();
  reclaim();
  EXPECT_TRUE(contents_of(StoredTables(*pinned.transaction)) == before);
}

TEST_F(Space, Database_Shrinks_AndKeepsWhatIsWrittenMeanwhile) {
  fill_and_thin_out(kTable, 140'000, 10, 8);
  const std::uint64_t before = bytes_on_disk();
  int steps = 0;
  for (store->reclaim({.available = 8 << 20, .spare = 0}); store->reclaiming(); ++steps) {
    // Before, within and after what is copied so far.
    for (const int i : {0, 80'000, 139'200}) {
      put(kTable, i + 8 * steps + 1, 5);
      erase(kTable, i + 8 * steps);
    }
    put(kTable, 200'000 + steps, 5);
    checkpoint();
  }
  EXPECT_GT(steps, 1);
  EXPECT_LT(bytes_on_disk(), before / 2);
  expect_whole();
}

TEST_F(Space, FreePages_TakeLargeValues_WhenTheDiskHasNoOtherRoom) {
  fill_and_thin_out(kTable, 8000, 3000, 4);
  reclaim({.available = 0, .spare = 0});
  for (int i = 0; i < 2; ++i) {  // LMDB reuses a page two commits after it was freed
    put(kTable, i, 1);
    checkpoint();
  }
  const std::uint64_t before = bytes_on_disk();
  for (int i = 0; i < 40; ++i) put(Table::kValues, i, 256 << 10);
  checkpoint();
  EXPECT_LE(bytes_on_disk(), before);
  expect_whole();
  const std::uint64_t free = store->stats().disk.free_bytes;
  for (int i = 0; i < 40; ++i) erase(Table::kValues, i);
  checkpoint();
  EXPECT_GT(store->stats().disk.free_bytes, free + (10 << 20));
}

TEST_F(Space, LongRunOfErasedRecords_IsPassedOnce_AndHidesNoLaterPut) {
  for (int i = 0; i < 20'000; ++i) put(kTable, i, 1);
  checkpoint();
  for (int i = 0; i < 20'000; ++i) erase(kTable, i);
  for (int i = 0; i < 500; ++i) EXPECT_EQ(scan(nth(i)), "");
  EXPECT_FALSE(store->checkpoint_due());
  put(kTable, 700, 1);
  EXPECT_TRUE(scan(nth(600)).starts_with(nth(700)));
}

TEST_F(Space, ErasedRecords_DoNotSlowScansForLong) {
  for (int i = 0; i < 5000; ++i) put(kTable, i, 1);
  checkpoint();
  for (int i = 0; i < 5000; ++i) erase(kTable, i);
  EXPECT_EQ(scan(), "");
  for (int i = 5000; i < 10'000; ++i) put(kTable, i, 1);
  for (int i = 5000; i < 10'000; ++i) erase(kTable, i);
  for (int i = 0; i < 500; ++i) EXPECT_EQ(scan(nth(5000)), "");
  EXPECT_FALSE(store->checkpoint_due()) << "those were never on disk";
  for (int i = 0; i < 500; ++i) EXPECT_EQ(scan(), "");
  EXPECT_TRUE(store->checkpoint_due());
}

}  // namespace
}  // namespace coord::service
