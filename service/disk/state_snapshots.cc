#include "service/disk/state_snapshots.h"

#include <algorithm>
#include <utility>

#include "raft/base/check.h"
#include "raft/base/text.h"
#include "service/backup/etcd_snapshot/writer.h"
#include "service/directory/anchor.h"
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

// A stream of either format. Each copy reads by itself.
struct OpenedStream {
  template <class Stream>
  static Result<OpenedStream> of(Result<Stream> opened) {
    if (!opened.ok()) return opened.error();
    return OpenedStream{opened->position(), opened->size(),
                        [stream = *opened](std::uint64_t offset, std::size_t bytes_max) mutable {
                          return stream.read(offset, bytes_max);
                        }};
  }

  raft::LogId position;
  std::uint64_t size = 0;
  std::function<Result<Bytes>(std::uint64_t offset, std::size_t bytes_max)> read;
};

// One reader's view of a stream.
class SentSnapshot final : public raft::Snapshot {
 public:
  SentSnapshot(const Store& store, const OpenedStream& stream, std::uint64_t id,
               std::shared_ptr<Worker> worker)
      : store_(store),
        last_(stream.position),
        size_(stream.size),
        id_(id),
        stream_(std::make_shared<OpenedStream>(stream)),
        worker_(std::move(worker)) {}
  ~SentSnapshot() override { close(dropped()); }

  raft::LogId last() const override { return last_; }
  std::uint64_t size() const override { return size_; }
  std::uint64_t id() const override { return id_; }
  void read(std::uint64_t offset, std::size_t bytes_max,
            std::function<void(Result<Bytes>)> done) override {
    worker_->run(
        [stream = stream_, closed = closed_, offset, bytes_max] {
          return closed ? Result<Bytes>(*closed) : stream->read(offset, bytes_max);
        },
        [&store = store_, done = std::move(done)](Result<Bytes> read) {
          if (!read.ok() && read.error().code == ErrorCode::kCorrupt)
            store.report_damage(read.error());
          done(std::move(read));
        });
  }
  // Later reads fail with `error`. The worker ends the transaction, because that may free large
  // files.
  void close(const Error& error) {
    closed_ = error;
    worker_->run([stream = std::move(stream_)] {});
  }

 private:
  const Store& store_;  // outlives the worker
  const raft::LogId last_;
  const std::uint64_t size_;
  const std::uint64_t id_;
  std::shared_ptr<OpenedStream> stream_;  // used by the worker; null once closed
  std::optional<Error> closed_;
  const std::shared_ptr<Worker> worker_;
};

StateSnapshots::StateSnapshots(Store& store, State& state, Worker::Post post, Options options)
    : store_(store),
      state_(state),
      options_(std::move(options)),
      opener_(std::make_shared<Worker>(post, options_.run)),
      worker_(std::make_shared<Worker>(std::move(post), options_.run)) {
  std::error_code ignored;
  // Older versions wrote the snapshots that they sent to out/.
  for (const char* own : {"in", "out"})
    std::filesystem::remove_all(options_.directory / own, ignored);
}

StateSnapshots::~StateSnapshots() {
  stopping_ = true;
  opener_->stop();
  worker_->stop();
  close_all(dropped());
}

// --- Sending -----------------------------------------------------------------------------------

void StateSnapshots::open_as(SnapshotFormat format, Index at_least, Opened done) {
  std::erase_if(sent_, [](const auto& sent) { return sent.expired(); });
  if (sent_.empty() && waiting_.empty()) available_max_ = options_.disk().available;
  waiting_.push_back({format, at_least, std::move(done)});
  if (waiting_.size() == 1) open_stream(format);
}

void StateSnapshots::open_stream(SnapshotFormat format) {
  store_.pin([this, format, alive = std::weak_ptr(alive_)](Result<PinnedState> pinned) {
    if (alive.expired()) return;
    opener_->run(
        [this, format, state = std::move(pinned),
         file = store_.data_file()]() mutable -> Result<OpenedStream> {
          if (!state.ok()) return state.error();
          const auto keep_going = [this] { return !stopping_; };
          prefetch_file(file, keep_going);
          return format == SnapshotFormat::kNative
                     ? OpenedStream::of(SnapshotStream::open(std::move(*state), keep_going))
                     : OpenedStream::of(etcd::SnapshotWriter::open(std::move(*state), keep_going));
        },
        [this, format](Result<OpenedStream> stream) { opened(format, std::move(stream)); });
  });
}

