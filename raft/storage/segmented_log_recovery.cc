// Recovery at open(): reads and validates every segment, repairs a torn tail, and makes what was
// read durable. recovery.md has the table of cases.

#include <algorithm>
#include <utility>

#include "raft/base/check.h"
#include "raft/storage/segment.h"
#include "raft/storage/segmented_log.h"

namespace coord::raft {

Status SegmentedLog::recover() {
  if (!options_.defer_repair) {
    if (Status done = file_system_.create_directories(options_.directory); !done.ok()) return done;
  }
  const auto names = list_if_exists(file_system_, options_.directory);
  if (!names.ok()) return names.error();
  repairs_ = Repairs{.names = *names};

  std::vector<std::uint64_t> numbers;
  for (const std::string& name : *names) {
    if (const auto number = parse_segment_name(name)) numbers.push_back(*number);
  }
  if (Status done = open_segments(numbers); !done.ok()) return done;

  recovered_ = {.hard_state = hard_state_,
                .first_index = numbers.empty() ? Index(1) : base().index.next(),
                .last = last_,
                .terms = {terms_.begin(), terms_.end()}};
  return options_.defer_repair ? Status() : repair();
}

Status SegmentedLog::repair() {
  if (!repairs_) return {};
  Repairs repairs = *std::exchange(repairs_, std::nullopt);
  if (options_.defer_repair) {
    if (Status done = file_system_.create_directories(options_.directory); !done.ok()) return done;
  }
  if (Status done = spares_.adopt(repairs.names); !done.ok()) return done;
  if (segments_.empty()) return begin_segment(0);
  if (Status done = repairs.has_torn_tail ? erase_tail(active()) : Status(); !done.ok())
    return done;
  if (Status done = repair_end(active(), std::move(repairs.last_group)); !done.ok()) return done;
  // After a process kill, the data that was read may exist only in the page cache. It must be
  // durable before the member relies on it.
  if (Status done = active().sync(); !done.ok()) return done;
  return file_system_.sync_directory(options_.directory);
}

Status SegmentedLog::open_segments(const std::vector<std::uint64_t>& numbers) {
  for (std::size_t i = 0; i < numbers.size(); ++i) {
    if (i > 0 && numbers[i] != numbers[i - 1] + 1) {
      return corrupt_log(options_.directory / segment_name(numbers[i - 1] + 1), 0,
                         "this segment is missing");
    }
    const bool newest = i + 1 == numbers.size();
    if (Status done = open_segment(numbers[i], newest); !done.ok()) return done;
  }
  return {};
}

Status SegmentedLog::open_segment(std::uint64_t number, bool newest) {
  const auto path = options_.directory / segment_name(number);
  auto file = file_system_.open(path, FileSystem::Mode::kOpenExisting);
  if (!file.ok()) return file.error();
  const auto size = (*file)->size();
  if (!size.ok()) return size.error();
  SegmentReader content(path, **file, *size);
  const auto beginning = content.at(0, kBlockBytes);
  if (!beginning.ok()) return beginning.error();

  const auto header =
      check_segment_header(path, *beginning, options_.cluster, options_.member, number);
  if (!header.ok()) return header.error();
  if (*size < header->file_bytes) {
    return corrupt_log(path, *size,
                       fmt::format("the file should have {} bytes", header->file_bytes));
  }
  if (segments_.empty()) {
    hard_state_ = header->hard_state;
    last_ = header->previous;
  } else if (Status done = check_continuity(path, *header); !done.ok()) {
    return done;
  }
  segments_.push_back(std::make_unique<Segment>(path, std::move(*file), *header, *size));

  Segment& segment = active();
  std::vector<std::byte>& last_group = repairs_->last_group;
  const auto end = scan_records(
      path, content, header->seed,
      [&](const Record& record, std::uint64_t position, std::span<const std::byte> bytes) {
        auto problem = replay(record, position);
        segment.note_record(position + bytes.size(), record.checksum);
        if (newest) {
          if (record.behind == 0) last_group.clear();
          last_group.insert(last_group.end(), bytes.begin(), bytes.end());
        }
        return problem;
      });
  if (!end.ok()) return end.error();
  if (!newest) return {};
  const auto clean = is_zero_from(content, segment.end());
  if (!clean.ok()) return clean.error();
  repairs_->has_torn_tail = !*clean;
  return *clean ? Status() : check_tail(path, content, header->seed, segment.end());
}

Status SegmentedLog::repair_end(Segment& segment, std::vector<std::byte> last_group) {
  // With buffered writes (here, and on file systems without O_DIRECT) a failed sync may leave its
  // pages in the cache marked clean: they are readable, but the next sync skips them. So rewrite
  // the last group to dirty them again, from the bytes read earlier, because the file may have
  // reverted to older data by now. Everything before that group was already durable. After it,
  // rewrite zeroes as far as a torn group can reach, in case those of an earlier repair never
  // reached the disk.
  const std::uint64_t begin = segment.end() - last_group.size();
  last_group.resize(std::min(last_group.size() + kGroupBytesMax, segment.file_bytes() - begin));
  if (Status done = segment.file().write_at(begin, last_group); !done.ok()) return done;
  return resume(segment);
}

Status SegmentedLog::resume(Segment& segment) {
  auto output = file_system_.open_blocks(segment.path());
  if (!output.ok()) return output.error();
  output_ = std::move(*output);
  blocks_.resize(1);
  const auto count =
      segment.file().read_at(segment.end() / kBlockBytes * kBlockBytes, blocks_.front().bytes);
  if (!count.ok()) return count.error();
  end_group();
  return {};
}

Status SegmentedLog::check_continuity(const std::filesystem::path& path,
                                      const SegmentHeader& header) const {
  const Segment& before = *segments_.back();
  if (before.end() != header.previous_end) {
    return corrupt_log(
        before.path(), before.end(),
        fmt::format("a record is damaged: records should reach to offset {}", header.previous_end));
  }
  if (header.seed != before.seed_of_next() || header.previous != last_ ||
      header.hard_state != hard_state_) {
    return corrupt_log(path, 0, "this segment does not continue the one before it");
  }
  return {};
}

std::optional<std::string> SegmentedLog::replay(const Record& record, std::uint64_t position) {
  switch (record.type) {
    case RecordType::kEntry: {
      const LogId id{.term = Term(record.first), .index = Index(record.second)};
      if (last_.index == Index::max() || id.index != last_.index.next() || id.term < last_.term) {
        return fmt::format("entry {} after entry {}", id, last_);
      }
      note_entry(id, position);
      return std::nullopt;
    }
    case RecordType::kHardState:
      hard_state_ = {.term = Term(record.first), .vote = MemberId(record.second)};
      return std::nullopt;
    case RecordType::kTruncate: {
      if (record.second == 0 || record.second - 1 > last_.index.value()) {
        return fmt::format("a truncation from {} after entry {}", record.second, last_);
      }
      // A truncation may reach before the oldest segment, if the segments with the truncated
      // entries were removed. The log then starts at the truncation point.
      const LogId last{.term = Term(record.first), .index = Index(record.second - 1)};
      if (last.index >= base().index && last.term != term_at(last.index)) {
        return fmt::format("a truncation back to {}, but that entry has term {}", last,
                           term_at(last.index));
      }
      note_truncation(last);
      return std::nullopt;
    }
    case RecordType::kReset: {
      const LogId last{.term = Term(record.first), .index = Index(record.second)};
      // Like a truncation, it may point before the oldest segment.
      if (last.index == Index::max()) return "a reset to the maximum index";
      note_reset(last);
      return std::nullopt;
    }
  }
  return "a record of unknown type";
}

Status SegmentedLog::erase_tail(Segment& segment) {
  // Erase the remains of a torn group: they would become valid again once the log grows up to them.
  // The caller syncs before any new record is written.
  constexpr std::uint64_t kStepBytes = 1 * limits::kMiB;
  const std::uint64_t file_bytes = segment.file_bytes();
  const std::vector<std::byte> zeroes(std::min(kStepBytes, file_bytes - segment.end()));
  for (std::uint64_t at = segment.end(); at < file_bytes; at += zeroes.size()) {
    const auto step = std::min<std::uint64_t>(zeroes.size(), file_bytes - at);
    if (Status done = segment.file().write_at(at, std::span(zeroes).first(step)); !done.ok()) {
      return done;
    }
  }
  return {};
}

}  // namespace coord::raft
