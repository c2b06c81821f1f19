// The log's interface to the file system, so that a test double can fail, tear writes, and lose
// unsynced data. PosixFileSystem is the real implementation.
#pragma once

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <functional>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "raft/base/result.h"

namespace coord::raft {

// The log is written in whole blocks, from memory that is aligned for direct I/O.
inline constexpr std::size_t kBlockBytes = 4096;

struct alignas(kBlockBytes) Block {
  std::array<std::byte, kBlockBytes> bytes;
};

// An open file. One thread at a time, except that read_at() may run beside any call.
class File {
 public:
  virtual ~File() = default;
  // Writes all bytes at `offset`, extending the file if necessary.
  [[nodiscard]] virtual Status write_at(std::uint64_t offset, std::span<const std::byte> bytes) = 0;
  // Reads until the buffer is full or the file ends; returns the number of bytes read.
  [[nodiscard]] virtual Result<std::size_t> read_at(std::uint64_t offset,
                                                    std::span<std::byte> buffer) = 0;
  // Makes the data, and the metadata needed to read it, durable.
  [[nodiscard]] virtual Status sync() = 0;
  // Reserves space, zero-filled, and makes it the file's size.
  [[nodiscard]] virtual Status allocate(std::uint64_t size) = 0;
  [[nodiscard]] virtual Status truncate(std::uint64_t size) = 0;
  [[nodiscard]] virtual Result<std::uint64_t> size() = 0;
  // For check_file_in_use(); negative if the file is simulated.
  virtual int descriptor() const { return -1; }
};

// A file that is written in whole blocks, bypassing the page cache if the file system allows it.
// Offsets are multiples of kBlockBytes. One thread at a time.
class BlockFile {
 public:
  // Waits for an asynchronous write in flight, without calling its `done`.
  virtual ~BlockFile() = default;
  // The blocks, and the metadata needed to read them, are durable when this returns.
  [[nodiscard]] virtual Status write(std::uint64_t offset, std::span<const Block> blocks) = 0;

  // Whether begin_write() would return without blocking on the disk.
  virtual bool can_begin_write() const = 0;
  // Asynchronous write(). `done` runs later, on the thread that polls the file system's background
  // writes. Until then the caller must not change the blocks or use the file.
  virtual void begin_write(std::uint64_t offset, std::span<const Block> blocks,
                           std::function<void(Status)> done) = 0;
};

class FileSystem {
 public:
  // kReadExisting needs no write permission, and the file must not be written to.
  enum class Mode { kOpenExisting, kReadExisting, kCreateNew };

  virtual ~FileSystem() = default;
  [[nodiscard]] virtual Result<std::unique_ptr<File>> open(const std::filesystem::path& path,
                                                           Mode mode) = 0;
  // Opens an existing file. Its writes are visible through other descriptors.
  [[nodiscard]] virtual Result<std::unique_ptr<BlockFile>> open_blocks(
      const std::filesystem::path& path) = 0;
  // Names, not paths, sorted; without "." and "..".
  [[nodiscard]] virtual Result<std::vector<std::string>> list(
      const std::filesystem::path& directory) = 0;
  [[nodiscard]] virtual Status create_directories(const std::filesystem::path& directory) = 0;
  [[nodiscard]] virtual Status rename(const std::filesystem::path& from,
                                      const std::filesystem::path& to) = 0;
  [[nodiscard]] virtual Status remove(const std::filesystem::path& path) = 0;
  // Makes creations, renames and removals in it durable.
  [[nodiscard]] virtual Status sync_directory(const std::filesystem::path& directory) = 0;
};

// As FileSystem::list(), but a directory that its parent does not have is empty.
inline Result<std::vector<std::string>> list_if_exists(FileSystem& files,
                                                       const std::filesystem::path& directory) {
  auto names = files.list(directory);
  if (names.ok()) return names;
  const auto beside = files.list(directory.parent_path());
  if (!beside.ok() || std::ranges::contains(*beside, directory.filename().string())) return names;
  return std::vector<std::string>();
}

}  // namespace coord::raft
