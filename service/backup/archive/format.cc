#include "service/backup/archive/format.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>

#include <charconv>
#include <string_view>

#include "raft/base/hash.h"
#include "raft/base/limits.h"
#include "service/state/encoding.h"

namespace coord::service::archive {

namespace {

constexpr std::string_view kMagic = "coordarc";
constexpr std::size_t kHeaderBytes = 8 + 4 + 5 * 8;
constexpr std::size_t kBlockHeaderBytes = 4 + 8;
// A block is one answer of a member.
constexpr std::size_t kBlockBytesMax = 2 * limits::kEntryBytesMax;

raft::LogId decode_id(Decoder& in) {
  return {.term = Term(in.u64()), .index = Index(in.u64())};
}

}  // namespace

std::string encode(const FileHeader& header, FileEnd& end) {
  std::string bytes;
  Encoder out(bytes);
  out.rest(kMagic).u32(kFormatVersion).u64(header.cluster.value());
  out.u64(header.previous.term.value()).u64(header.previous.index.value());
  out.u64(header.continues.value());
  end = {.bytes = kHeaderBytes, .checksum = hash64(bytes), .entry = header.previous};
  out.u64(end.checksum);
  return bytes;
}

std::string encode(const Block& block, FileEnd& end) {
  std::string body;
  Encoder out(body);
  const Mark& mark = block.mark;
  out.u8(block.is_last ? 1 : 0).u64(mark.entry.term.value()).u64(mark.entry.index.value());
  out.u64(mark.revision.value()).u64(mark.time_ms).u64(mark.digest).u16(mark.digest_format);
  for (const raft::Entry& entry : block.entries) {
    CHECK_EQ(entry.id.index, end.entry.index.next());
    out.u64(entry.id.term.value()).u8(static_cast<std::uint8_t>(entry.type));
    out.bytes(entry.payload.view());
    end.entry = entry.id;
  }
  end.checksum = hash64(body, end.checksum);
  end.bytes += kBlockHeaderBytes + body.size();
  std::string bytes;
  Encoder(bytes).u32(static_cast<std::uint32_t>(body.size())).u64(end.checksum).rest(body);
  return bytes;
}

std::string backup_name(ClusterId cluster, Index index) {
  return fmt::format("{:016x}-{:012}.backup", cluster.value(), index);
}

std::string entries_name(ClusterId cluster, Index first, Index last) {
  return fmt::format("{:016x}-{:012}-{:012}.entries", cluster.value(), first, last);
}

std::optional<FileName> parse_name(const std::string& name) {
  const char* at = name.data();
  const char* const end = at + name.size();
  const auto number = [&](int base) {
    std::uint64_t value = 0;
    at = std::from_chars(at, end, value, base).ptr;
    if (at != end) ++at;
    return value;
  };
  const ClusterId cluster(number(16));
  const Index first(number(10));
  const Index last(number(10));
  if (first.is_zero()) return std::nullopt;
  if (name == backup_name(cluster, first)) return FileName{cluster, {}, first};
  if (name == entries_name(cluster, first, last)) return FileName{cluster, first, last};
  return std::nullopt;
}

Result<BlockReader> BlockReader::open(const std::filesystem::path& path) {
  BlockReader reader;
  reader.path_ = path;
  reader.file_ = std::make_shared<FileDescriptor>(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  if (!reader.file_->valid()) return file_error("open", path);
  const auto bytes = reader.read(0, kHeaderBytes);
  if (!bytes.ok()) return bytes.error();
  if (!bytes->starts_with(kMagic)) return reader.damaged();
  Decoder in(std::string_view(*bytes).substr(kMagic.size()));
  const std::uint32_t version = in.u32();
  reader.header_ = {ClusterId(in.u64()), decode_id(in), Index(in.u64())};
  const std::uint64_t checksum = in.u64();
  if (!in.complete() || checksum != hash64(bytes->substr(0, kHeaderBytes - 8))) {
    return reader.damaged();
  }
  if (version != kFormatVersion) {
    return make_error(ErrorCode::kUnsupported,
                      "{} has format {}, and this version of coordctl knows {}", path.string(),
                      version, kFormatVersion);
  }
  reader.end_ = {kHeaderBytes, checksum, reader.header_.previous};
  return reader;
}

Result<Block> BlockReader::next() {
  const auto front = read(end_.bytes, kBlockHeaderBytes);
  if (!front.ok()) return front.error();
  Decoder sizes(*front);
  const std::size_t size = sizes.u32();
  FileEnd end{end_.bytes + kBlockHeaderBytes + size, sizes.u64(), end_.entry};
  if (!sizes.ok() || size > kBlockBytesMax) return damaged();
  // One more byte, which must not follow the last block.
  const auto bytes = read(end_.bytes + kBlockHeaderBytes, size + 1);
  if (!bytes.ok()) return bytes.error();
  const std::string_view body = std::string_view(*bytes).substr(0, size);
  if (body.size() < size || hash64(body, end_.checksum) != end.checksum) return damaged();

  Decoder in(body);
  Block block{.is_last = in.u8() != 0};
  block.mark = {decode_id(in), Revision(in.u64()), in.u64(), in.u64(), in.u16()};
  while (in.ok() && !in.complete() && end.entry.index != Index::max()) {
    end.entry = {Term(in.u64()), end.entry.index.next()};
    block.entries.push_back(
        {end.entry, static_cast<raft::EntryType>(in.u8()), Bytes::copy_of(in.bytes())});
  }
  if (!in.complete() || (block.is_last && bytes->size() > size)) return damaged();
  if (!block.is_last) end_ = end;
  return block;
}

Result<std::string> BlockReader::read(std::uint64_t offset, std::size_t bytes) const {
  std::string buffer(bytes, '\0');
  if (::lseek(file_->get(), static_cast<off_t>(offset), SEEK_SET) < 0) {
    return file_error("read", path_);
  }
  const auto size = read_fully(file_->get(), buffer, path_);
  if (!size.ok()) return size.error();
  buffer.resize(*size);
  return buffer;
}

Error BlockReader::damaged() const {
  return make_error(ErrorCode::kCorrupt, "{} is damaged or cut short after byte {}", path_.string(),
                    end_.bytes);
}

}  // namespace coord::service::archive