void StateSnapshots::opened(SnapshotFormat format, Result<OpenedStream> stream) {
  if (!stream.ok() && stream.error().code == ErrorCode::kCorrupt)
    store_.report_damage(stream.error());
  const std::shared_ptr<Worker>& worker = format == SnapshotFormat::kNative ? worker_ : opener_;
  for (const auto& [wanted, at_least, done] : std::exchange(waiting_, {})) {
    // A caller may have come after the state was pinned.
    if (wanted != format || (stream.ok() && stream->position.index < at_least)) {
      open_as(wanted, at_least, done);
    } else if (!stream.ok()) {
      done(stream.error());
    } else {
      const auto snapshot =
          std::make_shared<SentSnapshot>(store_, *stream, options_.random(), worker);
      sent_.push_back(snapshot);
      done(std::shared_ptr<raft::Snapshot>(snapshot));
    }
  }
  worker->run([stream = std::move(stream)] {});  // it may be the last copy: see close()
}

// A transfer ends shortly before writes would be refused. One that began on a disk that was already
// that full may use a quarter of the rest, or no member could be rebuilt from it.
Status StateSnapshots::room_to_send() const {
  if (store_.is_stuck() && store_.stats().disk.awaits_readers) {
    return make_error(
        ErrorCode::kStorageFull,
        "the sender's disk filled during the transfer: free space there, and try again");
  }
  const Disk disk = options_.disk();
  if (disk.available >= std::min(disk.reserve + disk.reserve / 8, available_max_ / 4 * 3)) {
    return Status::success();
  }
  return make_error(ErrorCode::kStorageFull,
                    "the sender's disk has only {} left for what is written during the transfer: "
                    "free space there, or write less meanwhile",
                    format_size(disk.available));
}

void StateSnapshots::poll() {
  available_max_ = std::max(available_max_, options_.disk().available);
  if (const Status room = room_to_send(); !room.ok()) close_all(room.error());
  // Another leader may have had the entries.
  if (incoming_ && incoming_->last.index <= state_.position().applied.index) discard();
}

void StateSnapshots::close_all(const Error& error) {
  for (const auto& sent : std::exchange(sent_, {})) {
    if (const auto snapshot = sent.lock()) snapshot->close(error);
  }
}

// --- Receiving ---------------------------------------------------------------------------------

// The disk space that the snapshot takes. The overhead is a lower bound, learned from earlier
// attempts, so that one which ran out of space is not repeated in vain.
std::uint64_t StateSnapshots::disk_bytes_for(const IncomingSnapshot& incoming) const {
  return incoming.size + std::min(incoming.size, overhead_bytes_);
}

Error StateSnapshots::refuse(const IncomingSnapshot& incoming) {
  refused_ = {.last = incoming.last.index, .bytes = disk_bytes_for(incoming)};
  return make_error(ErrorCode::kStorageFull, "this member {}", describe_refusal());
}

std::string StateSnapshots::why_no_room() const {
  const bool is_current = refused_.last > state_.position().applied.index &&
                          refused_.bytes > options_.disk().for_snapshot;
  return is_current ? describe_refusal() : "";
}

bool StateSnapshots::fits_only_alone(Index after) const {
  const Disk disk = options_.disk();
  return refused_.last > after && refused_.bytes > disk.for_snapshot &&
         refused_.bytes <= disk.for_state;
}

std::string StateSnapshots::describe_refusal() const {
  const std::uint64_t room = options_.disk().for_snapshot;
  return fmt::format(
      "has not enough disk space for the leader's state (it needs {} in {}, and can spare {}: free "
      "space there, enlarge the disk, or delete keys and compact{})",
      format_size(refused_.bytes), with_given_paths(options_.directory), format_size(room),
      fits_only_alone({}) ? "; otherwise it tries --rebuild, which discards its old state first"
                          : "");
}

