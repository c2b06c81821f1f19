#include "service/store/record_file.h"

#include <gtest/gtest.h>

#include "tests/raft/storage/fault_file_system.h"

namespace coord::service {
namespace {

constexpr RecordFileHeader kHeader{.kind = RecordFileHeader::Kind::kJournal,
                                   .position = {Term(3), Index(9)},
                                   .base = {Term(2), Index(5)}};

std::string read_all(raft::FileSystem& files, const std::filesystem::path& path) {
  auto reader = RecordFileReader::open(files, path);
  if (!reader.ok()) return reader.error().message;
  EXPECT_EQ(reader->header(), kHeader);
  std::string all;
  const Status read = reader->read(
      {.put =
           [&](Table table, std::string_view key, std::string_view value) {
             all += fmt::format("put {} {} {};", static_cast<int>(table), key, value.size());
           },
       .erase = [&](Table, std::string_view key) { all += fmt::format("erase {};", key); },
       .set_front = [&](Table, std::string_view key) { all += fmt::format("front {};", key); }});
  return read.ok() ? all : read.error().message;
}

TEST(RecordFile, RoundTrips_IncludingRecordsLargerThanABlock) {
  raft::testing::FaultFileSystem files;
  for (const char* time : {"first", "again, in its place"}) {
    SCOPED_TRACE(time);
    auto writer = RecordFileWriter::create(files, "/file", kHeader);
    ASSERT_TRUE(writer.ok());
    std::string expected = "front f;";
    ASSERT_TRUE(writer->set_front(Table::kChanges, "f").ok());
    for (const std::size_t size : {0, 100'000, 100'000, 100'000, 3'000'000, 5}) {
      ASSERT_TRUE(writer->put(Table::kKeys, "k", std::string(size, 'v')).ok());
      expected += fmt::format("put 1 k {};", size);
    }
    ASSERT_TRUE(writer->erase(Table::kKeys, "gone").ok());
    ASSERT_TRUE(writer->finish().ok());
    EXPECT_EQ(read_all(files, "/file"), expected + "erase gone;");
  }
}

TEST(RecordFile, IsCorrupt_WhenUnfinished) {
  raft::testing::FaultFileSystem files;
  auto writer = RecordFileWriter::create(files, "/file", kHeader);
  ASSERT_TRUE(writer->put(Table::kKeys, "k", std::string(300'000, 'v')).ok());
  ASSERT_TRUE(writer->put(Table::kKeys, "k", "v").ok());
  EXPECT_NE(read_all(files, "/file").find("damaged"), std::string::npos);
}

}  // namespace
}  // namespace coord::service
