// The node's snapshot store (raft/node/snapshots.h): creates snapshot files for lagging members,
// and receives and installs those from the leader.
//
//   snapshot/out/   the file being written; it is unlinked before it is sent
//   snapshot/in/    the file being received, and the database built from it
//
// Loop thread; disk I/O runs on a worker.
#pragma once

#include <filesystem>
#include <functional>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "raft/node/snapshots.h"
#include "service/state/state.h"
#include "service/store/store.h"
#include "service/store/worker.h"

namespace coord::service {

class SentSnapshot;

class StateSnapshots final : public raft::SnapshotStore {
 public:
  struct Options {
    std::filesystem::path directory;  // owned by this object, which empties it
    // The member's initial configuration, for a snapshot that contains no later one.
    raft::Configuration initial;
    // Whether a member can read this version's snapshots; null: all can.
    std::function<Status(MemberId)> may_be_sent_to = {};
    // The disk space available for a snapshot; null: unlimited.
    std::function<std::uint64_t()> disk_bytes_max = {};
    // Builds a database in `directory` from the snapshot in `file`.
    std::function<Result<std::unique_ptr<Database>>(const std::filesystem::path& file,
                                                    const std::filesystem::path& directory)>
        build;
    std::function<std::uint64_t()> random;  // for ids that distinguish snapshots of one entry
    Worker::Run run = {};
  };

  StateSnapshots(Store& store, State& state, raft::FileSystem& files, Worker::Post post,
                 Options options);
  // Open snapshots may outlive this object, but their reads never complete.
  ~StateSnapshots() override;
  StateSnapshots(const StateSnapshots&) = delete;
  StateSnapshots& operator=(const StateSnapshots&) = delete;

  Status may_be_sent_to(MemberId peer) const override {
    return options_.may_be_sent_to ? options_.may_be_sent_to(peer) : Status::success();
  }
  void open(Index at_least, Opened done) override;
  void store(raft::SnapshotChunk chunk, std::function<void(Result<std::uint64_t>)> done) override;
  void finish(raft::LogId last, std::function<void(Result<Received>)> done) override;
  // A failure exits the process.
  void install(raft::LogId last, std::function<void()> done) override;
  void discard() override;

 private:
  // A snapshot that is being received.
  struct IncomingSnapshot {
    raft::LogId last;
    std::uint64_t size = 0;
    std::uint64_t id = 0;
    std::uint64_t received = 0;
    std::uint64_t unwritten = 0;        // received, but not yet written by the worker
    std::shared_ptr<raft::File> file;   // worker thread only
    std::optional<Error> failure = {};  // worker thread only
  };
  using IncomingPtr = std::shared_ptr<IncomingSnapshot>;

  Status check_space(std::uint64_t bytes) const;
  void save();
  void saved(const Result<Store::Saved>& saved);
  void begin_receiving(const raft::SnapshotChunk& chunk);
  Status write(IncomingSnapshot& incoming, std::uint64_t offset, const Bytes& data);
  Result<std::shared_ptr<Database>> build(const IncomingSnapshot& incoming) const;
  Result<Received> verify(Database& database, raft::LogId last) const;

  Store& store_;
  State& state_;
  raft::FileSystem& files_;
  const Options options_;
  const std::filesystem::path incoming_file_;
  // Callers waiting for a snapshot to be written.
  std::vector<std::pair<Index, Opened>> waiting_;
  bool saving_ = false;
  // Concurrent snapshot transfers share this file.
  std::weak_ptr<SentSnapshot> newest_;
  IncomingPtr incoming_;
  std::shared_ptr<Database> staged_;
  const std::shared_ptr<bool> alive_ = std::make_shared<bool>(true);
  const std::shared_ptr<Worker> worker_;  // last, because its jobs use the fields above
};

}  // namespace coord::service
