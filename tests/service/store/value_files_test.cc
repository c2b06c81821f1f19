// Read-ahead in the value files.
#include <fmt/format.h>
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <memory>
#include <string>

#include "tests/service/store/memory_database.h"

namespace coord::service {
namespace {

// One file, whose values equal their keys.
class ValueReadAhead : public testing::Test {
 protected:
  static constexpr int kCount = 200;
  static constexpr std::size_t kSize = 10;

  ValueReadAhead() {
    put(0, kCount);
    reader->renew();
    files.reads.emplace();
  }

  static std::string nth(int i) { return fmt::format("{:0{}}", i, kSize); }
  void put(int first, int end) {
    const auto write = database->write();
    for (int i = first; i < end; ++i) write->put(Table::kValues, nth(i), nth(i));
    write->commit();
  }
  void expect_values(int first, int end, int step = 1) {
    for (int i = first; i != end; i += step) EXPECT_EQ(reader->get(Table::kValues, nth(i)), nth(i));
  }

  const std::string path = "state/0000000000000001.values";
  raft::testing::FaultFileSystem files;
  MemoryDisk disk{files};
  const std::unique_ptr<Database> database = *disk.opener()("state");
  const std::unique_ptr<ReadTransaction> reader = database->read();
};

TEST_F(ValueReadAhead, ConsecutiveValues_ShareReads) {
  expect_values(0, 150);
  expect_values(150, kCount, 5);
  EXPECT_LT(files.reads->size(), 10u);
}

TEST_F(ValueReadAhead, ScatteredValues_AreReadExactly) {
  expect_values(0, kCount, 2);
  expect_values(kCount - 2, 0, -1);
  EXPECT_THAT(*files.reads, testing::Each(kSize));
}

TEST_F(ValueReadAhead, BadSector_FailsOnlyItsValue) {
  files.make_unreadable(path, 100 * kSize);
  expect_values(0, 100);
  EXPECT_THROW(reader->get(Table::kValues, nth(100)), DatabaseFailure);
  expect_values(101, kCount);
}

TEST_F(ValueReadAhead, BytesOfAFailedWrite_AreNotServed) {
  files.fail_next_sync();
  EXPECT_THROW(put(900, 901), DatabaseFailure);
  expect_values(0, kCount);
  put(kCount, kCount + 1);
  reader->renew();
  expect_values(kCount, kCount + 1);
}

}  // namespace
}  // namespace coord::service
