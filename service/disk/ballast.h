// Holds part of the reserve as an allocated file without content, so that no other file can take
// it. Freeing space needs space: a delete reaches the disk only after the pending checkpoint. So
// the file shrinks whenever a write finds no room, and grows again when there is plenty.
//
// It also measures a disk quota, which statvfs may not show: by how far it can grow.
//
// Loop thread; the file is resized on a worker.
#pragma once

#include <atomic>
#include <cstdint>
#include <filesystem>
#include <optional>

#include "raft/storage/files.h"
#include "service/disk/disk_space.h"
#include "service/store/worker.h"

namespace coord::service {

class Ballast final {
 public:
  static constexpr const char* kFile = "ballast";

  explicit Ballast(std::filesystem::path directory);
  // For a member that is not running. Returns true if there was a file.
  static bool remove(const std::filesystem::path& directory);

  struct Demand {
    std::uint64_t failed_writes = 0;  // for lack of space, since the start
    bool snapshot = false;            // is being received
  };
  // Call it after each DiskSpace::poll(). `worker` must stop before this object is destroyed.
  void poll(const DiskSpace& space, Demand demand, Worker& worker, Instant now);

  std::uint64_t bytes() const { return bytes_; }
  // Whether nothing is left to release.
  bool is_spent() const;
  // As DiskUsage::quota.
  std::uint64_t quota() const { return quota_; }

 private:
  std::uint64_t target(const DiskSpace& space, Demand demand) const;
  // On the worker. Returns the size at which a quota stopped the file, if one did.
  std::optional<std::uint64_t> resize(std::uint64_t bytes);

  const std::filesystem::path directory_;
  FileDescriptor file_;  // the worker's; created when it is first needed
  std::atomic<std::uint64_t> bytes_ = 0;

  bool resizing_ = false;
  std::uint64_t failed_writes_ = 0;  // those that were answered by a release
  std::uint64_t quota_ = 0;
  bool suspects_quota_ = false;  // a write has failed since the last measurement
  Instant measured_at_{};
};

}  // namespace coord::service
