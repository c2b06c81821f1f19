// The files of an archive. Reader and writer share this header. Numbers are little-endian.
//
//   CLUSTER-INDEX.backup         an ordinary backup, as of that entry
//   CLUSTER-FIRST-LAST.entries   those committed entries; never changes
//   current.entries              the same while it grows; it gets its name with its last block
//   current.end                  a header and a mark: how far the files go. It is overwritten in
//                                place, after they are synced, and its writer holds a lock on it
//   closed                       a text that says why no writer may continue
//
//   header  magic "coordarc", version u32, cluster u64, the entry before the first: term u64,
//           index u64, `continues` u64, checksum u64. Later versions keep its size and checksum
//   block   bytes u32, checksum u64 of those bytes, seeded with the checksum before it,
//           is last u8, mark, entries
//   mark    term u64, index u64, revision u64, time u64, digest u64, digest format u16
//   entry   term u64, type u8, bytes u32, payload
//
// `current.end` has one block, without entries.
#pragma once

#include <cstdint>
#include <filesystem>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "raft/base/result.h"
#include "raft/core/types.h"
#include "raft/storage/files.h"

namespace coord::service::archive {

inline constexpr std::uint32_t kFormatVersion = 1;
inline constexpr const char* kCurrentName = "current.entries";
inline constexpr const char* kEndName = "current.end";
inline constexpr const char* kClosedName = "closed";

// The state after one entry.
struct Mark {
  raft::LogId entry = {};
  Revision revision = {};
  std::uint64_t time_ms = 0;  // it has every write that was acknowledged by then; since 1970
  std::uint64_t digest = 0;
  std::uint16_t digest_format = 0;  // zero: no digest

  friend bool operator==(const Mark&, const Mark&) = default;
};

struct FileHeader {
  ClusterId cluster = {};
  raft::LogId previous = {};
  // Where the archive's entries ended before this file. It is below `previous` after a gap, which
  // is how a gap differs from a missing file.
  Index continues = {};
};

struct Block {
  std::vector<raft::Entry> entries = {};
  Mark mark = {};  // the newest known; not after the last entry
  bool is_last = false;
};

// Where the intact part of a file ends.
struct FileEnd {
  std::uint64_t bytes = 0;
  std::uint64_t checksum = 0;
  raft::LogId entry = {};
};

// These return the bytes to append, and move `end` behind them.
std::string encode(const FileHeader& header, FileEnd& end);
std::string encode(const Block& block, FileEnd& end);

std::string backup_name(ClusterId cluster, Index index);
std::string entries_name(ClusterId cluster, Index first, Index last);

struct FileName {
  ClusterId cluster = {};
  Index first = {};  // zero for a backup
  Index last = {};
};
// Nothing unless one of the two functions above could have made the name.
std::optional<FileName> parse_name(const std::string& name);

// Reads a file block by block. Copies share the open file, and have their own position.
class BlockReader {
 public:
  // Errors: kCorrupt, kUnsupported (a newer format), kIo.
  static Result<BlockReader> open(const std::filesystem::path& path);

  const FileHeader& header() const { return header_; }
  // Up to the newest block that was not a last one, so that a writer can continue there.
  const FileEnd& end() const { return end_; }
  // A block with `is_last` is the end of the file. Errors: kCorrupt, also at any other end; kIo.
  Result<Block> next();

 private:
  BlockReader() = default;
  Result<std::string> read(std::uint64_t offset, std::size_t bytes) const;
  Error damaged() const;

  std::filesystem::path path_;
  std::shared_ptr<FileDescriptor> file_;
  FileHeader header_;
  FileEnd end_;
};

}  // namespace coord::service::archive
