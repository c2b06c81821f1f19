#include "service/store/checkpoint.h"

#include <algorithm>
#include <utility>

namespace coord::service {

namespace {

constexpr const char* kJournal = "journal";
constexpr const char* kNewJournal = "journal.new";

bool is_appended(Table table, const Overlay::Record& record) {
  return is_queue(table) || (table == Table::kValues && !record.erased);
}
bool is_journaled(Table table, const Overlay::Record& record) {
  return !is_appended(table, record);
}
bool is_any(Table, const Overlay::Record&) {
  return true;
}

Result<bool> exists(raft::FileSystem& files, const std::filesystem::path& directory,
                    const char* name) {
  const auto names = raft::list_if_exists(files, directory);
  if (!names.ok()) return names.error();
  return std::ranges::contains(*names, name);
}

Status remove_if_exists(raft::FileSystem& files, const std::filesystem::path& directory,
                        const char* name) {
  const auto there = exists(files, directory, name);
  if (!there.ok()) return there.error();
  return *there ? files.remove(directory / name) : Status::success();
}

Status read_journal(RecordFileReader& journal, Overlay& out) {
  return journal.read(
      {.put = [&](Table table, std::string_view key,
                  std::string_view value) { out.put(table, key, value); },
       .erase = [&](Table table, std::string_view key) { out.erase(table, key); },
       .set_front = [&](Table queue, std::string_view key) { out.erase_before(queue, key); }});
}

}  // namespace

Checkpoint::Checkpoint(Database& database, raft::FileSystem& files, const Overlay& overlay,
                       Options options)
    : database_(database),
      files_(files),
      overlay_(overlay),
      options_(std::move(options)),
      phase_(options_.journaled || fits_one_transaction() ? Phase::kCopy : Phase::kAppend) {}

bool Checkpoint::fits_one_transaction() const {
  return overlay_.bytes() <= kBytesMax && overlay_.size() <= options_.records_max;
}

Checkpoint::Progress Checkpoint::progress() const {
  if (copied()) return {.of_bytes = 1, .of_steps = 1};
  // Journaled records are written twice.
  const auto done = static_cast<double>(journaled_bytes_ + copied_bytes_) / 2 +
                    static_cast<double>(appended_bytes_);
  const auto all = static_cast<double>(overlay_.bytes() + 1);
  // A record takes the same share of a transaction as this many bytes.
  constexpr std::size_t kRecordWeight = kBytesMax / kRecordsMax;
  return {.of_bytes = std::min(1.0, done / all),
          .of_steps = (done + static_cast<double>(stored_records_ * kRecordWeight)) /
                      (all + static_cast<double>(overlay_.size() * kRecordWeight))};
}

Result<bool> Checkpoint::step() {
  try {
    const Status status = phase_ == Phase::kAppend    ? append_some()
                          : phase_ == Phase::kJournal ? journal_some()
                          : phase_ == Phase::kCopy    ? copy_some()
                                                      : trim_some();
    if (!status.ok()) return status.error();
    return phase_ == Phase::kDone;
  } catch (const DatabaseFailure& failure) {
    return failure.error;
  }
}

// Visits the next records, up to the record or byte limit. Returns true if none remain.
template <class Visit>
bool Checkpoint::visit_some(Position& at, std::size_t records_max, Wanted wanted, Visit&& visit) {
  std::size_t records = 0;
  std::size_t bytes = 0;
  for (; at.table < kTableCount; ++at.table, at.next.reset()) {
    const Table table = static_cast<Table>(at.table);
    if (!at.next) at.next = overlay_.records(table).begin();
    for (auto& next = *at.next; next != overlay_.records(table).end(); ++next) {
      const Overlay::Record& record = **next;
      if (!wanted(table, record)) continue;
      if (records == records_max || bytes >= kBytesMax) return false;
      visit(table, record);
      ++records;
      bytes += record.key_size + record.value_size;
    }
  }
  return true;
}

Status Checkpoint::append_some() {
  const auto transaction = database_.write();
  StoredTablesWriter writer(*transaction);
  Position at = next_;
  std::size_t records = 0;
  std::size_t bytes = 0;
  const bool all = visit_some(at, options_.records_max, is_appended,
                              [&](Table table, const Overlay::Record& record) {
                                writer.put(table, record.key(), record.value());
                                ++records;
                                bytes += record.key_size + record.value_size;
                              });
  writer.commit();
  next_ = at;
  stored_records_ += records;
  appended_bytes_ += bytes;
  if (!all) return Status::success();
  next_ = {};
  phase_ = Phase::kJournal;
  return Status::success();
}

Status Checkpoint::journal_some() {
  const auto failed = [this](const Error& error) {
    journal_.reset();
    next_ = {};
    journaled_bytes_ = 0;
    return Status(error);
  };
  const auto& directory = options_.directory;
  if (!journal_) {
    auto created = RecordFileWriter::create(files_, directory / kNewJournal,
                                            {.kind = RecordFileHeader::Kind::kJournal,
                                             .position = options_.position,
                                             .base = options_.base.complete});
    if (!created.ok()) return failed(created.error());
    journal_ = std::move(*created);
    for (const Table queue : kQueues) {
      const std::string_view front = overlay_.front(queue);
      if (front.empty()) continue;
      if (Status set = journal_->set_front(queue, front); !set.ok()) return failed(set.error());
    }
  }
  Status status;
  const bool all =
      visit_some(next_, SIZE_MAX, is_journaled, [&](Table table, const Overlay::Record& record) {
        if (!status.ok()) return;
        status = record.erased ? journal_->erase(table, record.key())
                               : journal_->put(table, record.key(), record.value());
        journaled_bytes_ += record.key_size + record.value_size;
      });
  if (!status.ok()) return failed(status.error());
  if (!all) return Status::success();
  if (auto finished = journal_->finish(); !finished.ok()) return failed(finished.error());
  status = files_.rename(directory / kNewJournal, directory / kJournal);
  if (status.ok()) status = files_.sync_directory(directory);
  if (!status.ok()) return failed(status.error());
  journal_.reset();
  next_ = {};
  options_.journaled = true;
  phase_ = Phase::kCopy;
  return Status::success();
}

Status Checkpoint::copy_some() {
  const auto transaction = database_.write();
  StoredTablesWriter writer(*transaction);
  Position at = next_;
  std::size_t records = 0;
  std::size_t bytes = 0;
  for (const Table queue : kQueues) {
    if (!overlay_.front(queue).empty()) writer.set_front(queue, overlay_.front(queue));
  }
  const bool all = visit_some(at, options_.records_max, options_.journaled ? is_journaled : is_any,
                              [&](Table table, const Overlay::Record& record) {
                                if (record.erased) {
                                  writer.erase(table, record.key());
                                } else {
                                  writer.put(table, record.key(), record.value());
                                }
                                ++records;
                                bytes += record.key_size + record.value_size;
                              });
  StoredPosition position = options_.base;
  (all ? position.complete : position.copying) = options_.position;
  if (all) position.copying = {};
  writer.set_position(position);
  writer.commit();
  next_ = at;
  stored_records_ += records;
  copied_bytes_ += bytes;
  if (!all) return Status::success();
  phase_ = Phase::kTrim;
  return remove_if_exists(files_, options_.directory, kJournal);
}

// Removes the records before the queues' fronts.
Status Checkpoint::trim_some() {
  const auto transaction = database_.write();
  StoredTablesWriter writer(*transaction);
  std::size_t left = options_.records_max;
  for (const Table queue : kQueues) left -= writer.erase_before(queue, overlay_.front(queue), left);
  if (left < options_.records_max) writer.commit();
  if (left > 0) phase_ = Phase::kDone;
  return Status::success();
}

Result<std::optional<UnfinishedCheckpoint>> find_journal(raft::FileSystem& files,
                                                         const std::filesystem::path& directory,
                                                         const StoredPosition& stored) {
  const auto there = exists(files, directory, kJournal);
  if (!there.ok()) return there.error();
  const bool copying = stored.copying != raft::LogId();
  if (!*there) {
    if (!copying) return std::optional<UnfinishedCheckpoint>();
    return make_error(ErrorCode::kCorrupt, "{} is missing, and the state is incomplete without it",
                      (directory / kJournal).string());
  }
  auto journal = RecordFileReader::open(files, directory / kJournal);
  if (!journal.ok()) return journal.error();
  const RecordFileHeader& header = journal->header();
  if (!copying && header.position.index <= stored.complete.index) {
    return std::optional<UnfinishedCheckpoint>();
  }
  if (header.base != stored.complete || (copying && header.position != stored.copying)) {
    return make_error(ErrorCode::kCorrupt, "{} ({} to {}) does not belong to the state ({} to {})",
                      (directory / kJournal).string(), header.base, header.position,
                      stored.complete, stored.copying);
  }
  UnfinishedCheckpoint unfinished{header.position, std::make_unique<Overlay>()};
  if (Status status = read_journal(*journal, *unfinished.overlay); !status.ok()) {
    return status.error();
  }
  return std::optional(std::move(unfinished));
}

namespace {

// Removes what was appended for a checkpoint that never became durable.
void shorten_tables(Database& database) {
  for (const Table table : kAppended) {
    for (std::size_t erased = Checkpoint::kRecordsMax; erased == Checkpoint::kRecordsMax;) {
      const auto transaction = database.write();
      StoredTablesWriter writer(*transaction);
      erased = writer.erase_past_end(table, Checkpoint::kRecordsMax);
      if (erased > 0) writer.commit();
    }
  }
}

}  // namespace

Result<std::optional<UnfinishedCheckpoint>> recover(Database& database, raft::FileSystem& files,
                                                    const std::filesystem::path& directory) {
  try {
    auto unfinished = find_journal(files, directory, position_in(*database.read()));
    if (!unfinished.ok()) return unfinished;
    Status removed = remove_if_exists(files, directory, kNewJournal);
    if (removed.ok() && !*unfinished) removed = remove_if_exists(files, directory, kJournal);
    if (!removed.ok()) return removed.error();
    if (!*unfinished) shorten_tables(database);
    return unfinished;
  } catch (const DatabaseFailure& failure) {
    return failure.error;
  }
}

}  // namespace coord::service
