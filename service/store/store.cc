#include "service/store/store.h"

#include <algorithm>
#include <array>
#include <atomic>
#include <chrono>
#include <utility>
#include <vector>

#include "raft/base/check.h"
#include "raft/storage/files.h"
#include "service/store/checkpoint.h"
#include "service/store/lmdb/lmdb_database.h"
#include "service/store/overlay.h"
#include "service/store/scrub.h"
#include "service/store/stored_tables.h"
#include "service/store/worker.h"

namespace coord::service {

namespace {

// The fraction of the new overlay that may be filled when a checkpoint starts. The rest is released
// as it progresses, so that writes which outpace the disk are throttled evenly.
constexpr double kInitialRoom = 0.25;
// The fraction of the overlay that large deletes leave to other writes: several of their batches.
constexpr double kReservedRoom = kInitialRoom / 2;
// The overlay's limit while the disk is full, in multiples of `checkpoint_bytes`.
constexpr std::size_t kRoomOnFullDisk = 2;
// Scans step over the overlay's erased records. A checkpoint is due once that has cost about 0.1 s.
constexpr std::uint64_t kSkippedMax = 2'000'000;
// Stepping over this many takes longer than a slice of a read.
constexpr std::uint64_t kGapRecordsMin = 8000;

// A range of a table that has only erased records, as a large delete leaves it. Each slice of a
// read of the past seeks into that range again.
struct ErasedGap {
  Table table;
  std::string begin;
  std::string end;

  bool contains(Table in, std::string_view key) const {
    return in == table && key >= begin && key < end;
  }
};

}  // namespace

class Store::Impl {
 public:
  Impl(StoreOptions options, raft::FileSystem& files, Post post,
       std::function<void(const Error&)> failed)
      : options_(std::move(options)),
        files_(files),
        failed_(std::move(failed)),
        active_(std::make_unique<Overlay>()),
        writer_(post, options_.run),
        background_(post, options_.run) {}

  ~Impl() {
    stopping_ = true;
    writer_.stop();
    background_.stop();
  }

  Status open() {
    auto database = options_.open(options_.directory);
    if (!database.ok()) return database.error();
    database_ = std::move(*database);
    try {
      const bool small = database_->space().file_bytes <= kScrubFirstBytes;
      if (small && !options_.is_checked) {
        const Status scrubbed = scrub(*database_, [] { return true; });
        if (!scrubbed.ok()) return explain(scrubbed.error());
      }
      auto unfinished = recover(*database_, files_, options_.directory);
      if (!unfinished.ok()) return explain(unfinished.error());
      read();
      if (*unfinished) {
        frozen_ = std::move((*unfinished)->overlay);
        for (const Table queue : kQueues) update_front(queue, *frozen_);
        begin_checkpoint((*unfinished)->position, true);
      }
      if (!small) begin_scrub();
    } catch (const DatabaseFailure& failure) {
      return explain(failure.error);
    }
    return Status::success();
  }

  std::optional<std::string_view> get(Table table, std::string_view key) const {
    if (key < front(table)) return std::nullopt;
    const Overlay::Record* record = active_->find(table, key);
    if (record == nullptr && frozen_ != nullptr) record = frozen_->find(table, key);
    if (record != nullptr) {
      return record->erased ? std::nullopt : std::optional(record->value());
    }
    try {
      return stored_->get(table, key);
    } catch (const DatabaseFailure& failure) {
      die(failure.error);
    }
  }

  std::unique_ptr<Cursor> seek(Table table, std::string_view from) const {
    from = std::max(from, front(table));
    const std::string_view start = gap_ && gap_->contains(table, from) ? gap_->end : from;
    const std::uint64_t skipped_before = skipped_;
    auto cursor = std::make_unique<MergeCursor>(*active_, frozen_.get(),
                                                std::make_unique<StoredCursor>(*this, table, start),
                                                table, start, generation_, skipped_);
    if (skipped_ - skipped_before >= kGapRecordsMin) {
      // At the end of the table, any bound is right.
      gap_ = {table, std::string(from), std::string(cursor->valid() ? cursor->key() : "\xff")};
    }
    return cursor;
  }

