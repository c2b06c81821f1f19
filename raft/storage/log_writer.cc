#include "raft/storage/log_writer.h"

#include <algorithm>
#include <atomic>
#include <chrono>
#include <condition_variable>
#include <iterator>
#include <mutex>
#include <thread>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/check.h"

namespace coord::raft {

namespace {

struct ReadRequest {
  Index from;
  Index through;
  std::size_t bytes_max;
  std::function<void(Result<Log::Slice>)> done;
};

struct CutRequest {
  Index through;
  std::function<void(Index)> done;
};

struct ScrubRequest {
  std::size_t bytes;
};

using Request = std::variant<Durable, ReadRequest, CutRequest, ScrubRequest>;

// Describes batches that are written together. Construct it when the write starts.
struct Group {
  explicit Group(std::span<const Durable> written)
      : last(written.back().ticket), batches(written.size()) {}

  Duration elapsed() const { return std::chrono::steady_clock::now() - started; }

  Ticket last;
  std::size_t batches;
  std::chrono::steady_clock::time_point started = std::chrono::steady_clock::now();
};

}  // namespace

class LogWriter::Impl {
 public:
  Impl(std::unique_ptr<Log> log, Post post, Handlers handlers, Run run)
      : log_(std::move(log)),
        post_(std::move(post)),
        run_(std::move(run)),
        loop_(std::make_shared<LoopSide>(LoopSide{.handlers = std::move(handlers)})),
        disk_bytes_(log_->disk_bytes()),
        room_bytes_(log_->room_bytes()),
        thread_(run_ ? std::thread() : std::thread([this] { this->run(); })) {}

  ~Impl() {
    // Posted completions that have not run yet become no-ops.
    loop_->closed = true;
    {
      const std::lock_guard lock(mutex_);
      stop_ = true;
    }
    wake_.notify_one();
    if (thread_.joinable()) thread_.join();
    // The last chance to write a deleted segment back. The next start reports what this finds.
    if (!failed_) static_cast<void>(log_->scrub(0).ok());
  }

  void submit(Request request) {
    auto* const batch = std::get_if<Durable>(&request);
    if (batch != nullptr && others_.empty()) {
      held_.push_back(std::move(*batch));
    } else {
      others_.push_back(std::move(request));
    }
    if (!writing_) start_queued();
  }

  Stats stats() const {
    return {.disk_bytes = disk_bytes_.load(std::memory_order_relaxed),
            .room_bytes = room_bytes_.load(std::memory_order_relaxed),
            .batches = batches_.load(std::memory_order_relaxed)};
  }

  const DurationHistogram& sync_durations() const { return loop_->sync_durations; }

 private:
  // Touched on the loop's thread only, where the completions run.
  struct LoopSide {
    Handlers handlers;
    // Requests pending on the writer thread. While zero, that thread does not touch the log.
    std::size_t unanswered = 0;
    bool closed = false;
    DurationHistogram sync_durations = {};
  };

  // --- Loop thread ----------------------------------------------------------------------------

  // Starts the queued requests: as an asynchronous write if possible, else on the writer thread.
  void start_queued() {
    if (held_.empty() && others_.empty()) return;
    if (others_.empty() && loop_->unanswered == 0 && !failed_ && begin_write()) return;
    send_to_thread();
  }

  bool begin_write() {
    const Group group(held_);
    writing_ = log_->begin_write(
        held_, [this, group](const Status& written) { end_write(group, written); });
    if (writing_) held_.clear();
    return writing_;
  }

  void end_write(const Group& group, const Status& written) {
    writing_ = false;
    if (!written.ok() && written.error().code == ErrorCode::kStorageFull) {
      // Only the thread may wait for space. The log still has the group's records.
      held_.emplace(held_.begin())->ticket = group.last;
      return send_to_thread();
    }
    loop_->sync_durations.record(group.elapsed());
    written.ok() ? note(group) : void(failed_ = written.error());
    start_queued();
    written.ok() ? loop_->handlers.persisted(group.last) : loop_->handlers.failed(written.error());
  }

  void send_to_thread() {
    loop_->unanswered += held_.size() + others_.size();
    bool wake = false;
    {
      const std::lock_guard lock(mutex_);
      std::move(held_.begin(), held_.end(), std::back_inserter(queue_));
      std::move(others_.begin(), others_.end(), std::back_inserter(queue_));
      // A busy thread checks the queue again by itself.
      wake = waiting_;
    }
    if (wake) wake_.notify_one();
    held_.clear();
    others_.clear();
    if (run_) {
      run_([this, loop = loop_] {
        if (!loop->closed) serve(std::exchange(queue_, {}));
      });
    }
  }

  // --- Writer thread --------------------------------------------------------------------------

  void run() {
    std::vector<Request> requests;
    while (take(requests)) {
      serve(std::move(requests));
      requests.clear();
    }
  }

