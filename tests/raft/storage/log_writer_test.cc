// Tests LogWriter with a log that the test can block, and with real files.
#include "raft/storage/log_writer.h"

#include <gtest/gtest.h>
#include <poll.h>

#include <condition_variable>
#include <mutex>
#include <thread>

#include "raft/storage/posix_file_system.h"
#include "tests/posted_loop.h"
#include "tests/raft/storage/log_fixture.h"
#include "tests/temporary_directory.h"

namespace coord::raft::testing {
namespace {

// Blocks every write until the test allows it, and records all calls.
struct Gate {
  std::mutex mutex;
  std::condition_variable changed;
  int writes_begun = 0;
  int writes_allowed = 0;
  bool fail = false;
  std::vector<std::string> calls;
  // For asynchronous writes; only the loop thread touches these two.
  bool may_begin = false;
  std::function<void(Status)> begun;

  void end_begun(Status status = {}) { std::exchange(begun, nullptr)(std::move(status)); }
  void allow(int writes) {
    const std::lock_guard lock(mutex);
    writes_allowed += writes;
    changed.notify_all();
  }
  void await_begun(int writes) {
    std::unique_lock lock(mutex);
    changed.wait(lock, [&] { return writes_begun >= writes; });
  }
  std::vector<std::string> called() {
    const std::lock_guard lock(mutex);
    return calls;
  }
};

class GatedLog final : public Log {
 public:
  explicit GatedLog(Gate& gate) : gate_(gate) {}
  RecoveredLog recovered() const override { return {}; }
  Status write(std::span<const Durable> batches) override {
    std::unique_lock lock(gate_.mutex);
    const int number = ++gate_.writes_begun;
    gate_.changed.notify_all();
    gate_.changed.wait(lock, [&] { return gate_.writes_allowed >= number; });
    gate_.calls.push_back("write " + std::to_string(batches.size()));
    if (gate_.fail) return make_error(ErrorCode::kIo, "broken");
    return {};
  }
  bool begin_write(std::span<const Durable> batches, std::function<void(Status)> done) override {
    if (!gate_.may_begin) return false;
    const std::lock_guard lock(gate_.mutex);
    gate_.calls.push_back("begin " + std::to_string(batches.size()));
    gate_.begun = std::move(done);
    return true;
  }
  Result<Slice> read(Index from, Index, std::size_t) override {
    const std::lock_guard lock(gate_.mutex);
    gate_.calls.push_back("read " + std::to_string(from.value()));
    return Slice{};
  }
  Result<Index> cut(Index through) override {
    const std::lock_guard lock(gate_.mutex);
    gate_.calls.push_back("cut " + std::to_string(through.value()));
    return through.next();
  }
  // A byte for each write.
  std::uint64_t room_bytes() const override { return 0; }
  std::uint64_t disk_bytes() const override {
    const std::lock_guard lock(gate_.mutex);
    return static_cast<std::uint64_t>(gate_.writes_begun);
  }

 private:
  Gate& gate_;
};

Durable batch(std::uint64_t ticket) {
  Durable durable;
  durable.ticket = Ticket(ticket);
  return durable;
}

class LogWriterTest : public ::testing::Test {
 protected:
  void start() {
    writer_ = std::make_unique<LogWriter>(
        std::make_unique<GatedLog>(gate_), loop_.post(),
        LogWriter::Handlers{.persisted = [this](Ticket ticket) { persisted_.push_back(ticket); },
                            .failed = [this](Error error) { failures_.push_back(error.message); }});
  }

