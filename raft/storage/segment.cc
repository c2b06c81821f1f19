#include "raft/storage/segment.h"

#include <algorithm>
#include <cstring>

#include "raft/base/check.h"

namespace coord::raft {

Error corrupt_log(const std::filesystem::path& path, std::uint64_t offset, std::string_view what) {
  return make_error(ErrorCode::kCorrupt, "{}: offset {}: {}; this member's log cannot be trusted",
                    path.string(), offset, what);
}

Segment::Segment(std::filesystem::path path, std::unique_ptr<File> file,
                 const SegmentHeader& header, std::uint64_t file_bytes)
    : path_(std::move(path)),
      file_(std::move(file)),
      header_(header),
      file_bytes_(file_bytes),
      last_checksum_(header.seed),
      previous_(header.previous) {}

void Segment::note_entry(Index index, std::uint64_t position) {
  if (mark_next_ || position - marks_.back().position >= kMarkDistance) {
    marks_.push_back({index, position});
    mark_next_ = false;
  }
}

void Segment::note_truncation(LogId last) {
  if (previous_.index > last.index) previous_ = last;
  while (!marks_.empty() && marks_.back().index > last.index) marks_.pop_back();
  mark_next_ = true;
}

void Segment::note_reset(LogId last) {
  previous_ = last;
  marks_.clear();
  mark_next_ = true;
}

void Segment::note_record(std::uint64_t end, std::uint64_t checksum) {
  end_ = end;
  last_checksum_ = checksum;
}

Status Segment::read(Index from, Index through, std::size_t& bytes, std::vector<Entry>& entries) {
  auto next = std::upper_bound(marks_.begin(), marks_.end(), from,
                               [](Index index, const Mark& mark) { return index < mark.index; });
  CHECK(next != marks_.begin(), "entry {} is not in {}", from, path_.string());
  Index at = std::prev(next)->index;
  std::uint64_t position = std::prev(next)->position;
  SegmentReader reader(path_, *file_, end_);
  while (at <= through) {
    if (next != marks_.end() && next->index == at) position = (next++)->position;

    const auto found = reader.record(position, header_.seed);
    if (!found.ok()) return found.error();
    if (!found->has_value()) return corrupt_log(path_, position, "a record has become unreadable");
    const auto& [record, stored] = **found;
    position += stored.size();
    if (record.type != RecordType::kEntry) continue;

    if (record.second != at.value()) {
      return corrupt_log(path_, position, "an entry is not where it was written");
    }
    if (at >= from) {
      const std::size_t payload_bytes = record.payload.size();
      if (payload_bytes > bytes && !entries.empty()) {
        bytes = 0;
        return {};
      }
      entries.push_back({.id = {.term = Term(record.first), .index = at},
                         .type = record.entry_type,
                         .payload = Bytes::copy_of(record.payload)});
      bytes -= std::min(bytes, payload_bytes);
      if (bytes == 0) return {};
    }
    ++at;
  }
  return {};
}

Result<std::span<const std::byte>> SegmentReader::at(std::uint64_t position, std::uint64_t size) {
  const std::uint64_t left = file_bytes_ - std::min(position, file_bytes_);
  if (position < start_ || position + std::min(left, size) > start_ + window_.size()) {
    window_.resize(std::min(left, std::max(size, kWindowBytes)));
    start_ = position;
    const auto count = file_.read_at(position, window_);
    if (!count.ok() || *count < window_.size()) {
      window_.clear();
      if (!count.ok()) return count.error();
      return corrupt_log(path_, position + *count, "the file has become shorter");
    }
  }
  return std::span<const std::byte>(window_).subspan(
      std::min<std::uint64_t>(position - start_, window_.size()));
}

Result<std::optional<SegmentReader::Found>> SegmentReader::record(std::uint64_t position,
                                                                  std::uint64_t seed) {
  std::optional<Found> found;
  auto bytes = at(position, kRecordHeaderBytes);
  if (!bytes.ok()) return bytes.error();
  if (bytes->size() < kRecordHeaderBytes) return found;
  const auto payload_bytes = decode_record_size(*bytes, seed, position);
  if (!payload_bytes) return found;
  const std::size_t size = record_bytes(*payload_bytes);
  bytes = at(position, size);
  if (!bytes.ok()) return bytes.error();
  if (const auto record = decode_record(*bytes, seed, position)) {
    found = Found{*record, bytes->first(size)};
  }
  return found;
}

Result<SegmentHeader> check_segment_header(const std::filesystem::path& path,
                                           std::span<const std::byte> content, ClusterId cluster,
                                           MemberId member, std::uint64_t number) {
  std::uint32_t version = 0;
  const auto decoded = decode_segment_header(content, version);
  if (const auto* fault = std::get_if<HeaderFault>(&decoded)) {
    switch (*fault) {
      case HeaderFault::kNotASegment:
        return corrupt_log(path, 0, "this is not a log segment");
      case HeaderFault::kDamaged:
        return corrupt_log(path, 0, "the header is damaged");
      case HeaderFault::kUnknownVersion:
        return make_error(
            ErrorCode::kUnsupported,
            "{}: the log has format version {}, this program supports version {}; start "
            "the version of coordd that wrote it",
            path.string(), version, kLogFormatVersion);
    }
  }
  const auto& header = std::get<SegmentHeader>(decoded);
  if (header.cluster != cluster) {
    return make_error(ErrorCode::kWrongCluster,
                      "{}: the log belongs to cluster {:016x}, this member to cluster {:016x}; "
                      "check the data directory and the list of initial members",
                      path.string(), header.cluster, cluster);
  }
  if (header.member != member) {
    return make_error(ErrorCode::kWrongMember,
                      "{}: the log belongs to member {}, this is member {}; check the data "
                      "directory and the member's name",
                      path.string(), header.member, member);
  }
  if (header.number != number) {
    return corrupt_log(path, 0, fmt::format("the file was segment {:016x}", header.number));
  }
  if (header.previous.index == Index::max()) {
    return corrupt_log(path, 0, "the header holds an impossible position");
  }
  return header;
}

Result<std::uint64_t> scan_records(const std::filesystem::path& path, SegmentReader& content,
                                   std::uint64_t seed, const RecordVisitor& visit) {
  std::uint64_t position = kBlockBytes;
  while (true) {
    const auto found = content.record(position, seed);
    if (!found.ok()) return found.error();
    if (!found->has_value()) return position;
    const auto& [record, bytes] = **found;
    if (const auto problem = visit(record, position, bytes)) {
      return corrupt_log(path, position, *problem);
    }
    position += bytes.size();
  }
}

Result<bool> is_zero_from(SegmentReader& content, std::uint64_t position) {
  while (position < content.file_bytes()) {
    const auto bytes = content.at(position, 1);
    if (!bytes.ok()) return bytes.error();
    // Checks that each byte equals the next; memcmp is many times faster than a loop.
    if (bytes->front() != std::byte{0} ||
        std::memcmp(bytes->data(), bytes->data() + 1, bytes->size() - 1) != 0) {
      return false;
    }
    position += bytes->size();
  }
  return true;
}

Status check_tail(const std::filesystem::path& path, SegmentReader& content, std::uint64_t seed,
                  std::uint64_t end) {
  std::span<const std::byte> rest;  // the bytes already read, from `position` on
  for (std::uint64_t position = end + kRecordAlignment;
       position + kRecordHeaderBytes <= content.file_bytes(); position += kRecordAlignment) {
    rest = rest.subspan(std::min(rest.size(), kRecordAlignment));
    if (rest.size() < kRecordHeaderBytes) {
      const auto read = content.at(position, kRecordHeaderBytes);
      if (!read.ok()) return read.error();
      rest = *read;
    }
    // One byte rules out a record at most offsets, and a short hash at the rest.
    if (!decode_record_size(rest, seed, position)) continue;
    rest = {};
    const auto found = content.record(position, seed);
    if (!found.ok()) return found.error();
    if (!found->has_value()) continue;
    const std::uint64_t behind = (*found)->record.behind;
    if (behind <= position && position - behind > end) {
      return corrupt_log(path, end,
                         fmt::format("a record that had been durable is damaged (the one at offset "
                                     "{} was written after it)",
                                     position));
    }
  }
  return {};
}

}  // namespace coord::raft