  void serve(std::vector<Request> requests) {
    std::vector<Durable> group;
    for (Request& request : requests) {
      if (auto* batch = std::get_if<Durable>(&request)) {
        group.push_back(std::move(*batch));
        continue;
      }
      // It comes last, because splitting the group would cost another sync.
      if (std::holds_alternative<ScrubRequest>(request)) continue;
      write(group);
      if (auto* read = std::get_if<ReadRequest>(&request)) serve(std::move(*read));
      if (auto* cut = std::get_if<CutRequest>(&request)) serve(std::move(*cut));
    }
    write(group);
    for (Request& request : requests) {
      if (auto* scrub = std::get_if<ScrubRequest>(&request)) serve(*scrub);
    }
  }

  // Waits for requests; false if the writer is closing.
  bool take(std::vector<Request>& requests) {
    std::unique_lock lock(mutex_);
    waiting_ = true;
    wake_.wait(lock, [this] { return stop_ || !queue_.empty(); });
    waiting_ = false;
    std::swap(requests, queue_);
    return !stop_;
  }

  void write(std::vector<Durable>& batches) {
    if (batches.empty()) return;
    if (!failed_) {
      const Group group(batches);
      const Status written = log_->write(batches);
      if (written.ok()) {
        note(group);
        post(group.batches, [last = group.last, took = group.elapsed()](LoopSide& loop) {
          loop.sync_durations.record(took);
          loop.handlers.persisted(last);
        });
      } else {
        fail(written.error());
      }
    }
    batches.clear();
  }

  void serve(ReadRequest request) {
    Result<Log::Slice> slice = failed_
                                   ? Result<Log::Slice>(*failed_)
                                   : log_->read(request.from, request.through, request.bytes_max);
    if (!failed_ && !slice.ok() && slice.error().code != ErrorCode::kCompacted &&
        slice.error().code != ErrorCode::kInvalidArgument) {
      fail(slice.error());
    }
    post(1, [done = std::move(request.done), slice = std::move(slice)](LoopSide&) mutable {
      done(std::move(slice));
    });
  }

  void serve(CutRequest request) {
    if (failed_) return;
    const auto first = log_->cut(request.through);
    if (!first.ok()) return fail(first.error());
    note_disk_bytes();
    post(1, [done = std::move(request.done), first = *first](LoopSide&) { done(first); });
  }

  void serve(ScrubRequest request) {
    if (failed_) return;
    if (const Status intact = log_->scrub(request.bytes); !intact.ok()) return fail(intact.error());
    post(1, [](LoopSide&) {});
  }

  void fail(const Error& error) {
    failed_ = error;
    post(0, [error](LoopSide& loop) { loop.handlers.failed(error); });
  }

  // Posts a completion that answers `answered` requests.
  template <class Completion>
  void post(std::size_t answered, Completion completion) {
    post_([loop = loop_, answered, completion = std::move(completion)]() mutable {
      if (loop->closed) return;
      loop->unanswered -= answered;
      completion(*loop);
    });
  }

  // --- The thread that currently owns the log -------------------------------------------------

  void note(const Group& group) {
    // Relaxed: there is one writer at a time, and readers only need recent values.
    note_disk_bytes();
    batches_.fetch_add(group.batches, std::memory_order_relaxed);
  }
  void note_disk_bytes() {
    disk_bytes_.store(log_->disk_bytes(), std::memory_order_relaxed);
    room_bytes_.store(log_->room_bytes(), std::memory_order_relaxed);
  }

  // Owned by the writer thread while a request is unanswered, otherwise by the loop thread.
  std::unique_ptr<Log> log_;
  std::optional<Error> failed_;

  // Loop thread: whether an asynchronous write is in flight, and the requests queued since. Once a
  // read or cut is queued, all later requests go to others_, to keep their order.
  bool writing_ = false;
  std::vector<Durable> held_;
  std::vector<Request> others_;

  const Post post_;
  const Run run_;
  const std::shared_ptr<LoopSide> loop_;

  std::mutex mutex_;
  std::condition_variable wake_;
  std::vector<Request> queue_;  // guarded by mutex_
  bool waiting_ = false;        // guarded by mutex_
  bool stop_ = false;           // guarded by mutex_

  std::atomic<std::uint64_t> disk_bytes_;
  std::atomic<std::uint64_t> room_bytes_;
  std::atomic<std::uint64_t> batches_ = 0;

  std::thread thread_;  // last, so that it starts after all other fields are initialized
};

LogWriter::LogWriter(std::unique_ptr<Log> log, Post post, Handlers handlers, Run run)
    : impl_(std::make_unique<Impl>(std::move(log), std::move(post), std::move(handlers),
                                   std::move(run))) {}

LogWriter::~LogWriter() = default;

void LogWriter::submit(Durable batch) {
  impl_->submit(std::move(batch));
}

void LogWriter::read(Index from, Index through, std::size_t bytes_max,
                     std::function<void(Result<Log::Slice>)> done) {
  impl_->submit(ReadRequest{from, through, bytes_max, std::move(done)});
}

void LogWriter::cut(Index through, std::function<void(Index)> done) {
  impl_->submit(CutRequest{through, std::move(done)});
}

void LogWriter::scrub(std::size_t bytes) {
  impl_->submit(ScrubRequest{bytes});
}

LogWriter::Stats LogWriter::stats() const {
  return impl_->stats();
}

const DurationHistogram& LogWriter::sync_durations() const {
  return impl_->sync_durations();
}

}  // namespace coord::raft
