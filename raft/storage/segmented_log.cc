#include "raft/storage/segmented_log.h"

#include <algorithm>

#include "raft/base/check.h"
#include "raft/storage/file_in_use.h"

namespace coord::raft {

namespace {

const Error* error_of(const Status& status) {
  return status.ok() ? nullptr : &status.error();
}
template <class T>
const Error* error_of(const Result<T>& result) {
  return result.ok() ? nullptr : &result.error();
}

// The minimum segment size when the disk is full.
constexpr std::uint64_t kSmallSegmentBytes = 64 * limits::kKiB;
// With groups of this size, filling a spare with zeroes would double the bytes that the log writes,
// and take about as many syncs as it makes cheaper.
constexpr std::size_t kLargeGroupBytes = 128 * limits::kKiB;

std::uint64_t blocks_for(std::uint64_t bytes) {
  return (bytes + kBlockBytes - 1) / kBlockBytes;
}
std::uint64_t block_start(std::uint64_t position) {
  return position / kBlockBytes * kBlockBytes;
}

bool lacks_space(const Status& status) {
  return !status.ok() && status.error().code == ErrorCode::kStorageFull;
}

// A copy-on-write file system needs space even to overwrite or rename. `attempt` must not be a bare
// sync: it must supply all its data again, so that it relies on no page that a failure dropped.
template <class Attempt>
Status when_space_allows(const LogOptions& options, const Attempt& attempt) {
  Status status = attempt();
  while (lacks_space(status) && options.wait_for_space && options.wait_for_space()) {
    status = attempt();
  }
  return status;
}

// The encoded size of the batch's records.
std::size_t records_bytes(const Durable& batch) {
  std::size_t bytes = 0;
  if (batch.hard_state) bytes += record_bytes(0);
  if (batch.reset_to) bytes += record_bytes(0);
  if (batch.truncate_from) bytes += record_bytes(0);
  for (const Entry& entry : batch.append) bytes += record_bytes(entry.payload.size());
  return bytes;
}

}  // namespace

Result<std::unique_ptr<Log>> Log::open(FileSystem& file_system, LogOptions options) {
  auto log = std::make_unique<SegmentedLog>(file_system, std::move(options));
  if (Status recovered = log->recover(); !recovered.ok()) return recovered.error();
  return std::unique_ptr<Log>(std::move(log));
}

SegmentedLog::SegmentedLog(FileSystem& file_system, LogOptions options)
    : file_system_(file_system),
      options_(std::move(options)),
      spares_(file_system, {.directory = options_.directory,
                            .file_bytes = options_.segment_bytes,
                            .in_background = options_.prepare_in_background}) {
  CHECK(options_.segment_bytes % kBlockBytes == 0, "segments of {} bytes", options_.segment_bytes);
  CHECK(options_.first_segment_bytes % kBlockBytes == 0, "a first segment of {} bytes",
        options_.first_segment_bytes);
  CHECK_GT(options_.segment_bytes, 2 * kBlockBytes);
  CHECK_GT(options_.first_segment_bytes, 2 * kBlockBytes);
}

template <class T>
T SegmentedLog::latch_error(T result) {
  // After a failed operation the file's state is unknown, so the result of a retry could not be
  // trusted.
  const Error* error = error_of(result);
  if (error != nullptr && error->code != ErrorCode::kCompacted &&
      error->code != ErrorCode::kInvalidArgument) {
    failed_ = *error;
  }
  return result;
}

Status SegmentedLog::write(std::span<const Durable> batches) {
  if (failed_) return *failed_;
  return latch_error(write_batches(batches));
}

Status SegmentedLog::write_batches(std::span<const Durable> batches) {
  if (Status done = repair(); !done.ok()) return done;
  if (Status done = put_batches(batches); !done.ok()) return done;
  if (Status done = flush(); !done.ok()) return done;
  prepare_next();
  return {};
}

bool SegmentedLog::begin_write(std::span<const Durable> batches, std::function<void(Status)> done) {
  if (failed_ || !output_->can_begin_write()) return false;
  std::size_t bytes = 0;
  for (const Durable& batch : batches) bytes += records_bytes(batch);
  const bool fits = active().end() + bytes <= active().file_bytes();
  if (bytes == 0 || bytes > kAsyncWriteBytesMax || !fits) return false;

  const Status put = put_batches(batches);
  CHECK(put.ok(), "batches that fit must not cause a flush");
  output_->begin_write(block_start(group_start_), fill_blocks(),
                       [this, done = std::move(done)](Status written) {
                         if (lacks_space(written) && options_.wait_for_space)
                           return done(std::move(written));
                         end_group();
                         if (written.ok()) prepare_next();
                         done(latch_error(std::move(written)));
                       });
  return true;
}

Status SegmentedLog::put_batches(std::span<const Durable> batches) {
  for (const Durable& batch : batches) {
    if (batch.hard_state) {
      if (Status done = put_hard_state(*batch.hard_state); !done.ok()) return done;
    }
    if (batch.reset_to) {
      if (Status done = put_reset(*batch.reset_to); !done.ok()) return done;
    }
    if (batch.truncate_from) {
      if (Status done = put_truncation(*batch.truncate_from); !done.ok()) return done;
    }
    for (const Entry& entry : batch.append) {
      if (Status done = put_entry(entry); !done.ok()) return done;
    }
  }
  return {};
}

// These four update the in-memory state only after put(), which may start a segment whose header
// must hold the state before the record.

Status SegmentedLog::put_hard_state(const HardState& state) {
  Status done = put(
      {.type = RecordType::kHardState, .first = state.term.value(), .second = state.vote.value()});
  hard_state_ = state;
  return done;
}

Status SegmentedLog::put_truncation(Index from) {
  CHECK(base().index < from && from <= last_.index.next(), "truncation from {}, log {} to {}", from,
        base(), last_);
  const LogId last{.term = term_at(from.prev()), .index = from.prev()};
  Status done =
      put({.type = RecordType::kTruncate, .first = last.term.value(), .second = from.value()});
  note_truncation(last);
  return done;
}

Status SegmentedLog::put_reset(LogId last) {
  CHECK(base().index <= last.index, "the log of {} to {} is reset to {}", base(), last_, last);
  Status done =
      put({.type = RecordType::kReset, .first = last.term.value(), .second = last.index.value()});
  note_reset(last);
  return done;
}

Status SegmentedLog::put_entry(const Entry& entry) {
  CHECK(entry.id.index == last_.index.next() && entry.id.term >= last_.term, "entry {} after {}",
        entry.id, last_);
  Status done = put({.type = RecordType::kEntry,
                     .entry_type = entry.type,
                     .first = entry.id.term.value(),
                     .second = entry.id.index.value(),
                     .payload = entry.payload.span()});
  if (done.ok()) note_entry(entry.id, active().end() - record_bytes(entry.payload.size()));
  return done;
}

Status SegmentedLog::put(Record record) {
  const std::size_t bytes = record_bytes(record.payload.size());
  const bool fits = active().end() + bytes <= active().file_bytes();
  if (!fits || group_.size() + bytes > kGroupBytesMax) {
    if (Status done = flush(); !done.ok()) return done;
  }
  if (!fits) {
    if (Status done = begin_segment(bytes); !done.ok()) return done;
  }
  const std::uint64_t position = active().end();
  record.behind = static_cast<std::uint32_t>(position - group_start_);
  const std::uint64_t checksum = append_record(group_, record, active().header().seed, position);
  active().note_record(position + bytes, checksum);
  return {};
}

Status SegmentedLog::flush() {
  if (group_.empty()) return {};
  Status written = when_space_allows(
      options_, [this] { return output_->write(block_start(group_start_), fill_blocks()); });
  end_group();
  return written;
}

std::span<const Block> SegmentedLog::fill_blocks() {
  const std::size_t begin = group_start_ % kBlockBytes;
  blocks_.resize(blocks_for(begin + group_.size()));
  const auto bytes = std::as_writable_bytes(std::span(blocks_));
  const auto end =
      std::copy(group_.begin(), group_.end(), bytes.begin() + static_cast<long>(begin));
  // Zeroes after the last record mark a clean end of the log.
  std::fill(end, bytes.end(), std::byte{0});
  return blocks_;
}

void SegmentedLog::end_group() {
  usual_group_bytes_ = (15 * usual_group_bytes_ + group_.size()) / 16;
  group_.clear();
  group_start_ = active().end();
  blocks_.front() = blocks_.back();
  if (group_.capacity() > 2 * kGroupBytesMax) {
    group_.shrink_to_fit();
    blocks_.resize(1);
    blocks_.shrink_to_fit();
  }
}

void SegmentedLog::prepare_next() {
  if (active().end() <= active().file_bytes() / 2) return;
  using Contents = SpareSegments::Contents;
  spares_.prepare(usual_group_bytes_ < kLargeGroupBytes ? Contents::kZeroes : Contents::kUnwritten);
}

Status SegmentedLog::begin_segment(std::size_t record_bytes) {
  const bool first = segments_.empty();
  const std::uint64_t number = first ? 1 : active().header().number + 1;
  SegmentHeader header{
      .cluster = options_.cluster,
      .member = options_.member,
      .number = number,
      .seed = first ? first_seed(options_.cluster, options_.member) : active().seed_of_next(),
      .hard_state = hard_state_,
      .previous = last_,
      .previous_end = first ? 0 : active().end(),
      .file_bytes = {}};

  const std::uint64_t needed = kBlockBytes + record_bytes;
  std::optional<std::filesystem::path> source;
  if (!first && needed <= options_.segment_bytes) source = spares_.take();
  if (!source) {
    const std::uint64_t wanted = first ? options_.first_segment_bytes : options_.segment_bytes;
    auto made = new_file(wanted, blocks_for(needed) * kBlockBytes);
    if (!made.ok()) return made.error();
    source = std::move(*made);
  }
  auto file = file_system_.open(*source, FileSystem::Mode::kOpenExisting);
  if (!file.ok()) return file.error();
  const auto file_bytes = (*file)->size();
  if (!file_bytes.ok()) return file_bytes.error();
  if (*file_bytes < needed) return corrupt_log(*source, *file_bytes, "the file has become shorter");
  header.file_bytes = *file_bytes;

  // The header is durable before the name, and the name before any record. So a file with a
  // segment's name always has a header, and a power loss cannot undo the rename of a file with
  // records.
  auto output = file_system_.open_blocks(*source);
  if (!output.ok()) return output.error();
  blocks_.resize(1);
  encode_segment_header(header, blocks_.front().bytes);
  const auto write_header = [&] { return (*output)->write(0, blocks_); };
  if (Status done = when_space_allows(options_, write_header); !done.ok()) return done;
  const auto path = options_.directory / segment_name(number);
  const auto rename = [&] { return file_system_.rename(*source, path); };
  if (Status done = when_space_allows(options_, rename); !done.ok()) return done;
  if (Status done = file_system_.sync_directory(options_.directory); !done.ok()) return done;

  segments_.push_back(std::make_unique<Segment>(path, std::move(*file), header, *file_bytes));
  output_ = std::move(*output);
  end_group();
  return {};
}

Result<std::filesystem::path> SegmentedLog::new_file(std::uint64_t wanted, std::uint64_t needed) {
  const auto path = options_.directory / "segment.tmp";
  const std::uint64_t smallest = std::max<std::uint64_t>(needed, kSmallSegmentBytes);
  std::uint64_t file_bytes = std::max(wanted, needed);
  for (;;) {
    const Status allocated = allocate(path, file_bytes);
    if (allocated.ok()) return path;
    // A full disk at allocation does not affect stored data, so it is safe to retry.
    if (allocated.error().code != ErrorCode::kStorageFull) return allocated.error();
    static_cast<void>(file_system_.remove(path).ok());
    if (file_bytes > smallest) {
      file_bytes = std::max(smallest, file_bytes / 4 / kBlockBytes * kBlockBytes);
    } else if (segments_.empty() || !options_.wait_for_space || !options_.wait_for_space()) {
      return allocated.error();
    }
  }
}

Status SegmentedLog::allocate(const std::filesystem::path& path, std::uint64_t file_bytes) {
  auto file = file_system_.open(path, FileSystem::Mode::kCreateNew);
  return file.ok() ? (*file)->allocate(file_bytes) : Status(file.error());
}

Result<Log::Slice> SegmentedLog::read(Index from, Index through, std::size_t bytes_max) {
  if (failed_) return *failed_;
  if (from <= base().index) {
    return make_error(ErrorCode::kCompacted, "entry {} was cut from the log, which begins after {}",
                      from, base());
  }
  if (from > last_.index) {
    return make_error(ErrorCode::kInvalidArgument, "entry {} is past the log's last entry, {}",
                      from, last_);
  }
  Slice slice{.previous = {.term = term_at(from.prev()), .index = from.prev()}, .entries = {}};
  through = std::min(through, last_.index);
  // `from` is in the newest segment that starts before it: a truncation moves back the start of
  // every segment whose entries it removes.
  auto at = std::find_if(segments_.rbegin(), segments_.rend(),
                         [&](const auto& segment) { return segment->previous().index < from; })
                .base() -
            1;
  std::size_t room = std::max<std::size_t>(bytes_max, 1);
  while (from <= through && room > 0) {
    Index stop = through;
    auto next = std::next(at);
    if (next != segments_.end()) stop = std::min(stop, (*next)->previous().index);
    if (from <= stop) {
      if (Status done = (*at)->read(from, stop, room, slice.entries); !done.ok()) {
        return latch_error(Result<Slice>(done.error()));
      }
      from = slice.previous.index + slice.entries.size() + 1;
    }
    at = next;
  }
  return slice;
}

Result<Index> SegmentedLog::cut(Index through) {
  if (failed_) return *failed_;
  // Segments are removed by name, which must not hit the files of another log.
  if (Status done = scrub(0); !done.ok()) return done.error();
  // Oldest first, each removal durable before the next, so that no crash leaves a gap.
  while (segments_.size() > 1 && segments_[1]->previous().index <= through) {
    const Segment& oldest = *segments_.front();
    Status done = when_space_allows(
        options_, [&] { return spares_.retire(oldest.path(), oldest.file_bytes()); });
    if (done.ok()) done = file_system_.sync_directory(options_.directory);
    if (!done.ok()) return latch_error(Result<Index>(done.error()));
    segments_.pop_front();
  }
  const Index first = base().index.next();
  while (terms_.size() > 1 && terms_[1].index <= first) terms_.pop_front();
  return first;
}

Status SegmentedLog::scrub(std::size_t bytes) {
  if (failed_) return *failed_;
  for (const std::shared_lock checking(file_checks()); const auto& segment : segments_) {
    const Status there =
        check_file_in_use(segment->file().descriptor(), segment->path(), segment->file_bytes());
    if (!there.ok()) failed_ = there.error();  // but every deleted segment is written back
  }
  if (failed_) return *failed_;
  // Pages of the active segment in the cache would slow its direct writes.
  const Index last = active().previous().index;
  scrub_credit_ = std::min<std::int64_t>(scrub_credit_, 0) + static_cast<std::int64_t>(bytes);
  if (scrub_credit_ <= 0 || last <= base().index) return {};
  if (scrubbed_ < base().index || scrubbed_ >= last) scrubbed_ = base().index;
  const auto slice = read(scrubbed_.next(), last, bytes);
  if (!slice.ok()) return slice.error();
  for (const Entry& entry : slice->entries) {
    scrubbed_ = entry.id.index;
    scrub_credit_ -= static_cast<std::int64_t>(entry.payload.size());
  }
  return {};
}

std::uint64_t SegmentedLog::disk_bytes() const {
  std::uint64_t bytes = spares_.disk_bytes();
  for (const auto& segment : segments_) bytes += segment->file_bytes();
  return bytes;
}

std::uint64_t SegmentedLog::room_bytes() const {
  const Segment& active = *segments_.back();
  return active.file_bytes() - active.end() + spares_.ready_bytes();
}

void SegmentedLog::note_entry(LogId id, std::uint64_t position) {
  if (terms_.empty() || terms_.back().term != id.term) terms_.push_back(id);
  active().note_entry(id.index, position);
  last_ = id;
}

void SegmentedLog::note_truncation(LogId last) {
  while (!terms_.empty() && terms_.back().index > last.index) terms_.pop_back();
  for (const auto& segment : segments_) segment->note_truncation(last);
  last_ = last;
}

void SegmentedLog::note_reset(LogId last) {
  terms_.clear();
  for (const auto& segment : segments_) segment->note_reset(last);
  last_ = last;
}

Term SegmentedLog::term_at(Index index) const {
  CHECK(base().index <= index && index <= last_.index, "the term of {} in {} to {}", index, base(),
        last_);
  if (index == base().index) return base().term;
  const auto after =
      std::upper_bound(terms_.begin(), terms_.end(), index,
                       [](Index wanted, const LogId& first) { return wanted < first.index; });
  CHECK(after != terms_.begin(), "no term for {}", index);
  return std::prev(after)->term;
}

}  // namespace coord::raft
