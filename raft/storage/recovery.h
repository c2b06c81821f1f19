// Validation of one segment's bytes during recovery. recovery.md has the table of cases.
#pragma once

#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <functional>
#include <optional>
#include <span>
#include <string>

#include "raft/base/result.h"
#include "raft/storage/format.h"
#include "raft/storage/segment_reader.h"

namespace coord::raft {

// Decodes and validates the header block of a segment.
Result<SegmentHeader> check_segment_header(const std::filesystem::path& path,
                                           std::span<const std::byte> content, ClusterId cluster,
                                           MemberId member, std::uint64_t number);

// Passes every record to `visit`, with its position and bytes, up to the first bytes that are not a
// record. If `visit` returns a description of a problem, the scan fails with kCorrupt. Returns the
// position after the last record.
using RecordVisitor = std::function<std::optional<std::string>(
    const Record& record, std::uint64_t position, std::span<const std::byte> bytes)>;
Result<std::uint64_t> scan_records(const std::filesystem::path& path, SegmentReader& content,
                                   std::uint64_t seed, const RecordVisitor& visit);

// Whether all bytes from `position` on are zero.
Result<bool> is_zero_from(SegmentReader& content, std::uint64_t position);

// Checks the bytes after the last record of the newest segment. Succeeds if they are the end of the
// log, or a torn write that was never reported durable. Returns kCorrupt if they contain a group
// that was written after the bytes at `end` were durable.
Status check_tail(const std::filesystem::path& path, SegmentReader& content, std::uint64_t seed,
                  std::uint64_t end);

}  // namespace coord::raft
