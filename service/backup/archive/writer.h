// Appends entries to an archive. It holds the folder's lock, so there is one at a time.
//
// Entries are durable when append() returns. After a crash, the next writer cuts off what was torn
// and continues. One thread; blocks on the disk.
#pragma once

#include <chrono>
#include <filesystem>
#include <optional>
#include <string>
#include <vector>

#include "service/backup/archive/contents.h"

namespace coord::service::archive {

class Writer final {
 public:
  // A file is finished at this size, or after this time even if it has no changes.
  static constexpr std::uint64_t kFileBytes = std::uint64_t{64} << 20;
  static constexpr std::chrono::hours kIdleFileAge{1};

  // Creates the directory, but not its parents. A file is finished `finish_after` its first change.
  // Errors: kInUse (another writer), kWrongCluster, kStorageFull, and those of list_contents().
  static Result<Writer> open(const std::filesystem::path& directory, milliseconds finish_after);

  ClusterId cluster() const { return cluster_; }  // both zero until the archive has begun
  raft::LogId last() const { return end_.entry; }

  // After kStorageFull these may be called again. After another error, open the archive again.
  //
  // `mark`, if any, is that of the last entry, which may be an earlier one if there are none.
  Status append(std::vector<raft::Entry> entries, const std::optional<Mark>& mark);
  // Begins the archive after that entry, or continues there after a gap.
  Status skip_to(ClusterId cluster, raft::LogId entry);
  // Finishes the current file, if there is one.
  Status finish();
  // Makes every later open() fail with kWrongCluster. For a cluster whose log has another history:
  // once it has cut that log, it would look like the same cluster after a gap.
  Status close_for_good(const std::string& why) const;

 private:
  using Time = std::chrono::steady_clock::time_point;

  Writer() = default;
  Status resume(const Contents& archive);
  Status write(const Block& block);
  Status write_end();
  Status check_in_place() const;

  std::filesystem::path directory_;
  milliseconds finish_after_{0};
  FileDescriptor end_file_;  // locked
  FileDescriptor file_;      // current.entries, unless it does not exist
  ClusterId cluster_;
  Index first_;      // of the current file
  Index continues_;  // for the next file's header
  FileEnd end_;      // of the current file; without one, `bytes` is zero
  Mark mark_;
  Index promised_;  // by current.end, which must not go back while lost entries are fetched again
  Time finish_at_ = Time::max();
};

}  // namespace coord::service::archive
