// The state machine's tables: the database holds the state as of the last checkpoint, and an
// in-memory overlay holds what was applied since. Writes touch only memory.
//
// A checkpoint freezes the overlay, starts a new one, and writes the frozen one to disk on a
// background thread (checkpoint.h). Reads check the active overlay, the frozen one, and then the
// database.
//
// Event loop thread only.
#pragma once

#include <cstdint>
#include <filesystem>
#include <functional>
#include <memory>

#include "raft/base/duration_histogram.h"
#include "raft/base/limits.h"
#include "raft/base/result.h"
#include "raft/core/types.h"
#include "raft/storage/file_system.h"
#include "service/state/tables.h"
#include "service/store/database.h"

namespace coord::service {

// A checkpoint starts when this many bytes of changes are in memory. About as much again may
// accumulate while it runs. A higher value uses more memory and makes checkpoints cheaper.
inline constexpr std::size_t kCheckpointBytes = 64 * limits::kMiB;

struct StoreOptions {
  std::filesystem::path directory;
  OpenDatabase open;  // null: open_state()
  // The overlay size at which a checkpoint is due. During a checkpoint the new overlay may grow to
  // the same size.
  std::size_t checkpoint_bytes = kCheckpointBytes;
  // Records per transaction of a checkpoint; zero: up to Checkpoint::kRecordsMax.
  std::size_t transaction_records = 0;
  // The Worker::Run for all background work; null: the store starts its own threads.
  std::function<void(std::function<void()>)> run = {};
  // The caller has scrubbed a database of up to kScrubFirstBytes already.
  bool is_checked = false;
};

class Store final : public Tables {
 public:
  using Post = std::function<void(std::function<void()>)>;

  // Opens or creates the store. Errors: kUnsupported (written by another version), kCorrupt, kIo,
  // kStorageFull. `files` must outlive the store. `post` runs functions on the event loop, in
  // order, and may be called from any thread. `failed` is called on a disk failure or corruption,
  // and must stop the process.
  static Result<std::unique_ptr<Store>> open(StoreOptions options, raft::FileSystem& files,
                                             Post post, std::function<void(const Error&)> failed);
  // Interrupts a running checkpoint. The next open() recovers from that.
  ~Store() override;

  std::optional<std::string_view> get(Table table, std::string_view key) const override;
  std::unique_ptr<Cursor> seek(Table table, std::string_view from) const override;
  void put(Table table, std::string_view key, std::string_view value) override;
  void erase(Table table, std::string_view key) override;
  void append(Table queue, std::string_view key, std::string_view value) override;
  void erase_before(Table queue, std::string_view key) override;

  // Starts writing the overlay to disk, as the state at `position`. `durable` runs once the log is
  // no longer needed up to there. Must not be called while checkpointing() is true.
  void checkpoint(raft::LogId position, std::function<void()> durable);
  // True during a checkpoint or a replace().
  bool checkpointing() const;
  bool checkpoint_due() const;
  // Overrides StoreOptions::checkpoint_bytes.
  void set_checkpoint_bytes(std::size_t bytes);
  // False if applying must wait for the running checkpoint. On a full disk there is extra room for
  // the writes that were in flight when new ones began to be rejected, so reads need not wait.
  bool has_room() const;
  // Beyond that room, a leader may apply about one more overlay of what it has already committed.
  bool has_reserve() const;
  // True if there is room, but so little that large work should wait, or it stops all applying.
  // False without room: waiting then spares nobody, and other writes would starve that work.
  bool is_nearly_full() const;
  // True if a checkpoint is paused because the disk is full. retry_checkpoint() resumes it.
  bool storage_full() const;
  void retry_checkpoint();
  // As storage_full(), but also true during a retry.
  bool is_stuck() const;
  // The approximate size of the changes that are not on disk yet.
  std::uint64_t pending_bytes() const;

  // Gives unused space back to the file system, in the background and within that room. Cheap if
  // there is nothing to do; call it a few times per second.
  void reclaim(Database::Room room);
  bool reclaiming() const;

  // Calls `done`, possibly at once, with the state as of the running checkpoint or else the last
  // one. While that is held, the space of the records that are replaced since is not freed.
  void pin(std::function<void(Result<PinnedState>)> done);
  bool is_pinned() const;  // as of the last reclaim()
  // For corruption that the reader of a pinned state has found. Stops the process.
  void report_damage(const Error& error) const;
  // Checks the files, and runs one Scrub::step() in the background. A damaged record does not stop
  // the process; `done` receives it.
  void scrub_some(std::uint64_t pass_seconds_max, std::function<void(Result<bool>)> done);
  // The file to prefetch before a scan of the whole state.
  std::filesystem::path data_file() const;

  // Replaces the whole store, overlays included, with a later state. Reads and writes continue
  // until the swap, which happens in the loop iteration that calls `done`; anything cached from the
  // tables must then be reloaded. A crash leaves either state intact. One at a time.
  void replace(std::shared_ptr<Database> later, std::function<void()> done);
  // The last entry of the snapshot that this store was installed from; zero if there was none.
  raft::LogId installed_at() const;

  struct Stats {
    std::uint64_t checkpoints = 0;
    std::uint64_t overlay_bytes = 0;
    Database::Space disk;
    std::uint64_t failed_writes = 0;  // steps that found the disk full
  };
  Stats stats() const;
  // Of the finished checkpoints, in real time.
  const DurationHistogram& checkpoint_durations() const;
  // Of their steps: one transaction, or a part of the journal.
  const DurationHistogram& step_durations() const;

 private:
  class Impl;
  explicit Store(std::unique_ptr<Impl> impl);
  std::unique_ptr<Impl> impl_;
};

}  // namespace coord::service
