// The on-disk format of the log. Writer and reader share this header; no other code knows offsets.
//
// A log is a directory of consecutively numbered segments, `<number>.log`, with the number in 16
// hexadecimal digits. `*.spare` files are ready to become the next segment and `*.tmp` files are
// incomplete; neither holds log data. All numbers are little-endian.
//
//   segment     0 +------------------+
//                 | header           |  one block; never written again
//   kBlock = 4096 +------------------+
//                 | record           |  records are aligned to 8 bytes
//                 | record           |
//                 | ...              |
//                 +------------------+  where the last record ends
//                 | zeroes, or bytes |  the rest of the last group's block is always zeroes
//                 | of an earlier use|
//            size +------------------+
//
//   header      0  magic "COORDLOG"             8  version u32     12  block size u32
//              16  cluster u64                 24  member u64
//              32  number of this segment u64  40  seed u64, see below
//              48  hard state: term u64        56  hard state: vote u64
//              64  term of the entry before    72  index of the entry before
//              80  where the records of the previous segment end u64 (0: there never was one)
//              88  file size u64 (0: not recorded by an early version)
//              96  zeroes                    4088  checksum of all before u64
//
//   record      0  checksum u64 of 8..end, which is at 40 + payload rounded up to 8
//               8  header checksum u32 of 12..40
//              12  payload bytes u32           16  behind u32, see below
//              20  record type u8              21  entry type u8    22  zeroes u16
//              24  first u64                   32  second u64
//              40  payload, then zeroes to a multiple of 8
//
//                      first                            second        payload
//      kEntry          term                             index         the entry's
//      kHardState      term                             vote          none
//      kTruncate       term of the entry before         from index    none
//      kReset          term of the entry before         its index     none
//
// A reset restarts the log after the last entry of a snapshot. It invalidates all earlier records
// except the hard state.
//
// Checksums are seeded with the segment's seed and the record's offset, and a segment's seed
// depends on the seed and last record of the previous segment. So stale bytes in a recycled file,
// and records that were moved, copied or restored from elsewhere, never pass as valid.
//
// A group is the records that were written and synced together. `behind` is the record's distance
// from the start of its group. Everything before that start was durable when the group was written.
// This distinguishes a torn write (all records after the damage belong to a group that started at
// or before it) from corruption (some group started after it).
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "raft/base/types.h"
#include "raft/core/types.h"
#include "raft/storage/file_system.h"

namespace coord::raft {

inline constexpr std::uint32_t kLogFormatVersion = 1;
inline constexpr std::size_t kRecordHeaderBytes = 40;
inline constexpr std::size_t kRecordAlignment = 8;

struct SegmentHeader {
  ClusterId cluster;
  MemberId member;
  std::uint64_t number = 0;
  std::uint64_t seed = 0;
  // The state at the start of the segment, so that earlier segments can be removed.
  HardState hard_state;
  LogId previous;
  std::uint64_t previous_end = 0;
  // A file shorter than this has lost data.
  std::uint64_t file_bytes = 0;

  friend bool operator==(const SegmentHeader&, const SegmentHeader&) = default;
};

enum class HeaderFault : std::uint8_t { kNotASegment, kDamaged, kUnknownVersion };

void encode_segment_header(const SegmentHeader& header, std::span<std::byte, kBlockBytes> block);
// Sets `version` whenever the block is intact, for the error message about an unknown version.
std::variant<SegmentHeader, HeaderFault> decode_segment_header(std::span<const std::byte> block,
                                                               std::uint32_t& version);

// The seed of a member's first segment.
std::uint64_t first_seed(ClusterId cluster, MemberId member);
// The seed of the next segment, given the previous segment's seed, and the end and checksum of its
// last record (its seed if it has no records).
std::uint64_t next_seed(std::uint64_t previous_seed, std::uint64_t previous_end,
                        std::uint64_t last_checksum);

enum class RecordType : std::uint8_t { kEntry = 1, kHardState = 2, kTruncate = 3, kReset = 4 };

struct Record {
  RecordType type = RecordType::kEntry;
  EntryType entry_type = EntryType::kNoop;
  std::uint32_t behind = 0;
  std::uint64_t first = 0;
  std::uint64_t second = 0;
  std::span<const std::byte> payload = {};
  // Filled in by decode_record() and append_record().
  std::uint64_t checksum = 0;
};

constexpr std::size_t record_bytes(std::size_t payload_bytes) {
  return kRecordHeaderBytes +
         (payload_bytes + kRecordAlignment - 1) / kRecordAlignment * kRecordAlignment;
}

// Encodes the record for `position` in the segment with that seed, and appends it to `buffer`.
// Returns its checksum.
std::uint64_t append_record(std::vector<std::byte>& buffer, const Record& record,
                            std::uint64_t seed, std::uint64_t position);

// The payload size of the record at `position`; nullopt if its `header` is not intact. `header`
// must have at least kRecordHeaderBytes.
std::optional<std::uint32_t> decode_record_size(std::span<const std::byte> header,
                                                std::uint64_t seed, std::uint64_t position);
// The record that `bytes` starts with, if it is intact. The payload is a view into `bytes`.
std::optional<Record> decode_record(std::span<const std::byte> bytes, std::uint64_t seed,
                                    std::uint64_t position);

std::string segment_name(std::uint64_t number);
// The number in a segment's file name; nullopt for other names.
std::optional<std::uint64_t> parse_segment_name(std::string_view name);

}  // namespace coord::raft