// Starts over with the snapshot of this chunk, if it is the first one.
Status StateSnapshots::begin_receiving(const raft::SnapshotChunk& chunk) {
  // The disk shows the space of the discarded snapshot only later.
  const std::uint64_t freed = incoming_ ? incoming_->received : 0;
  if (incoming_) discard();
  if (chunk.offset != 0) return Status::success();
  const auto incoming = std::make_shared<IncomingSnapshot>();
  incoming->last = chunk.last;
  incoming->size = chunk.size;
  incoming->id = chunk.id;
  const std::uint64_t needed = disk_bytes_for(*incoming);
  if (needed - std::min(needed, freed) > options_.disk().for_snapshot) return refuse(*incoming);
  refused_ = {};
  incoming_ = incoming;
  return Status::success();
}

void StateSnapshots::store(raft::SnapshotChunk chunk,
                           std::function<void(Result<std::uint64_t>)> done) {
  Status status;
  if (!incoming_ || incoming_->last != chunk.last || incoming_->size != chunk.size ||
      incoming_->id != chunk.id) {
    status = begin_receiving(chunk);
  } else if (incoming_->received < incoming_->size && options_.disk().for_snapshot == 0) {
    status = refuse(*incoming_);
    discard();
  }
  if (!incoming_) {
    using Stored = Result<std::uint64_t>;
    return worker_->run(
        [status] { return status.ok() ? Stored(std::uint64_t{0}) : Stored(status.error()); },
        std::move(done));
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
  struct Written {
    std::optional<Error> failure;
    std::uint64_t overhead_bytes;
  };
  worker_->run(
      [this, incoming = incoming_, offset, data = next ? std::move(chunk.data) : Bytes()] {
        if (!incoming->failure && !data.empty()) {
          if (offset == 0)
            incoming->loader = std::make_unique<SnapshotLoader>(options_.open, in_ / "database");
          const Status written = incoming->loader->add(data.view());
          if (!written.ok()) incoming->failure = written.error();
        }
        return Written{incoming->failure,
                       incoming->loader ? incoming->loader->overhead_bytes() : 0};
      },
      [this, incoming = incoming_, end = offset + bytes, bytes,
       done = std::move(done)](const Written& written) {
        incoming->unwritten -= bytes;
        if (incoming != incoming_) return done(dropped());
        overhead_bytes_ = std::max(overhead_bytes_, written.overhead_bytes);
        // finish() reports corruption, because only its answer makes the leader start over.
        if (!written.failure || written.failure->code == ErrorCode::kCorrupt) return done(end);
        discard();
        if (written.failure->code != ErrorCode::kStorageFull) return done(*written.failure);
        ++failed_writes_;
        done(refuse(*incoming));
      });
}

void StateSnapshots::finish(raft::LogId last, std::function<void(Result<Received>)> done) {
  struct Built {
    std::shared_ptr<Database> database;
    Result<Received> received;
  };
  const bool whole = incoming_ && incoming_->received == incoming_->size && incoming_->size > 0;
  worker_->run(
      [this, incoming = incoming_, whole, last]() -> Built {
        if (!whole) {
          return {nullptr, make_error(ErrorCode::kInvalidArgument, "the snapshot is incomplete")};
        }
        auto database = build(*incoming);
        if (!database.ok()) return {nullptr, database.error()};
        auto received = verify(**database, last);
        return {std::move(*database), std::move(received)};
      },
      [this, incoming = incoming_, done = std::move(done)](Built built) {
        if (incoming != incoming_) return done(dropped());
        staged_ = std::move(built.database);
        if (!built.received.ok()) {
          if (built.received.error().code == ErrorCode::kStorageFull) ++failed_writes_;
          discard();
        }
        done(std::move(built.received));
      });
}

// On the worker.
Result<std::unique_ptr<Database>> StateSnapshots::build(IncomingSnapshot& incoming) const {
  if (incoming.failure) return *incoming.failure;
  // A late probe may make the node call finish() again.
  incoming.failure = make_error(ErrorCode::kInvalidArgument, "the snapshot was already finished");
  return std::exchange(incoming.loader, nullptr)->finish();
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
    overhead_bytes_ = 0;
    state_.reload();
    done();
  });
}

void StateSnapshots::discard() {
  worker_->run([this, incoming = std::exchange(incoming_, nullptr),
                staged = std::exchange(staged_, nullptr)]() mutable {
    staged.reset();
    if (incoming != nullptr) incoming->loader.reset();
    std::error_code ignored;
    std::filesystem::remove_all(in_, ignored);
  });
}

}  // namespace coord::service
