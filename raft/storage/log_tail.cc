#include "raft/storage/log_tail.h"

#include <algorithm>
#include <optional>
#include <utility>

#include "raft/storage/segment.h"

namespace coord::raft {

namespace {

// Two logs that have an entry of the same index and term are equal up to it (Raft §3.5). So the
// reader can continue after damage at any record that names an entry which it already has.
class TailReader {
 public:
  explicit TailReader(LogId applied) : applied_(applied), is_whole_(applied.index.is_zero()) {}

  Status read_segment(const std::filesystem::path& path, File& file, const LogOptions& options,
                      std::uint64_t number) {
    tail_.has_segments = true;
    const auto size = file.size();
    if (!size.ok()) return size.error();
    SegmentReader content(path, file, *size);
    const auto beginning = content.at(0, kBlockBytes);
    if (!beginning.ok()) return beginning.error();
    const auto header =
        check_segment_header(path, *beginning, options.cluster, options.member, number);
    if (!header.ok()) return header.error();
    end_at(header->previous);
    bool in_damage = false;
    for (std::uint64_t position = kBlockBytes; position < *size;) {
      const auto found = content.record(position, header->seed);
      if (!found.ok()) return found.error();
      if (found->has_value()) {
        const Record& record = (*found)->record;
        if (record.type == RecordType::kTruncate && record.second == 0) {
          return corrupt_log(path, position, "a truncation from 0");
        }
        take(record);
      } else if (!in_damage) {
        const Status ended = check_tail(path, content, header->seed, position);
        if (ended.ok()) break;
        note_damage(ended.error());
      }
      in_damage = !found->has_value();
      position += in_damage ? kRecordAlignment : (*found)->bytes.size();
    }
    if (*size >= header->file_bytes) return {};
    return corrupt_log(path, *size, "the file is truncated");
  }

  void note_damage(const Error& error) {
    is_whole_ = false;
    if (tail_.problem.empty()) tail_.problem = error.message;
  }

  LogTail finish(LogId installed) && {
    if (is_whole_ || !tail_.problem.empty()) return std::move(tail_);
    // A crash may have kept the log from being reset to a snapshot.
    const bool is_older = tail_.last.index <= applied_.index || conflicts_;
    if (installed != applied_ || !is_older) {
      tail_.problem = fmt::format("the log, which ends with entry {}, does not continue entry {}",
                                  tail_.last, *id_at(applied_.index + tail_.entries.size()));
    }
    return std::move(tail_);
  }

 private:
  std::optional<LogId> id_at(Index index) const {
    if (index < applied_.index || index - applied_.index > tail_.entries.size()) return {};
    return index == applied_.index ? applied_ : tail_.entries[index - applied_.index - 1].id;
  }

  // The log ended with that entry when the current record was written.
  void end_at(LogId last) {
    tail_.last = last;
    is_whole_ = id_at(last.index) == last;
    if (!is_whole_ && last.index > applied_.index) return;
    conflicts_ = !is_whole_ && last.index == applied_.index;
    tail_.entries.resize(std::max(last.index, applied_.index) - applied_.index);
    tail_.problem.clear();
  }

  void take(const Record& record) {
    const LogId id{.term = Term(record.first), .index = Index(record.second)};
    if (record.type == RecordType::kHardState) return;
    if (record.type == RecordType::kTruncate) return end_at({id.term, id.index.prev()});
    if (record.type == RecordType::kReset) conflicts_ = false;
    if (record.type == RecordType::kReset || id.index <= applied_.index) return end_at(id);
    const auto before = id_at(id.index.prev());
    // The checkpoint's entry is committed, so no later leader has another one in its place.
    if (!is_whole_ && !conflicts_ && before &&
        (before->term == id.term || (before == applied_ && before->term < id.term))) {
      end_at(*before);
    }
    is_whole_ = is_whole_ && before == tail_.last;
    tail_.last = id;
    if (!is_whole_) return;
    tail_.entries.push_back(
        {.id = id, .type = record.entry_type, .payload = Bytes::copy_of(record.payload)});
  }

  const LogId applied_;
  LogTail tail_;
  bool is_whole_;           // the entries lead from the checkpoint to the last record read
  bool conflicts_ = false;  // the log has another entry at the checkpoint's index
};

}  // namespace

Result<LogTail> read_log_tail(FileSystem& files, const LogOptions& options, LogId applied,
                              LogId installed) {
  const auto names = list_if_exists(files, options.directory);
  if (!names.ok()) return names.error();
  TailReader reader(applied);
  for (const std::string& name : *names) {
    const auto number = parse_segment_name(name);
    if (!number) continue;
    const auto path = options.directory / name;
    const auto file = files.open(path, FileSystem::Mode::kReadExisting);
    if (!file.ok()) return file.error();
    const Status read = reader.read_segment(path, **file, options, *number);
    if (read.ok()) continue;
    const Error& error = read.error();
    if (error.code != ErrorCode::kCorrupt && error.code != ErrorCode::kIo) return error;
    reader.note_damage(error);
  }
  return std::move(reader).finish(installed);
}

std::optional<LogOptions> identify_log(FileSystem& files, const std::filesystem::path& directory) {
  const auto names = list_if_exists(files, directory);
  if (!names.ok()) return std::nullopt;
  for (const std::string& name : *names) {
    if (!parse_segment_name(name)) continue;
    const auto path = directory / name;
    const auto file = files.open(path, FileSystem::Mode::kReadExisting);
    if (!file.ok()) continue;
    SegmentReader content(path, **file, kBlockBytes);
    const auto block = content.at(0, kBlockBytes);
    if (!block.ok()) continue;
    std::uint32_t version = 0;
    const auto decoded = decode_segment_header(*block, version);
    if (const auto* header = std::get_if<SegmentHeader>(&decoded)) {
      return LogOptions{
          .directory = directory, .cluster = header->cluster, .member = header->member};
    }
  }
  return std::nullopt;
}

}  // namespace coord::raft
