#include "service/server/disk/state_snapshots.h"

#include <algorithm>
#include <utility>

#include "raft/base/check.h"
#include "raft/base/text.h"
#include "service/server/logging.h"
#include "service/state/state.h"
#include "service/store/stored_tables.h"

namespace coord::service {

namespace {
// The limit on bytes received but not yet written. Further chunks are rejected.
constexpr std::uint64_t kUnwrittenBytesMax = std::uint64_t{16} << 20;

Error dropped() {
  return make_error(ErrorCode::kCancelled, "the snapshot was dropped");
}
}  // namespace

// An unlinked file, so its space is freed when the last snapshot transfer releases it.
class SentSnapshot final : public raft::Snapshot {
 public:
  SentSnapshot(const Store::Saved& saved, std::uint64_t id, std::unique_ptr<raft::File> file,
               std::shared_ptr<Worker> worker)
      : saved_(saved), id_(id), file_(std::move(file)), worker_(std::move(worker)) {}
  // Freeing a large file would block the loop, so the worker closes it.
  ~SentSnapshot() override {
    worker_->run([file = std::move(file_)] {});
  }

  raft::LogId last() const override { return saved_.position; }
  std::uint64_t size() const override { return saved_.bytes; }
  std::uint64_t id() const override { return id_; }
  void read(std::uint64_t offset, std::size_t bytes_max,
            std::function<void(Result<Bytes>)> done) override {
    const std::size_t bytes = std::min<std::uint64_t>(bytes_max, saved_.bytes - offset);
    worker_->run([file = file_, offset, bytes] { return read_from(*file, offset, bytes); },
                 std::move(done));
  }
  void invalidate() override { damaged_ = true; }
  bool is_damaged() const { return damaged_; }

 private:
  static Result<Bytes> read_from(raft::File& file, std::uint64_t offset, std::size_t bytes) {
    Result<std::size_t> got = std::size_t{0};
    Bytes piece =
        Bytes::make(bytes, [&](std::span<std::byte> out) { got = file.read_at(offset, out); });
    if (!got.ok()) return got.error();
    if (*got < bytes) return make_error(ErrorCode::kIo, "the snapshot file is truncated");
    return piece;
  }

