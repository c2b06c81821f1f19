#include "raft/storage/recovery.h"

#include <algorithm>
#include <cstring>

#include "raft/storage/segment.h"

namespace coord::raft {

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
        return make_error(ErrorCode::kUnsupported,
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
    if (const auto complaint = visit(record, position, bytes)) {
      return corrupt_log(path, position, *complaint);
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