  void put(Table table, std::string_view key, std::string_view value) {
    CHECK(!is_queue(table), "put() on a queue");
    CHECK(!key.empty(), "put() with an empty key");
    ++generation_;
    if (gap_ && gap_->contains(table, key)) gap_->end = key;
    active_->put(table, key, value);
  }
  void erase(Table table, std::string_view key) {
    CHECK(!is_queue(table), "erase() on a queue");
    if (key.empty()) return;
    ++generation_;
    // Once scans step over erased records, a key that no older layer has leaves none. Until then
    // the record stays, because a key that returns, such as a lock's, reuses it.
    if (skipped_ != 0 && active_->find(table, key) != nullptr) {
      active_->forget(table, key);
      if (!get(table, key)) return;
    }
    active_->erase(table, key);
  }
  void append(Table queue, std::string_view key, std::string_view value) {
    CHECK(is_queue(queue), "append() on a map");
    CHECK(!key.empty() && key >= front(queue),
          "append() with a key that is empty or before the front");
    ++generation_;
    active_->append(queue, key, value);
  }
  void erase_before(Table queue, std::string_view key) {
    CHECK(is_queue(queue), "erase_before() on a map");
    if (key <= front(queue)) return;
    ++generation_;
    active_->erase_before(queue, key);
    update_front(queue, *active_);
  }

  void checkpoint(raft::LogId position, std::function<void()> durable) {
    CHECK(!checkpointing(), "one checkpoint at a time");
    if (active_->empty()) return durable();
    ++generation_;
    frozen_ = std::move(active_);
    active_ = std::make_unique<Overlay>(frozen_.get());
    durable_ = std::move(durable);
    begin_checkpoint(position, false);
  }
  bool checkpointing() const { return frozen_ != nullptr || replacing_; }
  bool checkpoint_due() const {
    return active_->bytes() >= checkpoint_bytes_ || skipped_ >= kSkippedMax;
  }
  void set_checkpoint_bytes(std::size_t bytes) { checkpoint_bytes_ = bytes; }
  bool has_room(double reserved = 0) const {
    if (frozen_ == nullptr) return true;
    if (stuck_) return active_->bytes() < kRoomOnFullDisk * options_.checkpoint_bytes;
    const double part = kInitialRoom + (1 - kInitialRoom) * progress_.of_steps - reserved;
    return static_cast<double>(active_->bytes()) < part * static_cast<double>(checkpoint_bytes_);
  }
  bool storage_full() const { return storage_full_; }
  bool is_stuck() const { return stuck_; }
  void retry_checkpoint() {
    // A step behind the move of a replacement would write into the new state's directory.
    if (!replacing_ && std::exchange(storage_full_, false)) step();
  }

  std::uint64_t pending_bytes() const {
    const auto frozen = static_cast<double>(frozen_ != nullptr ? frozen_->bytes() : 0);
    return active_->bytes() + static_cast<std::uint64_t>(frozen * (1 - progress_.of_bytes));
  }

  void reclaim(Database::Room room) {
    std::erase_if(pinned_, [](const auto& transaction) { return transaction.expired(); });
    room.pinned = is_pinned();
    database_->set_room(room);
    // More is worth doing as the disk fills, also if it is not this store that fills it.
    reclaim_due_ = reclaim_due_ || room.available < available_ / 8 * 7;
    if (!reclaim_due_ || reclaiming_) return;
    available_ = room.available;
    reclaim_some();
  }
  bool reclaiming() const { return reclaiming_; }

  void pin(std::function<void(Result<PinnedState>)> done) {
    pinning_.push_back(std::move(done));
    if (frozen_ == nullptr) finish_pinning();
  }
  bool is_pinned() const { return !pinned_.empty(); }
  void report_damage(const Error& error) const { failed_(explain(error)); }
  std::filesystem::path data_file() const { return options_.directory / kDataFile; }

  // On the writer's thread, so that no file is being created, renamed or removed.
  void scrub_some(std::uint64_t pass_seconds_max, std::function<void(Result<bool>)> done) {
    if (replacing_) return done(false);
    writer_.run(
        [this, database = database_.get(), pass_seconds_max] {
          const Status files = database->check_files();
          const bool reads = files.ok() && pass_seconds_max > 0;
          return std::pair(files,
                           reads ? scrub_.step(*database, pass_seconds_max) : Result<bool>(false));
        },
        [this, done = std::move(done)](const std::pair<Status, Result<bool>>& result) {
          const auto& [files, completed] = result;
          if (!files.ok()) return failed_(explain(files.error()));
          done(completed.ok() ? completed : Result<bool>(explain(completed.error())));
        });
  }

