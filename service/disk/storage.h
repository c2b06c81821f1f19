// Opens a member's log and state on the real file system, and converts older state formats.
#pragma once

#include <asio/posix/stream_descriptor.hpp>
#include <atomic>
#include <cstdint>
#include <filesystem>
#include <functional>
#include <memory>
#include <optional>
#include "raft/node/durable_log.h"
#include "raft/storage/background_write.h"
#include "raft/storage/file_system.h"
#include "raft/storage/posix_file_system.h"
#include "schema/rpc/loop.h"
#include "service/disk/disk_space.h"
#include "service/store/store.h"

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

struct MemberStorage {
  // These are anchored (anchor.h).
  std::filesystem::path data_directory;
  std::filesystem::path log_directory;
  std::filesystem::path state_directory;

  OpenDatabase open_state;          // for the database that is built from a received snapshot
  std::unique_ptr<LogFiles> files;  // null if the caller owns the log's file system
  std::unique_ptr<raft::FileSystem> state_files;
  std::unique_ptr<raft::Log> log;
  std::unique_ptr<Store> store;
  raft::Restored restored;  // the caller adds the configuration
  DiskBudget shares;
};

// Opens the log and the store in the directories of `parts`, and checks that they are consistent.
// `die` gets the store's later failures, on any thread, and must not return.
[[nodiscard]] Status open_storage(rpc::Loop& loop, ClusterId cluster, MemberId self,
                                  std::function<void(const Error&)> die, MemberStorage& parts);

}  // namespace coord::service
