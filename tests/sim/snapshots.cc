#include "tests/sim/snapshots.h"

#include <algorithm>
#include <utility>

#include "raft/base/hash.h"
#include "tests/sim/stage.h"

namespace coord::sim {

namespace {

class SimSnapshot final : public raft::Snapshot {
 public:
  using Later = std::function<void(Duration, std::function<void()>)>;
  SimSnapshot(Stage& stage, raft::LogId last, Bytes bytes, Later later)
      : stage_(stage),
        last_(last),
        bytes_(std::move(bytes)),
        window_(stage.swarm.snapshots.window_bytes),
        later_(std::move(later)) {}

  raft::LogId last() const override { return last_; }
  std::uint64_t size() const override { return bytes_.size(); }
  std::uint64_t id() const override { return hash64(bytes_.span()); }
  void read(std::uint64_t offset, std::size_t bytes_max,
            std::function<void(Result<Bytes>)> done) override {
    if (offset + window_ < furthest_) {
      // The sender drops what the peer has acknowledged, even though the peer may have lost it
      // since.
      stage_.reached(Situation::kSnapshotForgotten);
      return later_(microseconds(10), [done = std::move(done)] {
        done(make_error(ErrorCode::kCompacted, "the beginning is gone"));
      });
    }
    const std::size_t size = std::min<std::size_t>(bytes_max, bytes_.size() - offset);
    furthest_ = std::max(furthest_, offset + size);
    later_(microseconds(10),
           [done = std::move(done), piece = bytes_.slice(offset, size)] { done(piece); });
  }

 private:
  Stage& stage_;
  const raft::LogId last_;
  const Bytes bytes_;
  const std::uint64_t window_;
  const Later later_;
  std::uint64_t furthest_ = 0;
};

}  // namespace

Duration SimSnapshots::disk_time() {
  return exponential(stage_.disk_rng, stage_.swarm.sync_mean);
}

Duration SimSnapshots::work_time() {
  // Work in progress when the cluster heals is not shortened, so bound its duration.
  const Duration most = std::min<Duration>(2 * stage_.swarm.snapshot_mean,
                                           4 * stage_.swarm.core.election_timeout_max);
  // Separate statements: compilers differ in the evaluation order of operands.
  const Duration disk = disk_time();
  return 2 * disk + (stage_.healed ? Duration(0) : up_to(stage_.disk_rng, most));
}

void SimSnapshots::open(Index at_least, Opened done) {
  const Duration disk = disk_time();
  // The snapshot captures the state at the time of this call.
  const State& state = host_.flushed();
  if (state.applied().index < at_least) {
    violated("a snapshot of {} is requested, but the flushed state is at {}", at_least,
             state.applied());
  }
  auto snapshot =
      std::make_shared<SimSnapshot>(stage_, state.applied(), state.to_bytes(), host_.later);
  host_.later(2 * disk + work_time(), [this, snapshot, done = std::move(done)] {
    stage_.reached(Situation::kSnapshotTaken);
    done(std::shared_ptr<raft::Snapshot>(snapshot));
  });
}

void SimSnapshots::store(raft::SnapshotChunk chunk,
                         std::function<void(Result<std::uint64_t>)> done) {
  const bool continues = staging_ && staging_->last == chunk.last && staging_->size == chunk.size &&
                         staging_->id == chunk.id;
  if (!continues) {
    if (staging_) stage_.reached(Situation::kSnapshotReplaced);
    staging_ = Staging{chunk.last, chunk.size, chunk.id, {}};
    received_.reset();
  }
  if (chunk.offset == staging_->bytes.size()) {
    staging_->bytes.insert(staging_->bytes.end(), chunk.data.data(),
                           chunk.data.data() + chunk.data.size());
    // Occasionally flip a bit.
    if (!stage_.healed && !chunk.data.empty() && stage_.disk_rng.chance(1, 100)) {
      staging_->bytes.back() ^= std::byte{1};
    }
  }
  host_.later(disk_time(),
              [done = std::move(done), stored = staging_->bytes.size()] { done(stored); });
}

void SimSnapshots::finish(raft::LogId last, std::function<void(Result<Received>)> done) {
  const std::uint64_t unseated = stage_.healed ? 0 : stage_.swarm.unseated_leaders;
  if (unseated > 0 && stage_.disk_rng.chance(unseated, 1000)) {
    stage_.after(milliseconds(1), Trouble{Trouble::What::kNewLeader, host_.number});
  }
  if (!stage_.healed && stage_.swarm.pause_every > Duration(0) && stage_.disk_rng.chance(1, 4)) {
    stage_.after(milliseconds(1), Trouble{Trouble::What::kBusy, host_.number});
  }
  host_.later(work_time(), [this, last, done = std::move(done)] {
    if (!staging_ || staging_->last != last || staging_->bytes.size() != staging_->size) {
      return done(make_error(ErrorCode::kInvalidArgument, "another one was begun"));
    }
    if (hash64(staging_->bytes) != staging_->id) {
      staging_.reset();
      stage_.reached(Situation::kSnapshotDamaged);
      return done(make_error(ErrorCode::kCorrupt, "its checksum is wrong"));
    }
    received_ = State::from_bytes(staging_->bytes);
    staging_.reset();  // the next chunk starts a new snapshot
    done(Received{.last = last, .configuration = received_->configuration()});
  });
}

void SimSnapshots::install(raft::LogId last, std::function<void()> done) {
  if (!received_ || received_->applied() != last) {
    violated("a snapshot of {} is installed without having been received", last);
  }
  host_.later(work_time(), [this, done = std::move(done)] {
    host_.install(*std::exchange(received_, std::nullopt));
    done();
  });
}

void SimSnapshots::discard() {
  stage_.reached(Situation::kSnapshotStale);
  staging_.reset();
  received_.reset();
}

}  // namespace coord::sim
