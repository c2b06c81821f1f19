#include "service/store/state_view.h"

#include <algorithm>
#include <utility>

#include "raft/storage/files.h"
#include "raft/storage/posix_file_system.h"
#include "service/store/lmdb/fault_guard.h"
#include "service/store/lmdb/lmdb_database.h"
#include "service/store/scrub.h"

namespace coord::service {

// Iterates over a table of the database, and never touches its gaps.
class StateView::IntactCursor final : public Cursor {
 public:
  IntactCursor(const StateView& view, Table table, std::string_view from)
      : view_(view), table_(table), damage_(view.damage(table)) {
    move_to(from);
  }
  bool valid() const override { return at_ && at_->valid() && !view_.is_past_end(table_, key()); }
  std::string_view key() const override { return at_->key(); }
  std::string_view value() const override { return at_->value(); }
  void next() override {
    if (damage_.gaps.empty()) return at_->next();
    move_to(std::string(key()) + '\0');
  }

 private:
  void move_to(std::string_view from) {
    if (view_.exact_[static_cast<std::size_t>(table_)].cursors && damage_.affects(from)) {
      throw Inexact();
    }
    const TableDamage::Gap* gap = damage_.gap_at(from);
    at_.reset();
    if (gap == nullptr || gap->before) {
      at_ = view_.stored_->seek(table_, gap == nullptr ? from : std::string_view(*gap->before));
    }
  }

  const StateView& view_;
  const Table table_;
  const TableDamage& damage_;
  std::unique_ptr<Cursor> at_;
};

Result<std::unique_ptr<StateView>> StateView::open(const std::filesystem::path& directory) {
  std::unique_ptr<StateView> view(new StateView());
  view->directory_ = directory;
  const Status opened = guard_faults([&] {
    auto database = open_state_to_read(directory);
    if (!database.ok()) throw DatabaseFailure{database.error()};
    view->database_ = std::move(*database);
    view->load();
  });
  if (!opened.ok()) return name_state_file(directory, opened.error());
  raft::PosixFileSystem files;
  auto journal = find_journal(files, directory, view->position_);
  if (journal.ok()) {
    view->journal_ = std::move(*journal);
  } else {
    view->journal_status_ = journal.error();
  }
  return view;
}

std::unique_ptr<StateView> StateView::empty() {
  std::unique_ptr<StateView> view(new StateView());
  view->database_ = empty_database();
  view->load();
  return view;
}

void StateView::load() {
  reader_ = database_->read();
  stored_ = std::make_unique<StoredTables>(*reader_);
  position_ = position_in(*reader_);
  for (const Table table : kAppended) ends_[static_cast<std::size_t>(table)] = stored_->end(table);
}

Status StateView::check(std::uint64_t scrub_bytes_max, const Progress& progress) const {
  const auto report = [&](std::string_view step, double done) {
    if (progress) progress(step, done);
    return true;
  };
  // First, because a salvage reads everything after a failed check too.
  std::error_code missing;
  const std::uint64_t bytes = std::filesystem::file_size(directory_ / kDataFile, missing);
  std::uint64_t pieces = 0;
  prefetch_file(directory_ / kDataFile, [&] {
    const std::uint64_t read = pieces++ * kPrefetchBytes;
    return bytes <= scrub_bytes_max && read < bytes &&
           report("read", static_cast<double>(read) / static_cast<double>(bytes));
  });
  if (!journal_status_.ok()) return journal_status_;
  Status status = database_->check_files();
  const Status survived = guard_faults([&] {
    if (!status.ok() || database_->space().file_bytes > scrub_bytes_max) return;
    status = scrub(
        *database_, [] { return true; }, std::bind_front(report, "verified"));
  });
  if (!survived.ok()) status = survived;
  return status.ok() ? status : name_state_file(directory_, status.error());
}

raft::LogId StateView::applied() const {
  if (journal_) return journal_->position;
  return position_.copying != raft::LogId() ? position_.copying : position_.complete;
}

void StateView::reject_journal(Error why) {
  journal_.reset();
  journal_status_ = std::move(why);
}

void StateView::skip_damage() {
  reader_->renew();  // an earlier read may have failed
  const bool is_half_copied = !journal_ && position_.copying != raft::LogId();
  for (std::size_t i = 0; i < kTableCount; ++i) {
    damage_[i] = survey_table(*reader_, static_cast<Table>(i));
    if (is_half_copied) damage_[i].anywhere = true;
  }
}

std::string_view StateView::front(Table table) const {
  return std::max({stored_->front(table), written_->front(table),
                   journal_ ? journal()->front(table) : std::string_view()});
}

bool StateView::is_past_end(Table table, std::string_view key) const {
  const auto& end = ends_[static_cast<std::size_t>(table)];
  return end && key > *end && applied() == position_.complete;
}

std::optional<std::string_view> StateView::get(Table table, std::string_view key) const {
  if (key < front(table)) return std::nullopt;
  const Overlay::Record* record = written_->find(table, key);
  if (record == nullptr && journal_) record = journal()->find(table, key);
  if (record != nullptr) return record->erased ? std::nullopt : std::optional(record->value());
  if (is_past_end(table, key)) return std::nullopt;
  if (exact_[static_cast<std::size_t>(table)].gets && damage(table).affects(key)) throw Inexact();
  if (damage(table).gap_at(key) != nullptr) return std::nullopt;
  return stored_->get(table, key);
}

std::unique_ptr<Cursor> StateView::seek(Table table, std::string_view from) const {
  from = std::max(from, front(table));
  return std::make_unique<MergeCursor>(*written_, journal(),
                                       std::make_unique<IntactCursor>(*this, table, from), table,
                                       from, generation_, skipped_);
}

void StateView::put(Table table, std::string_view key, std::string_view value) {
  ++generation_;
  written_->put(table, key, value);
}
void StateView::erase(Table table, std::string_view key) {
  ++generation_;
  written_->erase(table, key);
}
void StateView::append(Table queue, std::string_view key, std::string_view value) {
  ++generation_;
  written_->append(queue, key, value);
}
void StateView::erase_before(Table queue, std::string_view key) {
  ++generation_;
  if (key > front(queue)) written_->erase_before(queue, key);
}

}  // namespace coord::service
