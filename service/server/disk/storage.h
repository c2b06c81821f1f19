// Opens a member's log and state on the real file system, and converts older state formats.
#pragma once

#include <asio/posix/stream_descriptor.hpp>
#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include "raft/storage/background_write.h"
#include "raft/storage/file_system.h"
#include "raft/storage/posix_file_system.h"
#include "schema/rpc/loop.h"

namespace coord::service {

// The log's file system. Delivers completions of its asynchronous writes to the event loop. Loop
// thread, except for file_system(). Must outlive the log.
class LogFiles {
 public:
  explicit LogFiles(rpc::Loop& loop);
  ~LogFiles();
  LogFiles(const LogFiles&) = delete;
  LogFiles& operator=(const LogFiles&) = delete;

  raft::FileSystem& file_system() { return file_system_; }

  // See LogOptions::wait_for_space.
  bool wait_for_space();
  std::uint64_t waits() const { return waits_; }
  // Until this call wait_for_space() gives up, because nothing would release the ballast.
  void start_waiting() { may_wait_ = true; }
  // Makes wait_for_space() give up, because the process is exiting.
  void stop_waiting() { may_wait_ = false; }

 private:
  void listen();

  const std::unique_ptr<raft::BackgroundWrite>
      background_;  // null if asynchronous I/O is unavailable
  std::optional<asio::posix::stream_descriptor> finished_;
  raft::PosixFileSystem file_system_;
  std::atomic<bool> may_wait_ = false;
  std::atomic<std::uint64_t> waits_ = 0;
};

}  // namespace coord::service
