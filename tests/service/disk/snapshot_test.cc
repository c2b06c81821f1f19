// A state on a real store: snapshot transfer to another store, and reuse of freed space.
#include <gtest/gtest.h>
#include "service/disk/state_snapshots.h"
#include "service/state/state.h"
#include "tests/service/state/machine.h"
#include "tests/service/store/fixture.h"

namespace coord::service {
namespace {

// A state on its own store, without the rest of a member.
class StoredState {
 public:
  StoredState() {
    f.open();
    state = std::make_unique<State>(*f.store, observer);
  }
  void apply(raft::EntryType type, Bytes payload) {
    raft::Entry entry;
    entry.id = {Term(3), state->position().applied.index.next()};
    entry.type = type;
    entry.payload = std::move(payload);
    state->apply(entry, nullptr);
  }
  void write(const commands::WriteFill& write) {
    apply(raft::EntryType::kCommand, commands::encode(commands::writes({write}), 1));
  }
  void checkpoint() {
    state->save();
    f.store->checkpoint(state->position().applied, [] {});
    f.finish();
  }
  std::string everything() const {
    std::string all;
    for (std::size_t i = 0; i < kTableCount; ++i) all += f.scan("", static_cast<Table>(i)) + "\n";
    return all;
  }

  Fixture f;
  RecordingObserver observer;
  std::unique_ptr<State> state;
};

using namespace commands;  // NOLINT: the tests' command builders

class Sender {
 public:
  explicit Sender(StoredState& stored_state)
      : stored_state_(stored_state),
        snapshots_(*stored_state.f.store, *stored_state.state, stored_state.f.queue.post(),
                   {.directory = stored_state.f.directory.path() / "snapshot",
                    .initial = {},
                    .disk = [this] { return disk; },
                    .open = open_state,
                    .random = [this] { return ++last_id_; }}) {}

  std::shared_ptr<raft::Snapshot> open(std::uint64_t at_least = 1) {
    std::shared_ptr<raft::Snapshot> snapshot;
    snapshots_.open(Index(at_least), [&](auto opened) { snapshot = opened.value(); });
    while (snapshot == nullptr) stored_state_.f.queue.run_one();
    return snapshot;
  }
  Result<Bytes> read(raft::Snapshot& snapshot, std::uint64_t offset, std::size_t bytes) {
    std::optional<Result<Bytes>> piece;
    snapshot.read(offset, bytes, [&](Result<Bytes> result) { piece = std::move(result); });
    while (!piece) stored_state_.f.queue.run_one();
    return *piece;
  }
  Bytes read_all(raft::Snapshot& snapshot) {
    std::string all;
    while (all.size() < snapshot.size()) all += read(snapshot, all.size(), 60'000).value().view();
    return Bytes::copy_of(all);
  }
  StateSnapshots& snapshots() { return snapshots_; }

  StateSnapshots::Disk disk;

 private:
  StoredState& stored_state_;
  std::uint64_t last_id_ = 0;
  StateSnapshots snapshots_;
};

// The follower's side of a snapshot transfer.
class Receiver {
 public:
  explicit Receiver(StoredState& stored_state)
      : stored_state_(stored_state), sender_(stored_state) {}

  Result<std::uint64_t> store(const raft::Snapshot& snapshot, std::uint64_t offset, Bytes data) {
    raft::SnapshotChunk chunk;
    chunk.last = snapshot.last();
    chunk.size = snapshot.size();
    chunk.id = snapshot.id();
    chunk.offset = offset;
    chunk.data = std::move(data);
    std::optional<Result<std::uint64_t>> stored;
    sender_.snapshots().store(std::move(chunk),
                              [&](Result<std::uint64_t> result) { stored = std::move(result); });
    while (!stored) stored_state_.f.queue.run_one();
    return *stored;
  }
  Result<raft::SnapshotStore::Received> finish(raft::LogId last) {
    std::optional<Result<raft::SnapshotStore::Received>> finished;
    sender_.snapshots().finish(last, [&](auto result) { finished = std::move(result); });
    while (!finished) stored_state_.f.queue.run_one();
    return *finished;
  }
  void install(raft::LogId last) {
    bool done = false;
    sender_.snapshots().install(last, [&] { done = true; });
    while (!done) stored_state_.f.queue.run_one();
  }
  std::string why_no_room() { return sender_.snapshots().why_no_room(); }
  void set_room(std::uint64_t bytes) { sender_.disk.for_snapshot = bytes; }
  void set_room_alone(std::uint64_t bytes) { sender_.disk.for_state = bytes; }