  Gate gate_;
  test::PostedLoop loop_;
  std::vector<Ticket> persisted_;
  std::vector<std::string> failures_;
  std::unique_ptr<LogWriter> writer_;
};

TEST_F(LogWriterTest, BatchesSubmittedDuringASync_AreWrittenTogether_AndReportedOnce) {
  start();
  writer_->submit(batch(1));
  gate_.await_begun(1);
  for (std::uint64_t ticket = 2; ticket <= 10; ++ticket) writer_->submit(batch(ticket));
  gate_.allow(2);
  ASSERT_TRUE(loop_.run_until([&] { return persisted_.size() == 2; }));
  EXPECT_EQ(persisted_, (std::vector<Ticket>{Ticket(1), Ticket(10)}));
  EXPECT_EQ(gate_.called(), (std::vector<std::string>{"write 1", "write 9"}));
  EXPECT_EQ(writer_->stats().batches, 10u);
}

TEST_F(LogWriterTest, DiskUsage_IsAvailable_WhileAWriteIsBlocked) {
  start();
  gate_.allow(1);
  writer_->submit(batch(1));
  ASSERT_TRUE(loop_.run_until([&] { return persisted_.size() == 1; }));
  writer_->submit(batch(2));
  gate_.await_begun(2);
  EXPECT_EQ(writer_->stats().disk_bytes, 1u);
  gate_.allow(1);
  ASSERT_TRUE(loop_.run_until([&] { return persisted_.size() == 2; }));
  EXPECT_EQ(writer_->stats().disk_bytes, 2u);
}

TEST_F(LogWriterTest, ReadsAndCuts_StayInOrderWithWrites) {
  start();
  int answers = 0;
  writer_->submit(batch(1));
  gate_.await_begun(1);
  writer_->submit(batch(2));
  writer_->read(Index(7), Index(9), 100, [&](Result<Log::Slice> slice) {
    EXPECT_TRUE(slice.ok());
    EXPECT_EQ(persisted_.back(), Ticket(2));
    ++answers;
  });
  writer_->submit(batch(3));
  writer_->cut(Index(5), [&](Index first) {
    EXPECT_EQ(first, Index(6));
    EXPECT_EQ(persisted_.back(), Ticket(3));
    ++answers;
  });
  gate_.allow(3);
  ASSERT_TRUE(loop_.run_until([&] { return answers == 2; }));
  EXPECT_EQ(gate_.called(),
            (std::vector<std::string>{"write 1", "write 1", "read 7", "write 1", "cut 5"}));
}

TEST_F(LogWriterTest, IdleLog_IsWrittenFromTheLoop_WithGroupCommit) {
  gate_.may_begin = true;
  start();
  writer_->submit(batch(1));
  writer_->submit(batch(2));
  writer_->submit(batch(3));
  EXPECT_EQ(gate_.called(), std::vector<std::string>{"begin 1"});
  EXPECT_TRUE(persisted_.empty());
  gate_.end_begun();
  EXPECT_EQ(persisted_, std::vector<Ticket>{Ticket(1)});
  gate_.end_begun();
  EXPECT_EQ(persisted_, (std::vector<Ticket>{Ticket(1), Ticket(3)}));
  EXPECT_EQ(gate_.called(), (std::vector<std::string>{"begin 1", "begin 2"}));
  EXPECT_EQ(writer_->stats().batches, 3u);
}

TEST_F(LogWriterTest, Reads_StayInOrder_AfterAWriteFromTheLoop) {
  gate_.may_begin = true;
  gate_.allow(10);
  start();
  bool answered = false;
  writer_->submit(batch(1));
  writer_->submit(batch(2));
  writer_->read(Index(7), Index(9), 100, [&](const Result<Log::Slice>&) {
    EXPECT_EQ(persisted_.back(), Ticket(2));
    answered = true;
  });
  writer_->submit(batch(3));
  gate_.end_begun();
  ASSERT_TRUE(loop_.run_until([&] { return persisted_.size() == 3; }));
  EXPECT_TRUE(answered);
  EXPECT_EQ(gate_.called(), (std::vector<std::string>{"begin 1", "write 1", "read 7", "write 1"}));
}

// The thread may finish before the loop has run its completion. If the loop wrote then, the newer
// batch would complete first.
TEST_F(LogWriterTest, Loop_Writes_OnlyAfterTheThreadsCompletionsHaveRun) {
  start();
  gate_.allow(2);
  writer_->submit(batch(1));
  while (loop_.waiting() == 0) std::this_thread::yield();
  gate_.may_begin = true;
  writer_->submit(batch(2));
  ASSERT_TRUE(loop_.run_until([&] { return persisted_.size() == 2; }));
  EXPECT_EQ(gate_.called(), (std::vector<std::string>{"write 1", "write 1"}));
  writer_->submit(batch(3));
  gate_.end_begun();
  EXPECT_EQ(persisted_, (std::vector<Ticket>{Ticket(1), Ticket(2), Ticket(3)}));
  EXPECT_EQ(gate_.called().back(), "begin 1");
}

TEST_F(LogWriterTest, WriteFromTheLoop_WithoutSpace_IsFinishedByTheThread) {
  gate_.may_begin = true;
  start();
  writer_->submit(batch(1));
  gate_.end_begun(make_error(ErrorCode::kStorageFull, "full"));
  EXPECT_TRUE(persisted_.empty());
  gate_.allow(1);
  ASSERT_TRUE(loop_.run_until([&] { return !persisted_.empty() || !failures_.empty(); }));
  EXPECT_EQ(persisted_, std::vector<Ticket>{Ticket(1)});
  EXPECT_EQ(gate_.called(), (std::vector<std::string>{"begin 1", "write 1"}));
}

TEST_F(LogWriterTest, FailedWriteFromTheLoop_IsReportedOnce_AndNothingIsPersistedAfterIt) {
  gate_.may_begin = true;
  gate_.allow(10);
  start();
  writer_->submit(batch(1));
  writer_->submit(batch(2));
  gate_.end_begun(make_error(ErrorCode::kIo, "broken"));
  writer_->submit(batch(3));
  bool refused = false;
  writer_->read(Index(1), Index(1), 1, [&](Result<Log::Slice> slice) { refused = !slice.ok(); });
  ASSERT_TRUE(loop_.run_until([&] { return refused; }));
  EXPECT_EQ(failures_, std::vector<std::string>{"broken"});
  EXPECT_TRUE(persisted_.empty());
  EXPECT_EQ(gate_.called(), std::vector<std::string>{"begin 1"});
}

TEST_F(LogWriterTest, FailedWrite_IsReportedOnce_AndNothingIsPersistedAfterIt) {
  start();
  gate_.fail = true;
  gate_.allow(10);
  writer_->submit(batch(1));
  ASSERT_TRUE(loop_.run_until([&] { return !failures_.empty(); }));
  writer_->submit(batch(2));
  bool refused = false;
  writer_->read(Index(1), Index(1), 1, [&](Result<Log::Slice> slice) { refused = !slice.ok(); });
  ASSERT_TRUE(loop_.run_until([&] { return refused; }));
  EXPECT_EQ(failures_, std::vector<std::string>{"broken"});
  EXPECT_TRUE(persisted_.empty());
  EXPECT_EQ(gate_.called().size(), 1u);
}

TEST_F(LogWriterTest, Destruction_FinishesTheWriteInFlight_WithoutCallingBack) {
  start();
  writer_->submit(batch(1));
  gate_.await_begun(1);
  // The test cannot observe when the destructor starts waiting, so the write finishes after a
  // delay. If that is too early, the test still passes but covers less.
  const std::jthread disk([this] {
    std::this_thread::sleep_for(milliseconds(20));
    gate_.allow(1);
  });
  writer_.reset();
  EXPECT_EQ(gate_.called(), std::vector<std::string>{"write 1"});
  EXPECT_EQ(loop_.waiting(), 1u);
  loop_.run_all();
  EXPECT_TRUE(persisted_.empty());
}

// The parameter enables asynchronous writes, if the file system supports them.
class LogWriterOnDisk : public LogWriterTest, public ::testing::WithParamInterface<bool> {};
INSTANTIATE_TEST_SUITE_P(, LogWriterOnDisk, ::testing::Bool());

TEST_P(LogWriterOnDisk, Writes_SpanManySegments) {
  const test::TemporaryDirectory directory;
  const auto background = GetParam() ? BackgroundWrite::open() : nullptr;
  PosixFileSystem files(background.get());
  LogOptions options = small_segments(directory.path() / "log", 256 * limits::kKiB);
  options.prepare_in_background = true;
  options.first_segment_bytes = 64 * limits::kKiB;
  constexpr std::uint64_t kCount = 3000;
  constexpr std::size_t kBytes = 700;
  const auto run_loop = [&] {
    if (background) background->report();
    loop_.run_all();
  };
  const auto await = [&](const auto& condition) {
    if (!background) return loop_.run_until(condition);
    pollfd finished = {.fd = background->descriptor(), .events = POLLIN, .revents = 0};
    for (int ms = 0; !condition() && ms < 30'000; ++ms) {
      ::poll(&finished, 1, 1);
      run_loop();
    }
    return condition();
  };
  {
    LogWriter writer(*Log::open(files, options), loop_.post(),
                     {.persisted = [this](Ticket ticket) { persisted_.push_back(ticket); },
                      .failed = [](Error error) { ADD_FAILURE() << error.message; }});
    std::uint64_t index = 0;
    for (std::uint64_t ticket = 1; ticket <= kCount / 10; ++ticket) {
      Durable next = append(entries(1, index + 1, index + 10, kBytes));
      next.ticket = Ticket(ticket);
      index += 10;
      writer.submit(std::move(next));
      if (ticket % 7 == 0) run_loop();
    }
    ASSERT_TRUE(
        await([&] { return !persisted_.empty() && persisted_.back() == Ticket(kCount / 10); }));
    EXPECT_TRUE(std::is_sorted(persisted_.begin(), persisted_.end()));
    std::optional<Index> first;
    writer.cut(Index(kCount / 2), [&](Index kept) { first = kept; });
    ASSERT_TRUE(await([&] { return first.has_value(); }));
    EXPECT_GT(*first, Index(1));
  }
  auto log = *Log::open(files, options);
  EXPECT_EQ(log->recovered().last, at(1, kCount));
  EXPECT_EQ(read_all(*log, log->recovered().first_index, Index(kCount), 100'000),
            entries(1, log->recovered().first_index.value(), kCount, kBytes));
}

// The disk reads from the writer's memory until it is done.
TEST_F(LogWriterTest, Destruction_WaitsForAnAsynchronousWrite_WithoutCallingBack) {
  const test::TemporaryDirectory directory;
  const LogOptions options = small_segments(directory.path() / "log", 256 * limits::kKiB);
  for (std::uint64_t i = 1; i <= 20; ++i) {
    const auto background = BackgroundWrite::open();
    PosixFileSystem files(background.get());
    static_cast<void>(*Log::open(files, options));
    if (!(*files.open_blocks(options.directory / segment_name(1)))->can_begin_write()) {
      GTEST_SKIP() << "asynchronous writes are not available";
    }
    LogWriter writer(*Log::open(files, options), loop_.post(),
                     {.persisted = [](Ticket) { ADD_FAILURE() << "called after destruction"; },
                      .failed = [](Error error) { ADD_FAILURE() << error.message; }});
    writer.submit(append(entries(1, i, i, 1000)));
  }
  loop_.run_all();
  PosixFileSystem files;
  EXPECT_EQ((*Log::open(files, options))->recovered().last, at(1, 20));
}

}  // namespace
}  // namespace coord::raft::testing
