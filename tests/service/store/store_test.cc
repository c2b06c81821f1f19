#include "service/store/store.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <lmdb.h>

#include <fstream>

#include "service/store/checkpoint.h"
#include "service/store/overlay.h"
#include "tests/service/store/fixture.h"

namespace coord::service {
namespace {

using testing::HasSubstr;

class OpenStore : public testing::Test {
 protected:
  OpenStore() { f.open(); }

  Fixture f;
};

TEST_F(OpenStore, Write_IsRead_BeforeDuringAndAfterItsCheckpoint) {
  f.store->put(kTable, "a", "1");
  EXPECT_EQ(f.get("a"), "1");
  bool durable = false;
  f.store->checkpoint({Term(1), Index(7)}, [&] { durable = true; });
  EXPECT_TRUE(f.store->checkpointing());
  EXPECT_EQ(f.get("a"), "1");
  f.finish();
  EXPECT_TRUE(durable);
  EXPECT_EQ(f.get("a"), "1");
  EXPECT_EQ(f.store->stats().overlay_bytes, 0u);
  EXPECT_EQ(f.store->stats().checkpoints, 1u);
}

TEST_F(OpenStore, Tables_AreIndependent) {
  f.store->put(Table::kKeys, "a", "1");
  f.store->put(Table::kMeta, "a", "2");
  f.checkpoint();
  f.store->erase(Table::kMeta, "a");
  EXPECT_EQ(f.get("a", Table::kKeys), "1");
  EXPECT_EQ(f.get("a", Table::kMeta), "(none)");
  EXPECT_EQ(f.get("a", Table::kLocks), "(none)");
}

TEST_F(OpenStore, Erase_HidesWhatEachLayerHolds) {
  for (const char* key : {"a", "b", "c", "d"}) f.store->put(kTable, key, "disk");
  f.checkpoint();
  f.store->put(kTable, "b", "frozen");
  f.store->put(kTable, "e", "frozen");
  f.store->erase(kTable, "c");
  f.store->checkpoint({Term(1), Index(9)}, [] {});
  f.store->erase(kTable, "a");
  f.store->erase(kTable, "b");
  f.store->erase(kTable, "e");
  EXPECT_EQ(f.scan(), "d=disk");
  f.store->put(kTable, "c", "active");
  EXPECT_EQ(f.scan(), "c=active d=disk");
  f.finish();
  EXPECT_EQ(f.scan(), "c=active d=disk");
  f.checkpoint(10);
  EXPECT_EQ(f.scan(), "c=active d=disk");
}

TEST_F(OpenStore, Reopen_FindsTheLastCheckpoint_AndNothingElse) {
  f.store->put(kTable, "written", "1");
  f.checkpoint();
  f.store->put(kTable, "not written", "2");
  f.open();
  EXPECT_EQ(f.scan(), "written=1");
}

TEST_F(OpenStore, InterruptedCheckpoint_ResumesAtTheNextStart) {
  for (int i = 0; i < 20'000; ++i) f.store->put(kTable, fmt::format("{:05}", i), "value");
  bool durable = false;
  f.store->checkpoint({Term(1), Index(5)}, [&] { durable = true; });
  while (!durable) f.queue.run_one();  // journaled, but not copied yet
  ASSERT_TRUE(f.store->checkpointing());
  f.store.reset();
  while (!f.queue.empty()) f.queue.run_one();
  f.open();
  EXPECT_TRUE(f.store->checkpointing());
  EXPECT_EQ(f.get("19999"), "value");
  f.finish();
  f.open();
  EXPECT_FALSE(f.store->checkpointing());
  EXPECT_EQ(f.get("19999"), "value");
}

TEST_F(OpenStore, Checkpoint_CanStart_WhenThePreviousOneHasFinished) {
  f.store->put(kTable, "a", "1");
  f.checkpoint();
  f.store->put(kTable, "b", "2");
  f.checkpoint();
  EXPECT_EQ(f.scan(), "a=1 b=2");
}

TEST(Store, Room_GrowsWithTheProgressOfTheCheckpoint) {
  Fixture f;
  f.checkpoint_bytes = 10'000'000;
  f.open();
  const auto fill_to = [&](double part) {
    for (int i = 0; static_cast<double>(f.store->stats().overlay_bytes) < part * 10'000'000; ++i) {
      f.store->put(kTable, fmt::format("{:06}", i), std::string(1000, 'x'));
    }
  };
  fill_to(1);
  EXPECT_TRUE(f.store->checkpoint_due());
  EXPECT_TRUE(f.store->has_room()) << "no checkpoint is running";
  f.store->checkpoint({Term(1), Index(1)}, [] {});
  fill_to(0.1);
  EXPECT_FALSE(f.store->is_nearly_full());
  fill_to(0.2);
  EXPECT_TRUE(f.store->is_nearly_full());
  EXPECT_TRUE(f.store->has_room());
  fill_to(0.3);
  EXPECT_FALSE(f.store->is_nearly_full());
  EXPECT_FALSE(f.store->has_room());
  while (f.store->checkpointing() && !f.store->has_room()) f.queue.run_one();
  EXPECT_TRUE(f.store->checkpointing()) << "there is room before it has ended";
  fill_to(1);
  EXPECT_FALSE(f.store->has_room());
  f.finish();
  EXPECT_TRUE(f.store->has_room());
}

TEST(Store, Room_GrowsEvenly_WhenFewRecordsHaveMostOfTheBytes) {
  Fixture f;
  f.checkpoint_bytes = 1'000'000;
  f.open();
  for (std::size_t i = 0; i < 10 * Checkpoint::kRecordsMax; ++i) {
    f.store->append(Table::kDeletes, fmt::format("{:06}", i), "");
  }
  f.store->put(kTable, "large", std::string(1'000'000, 'x'));
  f.store->checkpoint({Term(1), Index(1)}, [] {});
  f.store->put(kTable, "half", std::string(500'000, 'x'));
  while (!f.store->has_room()) f.queue.run_one();
  EXPECT_EQ(f.store->step_durations().count, 4u) << "a third of the steps";
  EXPECT_GT(f.store->pending_bytes(), 3'500'000u) << "few bytes are written yet";
  f.finish();
}

// erase_before() applies equally to records in the active overlay, the frozen one and the database.
TEST_F(OpenStore, Queue_IsTrimmedAtTheFront_InEveryLayer) {
  const auto append = [&](int first, int last) {
    for (int i = first; i <= last; ++i) {
      f.store->append(Table::kChanges, fmt::format("{:02}", i), fmt::format("{}", i));
    }
  };
  const auto scan = [&](std::string_view from = {}) { return f.scan(from, Table::kChanges); };
  append(1, 3);
  f.checkpoint(1);
  append(4, 5);
  f.store->checkpoint({Term(1), Index(2)}, [] {});
  append(6, 7);
  EXPECT_EQ(scan(), "01=1 02=2 03=3 04=4 05=5 06=6 07=7");
  f.store->erase_before(Table::kChanges, "03");
  EXPECT_EQ(scan(), "03=3 04=4 05=5 06=6 07=7");
  EXPECT_EQ(scan("01"), scan());
  EXPECT_EQ(f.get("02", Table::kChanges), "(none)");
  EXPECT_EQ(f.get("03", Table::kChanges), "3");
  f.store->erase_before(Table::kChanges, "07");
  f.store->erase_before(Table::kChanges, "02");
  EXPECT_EQ(scan(), "07=7") << "the front does not go back";
  f.finish();
  EXPECT_EQ(scan(), "07=7");
  f.checkpoint(3);
  f.open();
  EXPECT_EQ(scan(), "07=7");
  f.store->erase_before(Table::kChanges, "08");
  append(8, 8);
  f.checkpoint(4);
  f.open();
  EXPECT_EQ(scan(), "08=8");
  EXPECT_EQ(f.scan("", Table::kDeletes), "") << "each queue has its own front";
}

TEST_F(OpenStore, Values_MayHaveAnySize) {
  std::string expected;
  int number = 0;
  for (const std::size_t size : {0, 1, 900, 1979, 1980, 1981, 2100, 4096, 5, 3'000'000, 30}) {
    const std::string key = fmt::format("{:012}", ++number);
    const std::string value(size, static_cast<char>('a' + number));
    f.store->append(Table::kChanges, key, value);
    f.store->put(kTable, key, value);
    expected += (expected.empty() ? "" : " ") + key + "=" + value;
  }
  f.checkpoint();
  f.open();
  EXPECT_EQ(f.scan("", Table::kChanges), expected);
  EXPECT_EQ(f.scan(), expected);
}

TEST_F(OpenStore, Put_MayTakeItsValueFromTheRecordItReplaces) {
  f.store->put(kTable, "a", "0123456789");
  f.store->put(kTable, "a", f.store->get(kTable, "a")->substr(3));
  EXPECT_EQ(f.get("a"), "3456789");
}

TEST_F(OpenStore, AnotherFormatVersion_IsRefused) {
  f.store.reset();
  MDB_env* env = nullptr;
  MDB_txn* txn = nullptr;
  MDB_dbi dbi;
  ASSERT_EQ(mdb_env_create(&env), 0);
  ASSERT_EQ(mdb_env_set_maxdbs(env, 20), 0);
  ASSERT_EQ(mdb_env_open(env, f.directory.path().c_str(), 0, 0600), 0);
  ASSERT_EQ(mdb_txn_begin(env, nullptr, 0, &txn), 0);
  ASSERT_EQ(mdb_dbi_open(txn, "store", 0, &dbi), 0);
  std::string name = "version", other = "coord store 999";
  MDB_val k{name.size(), name.data()}, v{other.size(), other.data()};
  ASSERT_EQ(mdb_put(txn, dbi, &k, &v, 0), 0);
  ASSERT_EQ(mdb_txn_commit(txn), 0);
  mdb_env_close(env);

  const auto opened = f.try_open();
  ASSERT_FALSE(opened.ok());
  EXPECT_EQ(opened.error().code, ErrorCode::kUnsupported);
  EXPECT_THAT(opened.error().message, HasSubstr("coord store 999"));
}

TEST(Store, AFileThatIsNotLmdb_IsRefused) {
  Fixture f;
  std::ofstream(f.directory.path() / kDataFile) << std::string(16384, 'x');
  const auto opened = f.try_open();
  ASSERT_FALSE(opened.ok());
  EXPECT_EQ(opened.error().code, ErrorCode::kCorrupt);
  EXPECT_THAT(opened.error().message, HasSubstr(f.directory.path().string()));
}

// The journal's file system is full, or LMDB's file cannot grow. Both are retried.
TEST(Store, FullDisk_StopsTheCheckpoint_UntilThereIsSpace) {
  Fixture f;
  f.open(std::size_t{1} << 20);
  f.store->put(kTable, "generation", "1");
  f.checkpoint();
  f.store->put(kTable, "generation", "2");
  for (int i = 0; i < 2000; ++i) f.store->put(kTable, fmt::format("{}", i), std::string(1000, 'x'));
  f.store->checkpoint({Term(1), Index(2)}, [] {});
  while (!f.store->storage_full()) f.queue.run_one();
  EXPECT_TRUE(f.failures.empty()) << "the process keeps running";
  EXPECT_EQ(f.get("generation"), "2");
  f.store->set_checkpoint_bytes(1);
  f.store->put(kTable, "later", "3");
  EXPECT_TRUE(f.store->has_room()) << "in-flight writes must apply, because reads wait for them";
  f.store->retry_checkpoint();
  while (!f.store->storage_full()) f.queue.run_one();
  f.open();  // with room
  EXPECT_EQ(f.get("generation"), "1") << "the log has the rest";
}

// Without a Store, because the dying process would leave its directory behind.
TEST(MergeCursor, Use_AfterAWrite_IsCaught) {
  class Nothing final : public Cursor {
    bool valid() const override { return false; }
    std::string_view key() const override { return {}; }
    std::string_view value() const override { return {}; }
    void next() override {}
  };
  Overlay overlay;
  overlay.put(kTable, "a", "1");
  std::uint64_t writes = 0;
  std::uint64_t skipped = 0;
  const MergeCursor cursor(overlay, nullptr, std::make_unique<Nothing>(), kTable, "", writes,
                           skipped);
  EXPECT_EQ(cursor.key(), "a");
  ++writes;
  EXPECT_DEATH((void)cursor.key(), "used after a write");
}

}  // namespace
}  // namespace coord::service
