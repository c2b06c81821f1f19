// Preallocated files for the next segment, so that starting a segment does not stall the log.
//
// For small writes they are filled with zeroes: each synced write into unwritten space converts
// extents in the file system's journal, which costs about 50% more than overwriting. Segments that
// were cut are recycled as they are; seeded checksums keep their old records from passing as valid.
//
// Failing to create a spare is not an error: the log allocates a file when it needs one, and
// reports a full disk then.
#pragma once

#include <atomic>
#include <filesystem>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "raft/base/result.h"
#include "raft/storage/file_system.h"

namespace coord::raft {

class SpareSegments {
 public:
  struct Options {
    std::filesystem::path directory;
    std::uint64_t file_bytes = 0;
    // Create spares on a separate thread. If false (simulations), within prepare().
    bool in_background = true;
  };

  SpareSegments(FileSystem& file_system, Options options);
  // Abandons a spare that is being created.
  ~SpareSegments();
  SpareSegments(const SpareSegments&) = delete;
  SpareSegments& operator=(const SpareSegments&) = delete;

  // Adopts the spares among the directory's files, and removes incomplete files.
  [[nodiscard]] Status adopt(const std::vector<std::string>& names);

  // Starts creating a spare, unless one is ready or in progress. After a failure, does nothing
  // until the next take().
  enum class Contents { kZeroes, kUnwritten };
  void prepare(Contents contents = Contents::kZeroes);
  // Gives a spare to the caller; nullopt if none is ready.
  std::optional<std::filesystem::path> take();

  // Recycles an obsolete segment as a spare, or removes it. The caller syncs the directory.
  [[nodiscard]] Status retire(const std::filesystem::path& segment, std::uint64_t file_bytes);

  std::uint64_t disk_bytes() const;
  std::uint64_t ready_bytes() const;

 private:
  static constexpr std::size_t kSparesMax = 2;

  void make(Contents contents);
  Status fill(File& file, Contents contents);
  std::filesystem::path fresh_path();

  FileSystem& file_system_;
  const Options options_;
  std::thread maker_;
  std::atomic<bool> stop_ = false;

  mutable std::mutex mutex_;
  bool making_ = false;                       // guarded by mutex_
  bool given_up_ = false;                     // guarded by mutex_
  std::vector<std::filesystem::path> ready_;  // guarded by mutex_
  std::uint64_t next_number_ = 0;             // guarded by mutex_
};

}  // namespace coord::raft
