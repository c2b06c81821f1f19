#include <gtest/gtest.h>

#include <algorithm>
#include <map>

#include "raft/node/log_budget.h"
#include "raft/node/snapshot_transfer.h"
#include "tests/raft/node/fake_snapshots.h"
#include "tests/raft/node/fakes.h"

namespace coord::raft::testing {
namespace {

constexpr MemberId kPeer{2};
constexpr LogId kLast{Term(3), Index(70)};

class SnapshotSenderTest : public ::testing::Test {
 protected:
  void start(std::uint64_t size) {
    store_.snapshot = std::make_shared<FakeSnapshot>(later_, kLast, size);
    begin();
  }
  void begin() {
    sender_ = std::make_unique<SnapshotSender>(
        kPeer, Index(60), store_, options_, [this](SnapshotRead event) {
          const SnapshotChunk& chunk = event.chunk;
          chunk_number_by_end_[chunk.offset + chunk.data.size()] = latest_ = chunk.number;
          sent_.push_back(std::move(event.chunk));
        });
    later_.run();
  }
  // Runs the sender, without advancing time, until it is idle.
  bool run() {
    for (int i = 0; i < 1000; ++i) {
      if (!sender_->run(now_).ok()) return false;
      const std::size_t before = sent_.size();
      later_.run();
      if (sent_.size() == before) break;
    }
    return true;
  }
  void pass(Duration time) { now_ += time; }
  void answer(std::uint64_t number, std::uint64_t stored) {
    sender_->stored({kPeer, kLast, 99, stored, number}, now_);
  }
  // The peer acknowledges the chunk that ends at `bytes`.
  void peer_has(std::uint64_t bytes) { answer(chunk_number_by_end_.at(bytes), bytes); }
  // The peer's reply to any chunk after it has restarted.
  void peer_has_nothing() { answer(latest_, 0); }
  std::vector<std::uint64_t> offsets() {
    std::vector<std::uint64_t> offsets;
    for (const SnapshotChunk& chunk : std::exchange(sent_, {})) offsets.push_back(chunk.offset);
    return offsets;
  }

