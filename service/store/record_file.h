// A file of table records: the journal of a checkpoint, or a whole state as a snapshot or backup.
//
//   header   magic "coordrec", version u32, kind u32, position: term u64, index u64,
//            base: term u64, index u64, checksum u64 of the preceding bytes
//   block    bytes u32, number u32, checksum u64 of its number and records, records
//   record   operation u8, table u8, key bytes u32, value bytes u32, key, value
//   end      an empty block, whose number is the count of the blocks before it
//
// Numbers are little-endian. A block's checksum is verified before any of its records is used.
#pragma once

#include <cstdint>
#include <filesystem>
#include <functional>
#include <memory>
#include <span>
#include <string>
#include <string_view>

#include "raft/base/result.h"
#include "raft/core/types.h"
#include "raft/storage/file_system.h"
#include "service/state/tables.h"

namespace coord::service {

struct RecordFileHeader {
  enum class Kind : std::uint32_t { kJournal = 1, kSnapshot = 2 };

  Kind kind = Kind::kJournal;
  raft::LogId position;  // the last entry that the records contain
  raft::LogId base;      // journals: the state that the records apply to

  friend bool operator==(const RecordFileHeader&, const RecordFileHeader&) = default;
};

// The parts of the format, for those that produce or consume a file block by block.
struct RecordFormat {
  static constexpr std::string_view kMagic = "coordrec";
  static constexpr std::size_t kHeaderBytes = 8 + 2 * 4 + 5 * 8;
  static constexpr std::size_t kBlockHeaderBytes = 4 + 4 + 8;
  static constexpr std::size_t kRecordHeaderBytes = 1 + 1 + 4 + 4;

  static std::string header(const RecordFileHeader& header);
  static std::string block_header(std::uint32_t number, std::string_view records);
  static void append_put(std::string& records, Table table, std::string_view key,
                         std::string_view value);
  // Whether `bytes` starts with a whole block, or with enough of one to show that it is damaged.
  static bool starts_with_block(std::string_view bytes);
};

// The ends of a stream. A source fills the buffer unless the stream ends, and returns the count.
using ByteSink = std::function<Status(std::string_view bytes)>;
using ByteSource = std::function<Result<std::size_t>(std::span<char> buffer)>;

class RecordFileWriter {
 public:
  // Replaces a file of that name.
  static Result<RecordFileWriter> create(raft::FileSystem& files, const std::filesystem::path& path,
                                         const RecordFileHeader& header);
  // Writes to a stream, which the caller syncs.
  static Result<RecordFileWriter> create(ByteSink sink, const RecordFileHeader& header);

  [[nodiscard]] Status put(Table table, std::string_view key, std::string_view value);
  [[nodiscard]] Status erase(Table table, std::string_view key);
  [[nodiscard]] Status set_front(Table queue, std::string_view key);
  // Completes and syncs the file, but not its directory. Returns the file's size.
  [[nodiscard]] Result<std::uint64_t> finish();

 private:
  RecordFileWriter() = default;
  Status add(std::uint8_t operation, Table table, std::string_view key, std::string_view value);
  Status write_block();
  Status write(std::string_view bytes);

  ByteSink sink_;  // null: `file_` is written
  std::unique_ptr<raft::File> file_;
  std::string block_;
  std::uint32_t blocks_ = 0;
  std::uint64_t size_ = 0;
  std::uint64_t synced_ = 0;
};

class RecordFileReader {
 public:
  struct Visitor {
    std::function<void(Table table, std::string_view key, std::string_view value)> put;
    std::function<void(Table table, std::string_view key)> erase;
    std::function<void(Table queue, std::string_view key)> set_front;
  };

  // Errors: kCorrupt, kUnsupported (written by a newer version), kIo.
  static Result<RecordFileReader> open(raft::FileSystem& files, const std::filesystem::path& path);
  // Reads from a stream, and never past the end of the records. `name` is for errors.
  static Result<RecordFileReader> open(ByteSource source, std::string name);

  const RecordFileHeader& header() const { return header_; }
  // Visits all records in order. Call once. On an error some may already have been visited.
  [[nodiscard]] Status read(const Visitor& visitor);
  // Visits the records of the next block only. Returns true if it was the end block.
  [[nodiscard]] Result<bool> read_block(const Visitor& visitor);
  // After read(): where the records end, which need not be the end of the file.
  std::uint64_t end() const { return offset_; }

 private:
  RecordFileReader(ByteSource source, std::string path)
      : source_(std::move(source)), path_(std::move(path)) {}
  Status read_header();
  Status fill(std::size_t bytes, std::string& out);
  Status visit_block(std::string_view records, const Visitor& visitor) const;
  Error damaged() const;

  ByteSource source_;
  std::string path_;
  RecordFileHeader header_;
  std::uint64_t offset_ = 0;
  std::uint32_t blocks_ = 0;
  std::string block_;
};

}  // namespace coord::service