 private:
  StoredState& stored_state_;
  Sender sender_;
};

void fill(StoredState& stored_state) {
  stored_state.write(grant(1, {.ttl_ms = 60'000, .session = true}));
  stored_state.apply(raft::EntryType::kConfiguration, raft::encode(members({1, 2})));
  for (int i = 0; i < 500; ++i) {
    stored_state.write(in_session(1, static_cast<std::uint64_t>(i) + 1,
                                  put("key" + std::to_string(i % 200), std::string(300, 'v'))));
  }
  stored_state.write(acquire(lock("l"), 1));
  stored_state.apply(raft::EntryType::kCommand, encode(compact(100), 1));
  stored_state.checkpoint();
}

TEST(SnapshotTransferTest, ReproducesTheState) {
  StoredState ahead;
  fill(ahead);
  Sender sender(ahead);
  const auto snapshot = sender.open();
  EXPECT_EQ(snapshot->last(), ahead.state->position().applied);

  StoredState behind;
  for (int i = 0; i < 20; ++i) behind.write(put("key" + std::to_string(i), "of before"));
  Receiver receiver(behind);
  for (std::uint64_t offset = 0; offset < snapshot->size();) {
    const Bytes piece = *sender.read(*snapshot, offset, 60'000);
    const auto stored = receiver.store(*snapshot, offset, piece);
    ASSERT_TRUE(stored.ok()) << stored.error().message;
    EXPECT_EQ(*stored, offset + piece.size());
    // A duplicate chunk and one after a gap both return the offset to resume from.
    EXPECT_EQ(receiver.store(*snapshot, offset, piece).value(), *stored);
    EXPECT_EQ(receiver.store(*snapshot, *stored + 1, piece).value(), *stored);
    offset = *stored;
  }
  const auto received = receiver.finish(snapshot->last());
  ASSERT_TRUE(received.ok()) << received.error().message;
  EXPECT_EQ(received->last, snapshot->last());
  EXPECT_EQ(received->configuration, members({1, 2}));
  receiver.install(snapshot->last());
  EXPECT_EQ(behind.f.store->installed_at(), behind.state->position().applied);
  EXPECT_EQ(behind.observer.take().back(), "reloaded");
  EXPECT_EQ(behind.everything(), ahead.everything());

  for (StoredState* stored_state : {&ahead, &behind}) {
    stored_state->write(in_session(1, 500, put("again", "a retry")));
    stored_state->write(put("key7", "more"));
    stored_state->checkpoint();
  }
  EXPECT_EQ(behind.state->position().digest, ahead.state->position().digest);
  EXPECT_EQ(behind.everything(), ahead.everything());
}

TEST(SnapshotTransferTest, IsRejected_WhenDamagedOrIncomplete) {
  StoredState ahead;
  fill(ahead);
  Sender sender(ahead);
  const auto snapshot = sender.open();
  const Bytes all = sender.read_all(*snapshot);
  StoredState behind;
  const std::string before = behind.everything();
  Receiver receiver(behind);
  EXPECT_FALSE(receiver.finish(snapshot->last()).ok()) << "nothing received";
  ASSERT_TRUE(receiver.store(*snapshot, 0, all.slice(0, 1000)).ok());
  EXPECT_FALSE(receiver.finish(snapshot->last()).ok()) << "incomplete";

  std::string damaged(all.view());
  damaged[damaged.size() / 2] ^= 1;
  ASSERT_TRUE(receiver.store(*snapshot, 0, Bytes::copy_of(damaged)).ok());
  const auto finished = receiver.finish(snapshot->last());
  ASSERT_FALSE(finished.ok());
  EXPECT_EQ(finished.error().code, ErrorCode::kCorrupt);
  ASSERT_TRUE(receiver.store(*snapshot, 0, all).ok());
  EXPECT_FALSE(receiver.finish({Term(9), Index(9)}).ok()) << "wrong last entry";
  ASSERT_TRUE(receiver.store(*snapshot, 0, all).ok());
  EXPECT_TRUE(receiver.finish(snapshot->last()).ok());
  EXPECT_EQ(behind.everything(), before) << "it was not installed";
}

TEST(SnapshotTransferTest, IsRefusedWithTheReason_UntilThereIsRoom) {
  StoredState ahead;
  fill(ahead);
  Sender sender(ahead);
  const auto snapshot = sender.open();
  const Bytes all = sender.read_all(*snapshot);
  StoredState behind;
  Receiver receiver(behind);
  receiver.set_room(all.size() - 1);
  EXPECT_EQ(receiver.store(*snapshot, 0, all).error().code, ErrorCode::kStorageFull);
  EXPECT_EQ(receiver.why_no_room().find("--rebuild"), std::string::npos);
  receiver.set_room_alone(all.size());
  EXPECT_NE(receiver.why_no_room().find("--rebuild"), std::string::npos);
  receiver.set_room(all.size());
  EXPECT_EQ(receiver.why_no_room(), "");
  ASSERT_TRUE(receiver.store(*snapshot, 0, all.slice(0, 1000)).ok());
  receiver.set_room(0);  // something else has filled the disk
  EXPECT_FALSE(receiver.store(*snapshot, 1000, all.slice(1000, 1)).ok());
  EXPECT_NE(receiver.why_no_room(), "");
  receiver.set_room(all.size());
  EXPECT_EQ(receiver.store(*snapshot, 1001, all.slice(1001, 1)).value(), 0u) << "it starts over";
  ASSERT_TRUE(receiver.store(*snapshot, 0, all).ok());
  EXPECT_TRUE(receiver.finish(snapshot->last()).ok());
}

TEST(StateSnapshots, AreGivenUp_WhenTheDiskFillsDuringTheTransfer) {
  StoredState stored_state;
  stored_state.write(put("k", "v"));
  stored_state.checkpoint();
  Sender sender(stored_state);
  const auto survives = [&](std::uint64_t at_first, std::uint64_t later) {
    sender.disk = {.available = at_first, .reserve = 800};
    const auto snapshot = sender.open();
    sender.disk.available = later;
    sender.snapshots().poll();
    return sender.read(*snapshot, 0, 10).ok();
  };
  EXPECT_TRUE(survives(10'000, 900));
  EXPECT_FALSE(survives(10'000, 899));
  EXPECT_TRUE(survives(400, 300)) << "a full disk can send too";
  EXPECT_FALSE(survives(400, 299));
}

TEST(StateSnapshots, RunNoCallbacks_AfterDestruction) {
  StoredState stored_state;
  stored_state.write(put("k", "v"));
  stored_state.checkpoint();
  std::shared_ptr<raft::Snapshot> snapshot;
  {
    Sender sender(stored_state);
    snapshot = sender.open();
    snapshot->read(0, 100, [](const Result<Bytes>&) { ADD_FAILURE() << "called back"; });
    sender.snapshots().open(Index(1'000'000), [](auto) { ADD_FAILURE() << "called back"; });
  }
  snapshot->read(0, 100, [](const Result<Bytes>&) { ADD_FAILURE() << "called back later"; });
  stored_state.f.store.reset();
  while (!stored_state.f.queue.empty()) stored_state.f.queue.run_one();
}

// Each round overwrites every key and compacts the history. After a warm-up the data file must stop
// growing.
TEST(Space, IsReused_AfterCompaction) {
  constexpr int kKeys = 500;
  constexpr std::uint64_t kKept = 800;
  StoredState stored_state;
  std::uint64_t after_warming_up = 0;
  for (int round = 0; round < 60; ++round) {
    for (int i = 0; i < kKeys; ++i) {
      stored_state.write(put("key" + std::to_string((i * 7919) % kKeys), std::string(300, 'x')));
    }
    const std::uint64_t newest = stored_state.state->revision().value();
    if (newest > kKept) {
      stored_state.apply(raft::EntryType::kCommand, encode(compact(newest - kKept), 1));
    }
    stored_state.checkpoint();
    if (round == 20) after_warming_up = stored_state.f.store->stats().disk.file_bytes;
  }
  EXPECT_GT(after_warming_up, 0u);
  EXPECT_LE(stored_state.f.store->stats().disk.file_bytes, after_warming_up);
  EXPECT_LT(stored_state.f.store->stats().disk.free_bytes, after_warming_up);
}

}  // namespace
}  // namespace coord::service
