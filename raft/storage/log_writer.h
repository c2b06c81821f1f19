// Writes the log without blocking the event loop: takes requests and posts completions.
//
// Group commit: all batches submitted during one write are written and synced together in the next.
//
// A writer thread does the blocking work. While it is idle, the loop submits small writes itself if
// the file system supports asynchronous I/O, because two thread switches take about half as long as
// such a write.
#pragma once

#include <functional>
#include <memory>

#include "raft/base/duration_histogram.h"
#include "raft/storage/log.h"

namespace coord::raft {

class LogWriter {
 public:
  // Completions run on the loop thread. Those of the writer thread arrive through `post`, which
  // must be callable from any thread and must run its arguments on the loop thread, in order, until
  // the LogWriter is destroyed. Those of asynchronous writes come from BackgroundWrite::report().
  using Post = std::function<void(std::function<void()>)>;

  struct Handlers {
    // All batches up to that ticket are durable.
    std::function<void(Ticket)> persisted;
    // The disk failed; the process must stop. Nothing more will be persisted.
    std::function<void(Error)> failed;
  };

  // An executor that replaces the writer thread in simulations. Runs its arguments later, in order.
  using Run = std::function<void(std::function<void()>)>;

  // Starts a writer thread if `run` is null.
  LogWriter(std::unique_ptr<Log> log, Post post, Handlers handlers, Run run = {});
  // Finishes the write in flight, drops queued requests, and joins the thread.
  ~LogWriter();
  LogWriter(const LogWriter&) = delete;
  LogWriter& operator=(const LogWriter&) = delete;

  // Loop thread. Order is kept.
  void submit(Durable batch);
  // Loop thread. The result arrives through `post`, in order with earlier writes.
  void read(Index from, Index through, std::size_t bytes_max,
            std::function<void(Result<Log::Slice>)> done);
  // Loop thread; `done` gets the first index still kept.
  void cut(Index through, std::function<void(Index first)> done);
  // Loop thread. Damage goes to Handlers::failed.
  void scrub(std::size_t bytes);

  struct Stats {
    std::uint64_t disk_bytes = 0;  // size of the log on disk
    std::uint64_t room_bytes = 0;  // unused part of disk_bytes
    std::uint64_t batches = 0;     // made durable so far
  };
  Stats stats() const;  // any thread
  // How long each group of batches took to write and sync, in real time. Loop thread.
  const DurationHistogram& sync_durations() const;

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace coord::raft