  const Store::Saved saved_;
  const std::uint64_t id_;
  std::shared_ptr<raft::File> file_;
  const std::shared_ptr<Worker> worker_;
  bool damaged_ = false;
};

StateSnapshots::StateSnapshots(Store& store, State& state, raft::FileSystem& files,
                               Worker::Post post, Options options)
    : store_(store),
      state_(state),
      files_(files),
      options_(std::move(options)),
      incoming_file_(options_.directory / "in" / "state"),
      worker_(std::make_shared<Worker>(std::move(post), options_.run)) {
  std::error_code error;  // a missing directory is reported by the first write
  for (const char* own : {"in", "out"})
    std::filesystem::remove_all(options_.directory / own, error);
  std::filesystem::create_directories(options_.directory / "out", error);
}

StateSnapshots::~StateSnapshots() {
  worker_->stop();
}

// --- Sending -----------------------------------------------------------------------------------

void StateSnapshots::open(Index at_least, Opened done) {
  if (auto newest = newest_.lock();
      newest && newest->last().index >= at_least && !newest->is_damaged()) {
    return worker_->run([] { return 0; },
                        [newest = std::shared_ptr<raft::Snapshot>(std::move(newest)),
                         done = std::move(done)](int) { done(newest); });
  }
  waiting_.emplace_back(at_least, std::move(done));
  if (!saving_) save();
}

Status StateSnapshots::check_space(std::uint64_t bytes) const {
  if (!options_.disk_bytes_max || bytes <= options_.disk_bytes_max()) return Status::success();
  return make_error(ErrorCode::kStorageFull, "not enough disk space: it needs {} in {}",
                    format_size(bytes), options_.directory.string());
}

void StateSnapshots::save() {
  saving_ = true;
  const Database::Space space = store_.stats().disk;
  if (Status room = check_space(space.file_bytes - space.free_bytes); !room.ok()) {
    return worker_->run([room] { return Result<Store::Saved>(room.error()); },
                        [this](const Result<Store::Saved>& result) { saved(result); });
  }
  store_.save(options_.directory / "out" / "state",
              [this, alive = std::weak_ptr(alive_)](const Result<Store::Saved>& result) {
                if (!alive.expired()) saved(result);
              });
}

void StateSnapshots::saved(const Result<Store::Saved>& saved) {
  saving_ = false;
  const auto waiting = std::exchange(waiting_, {});
  const auto fail = [&](const Error& error) {
    for (const auto& [at_least, done] : waiting) done(error);
  };
  if (!saved.ok()) return fail(saved.error());
  const std::filesystem::path path = options_.directory / "out" / "state";
  auto file = files_.open(path, raft::FileSystem::Mode::kReadExisting);
  if (!file.ok()) return fail(file.error());
  if (Status removed = files_.remove(path); !removed.ok()) return fail(removed.error());
  const auto snapshot =
      std::make_shared<SentSnapshot>(*saved, options_.random(), std::move(*file), worker_);
  newest_ = snapshot;
  for (const auto& [at_least, done] : waiting) {
    if (snapshot->last().index >= at_least) {
      done(std::shared_ptr<raft::Snapshot>(snapshot));
    } else {
      // The log was truncated past this snapshot, so that peer needs a newer one.
      waiting_.emplace_back(at_least, done);
    }
  }
  if (!waiting_.empty() && !saving_) save();
}

// --- Receiving ---------------------------------------------------------------------------------

void StateSnapshots::begin_receiving(const raft::SnapshotChunk& chunk) {
  discard();
  incoming_ = std::make_shared<IncomingSnapshot>();
  incoming_->last = chunk.last;
  incoming_->size = chunk.size;
  incoming_->id = chunk.id;
}

// On the worker.
Status StateSnapshots::write(IncomingSnapshot& incoming, std::uint64_t offset, const Bytes& data) {
  if (incoming.failure) return *incoming.failure;
  const auto step = [&]() -> Status {
    if (incoming.file == nullptr) {
      std::error_code error;
      std::filesystem::create_directories(incoming_file_.parent_path(), error);
      auto file = files_.open(incoming_file_, raft::FileSystem::Mode::kCreateNew);
      if (!file.ok()) return file.error();
      incoming.file = std::move(*file);
    }
    return incoming.file->write_at(offset, data.span());
  };
  Status status = step();
  if (!status.ok()) incoming.failure = status.error();
  return status;
}

void StateSnapshots::store(raft::SnapshotChunk chunk,
                           std::function<void(Result<std::uint64_t>)> done) {
  if (!incoming_ || incoming_->last != chunk.last || incoming_->size != chunk.size ||
      incoming_->id != chunk.id) {
    // Room for the file and for the database built from it.
    if (Status room = check_space(2 * chunk.size); !room.ok()) {
      return worker_->run([room] { return Result<std::uint64_t>(room.error()); }, std::move(done));
    }
    begin_receiving(chunk);
  }
  // A duplicate or out-of-order chunk is not stored. The reply gives the leader the offset to
  // resume from, once everything before it is written.
  const bool next = chunk.offset == incoming_->received &&
                    chunk.data.size() <= incoming_->size - incoming_->received &&
                    incoming_->unwritten + chunk.data.size() <= kUnwrittenBytesMax;
  const std::uint64_t bytes = next ? chunk.data.size() : 0;
  const std::uint64_t offset = incoming_->received;
  incoming_->received += bytes;
  incoming_->unwritten += bytes;
  worker_->run(
      [this, incoming = incoming_, offset, data = next ? std::move(chunk.data) : Bytes()] {
        return write(*incoming, offset, data);
      },
      [this, incoming = incoming_, end = offset + bytes, bytes,
       done = std::move(done)](const Status& written) {
        incoming->unwritten -= bytes;
        if (incoming != incoming_) return done(dropped());
        if (written.ok()) return done(end);
        discard();
        done(written.error());
      });
}

void StateSnapshots::finish(raft::LogId last, std::function<void(Result<Received>)> done) {
  struct Built {
    std::shared_ptr<Database> database;
    Result<Received> received;
  };
  const bool whole = incoming_ && incoming_->received == incoming_->size;
  worker_->run(
      [this, incoming = incoming_, whole, last]() -> Built {
        if (!whole) {
          return {nullptr, make_error(ErrorCode::kInvalidArgument, "the snapshot is incomplete")};
        }
        if (incoming->failure) return {nullptr, *incoming->failure};
        auto database = build(*incoming);
        if (!database.ok()) return {nullptr, database.error()};
        return {*database, verify(**database, last)};
      },
      [this, incoming = incoming_, done = std::move(done)](Built built) {
        if (incoming != incoming_) return done(dropped());
        if (built.received.ok()) {
          staged_ = std::move(built.database);
        } else {
          discard();
        }
        done(std::move(built.received));
      });
}

// On the worker.
Result<std::shared_ptr<Database>> StateSnapshots::build(const IncomingSnapshot& incoming) const {
  auto database = options_.build(incoming_file_, options_.directory / "in" / "database");
  if (!database.ok()) {
    return make_error(database.error().code, "the snapshot with entry {}: {}", incoming.last,
                      database.error().message);
  }
  return std::shared_ptr<Database>(std::move(*database));
}

// On the worker.
Result<StateSnapshots::Received> StateSnapshots::verify(Database& database,
                                                        raft::LogId last) const {
  try {
    const auto read = database.read();
    const auto summary = summarize(StoredTables(*read));
    if (!summary || summary->position.applied != last) {
      return make_error(ErrorCode::kCorrupt, "the snapshot does not hold the state as of entry {}",
                        last);
    }
    Received received{.last = last, .configuration = options_.initial};
    if (summary->configuration) {
      auto configuration = raft::decode_configuration(summary->configuration->payload.span());
      if (!configuration) {
        return make_error(ErrorCode::kCorrupt, "the configuration in a snapshot is unreadable");
      }
      received.configuration = std::move(*configuration);
    }
    return received;
  } catch (const DatabaseFailure& failure) {
    return failure.error;
  }
}

void StateSnapshots::install(raft::LogId last, std::function<void()> done) {
  CHECK(staged_ && incoming_ && incoming_->last == last);
  store_.replace(std::exchange(staged_, nullptr), [this, done = std::move(done)] {
    discard();
    state_.reload();
    done();
  });
}

void StateSnapshots::discard() {
  incoming_.reset();
  worker_->run([this, staged = std::exchange(staged_, nullptr)]() mutable {
    staged.reset();
    static_cast<void>(files_.remove(incoming_file_));  // it may not exist
    std::error_code ignored;
    std::filesystem::remove_all(incoming_file_.parent_path(), ignored);
  });
}

}  // namespace coord::service
