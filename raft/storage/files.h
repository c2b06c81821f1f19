// File helpers for the log, the store, the data directory and coordctl.
// They block on the disk, so do not call them on a running event loop.
#pragma once

#include <cerrno>
#include <cstddef>
#include <filesystem>
#include <functional>
#include <span>
#include <string_view>
#include <utility>

#include "raft/base/result.h"

namespace coord {

// Converts an errno to kStorageFull or kIo.
Error file_error(const char* what, const std::filesystem::path& path, int number = errno);

// Creates or overwrites a file, and syncs it, but not its directory.
[[nodiscard]] Status write_and_sync(const std::filesystem::path& path, std::string_view bytes);

// An atomic rename that is durable when it returns. `from` must already be synced.
[[nodiscard]] Status rename_durably(const std::filesystem::path& from,
                                    const std::filesystem::path& to);
[[nodiscard]] Status sync_directory(const std::filesystem::path& path);
// Durably, unless it exists. Does not create the parents.
[[nodiscard]] Status make_private_directory(const std::filesystem::path& path);

// For any descriptor, at its position: also a pipe, and one that another process made non-blocking.
// `name` is for the error. The read returns fewer bytes than the buffer holds only at the end.
Result<std::size_t> read_fully(int file, std::span<char> buffer, const std::filesystem::path& name);
[[nodiscard]] Status write_fully(int file, std::string_view bytes,
                                 const std::filesystem::path& name);

inline constexpr std::size_t kPrefetchBytes = std::size_t{1} << 20;  // per call of `keep_going`
// Reads the file sequentially to load it into the page cache: the database's own random page reads
// are about a hundred times slower. Stops when `keep_going` returns false. Ignores read errors,
// which the actual reader will get too.
void prefetch_file(const std::filesystem::path& path, const std::function<bool()>& keep_going);

class FileDescriptor {
 public:
  FileDescriptor() = default;
  explicit FileDescriptor(int fd) : fd_(fd) {}
  FileDescriptor(FileDescriptor&& other) noexcept : fd_(std::exchange(other.fd_, -1)) {}
  FileDescriptor& operator=(FileDescriptor&& other) noexcept {
    std::swap(fd_, other.fd_);
    return *this;
  }
  ~FileDescriptor();

  int get() const { return fd_; }
  bool valid() const { return fd_ >= 0; }

 private:
  int fd_ = -1;
};

}  // namespace coord
