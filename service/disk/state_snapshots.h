// The node's snapshot store (raft/node/snapshots.h): streams the state to lagging members and to
// backups, and builds and installs the state that the leader sends.
//
//   snapshot/in/database/   the database being built
//
// Loop thread; disk I/O runs on workers.
#pragma once

#include <atomic>
#include <cstdint>
#include <filesystem>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "raft/node/snapshots.h"
#include "service/api/profile.h"
#include "service/state/state.h"
#include "service/store/snapshot.h"
#include "service/store/store.h"
#include "service/store/worker.h"

namespace coord::service {

class SentSnapshot;
struct OpenedStream;

class StateSnapshots final : public raft::SnapshotStore {
 public:
  // In bytes.
  struct Disk {
    std::uint64_t available = UINT64_MAX;  // in the file system
    std::uint64_t reserve = 0;
    std::uint64_t for_snapshot = UINT64_MAX;  // what a received snapshot may still take
    std::uint64_t for_state = 0;              // the same if the present state were gone
  };
  struct Options {
    std::filesystem::path directory;  // owned by this object, which empties it
    // The member's initial configuration, for a snapshot that contains no later one.
    raft::Configuration initial;
    std::function<Disk()> disk;
    OpenDatabase open;
    std::function<std::uint64_t()> random;  // for ids that distinguish snapshots of one entry
    Worker::Run run = {};
  };

  StateSnapshots(Store& store, State& state, Worker::Post post, Options options);
  // Open snapshots may outlive this object, but their reads never complete.
  ~StateSnapshots() override;
  StateSnapshots(const StateSnapshots&) = delete;
  StateSnapshots& operator=(const StateSnapshots&) = delete;

  void open(Index at_least, Opened done) override {
    open_as(SnapshotFormat::kNative, at_least, std::move(done));
  }
  // Only kNative can be read out of order.
  void open_as(SnapshotFormat format, Index at_least, Opened done);
  Status room_to_send() const override;
  void store(raft::SnapshotChunk chunk, std::function<void(Result<std::uint64_t>)> done) override;
  void finish(raft::LogId last, std::function<void(Result<Received>)> done) override;
  // A failure exits the process.
  void install(raft::LogId last, std::function<void()> done) override;
  void discard() override;

  // Gives up the open snapshots if room_to_send() fails, and a received one that is no longer
  // needed. Call it a few times per second.
  void poll();
  // Empty unless the leader's snapshot does not fit on the disk. To follow the member's name.
  std::string why_no_room() const;
  // Whether such a snapshot ends after that entry, and would fit without the present state.
  bool fits_only_alone(Index after) const;
  bool is_receiving() const { return incoming_ != nullptr; }
  // Counts the snapshots that seemed to fit, but could not be written.
  std::uint64_t failed_writes() const { return failed_writes_; }

 private:
  // A snapshot that is being received.
  struct IncomingSnapshot {
    raft::LogId last;
    std::uint64_t size = 0;
    std::uint64_t id = 0;
    std::uint64_t received = 0;
    std::uint64_t unwritten = 0;  // received, but not yet written by the worker
    // Worker thread only.
    std::unique_ptr<SnapshotLoader> loader;
    std::optional<Error> failure;
  };
  using IncomingPtr = std::shared_ptr<IncomingSnapshot>;
  // A snapshot that did not fit, and the disk space that it needs.
  struct Refused {
    Index last;
    std::uint64_t bytes = 0;
  };

  struct Waiting {
    SnapshotFormat format;
    Index at_least;
    Opened done;
  };

  void open_stream(SnapshotFormat format);
  void opened(SnapshotFormat format, Result<OpenedStream> stream);
  void close_all(const Error& error);
  Status begin_receiving(const raft::SnapshotChunk& chunk);
  std::uint64_t disk_bytes_for(const IncomingSnapshot& incoming) const;
  Error refuse(const IncomingSnapshot& incoming);
  std::string describe_refusal() const;
  Result<std::unique_ptr<Database>> build(IncomingSnapshot& incoming) const;
  Result<Received> verify(Database& database, raft::LogId last) const;

  Store& store_;
  State& state_;
  const Options options_;
  const std::filesystem::path in_ = options_.directory / "in";

  // Callers waiting for a stream. One is opened at a time, for all that want its format.
  std::vector<Waiting> waiting_;
  std::vector<std::weak_ptr<SentSnapshot>> sent_;
  // The most space that was available since a snapshot was opened with no other one open.
  std::uint64_t available_max_ = 0;

  IncomingPtr incoming_;
  std::shared_ptr<Database> staged_;
  std::uint64_t overhead_bytes_ = 0;  // SnapshotLoader::overhead_bytes(), at most, since an install
  Refused refused_;
  std::uint64_t failed_writes_ = 0;

  std::atomic<bool> stopping_ = false;
  const std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
  // Last, because their jobs use the fields above. Opening a stream takes seconds, and so may a
  // read in kEtcd. Neither must delay the chunks of transfers to members.
  const std::shared_ptr<Worker> opener_;
  const std::shared_ptr<Worker> worker_;
};

}  // namespace coord::service