  void replace(std::shared_ptr<Database> later, std::function<void()> done) {
    CHECK(!replacing_, "one replacement at a time");
    replacing_ = Replacing{std::move(later), std::move(done)};
    if (frozen_ == nullptr || storage_full_) begin_replacing();
  }
  raft::LogId installed_at() const { return position_.installed; }

  Stats stats() const {
    Stats stats{.checkpoints = checkpoint_durations_.count,
                .overlay_bytes = active_->bytes(),
                .disk = disk_space()};
    stats.failed_writes = failed_writes_;
    return stats;
  }
  const DurationHistogram& checkpoint_durations() const { return checkpoint_durations_; }
  const DurationHistogram& step_durations() const { return step_durations_; }

 private:
  struct Replacing {
    std::shared_ptr<Database> later;
    std::function<void()> done;
  };
  // A cursor over the database that treats failures as fatal: Cursor cannot report an error.
  class StoredCursor final : public Cursor {
   public:
    StoredCursor(const Impl& store, Table table, std::string_view from) : store_(store) {
      try {
        cursor_ = store.stored_->seek(table, from);
      } catch (const DatabaseFailure& failure) {
        store_.die(failure.error);
      }
    }
    bool valid() const override { return cursor_->valid(); }
    std::string_view key() const override { return cursor_->key(); }
    std::string_view value() const override { return cursor_->value(); }
    void next() override {
      try {
        cursor_->next();
      } catch (const DatabaseFailure& failure) {
        store_.die(failure.error);
      }
    }

   private:
    const Impl& store_;
    std::unique_ptr<Cursor> cursor_;
  };

  Error explain(Error error) const { return name_state_file(options_.directory, std::move(error)); }
  [[noreturn]] void die(const Error& error) const {
    failed_(explain(error));
    check_failed(__FILE__, __LINE__, "the state can be read", error.message);
  }

  std::string_view front(Table table) const { return fronts_[static_cast<std::size_t>(table)]; }
  void update_front(Table queue, const Overlay& overlay) {
    auto& front = fronts_[static_cast<std::size_t>(queue)];
    if (overlay.front(queue) > front) front = overlay.front(queue);
  }

  // Starts a read transaction on the current database.
  void read() {
    stored_.reset();
    reader_ = database_->read();
    stored_ = std::make_unique<StoredTables>(*reader_);
    position_ = position_in(*reader_);
    for (std::size_t i = 0; i < kTableCount; ++i) {
      const Table table = static_cast<Table>(i);
      fronts_[i] = is_queue(table) ? stored_->front(table) : std::string_view();
    }
  }

  // Moves the read transaction to the newest commit.
  void renew() {
    ++generation_;
    try {
      reader_->renew();
      stored_->renewed();
      position_ = position_in(*reader_);
    } catch (const DatabaseFailure& failure) {
      die(failure.error);
    }
  }

  // Takes turns with the steps of a checkpoint. No step may follow the start of a replacement,
  // whose files it could overwrite.
  void reclaim_some() {
    reclaiming_ = !replacing_;
    if (!reclaiming_) return;
    reclaim_due_ = false;
    writer_.run(
        [this, database = database_.get()]() -> Result<Database::Reclaimed> {
          try {
            return database->reclaim();
          } catch (const DatabaseFailure& failure) {
            if (failure.error.code != ErrorCode::kStorageFull) return failure.error;
            ++failed_writes_;
            return Database::Reclaimed::kNeedsRoom;
          }
        },
        [this](const Result<Database::Reclaimed>& reclaimed) {
          reclaiming_ = false;
          if (!reclaimed.ok()) return failed_(explain(reclaimed.error()));
          if (*reclaimed == Database::Reclaimed::kAll) return;
          reclaim_due_ = true;
          renew();
          if (*reclaimed == Database::Reclaimed::kSome) reclaim_some();
        });
  }

  Database::Space disk_space() const {
    try {
      return database_->space();
    } catch (const DatabaseFailure& failure) {
      die(failure.error);
    }
  }

  // Each record may copy a page, and those copies must fit into the disk's reserve.
  std::size_t transaction_records() const {
    if (options_.transaction_records > 0) return options_.transaction_records;
    constexpr std::size_t kUsualPageBytes = 4096;
    return Checkpoint::kRecordsMax * kUsualPageBytes /
           std::max(disk_space().page_bytes, kUsualPageBytes);
  }

  void begin_checkpoint(raft::LogId position, bool journaled) {
    progress_ = {};
    checkpoint_began_ = std::chrono::steady_clock::now();
    Checkpoint::Options options{.directory = options_.directory,
                                .base = position_,
                                .position = position,
                                .journaled = journaled,
                                .records_max = transaction_records()};
    checkpoint_ = std::make_shared<Checkpoint>(*database_, files_, *frozen_, std::move(options));
    step();
  }

