#include "service/store/record_file.h"

#include <span>
#include <utility>

#include "raft/base/hash.h"
#include "service/state/encoding.h"

namespace coord::service {

namespace {

constexpr std::uint32_t kVersion = 1;
// Exceeded only by a block with one larger record.
constexpr std::size_t kBlockBytes = std::size_t{256} << 10;
// Several times the largest log entry, which bounds the size of a record.
constexpr std::size_t kBlockBytesMax = std::size_t{256} << 20;
// Syncing this often keeps each sync to a few milliseconds, so the log's syncs can interleave.
constexpr std::uint64_t kSyncBytes = std::uint64_t{1} << 20;

enum Operation : std::uint8_t { kPut = 0, kErase = 1, kSetFront = 2 };

void append_record(std::string& records, std::uint8_t operation, Table table, std::string_view key,
                   std::string_view value) {
  Encoder(records).u8(operation).u8(static_cast<std::uint8_t>(table)).bytes(key).bytes(value);
}

}  // namespace

std::string RecordFormat::header(const RecordFileHeader& header) {
  std::string bytes(kMagic);
  Encoder out(bytes);
  out.u32(kVersion).u32(static_cast<std::uint32_t>(header.kind));
  for (const raft::LogId id : {header.position, header.base}) {
    out.u64(id.term.value()).u64(id.index.value());
  }
  out.u64(hash64(bytes));
  return bytes;
}

std::string RecordFormat::block_header(std::uint32_t number, std::string_view records) {
  std::string bytes;
  Encoder(bytes)
      .u32(static_cast<std::uint32_t>(records.size()))
      .u32(number)
      .u64(hash64(records, number));
  return bytes;
}

void RecordFormat::append_put(std::string& records, Table table, std::string_view key,
                              std::string_view value) {
  append_record(records, kPut, table, key, value);
}

bool RecordFormat::starts_with_block(std::string_view bytes) {
  if (bytes.size() < kBlockHeaderBytes) return false;
  const std::size_t size = Decoder(bytes).u32();
  return size > kBlockBytesMax || bytes.size() >= kBlockHeaderBytes + size;
}

Result<RecordFileWriter> RecordFileWriter::create(raft::FileSystem& files,
                                                  const std::filesystem::path& path,
                                                  const RecordFileHeader& header) {
  const auto names = files.list(path.parent_path());
  if (!names.ok()) return names.error();
  for (const std::string& name : *names) {
    if (name != path.filename()) continue;
    if (Status removed = files.remove(path); !removed.ok()) return removed.error();
  }
  auto file = files.open(path, raft::FileSystem::Mode::kCreateNew);
  if (!file.ok()) return file.error();
  RecordFileWriter writer;
  writer.file_ = std::move(*file);
  if (Status status = writer.write(RecordFormat::header(header)); !status.ok())
    return status.error();
  return writer;
}

Result<RecordFileWriter> RecordFileWriter::create(ByteSink sink, const RecordFileHeader& header) {
  RecordFileWriter writer;
  writer.sink_ = std::move(sink);
  if (Status status = writer.write(RecordFormat::header(header)); !status.ok())
    return status.error();
  return writer;
}

Status RecordFileWriter::put(Table table, std::string_view key, std::string_view value) {
  return add(kPut, table, key, value);
}
Status RecordFileWriter::erase(Table table, std::string_view key) {
  return add(kErase, table, key, {});
}
Status RecordFileWriter::set_front(Table queue, std::string_view key) {
  return add(kSetFront, queue, key, {});
}

Status RecordFileWriter::add(std::uint8_t operation, Table table, std::string_view key,
                             std::string_view value) {
  if (!block_.empty() && block_.size() + key.size() + value.size() > kBlockBytes) {
    if (Status status = write_block(); !status.ok()) return status;
  }
  append_record(block_, operation, table, key, value);
  return Status::success();
}

Status RecordFileWriter::write_block() {
  const std::string header = RecordFormat::block_header(blocks_++, block_);
  if (Status status = write(header); !status.ok()) return status;
  if (Status status = write(block_); !status.ok()) return status;
  block_.clear();
  return Status::success();
}

Status RecordFileWriter::write(std::string_view bytes) {
  if (bytes.empty()) return Status::success();
  if (sink_) {
    size_ += bytes.size();
    return sink_(bytes);
  }
  Status status = file_->write_at(size_, std::as_bytes(std::span(bytes.data(), bytes.size())));
  if (!status.ok()) return status;
  size_ += bytes.size();
  if (size_ - synced_ >= kSyncBytes) {
    if (status = file_->sync(); !status.ok()) return status;
    synced_ = size_;
  }
  return Status::success();
}

Result<std::uint64_t> RecordFileWriter::finish() {
  if (!block_.empty()) {
    if (Status status = write_block(); !status.ok()) return status.error();
  }
  if (Status status = write_block(); !status.ok()) return status.error();
  if (sink_) return size_;
  if (Status status = file_->sync(); !status.ok()) return status.error();
  return size_;
}

Result<RecordFileReader> RecordFileReader::open(raft::FileSystem& files,
                                                const std::filesystem::path& path) {
  auto file = files.open(path, raft::FileSystem::Mode::kReadExisting);
  if (!file.ok()) return file.error();
  return open(
      [file = std::shared_ptr(std::move(*file)),
       offset = std::uint64_t{0}](std::span<char> buffer) mutable {
        const std::uint64_t from = std::exchange(offset, offset + buffer.size());
        return file->read_at(from, std::as_writable_bytes(buffer));
      },
      path.string());
}

Result<RecordFileReader> RecordFileReader::open(ByteSource source, std::string name) {
  RecordFileReader reader(std::move(source), std::move(name));
  if (Status status = reader.read_header(); !status.ok()) return status.error();
  return reader;
}

Error RecordFileReader::damaged() const {
  return make_error(ErrorCode::kCorrupt, "{} is damaged near byte {}", path_, offset_);
}

// Reads exactly the next `bytes` bytes.
Status RecordFileReader::fill(std::size_t bytes, std::string& out) {
  out.resize(bytes);
  const auto got = source_(out);
  if (!got.ok()) return got.error();
  if (*got != bytes) {
    return make_error(ErrorCode::kCorrupt, "{} is cut short or damaged: it ends after {} bytes",
                      path_, offset_ + *got);
  }
  offset_ += bytes;
  return Status::success();
}

Status RecordFileReader::read_header() {
  std::string bytes;
  if (Status status = fill(RecordFormat::kHeaderBytes, bytes); !status.ok()) return status;
  if (!std::string_view(bytes).starts_with(RecordFormat::kMagic)) {
    return make_error(ErrorCode::kCorrupt, "{} is neither a snapshot nor a journal", path_);
  }
  Decoder in(std::string_view(bytes).substr(RecordFormat::kMagic.size()));
  const std::uint32_t version = in.u32();
  if (version > kVersion) {
    return make_error(ErrorCode::kUnsupported,
                      "{} has format {}, and this version of coordd knows {}", path_, version,
                      kVersion);
  }
  header_.kind = static_cast<RecordFileHeader::Kind>(in.u32());
  for (raft::LogId* id : {&header_.position, &header_.base}) {
    id->term = Term(in.u64());
    id->index = Index(in.u64());
  }
  const std::string_view checked(bytes.data(), bytes.size() - sizeof(std::uint64_t));
  return in.u64() == hash64(checked) ? Status::success() : Status(damaged());
}

Status RecordFileReader::read(const Visitor& visitor) {
  while (true) {
    const Result<bool> ended = read_block(visitor);
    if (!ended.ok()) return ended.error();
    if (*ended) return Status::success();
  }
}

Result<bool> RecordFileReader::read_block(const Visitor& visitor) {
  std::string header;
  if (Status status = fill(RecordFormat::kBlockHeaderBytes, header); !status.ok())
    return status.error();
  Decoder in(header);
  const std::uint32_t size = in.u32();
  const std::uint32_t number = in.u32();
  const std::uint64_t checksum = in.u64();
  if (size > kBlockBytesMax || number != blocks_++) return damaged();
  if (Status status = fill(size, block_); !status.ok()) return status.error();
  if (checksum != hash64(block_, number)) return damaged();
  if (Status status = visit_block(block_, visitor); !status.ok()) return status.error();
  return size == 0;
}

Status RecordFileReader::visit_block(std::string_view records, const Visitor& visitor) const {
  for (Decoder in(records); !in.complete();) {
    const std::uint8_t operation = in.u8();
    const auto table = static_cast<Table>(in.u8());
    const std::string_view key = in.bytes();
    const std::string_view value = in.bytes();
    if (!in.ok() || static_cast<std::size_t>(table) >= kTableCount) return damaged();
    switch (operation) {
      case kPut:
        visitor.put(table, key, value);
        break;
      case kErase:
        visitor.erase(table, key);
        break;
      case kSetFront:
        visitor.set_front(table, key);
        break;
      default:
        return damaged();
    }
  }
  return Status::success();
}

}  // namespace coord::service
