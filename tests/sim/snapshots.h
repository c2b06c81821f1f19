// A simulated member's snapshots: its flushed state as bytes, created, sent, received and installed
// in virtual time. A crash loses a received snapshot that is not installed yet. Installing is
// atomic, like replacing a file.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "raft/node/snapshots.h"
#include "tests/sim/stage.h"
#include "tests/sim/state.h"

namespace coord::sim {

class SimSnapshots final : public raft::SnapshotStore {
 public:
  struct Host {
    std::uint8_t number;
    // Runs the function after that delay, in order, unless the process has exited by then.
    std::function<void(Duration, std::function<void()>)> later;
    std::function<const State&()> flushed;
    // Replaces the state, on disk and in memory.
    std::function<void(State)> install;
  };

  SimSnapshots(Stage& stage, Host host) : stage_(stage), host_(std::move(host)) {}

  void open(Index at_least, Opened done) override;
  void store(raft::SnapshotChunk chunk, std::function<void(Result<std::uint64_t>)> done) override;
  void finish(raft::LogId last, std::function<void(Result<Received>)> done) override;
  void install(raft::LogId last, std::function<void()> done) override;
  void discard() override;

  std::uint64_t stored_bytes() const { return staging_ ? staging_->bytes.size() : 0; }

 private:
  struct Staging {
    raft::LogId last;
    std::uint64_t size;
    std::uint64_t id;  // its hash
    std::vector<std::byte> bytes;
  };

  Duration disk_time();
  Duration work_time();

  Stage& stage_;
  const Host host_;
  std::optional<Staging> staging_;
  std::optional<State> received_;
};

}  // namespace coord::sim
