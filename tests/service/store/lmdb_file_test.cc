#include <fcntl.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <thread>

#include "raft/storage/files.h"
#include "tests/service/store/fixture.h"

namespace coord::service {
namespace {

// LMDB writes its meta pages through a descriptor of their own, which has O_DSYNC. Points that to
// a device on which writes fail: with ENOSPC, or with EBADF if it is opened for reading.
void refuse_meta_page(const std::filesystem::path& directory, int access = O_WRONLY) {
  const FileDescriptor full(::open("/dev/full", access | O_CLOEXEC));
  for (const auto& entry : std::filesystem::directory_iterator("/proc/self/fd")) {
    const int file = std::stoi(entry.path().filename());
    std::error_code closed;
    if (std::filesystem::equivalent(entry, directory / kDataFile, closed) &&
        (::fcntl(file, F_GETFL) & O_DSYNC) != 0) {
      ASSERT_EQ(::dup2(full.get(), file), file);
      return;
    }
  }
  FAIL() << "LMDB has no descriptor for its meta pages";
}

class RefusedMetaPage : public testing::Test {
 protected:
  static constexpr std::size_t kRecords = 20;
  static constexpr std::size_t kValueBytes = 1000;

  RefusedMetaPage() { write("a"); }

  // Fills every record with the letter.
  std::optional<ErrorCode> try_write(char letter) {
    try {
      const auto transaction = database->write();
      for (std::size_t i = 0; i < kRecords; ++i) {
        transaction->put(kTable, std::to_string(i), std::string(kValueBytes, letter));
      }
      transaction->commit();
      return std::nullopt;
    } catch (const DatabaseFailure& failure) {
      return failure.error.code;
    }
  }
  // One commit for each letter. A few of them reuse all pages that no reader protects.
  void write(std::string_view letters) {
    for (const char letter : letters) EXPECT_EQ(try_write(letter), std::nullopt);
  }
  void fail_commit() {
    refuse_meta_page(directory.path());
    EXPECT_EQ(try_write('!'), ErrorCode::kStorageFull);
  }
  // '?' unless all records have the same.
  static char letter_in(const ReadTransaction& read) {
    std::string all;
    for (const auto at = read.seek(kTable, {}); at->valid(); at->next()) all += at->value();
    return all == std::string(kRecords * kValueBytes, all[0]) ? all[0] : '?';
  }

  TemporaryDirectory directory;
  std::unique_ptr<Database> database = *open_lmdb(directory.path(), std::size_t{1} << 30);
};

TEST_F(RefusedMetaPage, LeavesTheLastCommit_AndLaterOnesAreStored) {
  const std::uint64_t bytes = database->space().file_bytes;
  fail_commit();
  EXPECT_EQ(letter_in(*database->read()), 'a');
  EXPECT_EQ(database->space().file_bytes, bytes);
  EXPECT_TRUE(database->check_files().ok());
  write("b");
  database.reset();
  database = *open_lmdb(directory.path(), std::size_t{1} << 30);
  EXPECT_EQ(letter_in(*database->read()), 'b');
}

TEST_F(RefusedMetaPage, EarlierReader_BlocksWrites_UntilItIsRenewed) {
  const auto read = database->read();
  write("bcd");
  fail_commit();
  EXPECT_EQ(try_write('e'), ErrorCode::kStorageFull);
  EXPECT_EQ(letter_in(*read), 'a');
  read->renew();
  EXPECT_EQ(letter_in(*read), 'd');
  write("e");
}

TEST_F(RefusedMetaPage, LaterReader_KeepsItsPages_AlsoThroughTheNextFailure) {
  fail_commit();
  auto read = database->read();
  write("bcdefg");
  EXPECT_EQ(letter_in(*read), 'a');
  fail_commit();
  EXPECT_EQ(try_write('h'), ErrorCode::kStorageFull);
  EXPECT_EQ(letter_in(*read), 'a');
  read.reset();
  write("h");
}

TEST_F(RefusedMetaPage, FreePages_AreReusedAfterwards) {
  fail_commit();
  write("bcdefghijk");
  const std::uint64_t bytes = database->space().file_bytes;
  write("lmnopqrstu");
  EXPECT_EQ(database->space().file_bytes, bytes);
}

TEST_F(RefusedMetaPage, ConcurrentReader_SeesOnlyWholeCommits) {
  const std::jthread reader([this](const std::stop_token& stop) {
    for (char last = 'a'; !stop.stop_requested();) {
      const char letter = letter_in(*database->read());
      ASSERT_GE(letter, std::exchange(last, letter));
    }
  });
  for (char letter = 'b'; letter <= 'z'; ++letter) {
    fail_commit();
    while (try_write(letter) == ErrorCode::kStorageFull) std::this_thread::yield();
  }
  EXPECT_EQ(letter_in(*database->read()), 'z');
}

TEST_F(RefusedMetaPage, FileThatWasMovedAway_IsNotCreatedAgain) {
  fail_commit();
  std::filesystem::rename(directory.path() / kDataFile, directory.path() / "moved");
  EXPECT_EQ(try_write('b'), ErrorCode::kIo);
  EXPECT_FALSE(std::filesystem::exists(directory.path() / kDataFile));
}

TEST_F(RefusedMetaPage, ForAnotherCauseThanRoom_IsFinal) {
  refuse_meta_page(directory.path(), O_RDONLY);
  EXPECT_EQ(try_write('b'), ErrorCode::kIo);
  EXPECT_EQ(try_write('b'), ErrorCode::kIo);
}

TEST(StoreWithRefusedMetaPage, Checkpoint_SucceedsAtTheFirstRetry) {
  Fixture f;
  f.open();
  f.store->put(kTable, "a", "1");
  refuse_meta_page(f.directory.path());
  f.store->checkpoint({Term(1), Index(1)}, [] {});
  f.queue.run_one();
  ASSERT_TRUE(f.store->storage_full());
  f.store->retry_checkpoint();
  EXPECT_TRUE(f.store->is_stuck());
  f.queue.run_one();
  ASSERT_FALSE(f.store->is_stuck());
  f.finish();
  f.open();
  EXPECT_EQ(f.scan(), "a=1");
}

TEST(StoreWithRefusedMetaPage, Reclaiming_SucceedsAtTheFirstRetry) {
  Fixture f;
  f.open();
  f.store->put(Table::kValues, "a", std::string(40'000, 'a'));
  f.store->put(Table::kValues, "b", std::string(1000, 'b'));
  f.checkpoint();
  f.store->erase(Table::kValues, "a");
  f.checkpoint();
  refuse_meta_page(f.directory.path());
  f.reclaim();
  f.reclaim();
  EXPECT_EQ(f.store->stats().failed_writes, 1u);
  EXPECT_TRUE(f.failures.empty());
  EXPECT_EQ(f.get("b", Table::kValues), std::string(1000, 'b'));
}

}  // namespace
}  // namespace coord::service