  struct Step {
    Result<bool> done;
    bool durable;
    Checkpoint::Progress progress;
    Duration took;
  };
  void step() {
    writer_.run(
        [checkpoint = checkpoint_] {
          const auto began = std::chrono::steady_clock::now();
          auto done = checkpoint->step();
          return Step{std::move(done), checkpoint->durable(), checkpoint->progress(),
                      std::chrono::steady_clock::now() - began};
        },
        [this](const Step& step) { on_step(step); });
  }

  void on_step(const Step& step) {
    step_durations_.record(step.took);
    if (replacing_) return begin_replacing();
    if (!step.done.ok()) {
      if (step.done.error().code != ErrorCode::kStorageFull)
        return failed_(explain(step.done.error()));
      storage_full_ = stuck_ = true;
      ++failed_writes_;
      return renew();
    }
    stuck_ = false;
    progress_ = step.progress;
    reclaim_due_ = true;
    renew();
    if (step.durable && durable_) std::exchange(durable_, nullptr)();
    if (!*step.done) return this->step();
    skipped_ = 0;
    checkpoint_durations_.record(std::chrono::steady_clock::now() - checkpoint_began_);
    // Freeing this much memory would block the event loop for too long.
    writer_.run([overlay = std::shared_ptr(std::move(frozen_)),
                 checkpoint = std::exchange(checkpoint_, nullptr)] {});
    finish_pinning();
  }

  // Called only between checkpoints, when the database holds one consistent state.
  void finish_pinning() {
    for (const auto& done : std::exchange(pinning_, {})) done(pinned_state());
  }
  Result<PinnedState> pinned_state() {
    try {
      PinnedState state{database_, database_->read()};
      pinned_.push_back(state.transaction);
      return state;
    } catch (const DatabaseFailure& failure) {
      return explain(failure.error);
    }
  }

  void begin_scrub() {
    background_.run(
        [this, database = database_, file = options_.directory / kDataFile] {
          const auto keep_going = [this] { return !stopping_; };
          prefetch_file(file, keep_going);
          return scrub(*database, keep_going);
        },
        [this](const Status& scrubbed) {
          if (!scrubbed.ok()) failed_(explain(scrubbed.error()));
        });
  }

  void begin_replacing() {
    writer_.run(
        [later = replacing_->later, earlier = database_.get(), directory = options_.directory] {
          // The files that it overwrites must be this store's.
          const Status own = earlier->check_files();
          return own.ok() ? later->move_to(directory) : own;
        },
        [this](const Status& moved) { on_moved(moved); });
  }

  void on_moved(const Status& moved) {
    // The rename may or may not have taken effect. Only a restart can find out.
    if (!moved.ok()) return failed_(explain(moved.error()));
    ++generation_;
    gap_.reset();
    storage_full_ = stuck_ = false;
    durable_ = nullptr;
    Replacing replacing = *std::exchange(replacing_, std::nullopt);
    stored_.reset();
    writer_.run([checkpoint = std::exchange(checkpoint_, nullptr),
                 overlays = std::array{std::shared_ptr(std::move(active_)),
                                       std::shared_ptr(std::move(frozen_))},
                 reading = PinnedState{std::exchange(database_, std::move(replacing.later)),
                                       std::move(reader_)}] {});
    active_ = std::make_unique<Overlay>();
    try {
      read();
    } catch (const DatabaseFailure& failure) {
      die(failure.error);
    }
    finish_pinning();
    replacing.done();
  }

  StoreOptions options_;
  std::size_t checkpoint_bytes_ = options_.checkpoint_bytes;
  raft::FileSystem& files_;
  const std::function<void(const Error&)> failed_;

  std::shared_ptr<Database> database_;
  std::unique_ptr<ReadTransaction> reader_;
  std::unique_ptr<StoredTables> stored_;
  StoredPosition position_;
  std::unique_ptr<Overlay> active_;
  std::unique_ptr<Overlay> frozen_;  // while a checkpoint is under way
  // The queues' fronts, including those that are not on disk yet.
  std::array<std::string, kTableCount> fronts_;
  std::uint64_t generation_ = 0;          // incremented by everything that invalidates cursors
  mutable std::uint64_t skipped_ = 0;     // by cursors, since the last checkpoint
  mutable std::optional<ErasedGap> gap_;  // the last one that a seek found

