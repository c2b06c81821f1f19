// Reading a damaged log: by disaster recovery, and by the scrub.
#include "raft/storage/log_tail.h"

#include <gtest/gtest.h>

#include <span>
#include <string>

#include "raft/storage/format.h"
#include "tests/raft/storage/log_fixture.h"

namespace coord::raft::testing {
namespace {

class DamagedLog : public LogFixture {
 protected:
  // Entries 1 to 30 of term 1 and 31 to 50 of term 2, which replace others; in five segments.
  void SetUp() override {
    log_ = open();
    for (std::uint64_t i = 1; i <= 33; ++i) write(*log_, {append({entry(1, i, 1000)})});
    write(*log_, {hard_state(2, 1), replace(31, {})});
    for (std::uint64_t i = 31; i <= 50; ++i) write(*log_, {append({entry(2, i, 1000)})});
  }
  void damage(const std::string& payload) {
    for (const std::string& name : *files_.list(options_.directory)) {
      const auto file = *files_.open(options_.directory / name, FileSystem::Mode::kOpenExisting);
      std::string bytes(*file->size(), '\0');
      ASSERT_TRUE(file->read_at(0, std::as_writable_bytes(std::span(bytes))).ok());
      if (const auto place = bytes.find(payload); place != std::string::npos) {
        ASSERT_TRUE(file->write_at(place, std::as_bytes(std::span("?"))).ok());
      }
    }
  }
  // The number of entries, followed by "..." if some are lost.
  std::string tail(LogId applied, LogId installed = {}) {
    const LogTail found = *read_log_tail(files_, options_, applied, installed);
    for (const Entry& one : found.entries) {
      EXPECT_EQ(one.id.term, Term(one.id.index <= Index(30) ? 1 : 2));
    }
    return std::to_string(found.entries.size()) + (found.problem.empty() ? "" : "...");
  }

  std::unique_ptr<Log> log_;
};

TEST_F(DamagedLog, Tail_EndsOnlyAtDamageThatItNeeds) {
  EXPECT_EQ(tail({}), "50");
  damage("1/32/");
  EXPECT_EQ(tail({}), "50");
  damage("1/15/");
  EXPECT_EQ(tail(at(1, 10)), "4...");
  EXPECT_EQ(tail(at(1, 15)), "35");
  ASSERT_TRUE(files_.remove(options_.directory / segment_name(1)).ok());
  EXPECT_EQ(tail({}), "0...");
  EXPECT_EQ(tail(at(1, 20)), "30");
}

TEST_F(DamagedLog, Tail_OfAnotherHistory_IsAProblem_UnlessASnapshotReplacedIt) {
  for (const LogId applied : {at(3, 60), at(3, 40), at(1, 40)}) {
    EXPECT_EQ(tail(applied), "0...");
    EXPECT_EQ(tail(applied, applied), "0");
  }
  write(*log_, {reset(at(3, 60))});
  EXPECT_EQ(tail(at(3, 60)), "0");
  EXPECT_EQ(tail(at(2, 45), at(2, 45)), "5...");
}

TEST_F(DamagedLog, Tail_EndsAtAnImpossibleTruncation) {
  SegmentHeader header;
  header.cluster = kCluster;
  header.member = kMember;
  header.number = 99;
  header.previous = at(2, 50);
  std::vector<std::byte> file(kBlockBytes);
  encode_segment_header(header, std::span(file).first<kBlockBytes>());
  append_record(file, {.type = RecordType::kTruncate}, header.seed, kBlockBytes);
  files_.put(options_.directory / segment_name(header.number), file);
  EXPECT_EQ(tail({}), "50...");
}

TEST_F(DamagedLog, Scrub_FindsDamageInAClosedSegment_InALaterPass) {
  for (int step = 0; step < 30; ++step) ASSERT_TRUE(log_->scrub(4000).ok());
  ASSERT_TRUE(log_->cut(Index(12)).ok());
  damage("1/15/");
  Status status;
  for (int step = 0; step < 15 && status.ok(); ++step) status = log_->scrub(4000);
  ASSERT_FALSE(status.ok());
  EXPECT_EQ(status.error().code, ErrorCode::kCorrupt);
}

}  // namespace
}  // namespace coord::raft::testing