  using Offsets = std::vector<std::uint64_t>;
  Later later_;
  FakeStore store_{later_};
  SnapshotSendOptions options_{.chunk_bytes = 100,
                               .window_bytes = 300,
                               .bytes_per_second = 1'000'000'000'000,
                               .probe_timeout = seconds(1),
                               .progress_timeout = seconds(10)};
  Instant now_ = kStart;
  std::vector<SnapshotChunk> sent_;
  std::map<std::uint64_t, std::uint64_t> chunk_number_by_end_;
  std::uint64_t latest_ = 0;
  std::unique_ptr<SnapshotSender> sender_;
};

TEST_F(SnapshotSenderTest, Chunks_FillTheWindow_AndFollowAcknowledgements) {
  start(650);
  EXPECT_EQ(store_.wanted, Index(60));
  ASSERT_TRUE(run());
  EXPECT_EQ(sent_[0].last, kLast);
  EXPECT_EQ(sent_[0].size, 650u);
  EXPECT_EQ(sent_[0].id, 99u);
  EXPECT_EQ(offsets(), (Offsets{0, 100, 200}));
  pass(milliseconds(1));
  peer_has(100);
  ASSERT_TRUE(run());
  EXPECT_EQ(offsets(), (Offsets{300}));
  peer_has(400);
  ASSERT_TRUE(run());
  ASSERT_EQ(sent_.size(), 3u);
  EXPECT_EQ(sent_.back().data.size(), 50u);
  EXPECT_EQ(offsets(), (Offsets{400, 500, 600}));
}

TEST_F(SnapshotSenderTest, RateLimit_IsEnforced) {
  options_.bytes_per_second = 1000;  // one chunk per 100 ms
  start(600);
  ASSERT_TRUE(run());
  EXPECT_EQ(offsets(), (Offsets{0}));
  EXPECT_EQ(sender_->deadline(), now_ + milliseconds(100));
  pass(milliseconds(99));
  ASSERT_TRUE(run());
  EXPECT_EQ(offsets(), (Offsets{}));
  pass(milliseconds(1));
  ASSERT_TRUE(run());
  EXPECT_EQ(offsets(), (Offsets{100}));
  peer_has(100);
  pass(milliseconds(115));
  ASSERT_TRUE(run());
  EXPECT_EQ(offsets(), (Offsets{200}));
  EXPECT_EQ(sender_->deadline(), now_ + milliseconds(85)) << "it must make up for the 15 ms delay";
}

// Has sent the first window of a snapshot of 1000 bytes.
class SenderUnderWay : public SnapshotSenderTest {
 protected:
  void SetUp() override {
    start(1000);
    ASSERT_TRUE(run());
  }
};

// The peer may be down. A single probe shows that, and whether the other chunks were lost too.
TEST_F(SenderUnderWay, SilentPeer_IsProbed_AndLostChunksAreResent) {
  peer_has(100);
  ASSERT_TRUE(run());
  EXPECT_EQ(offsets(), (Offsets{0, 100, 200, 300}));
  for (int times = 0; times < 3; ++times) {
    EXPECT_EQ(sender_->deadline(), now_ + seconds(1));
    pass(milliseconds(999));
    ASSERT_TRUE(run());
    EXPECT_EQ(offsets(), (Offsets{}));
    pass(milliseconds(1));
    ASSERT_TRUE(run());
    EXPECT_EQ(offsets(), (Offsets{100}));
  }
  peer_has(200);
  ASSERT_TRUE(run());
  EXPECT_EQ(offsets(), (Offsets{200, 300, 400}));
}

TEST_F(SenderUnderWay, ChunksInFlight_AreNotResent_WhenThePeerIsSlow) {
  const std::uint64_t first = sent_[0].number;
  pass(seconds(1));
  ASSERT_TRUE(run());
  EXPECT_EQ(offsets(), (Offsets{0, 100, 200, 0}));
  answer(first, 100);
  ASSERT_TRUE(run());
  EXPECT_EQ(offsets(), (Offsets{300}));
  peer_has(300);
  answer(latest_ - 1, 300);  // the reply to the probe, which was sent after them
  ASSERT_TRUE(run());
  EXPECT_EQ(offsets(), (Offsets{400, 500}));
}

// Otherwise probes would pile up on a link where each chunk takes longer than the probe timeout.
TEST_F(SnapshotSenderTest, ProbeTimeout_IsExtended_WhenTheLastReplyWasSlow) {
  start(100'000);
  ASSERT_TRUE(run());
  int probes = 0;
  for (int i = 0; i < 20; ++i) {
    const std::uint64_t answered = chunk_number_by_end_.at(100 + 100 * i);
    for (int half = 0; half < 3; ++half) {
      pass(milliseconds(500));
      ASSERT_TRUE(run());
    }
    answer(answered, 100 + 100 * i);
    ASSERT_TRUE(run());
    probes += static_cast<int>(offsets().size()) - 1;
  }
  EXPECT_EQ(probes, 3 + 1) << "the initial window and a single probe";
}

// The peer drops chunks that arrive out of order.
TEST_F(SenderUnderWay, LostChunk_IsResentWithItsSuccessors_WhenALaterOneIsAnswered) {
  const std::vector<SnapshotChunk> sent = sent_;
  offsets();
  answer(sent[1].number, 0);
  ASSERT_TRUE(run());
  EXPECT_EQ(offsets(), (Offsets{0, 100, 200}));
  answer(sent[2].number, 0);
  ASSERT_TRUE(run());
  EXPECT_EQ(offsets(), (Offsets{})) << "once";
}

TEST_F(SenderUnderWay, Transfer_Restarts_WhenThePeerLostItsCopy) {
  peer_has(300);
  ASSERT_TRUE(run());
  offsets();
  peer_has_nothing();
  ASSERT_TRUE(run());
  EXPECT_EQ(offsets(), (Offsets{0, 100, 200}));
}

TEST_F(SenderUnderWay, Reply_IsIgnored_WhenForAnotherSnapshotOrOutOfRange) {
  offsets();
  sender_->stored({kPeer, {Term(3), Index(71)}, 100}, now_);
  sender_->stored({kPeer, kLast, 1001}, now_);
  ASSERT_TRUE(run());
  EXPECT_EQ(offsets(), (Offsets{}));
}

TEST_F(SenderUnderWay, Transfer_Fails_WhenThereIsNoProgress) {
  for (int second = 1; second < 10; ++second) {
    pass(seconds(1));
    ASSERT_TRUE(run()) << second;
    EXPECT_EQ(offsets(), second == 1 ? (Offsets{0, 100, 200, 0}) : (Offsets{0}));
  }
  pass(seconds(1));
  EXPECT_EQ(sender_->run(now_).error().code, ErrorCode::kDeadlineExceeded);
}

// Verifying and installing a large snapshot may take long.
TEST_F(SnapshotSenderTest, Transfer_KeepsProbing_WhileThePeerHasTheWholeSnapshot) {
  start(250);
  ASSERT_TRUE(run());
  peer_has(250);
  offsets();
  for (int second = 1; second < 60; ++second) {
    pass(seconds(1));
    ASSERT_TRUE(run()) << second;
    ASSERT_EQ(offsets(), (Offsets{150})) << second;
    peer_has(250);
    ASSERT_TRUE(run());
    ASSERT_EQ(offsets(), (Offsets{}));
  }
  peer_has_nothing();  // it restarted and lost its copy
  ASSERT_TRUE(run());
  EXPECT_EQ(offsets(), (Offsets{0, 100, 200}));
}

// Otherwise a peer that crashes halfway each time would have the log retained forever.
TEST_F(SnapshotSenderTest, Transfer_Fails_WhenThePeerStartsOverTwice) {
  start(250);
  for (const bool continues : {true, false}) {
    ASSERT_TRUE(run());
    EXPECT_EQ(offsets(), (Offsets{0, 100, 200}));
    peer_has(continues ? 250 : 100);
    ASSERT_TRUE(run());
    peer_has_nothing();
    EXPECT_EQ(sender_->run(now_).ok(), continues);
  }
}

TEST_F(SnapshotSenderTest, Transfer_Fails_WhenThePeerGoesSilentAfterTheLastChunk) {
  start(250);
  ASSERT_TRUE(run());
  peer_has(250);
  for (int second = 1; second < 10; ++second) {
    pass(seconds(1));
    ASSERT_TRUE(run()) << second;
  }
  pass(seconds(1));
  EXPECT_FALSE(run());
}

TEST_F(SnapshotSenderTest, NeededLog_StartsAtTheRequestedIndex_UntilTheSnapshotIsOpen) {
  store_.snapshot = std::make_shared<FakeSnapshot>(later_, kLast, 250);
  sender_ =
      std::make_unique<SnapshotSender>(kPeer, Index(60), store_, options_, [](SnapshotRead) {});
  EXPECT_EQ(sender_->needs_log_after(), Index(60));
  later_.run();
  EXPECT_EQ(sender_->needs_log_after(), kLast.index);
}

TEST_F(SnapshotSenderTest, Transfer_FailsWithTheCause_WhenTheSnapshotCannotBeOpened) {
  begin();
  EXPECT_EQ(sender_->run(now_).error().code, ErrorCode::kStorageFull);
}

TEST_F(SnapshotSenderTest, Transfer_Fails_WhenTheSnapshotCannotBeRead) {
  const auto failure = [&](auto damage) {
    start(1000);
    damage(*store_.snapshot);
    EXPECT_TRUE(sender_->run(now_).ok());
    later_.run();
    return sender_->run(now_).error().code;
  };
  EXPECT_EQ(failure([](FakeSnapshot& snapshot) { snapshot.broken = true; }), ErrorCode::kIo);
  EXPECT_EQ(failure([](FakeSnapshot& snapshot) { snapshot.cut_off = true; }), ErrorCode::kCorrupt);
}

// A snapshot of the same entry, from an earlier failed transfer.
TEST_F(SenderUnderWay, Reply_IsIgnored_WhenItsSnapshotIdDiffers) {
  offsets();
  sender_->stored({kPeer, kLast, 98, 900}, now_);
  ASSERT_TRUE(run());
  EXPECT_EQ(offsets(), (Offsets{}));
}

// Replies may be reordered, or be meant for an earlier sender of the same snapshot.
TEST_F(SenderUnderWay, StaleReply_IsIgnored) {
  const std::uint64_t first = sent_[0].number;
  answer(first - 1, 900);
  ASSERT_TRUE(run());
  EXPECT_EQ(offsets(), (Offsets{0, 100, 200}));
  peer_has(300);
  ASSERT_TRUE(run());
  offsets();
  answer(first, 0);
  ASSERT_TRUE(run());
  EXPECT_EQ(offsets(), (Offsets{}));
}

// Otherwise all later replies would count as stale.
TEST_F(SenderUnderWay, Reply_IsIgnored_WhenItsChunkWasNeverSent) {
  offsets();
  answer(latest_ + 1, 900);
  ASSERT_TRUE(run());
  EXPECT_EQ(offsets(), (Offsets{}));
  peer_has(100);
  ASSERT_TRUE(run());
  EXPECT_EQ(offsets(), (Offsets{300}));
}

// That chunk may have been freed while the one needed now still exists.
TEST_F(SenderUnderWay, FailedRead_IsIgnored_WhenTheChunkIsNoLongerNeeded) {
  peer_has(100);
  ASSERT_TRUE(sender_->run(now_).ok());
  peer_has_nothing();
  store_.snapshot->broken = true;
  later_.run();
  store_.snapshot->broken = false;
  offsets();
  ASSERT_TRUE(run());
  EXPECT_EQ(offsets(), (Offsets{0, 100, 200}));
}

TEST_F(SnapshotSenderTest, Reads_DoNothing_WhenTheSenderIsDestroyed) {
  start(1000);
  ASSERT_TRUE(sender_->run(now_).ok());
  sender_.reset();
  later_.run();
  EXPECT_EQ(offsets(), (Offsets{}));
}

class SnapshotReceiverTest : public ::testing::Test {
 protected:
  ArrivedChunk chunk(std::uint64_t offset, std::uint64_t bytes) {
    return {kPeer,
            {.last = kLast,
             .size = 300,
             .id = 99,
             .offset = offset,
             .number = ++number_,
             .data = Bytes::copy_of(std::string(bytes, 's'))}};
  }
  void arrive(std::uint64_t offset, std::uint64_t bytes) {
    receiver_.arrived(chunk(offset, bytes));
    later_.run();
  }
  std::vector<std::uint64_t> stored() { return std::exchange(stored_, {}); }

  Later later_;
  FakeStore store_{later_};
  std::uint64_t number_ = 0;  // of the last chunk
  std::vector<std::uint64_t> answered_;
  std::vector<std::uint64_t> stored_;
  std::vector<SnapshotReceived> received_;
  std::vector<ErrorCode> failed_;
  SnapshotReceiver receiver_{
      store_,
      {.stored =
           [this](SnapshotStored event) {
             EXPECT_EQ(event.from, kPeer);
             EXPECT_EQ(event.last, kLast);
             EXPECT_EQ(event.id, 99u);
             answered_.push_back(event.number);
             stored_.push_back(event.received);
           },
       .received = [this](SnapshotReceived event) { received_.push_back(std::move(event)); },
       .failed = [this](const Error& error) { failed_.push_back(error.code); }}};
};

TEST_F(SnapshotReceiverTest, Receiver_ReportsProgressAndCompletion) {
  arrive(0, 100);
  arrive(200, 100);  // one is missing
  EXPECT_EQ(stored(), (std::vector<std::uint64_t>{100, 100}));
  arrive(100, 100);
  EXPECT_TRUE(received_.empty());
  arrive(200, 100);
  EXPECT_EQ(stored(), (std::vector<std::uint64_t>{200, 300}));
  EXPECT_EQ(answered_, (std::vector<std::uint64_t>{1, 2, 3, 4}));
  ASSERT_EQ(received_.size(), 1u);
  EXPECT_EQ(received_[0].last, kLast);
  EXPECT_EQ(received_[0].configuration, voters({1, 2, 3}));
}

TEST_F(SnapshotReceiverTest, SnapshotThatDoesNotFit_IsRefusedAtOnce) {
  store_.room = make_error(ErrorCode::kStorageFull, "no room");
  arrive(0, 100);
  EXPECT_EQ(stored(), std::vector<std::uint64_t>{0});
  EXPECT_EQ(answered_, std::vector<std::uint64_t>{0});
}

TEST_F(SnapshotReceiverTest, CorruptSnapshot_IsRequestedAgainFromTheStart) {
  store_.damaged = true;
  arrive(0, 300);
  EXPECT_EQ(failed_, (std::vector<ErrorCode>{ErrorCode::kCorrupt}));
  EXPECT_EQ(stored(), (std::vector<std::uint64_t>{300, 0}));
  EXPECT_TRUE(received_.empty());
  store_.damaged = false;
  arrive(0, 300);
  EXPECT_EQ(received_.size(), 1u);
}

TEST_F(SnapshotReceiverTest, DuplicateChunk_DoesNotRestartVerification) {
  receiver_.arrived(chunk(0, 300));
  receiver_.arrived(chunk(0, 300));
  later_.run();
  EXPECT_EQ(store_.finished, 1);
  EXPECT_EQ(received_.size(), 1u);
}

// Otherwise the leader would consider it older than the reply to its probe.
TEST_F(SnapshotReceiverTest, Rejection_CarriesTheLatestChunkNumber) {
  store_.damaged = true;
  receiver_.arrived(chunk(0, 300));
  receiver_.arrived(chunk(0, 300));
  later_.run_one();
  receiver_.arrived(chunk(0, 300));
  later_.run();
  EXPECT_EQ(stored(), (std::vector<std::uint64_t>{300, 300, 300, 0}));
  EXPECT_EQ(answered_.back(), *std::max_element(answered_.begin(), answered_.end()));
}

TEST_F(SnapshotReceiverTest, Probe_GetsTheFullSize_DuringVerification) {
  receiver_.arrived(chunk(0, 300));
  later_.run_one();
  EXPECT_EQ(stored(), (std::vector<std::uint64_t>{300}));
  receiver_.arrived(chunk(0, 300));
  EXPECT_EQ(stored(), (std::vector<std::uint64_t>{300}));
  later_.run();
  EXPECT_EQ(store_.finished, 1);
}

TEST(LogBudgetTest, EntriesOutsideTheBudget_MayBeCut) {
  LogBudget budget(Index(100), limits::kMiB);
  for (std::uint64_t i = 101; i <= 110; ++i) budget.add(Index(i), limits::kMiB);
  EXPECT_EQ(budget.beyond(11 * limits::kMiB), Index(0));
  EXPECT_EQ(budget.beyond(10 * limits::kMiB), Index(100));  // the log is exactly that large
  EXPECT_EQ(budget.beyond(3 * limits::kMiB), Index(107));
  budget.cut(Index(105));
  EXPECT_EQ(budget.beyond(3 * limits::kMiB), Index(107));
  EXPECT_EQ(budget.beyond(limits::kMiB), Index(109));
}

TEST(LogBudgetTest, SmallEntries_AreCountedInSteps_AndNeverCutTooFar) {
  LogBudget budget(Index(0), limits::kMiB);
  for (std::uint64_t i = 1; i <= 100'000; ++i) budget.add(Index(i), 100);
  // The newest 50,000 entries take 5,000,000 bytes; at least those are kept.
  EXPECT_LE(budget.beyond(5'000'000), Index(50'000));
  EXPECT_GE(budget.beyond(5'000'000), Index(50'000 - 2 * limits::kMiB / 100));
}

}  // namespace
}  // namespace coord::raft::testing