  std::shared_ptr<Checkpoint> checkpoint_;
  std::function<void()> durable_;
  Checkpoint::Progress progress_;
  bool storage_full_ = false;
  bool stuck_ = false;  // since the disk was found full, until a step succeeds
  std::atomic<std::uint64_t> failed_writes_ = 0;
  std::chrono::steady_clock::time_point checkpoint_began_;
  DurationHistogram checkpoint_durations_;
  DurationHistogram step_durations_;
  std::vector<std::function<void(Result<PinnedState>)>> pinning_;  // wait for the checkpoint
  std::vector<std::weak_ptr<ReadTransaction>> pinned_;
  std::optional<Replacing> replacing_;
  bool reclaim_due_ = true;
  std::uint64_t available_ = 0;  // when reclaiming last began
  bool reclaiming_ = false;

  Scrub scrub_;  // the writer's
  std::atomic<bool> stopping_ = false;
  Worker writer_;
  Worker background_;
};

Result<std::unique_ptr<Store>> Store::open(StoreOptions options, raft::FileSystem& files, Post post,
                                           std::function<void(const Error&)> failed) {
  if (!options.open) options.open = open_state;
  auto impl = std::make_unique<Impl>(std::move(options), files, std::move(post), std::move(failed));
  if (Status opened = impl->open(); !opened.ok()) return opened.error();
  return std::unique_ptr<Store>(new Store(std::move(impl)));
}

Store::Store(std::unique_ptr<Impl> impl) : impl_(std::move(impl)) {}
Store::~Store() = default;

std::optional<std::string_view> Store::get(Table table, std::string_view key) const {
  return impl_->get(table, key);
}
std::unique_ptr<Cursor> Store::seek(Table table, std::string_view from) const {
  return impl_->seek(table, from);
}
void Store::put(Table table, std::string_view key, std::string_view value) {
  impl_->put(table, key, value);
}
void Store::erase(Table table, std::string_view key) {
  impl_->erase(table, key);
}
void Store::append(Table queue, std::string_view key, std::string_view value) {
  impl_->append(queue, key, value);
}
void Store::erase_before(Table queue, std::string_view key) {
  impl_->erase_before(queue, key);
}

void Store::checkpoint(raft::LogId position, std::function<void()> durable) {
  impl_->checkpoint(position, std::move(durable));
}
bool Store::checkpointing() const {
  return impl_->checkpointing();
}
bool Store::checkpoint_due() const {
  return impl_->checkpoint_due();
}
void Store::set_checkpoint_bytes(std::size_t bytes) {
  impl_->set_checkpoint_bytes(bytes);
}
bool Store::has_room() const {
  return impl_->has_room();
}
bool Store::has_reserve() const {
  return impl_->has_room(/*reserved=*/-1);
}
bool Store::is_nearly_full() const {
  return impl_->has_room() && !impl_->has_room(kReservedRoom);
}
bool Store::storage_full() const {
  return impl_->storage_full();
}
bool Store::is_stuck() const {
  return impl_->is_stuck();
}
void Store::retry_checkpoint() {
  impl_->retry_checkpoint();
}
std::uint64_t Store::pending_bytes() const {
  return impl_->pending_bytes();
}
void Store::pin(std::function<void(Result<PinnedState>)> done) {
  impl_->pin(std::move(done));
}
bool Store::is_pinned() const {
  return impl_->is_pinned();
}
void Store::report_damage(const Error& error) const {
  impl_->report_damage(error);
}
void Store::scrub_some(std::uint64_t pass_seconds_max, std::function<void(Result<bool>)> done) {
  impl_->scrub_some(pass_seconds_max, std::move(done));
}
std::filesystem::path Store::data_file() const {
  return impl_->data_file();
}
void Store::reclaim(Database::Room room) {
  impl_->reclaim(room);
}
bool Store::reclaiming() const {
  return impl_->reclaiming();
}
void Store::replace(std::shared_ptr<Database> later, std::function<void()> done) {
  impl_->replace(std::move(later), std::move(done));
}
raft::LogId Store::installed_at() const {
  return impl_->installed_at();
}
Store::Stats Store::stats() const {
  return impl_->stats();
}
const DurationHistogram& Store::checkpoint_durations() const {
  return impl_->checkpoint_durations();
}
const DurationHistogram& Store::step_durations() const {
  return impl_->step_durations();
}

}  // namespace coord::service
