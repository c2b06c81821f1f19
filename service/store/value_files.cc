#include "service/store/value_files.h"

#include <algorithm>
#include <atomic>
#include <charconv>
#include <map>
#include <mutex>
#include <set>
#include <utility>
#include <vector>

#include "raft/storage/file_in_use.h"
#include "service/state/encoding.h"
#include "service/store/lmdb/lmdb_database.h"
#include "service/store/stored_tables.h"

namespace coord::service {

namespace {

namespace fs = std::filesystem;

constexpr std::string_view kProperty = "value files";
constexpr std::string_view kSuffix = ".values";
// Emptying a file needs room for its live rest, which the disk's reserve must cover.
constexpr std::uint64_t kFileBytesMax = std::uint64_t{256} << 20;
constexpr std::size_t kWriteBytes = std::size_t{1} << 20;
constexpr std::size_t kReadAheadBytesMax = std::size_t{64} << 10;
constexpr std::size_t kPartBytes = 4000;  // fits one page of LMDB
// One step of reclaim() visits and moves at most this much.
constexpr std::size_t kStepRecords = 16 * 1024;
constexpr std::size_t kStepBytes = std::size_t{4} << 20;

void check(const Status& status) {
  if (!status.ok()) throw DatabaseFailure{status.error()};
}
template <class T>
T checked(Result<T> result) {
  if (!result.ok()) throw DatabaseFailure{result.error()};
  return std::move(*result);
}
[[noreturn]] void damaged(const std::string& how) {
  throw DatabaseFailure{make_error(ErrorCode::kCorrupt, "{}", how)};
}

struct Place {
  std::uint64_t file = 0;
  std::uint32_t offset = 0;
  std::uint32_t size = 0;

  static Place of(std::string_view record) {
    Decoder in(record);
    const Place place{in.u64(), in.u32(), in.u32()};
    if (!in.ok()) damaged("the place of a large value is unreadable");
    return place;
  }
};

std::string place_key(std::string_view key) {
  return std::string("v").append(key);
}
std::string part_key(std::string_view key, std::size_t offset) {
  std::string part = "p";
  KeyEncoder(part).rest(key).u32(static_cast<std::uint32_t>(offset / kPartBytes));
  return part;
}

// The bytes last read from a file, for one transaction. Scans of the table, the history, and keys
// that were written together ask for consecutive values, so it reads ahead as far as such a run has
// come. A value that is asked for again is read again.
struct ValueWindow {
  std::string buffer;
  std::uint64_t file = 0;    // 0: there is no run
  std::uint64_t run = 0;     // the offset at which the run began
  std::uint64_t offset = 0;  // the end of its last value
  std::string_view ahead;    // in `buffer`: the bytes from there on

  // The result is short if the file is.
  std::string_view read(raft::File& from, Place place) {
    if (std::exchange(file, place.file) != place.file || place.offset < offset ||
        place.offset > offset + ahead.size()) {
      run = offset = place.offset;
      ahead = {};
    }
    ahead.remove_prefix(place.offset - std::exchange(offset, place.offset));
    if (ahead.size() < place.size) {
      const std::size_t wanted = std::min<std::uint64_t>(offset - run, kReadAheadBytesMax);
      // A bad sector must fail only the values in it.
      if (wanted < 2 * place.size || !load(from, wanted).ok()) check(load(from, place.size));
    }
    const std::string_view value = ahead.substr(0, place.size);
    ahead.remove_prefix(value.size());
    offset += value.size();
    return value;
  }

  Status load(raft::File& from, std::size_t bytes) {
    ahead = {};
    if (buffer.size() < bytes) buffer.resize(bytes);
    const auto got = from.read_at(offset, std::as_writable_bytes(std::span(buffer).first(bytes)));
    if (!got.ok()) return got.error();
    ahead = {buffer.data(), *got};
    return Status::success();
  }
};

// The files as of one commit.
struct FileSet {
  struct File {
    std::shared_ptr<raft::File> file;
    std::uint64_t size = 0;
    std::uint64_t live = 0;
  };
  std::uint64_t base = 0;
  std::uint64_t next = 1;
  std::map<std::uint64_t, File> files;
  fs::path directory = {};  // for errors

  std::string name(std::uint64_t number) const {
    return fmt::format("{:016x}{}", base + number, kSuffix);
  }
  std::string path(std::uint64_t number) const { return (directory / name(number)).string(); }
  std::uint64_t total(std::uint64_t File::*field) const {
    std::uint64_t sum = 0;
    for (const auto& [number, file] : files) sum += file.*field;
    return sum;
  }
  std::string encode() const {
    std::string bytes;
    Encoder out(bytes);
    out.u64(base).u64(next);
    for (const auto& [number, file] : files) out.u64(number).u64(file.size).u64(file.live);
    return bytes;
  }

  std::string_view read(const ReadTransaction& inner, std::string_view key, Place place,
                        ValueWindow& window) const {
    if (place.file == 0) {
      window.file = 0;
      std::string& buffer = window.buffer;
      buffer.clear();
      while (buffer.size() < place.size) {
        const auto part = inner.get(Table::kValues, part_key(key, buffer.size()));
        if (!part || part->empty()) damaged("a part of a large value is missing");
        buffer += *part;
      }
      return buffer;
    }
    const auto found = files.find(place.file);
    if (found == files.end() || place.size > kFileBytesMax) {
      damaged("a large value is in none of the value files");
    }
    const std::string_view value = window.read(*found->second.file, place);
    if (value.size() < place.size) damaged(path(place.file) + " is truncated");
    return value;
  }
};
using FileSetPtr = std::shared_ptr<const FileSet>;

enum class ValueAccess : std::uint8_t { kRead, kWrite };

class ValueFiles final : public Database {
 public:
  ValueFiles(std::unique_ptr<Database> inner, raft::FileSystem& files, fs::path directory,
             std::uint64_t file_bytes_min, ValueAccess access)
      : inner_(std::move(inner)),
        files_(files),
        directory_(std::move(directory)),
        file_bytes_min_(file_bytes_min) {
    open_files(access);
    if (access == ValueAccess::kWrite) remove_leftovers();
  }

  std::unique_ptr<ReadTransaction> read() override;
  std::unique_ptr<WriteTransaction> write() override;
  Space space() override {
    Space space = inner_->space();
    const FileSetPtr set = current();
    space.file_bytes += set->total(&FileSet::File::size);
    return space;
  }
  Status check_files() override;
  void check_structure() override { inner_->check_structure(); }
  Status move_to(const fs::path& directory) override;
  void set_room(Room room) override {
    is_low_ = room.spare < room.available / 4 * 3;
    available_ = room.pinned && is_low_ ? 0 : room.available;
    is_short_ = room.spare == 0;
    inner_->set_room(room);
  }
  Reclaimed reclaim() override;

 private:
  class Read;
  class Write;
  class ValueCursor;

  FileSetPtr current() const {
    const std::lock_guard lock(mutex_);
    return set_;
  }
  void publish(FileSet set) {
    set.directory = directory_;
    FileSetPtr next = std::make_shared<const FileSet>(std::move(set));
    const std::lock_guard lock(mutex_);
    set_.swap(next);
  }
  std::uint64_t file_bytes(const FileSet& set) const {
    return std::clamp(set.total(&FileSet::File::size) / 16, file_bytes_min_, kFileBytesMax);
  }
  // The inner database's free pages count as free space. If it is too large to shrink and the
  // disk has no other room, new values must be able to use them.
  bool reusing_pages() const { return is_short_ && inner_->space().free_bytes > 2 * kStepBytes; }

  void open_files(ValueAccess access);
  void remove_leftovers();
  std::vector<std::uint64_t> numbers_in(const fs::path& directory) const;
  void remove_strays(const FileSet& set) const;
  bool choose_sparse_files();
  void move_values();

  const std::unique_ptr<Database> inner_;
  raft::FileSystem& files_;
  fs::path directory_;
  const std::uint64_t file_bytes_min_;
  std::atomic<std::uint64_t> available_ = UINT64_MAX;
  std::atomic<bool> is_low_ = false;    // over a quarter of the available space is reserved
  std::atomic<bool> is_short_ = false;  // all of it

  mutable std::mutex mutex_;
  // Guarded by mutex_. Has all files of the newest commit: it gains files before a commit, and
  // loses them afterwards.
  FileSetPtr set_;

  // The writer's.
  Status files_status_;             // once a failure, it stays one
  std::set<std::uint64_t> sparse_;  // the files that are being emptied
  std::string moving_from_;         // the key at which that continues
  // Removed files. The last close frees their space, which would block a reader for long.
  std::vector<std::shared_ptr<raft::File>> removed_;
  std::vector<std::shared_ptr<raft::File>> closing_;
};

class ValueFiles::ValueCursor final : public Cursor {
 public:
  ValueCursor(const ReadTransaction& inner, const FileSet& set, std::string_view from)
      : inner_(inner), set_(set), cursor_(inner.seek(Table::kValues, place_key(from))) {}
  bool valid() const override { return cursor_->valid(); }
  std::string_view key() const override { return cursor_->key().substr(1); }
  std::string_view value() const override {
    if (!value_) value_ = set_.read(inner_, key(), Place::of(cursor_->value()), window_);
    return *value_;
  }
  void next() override {
    cursor_->next();
    value_.reset();
  }

 private:
  const ReadTransaction& inner_;
  const FileSet& set_;
  const std::unique_ptr<Cursor> cursor_;
  mutable ValueWindow window_;
  mutable std::optional<std::string_view> value_;
};

class ValueFiles::Read final : public ReadTransaction {
 public:
  explicit Read(ValueFiles& database)
      : database_(database), set_(database.current()), inner_(database.inner_->read()) {
    if (set_ != database.current()) renew();
  }
  std::optional<std::string_view> get(Table table, std::string_view key) const override {
    if (table != Table::kValues) return inner_->get(table, key);
    const auto record = inner_->get(table, place_key(key));
    if (!record) return std::nullopt;
    return set_->read(*inner_, key, Place::of(*record), window_);
  }
  std::unique_ptr<Cursor> seek(Table table, std::string_view from) const override {
    if (table != Table::kValues) return inner_->seek(table, from);
    return std::make_unique<ValueCursor>(*inner_, *set_, from);
  }
  void visit_sizes(Table table, std::string_view from, const VisitSize& visit) const override {
    if (table != Table::kValues) return inner_->visit_sizes(table, from, visit);
    const auto at = inner_->seek(table, place_key(from));
    while (at->valid() && visit(at->key().substr(1), Place::of(at->value()).size)) at->next();
  }
  std::string file_of_value(std::string_view key) const override {
    const auto record = inner_->get(Table::kValues, place_key(key));
    const std::uint64_t file = record ? Place::of(*record).file : 0;
    return file == 0 ? "" : set_->path(file);
  }
  std::string property(std::string_view name) const override { return inner_->property(name); }
  std::vector<std::string> property_names() const override { return inner_->property_names(); }
  void renew() override {
    window_.file = 0;  // it may have bytes of a write that failed, and was replaced
    do {
      set_ = database_.current();
      inner_->renew();
    } while (set_ != database_.current());
  }

 private:
  ValueFiles& database_;
  FileSetPtr set_;
  const std::unique_ptr<ReadTransaction> inner_;
  mutable ValueWindow window_;
};

class ValueFiles::Write final : public WriteTransaction {
 public:
  explicit Write(ValueFiles& database)
      : database_(database),
        in_parts_(database.reusing_pages()),
        inner_(database.inner_->write()) {}

  std::optional<std::string_view> get(Table table, std::string_view key) override {
    return table == Table::kValues ? inner_->get(table, place_key(key)) : inner_->get(table, key);
  }
  void put(Table table, std::string_view key, std::string_view value) override {
    if (table != Table::kValues) return inner_->put(table, key, value);
    if (const auto old = get(table, key)) release(key, Place::of(*old));
    const Place place = in_parts_ ? put_parts(key, value) : append(value);
    std::string record;
    Encoder(record).u64(place.file).u32(place.offset).u32(place.size);
    record += value.substr(value.size() - std::min<std::size_t>(value.size(), 8));
    inner_->put(table, place_key(key), record);
  }
  void erase(Table table, std::string_view key) override {
    if (table != Table::kValues) return inner_->erase(table, key);
    if (const auto old = get(table, key)) release(key, Place::of(*old));
    inner_->erase(table, place_key(key));
  }
  std::optional<Record> first(Table table) override { return inner_->first(table); }
  std::optional<Record> last(Table table) override {
    auto record = inner_->last(table);
    if (record && table == Table::kValues) record->first.erase(0, 1);
    return record;
  }
  std::string property(std::string_view name) override { return inner_->property(name); }
  void set_property(std::string_view name, std::string_view value) override {
    inner_->set_property(name, value);
  }

  void commit() override {
    if (!set_) return inner_->commit();
    sync_newest();
    if (created_) check(database_.files_.sync_directory(database_.directory_));
    const FileSet all = *set_;
    std::erase_if(set_->files, [](const auto& one) { return one.second.live == 0; });
    write_property(*inner_, kProperty, set_->encode());
    const FileSetPtr before = database_.current();
    database_.publish(all);
    try {
      inner_->commit();
    } catch (const DatabaseFailure&) {
      database_.publish(*before);
      throw;
    }
    database_.publish(*set_);
    for (const auto& [number, file] : all.files) {
      if (file.live > 0) continue;
      database_.sparse_.erase(number);
      database_.removed_.push_back(file.file);
      // The commit stands. The next start tries again.
      static_cast<void>(database_.files_.remove(database_.directory_ / all.name(number)));
    }
  }

  // The files as this transaction changes them.
  FileSet& set() {
    if (!set_) {
      set_ = *database_.current();
      file_bytes_ = database_.file_bytes(*set_);
    }
    return *set_;
  }

 private:
  void release(std::string_view key, Place place) {
    if (place.file == 0) {
      for (std::size_t offset = 0; offset < place.size; offset += kPartBytes) {
        inner_->erase(Table::kValues, part_key(key, offset));
      }
      return;
    }
    const auto found = set().files.find(place.file);
    if (found == set().files.end() || found->second.live < place.size) {
      damaged("a large value is in none of the value files");
    }
    found->second.live -= place.size;
  }

  Place put_parts(std::string_view key, std::string_view value) {
    for (std::size_t offset = 0; offset < value.size(); offset += kPartBytes) {
      inner_->put(Table::kValues, part_key(key, offset), value.substr(offset, kPartBytes));
    }
    return {.size = static_cast<std::uint32_t>(value.size())};
  }

  Place append(std::string_view value) {
    auto newest = set().files.find(set().next - 1);
    if (newest == set_->files.end() || newest->second.size >= file_bytes_ ||
        database_.sparse_.contains(newest->first)) {
      sync_newest();
      const fs::path path = database_.directory_ / set_->name(set_->next);
      static_cast<void>(database_.files_.remove(path));  // of a transaction that failed
      auto file = checked(database_.files_.open(path, raft::FileSystem::Mode::kCreateNew));
      newest = set_->files.emplace(set_->next++, FileSet::File{.file = std::move(file)}).first;
      created_ = true;
    }
    written_ = &newest->second;
    const Place place{newest->first, static_cast<std::uint32_t>(written_->size),
                      static_cast<std::uint32_t>(value.size())};
    written_->size += value.size();
    written_->live += value.size();
    buffer_ += value;
    if (buffer_.size() >= kWriteBytes) flush();
    return place;
  }
  void flush() {
    check(written_->file->write_at(written_->size - buffer_.size(),
                                   std::as_bytes(std::span(buffer_))));
    buffer_.clear();
  }
  void sync_newest() {
    if (written_ == nullptr) return;
    if (!buffer_.empty()) flush();
    check(std::exchange(written_, nullptr)->file->sync());
  }

  ValueFiles& database_;
  const bool in_parts_;
  const std::unique_ptr<WriteTransaction> inner_;
  std::optional<FileSet> set_;
  std::uint64_t file_bytes_ = 0;
  FileSet::File* written_ = nullptr;  // has bytes that are not synced
  std::string buffer_;                // the last of them, which are not written either
  bool created_ = false;
};

std::unique_ptr<ReadTransaction> ValueFiles::read() {
  return std::make_unique<Read>(*this);
}
std::unique_ptr<WriteTransaction> ValueFiles::write() {
  // A commit lets files and log entries be deleted, so the next start must be able to find it.
  check(check_files());
  return std::make_unique<Write>(*this);
}

void ValueFiles::open_files(ValueAccess access) {
  FileSet set;
  const std::string recorded = read_property(inner_->read()->property(kProperty), kProperty);
  Decoder in(recorded);
  if (!recorded.empty()) set = {.base = in.u64(), .next = in.u64(), .files = {}};
  const std::vector<std::uint64_t> present = numbers_in(directory_);
  while (in.ok() && !in.complete()) {
    const std::uint64_t number = in.u64();
    FileSet::File file{.file = nullptr, .size = in.u64(), .live = in.u64()};
    const fs::path path = directory_ / set.name(number);
    if (!std::ranges::binary_search(present, set.base + number)) {
      files_status_ = make_error(ErrorCode::kCorrupt, "{} is missing", path.string());
      continue;
    }
    using Mode = raft::FileSystem::Mode;
    file.file = checked(files_.open(
        path, access == ValueAccess::kRead ? Mode::kReadExisting : Mode::kOpenExisting));
    if (const std::uint64_t size = checked(file.file->size()); size < file.size) {
      files_status_ = make_error(ErrorCode::kCorrupt, "{} is truncated: it has {} of {} bytes",
                                 path.string(), size, file.size);
    }
    set.files.emplace(number, std::move(file));
  }
  publish(std::move(set));
}

void ValueFiles::remove_leftovers() {
  check(files_status_);
  const FileSetPtr set = current();
  for (const auto& [number, file] : set->files) {
    if (checked(file.file->size()) > file.size) check(file.file->truncate(file.size));
  }
  remove_strays(*set);
}

Status ValueFiles::check_files() {
  if (!files_status_.ok()) return files_status_;
  const std::shared_lock checking(raft::file_checks());
  files_status_ = inner_->check_files();
  const FileSetPtr set = current();
  // Goes on after a failure, so that every deleted file is written back.
  for (const auto& [number, file] : set->files) {
    Status there = raft::check_file_in_use(file.file->descriptor(), set->path(number), file.size);
    if (files_status_.ok()) files_status_ = std::move(there);
  }
  return files_status_;
}

// Of the value files' names, in ascending order.
std::vector<std::uint64_t> ValueFiles::numbers_in(const fs::path& directory) const {
  std::vector<std::uint64_t> numbers;
  for (const std::string& name : checked(raft::list_if_exists(files_, directory))) {
    std::uint64_t number = 0;
    std::from_chars(name.data(), name.data() + name.size(), number, 16);
    if (name == FileSet().name(number)) numbers.push_back(number);
  }
  return numbers;
}

void ValueFiles::remove_strays(const FileSet& set) const {
  for (const std::uint64_t name : numbers_in(directory_)) {
    if (!set.files.contains(name - set.base))
      check(files_.remove(directory_ / FileSet().name(name)));
  }
}

// The files move first, to names that the other database does not use. After a crash, the database
// that is in place removes the other's files as strays.
Status ValueFiles::move_to(const fs::path& directory) {
  try {
    if (const FileSetPtr before = current(); !before->files.empty()) {
      const std::vector<std::uint64_t> taken = numbers_in(directory);
      Write renumbering(*this);
      renumbering.set().base = taken.empty() ? 0 : taken.back();
      renumbering.commit();
      for (const auto& [number, file] : before->files) {
        check(
            files_.rename(directory_ / before->name(number), directory / current()->name(number)));
      }
      check(files_.sync_directory(directory));
    }
    check(inner_->move_to(directory));
    directory_ = directory;
    publish(*current());
    remove_strays(*current());
    return Status::success();
  } catch (const DatabaseFailure& failure) {
    return failure.error;
  }
}

Database::Reclaimed ValueFiles::reclaim() {
  check(check_files());
  // The caller has renewed its reader since the last step.
  closing_ = std::exchange(removed_, {});
  const bool lacks_room = sparse_.empty() && !choose_sparse_files();
  if (!sparse_.empty()) {
    move_values();
    return Reclaimed::kSome;
  }
  const Reclaimed inner = inner_->reclaim();
  if (inner == Reclaimed::kSome || !closing_.empty()) return Reclaimed::kSome;
  return lacks_room ? Reclaimed::kNeedsRoom : inner;
}

// Chooses the files that are less than half live, emptiest first, which costs less than one more
// write per byte. On a nearly full disk fuller files are worth it too. Returns false if there is
// no room for the first.
bool ValueFiles::choose_sparse_files() {
  const FileSetPtr set = current();
  const double live_max = is_low_ ? 0.875 : 0.5;
  std::multimap<double, std::uint64_t> by_share;
  for (const auto& [number, file] : set->files) {
    const double share = static_cast<double>(file.live) / static_cast<double>(file.size);
    if (share < live_max && file.size - file.live >= file_bytes_min_ / 16) {
      by_share.emplace(share, number);
    }
  }
  // Each round reads the places of all values, so it takes several files if there is room.
  std::uint64_t room = std::min(available_ / 2, 4 * file_bytes(*set) + kStepBytes);
  for (const auto& [share, number] : by_share) {
    const std::uint64_t live = set->files.at(number).live;
    if (live > (sparse_.empty() ? available_ / 2 : room)) break;
    room -= std::min(room, live);
    sparse_.insert(number);
  }
  moving_from_ = place_key({});
  return by_share.empty() || !sparse_.empty();
}

void ValueFiles::move_values() {
  const auto inner = inner_->read();
  const FileSetPtr set = current();
  const auto at = inner->seek(Table::kValues, moving_from_);
  if (!at->valid()) damaged(set->name(*sparse_.begin()) + " has fewer values than recorded");
  Write write(*this);
  ValueWindow window;
  std::size_t bytes = 0;
  for (std::size_t i = 0; at->valid() && i < kStepRecords && bytes < kStepBytes; at->next(), ++i) {
    const Place place = Place::of(at->value());
    if (!sparse_.contains(place.file)) continue;
    const std::string_view key = at->key().substr(1);
    write.put(Table::kValues, key, set->read(*inner, key, place, window));
    bytes += place.size;
  }
  if (bytes > 0) write.commit();
  moving_from_ = at->valid() ? at->key() : "w";
}

OpenDatabase open_value_files(OpenDatabase inner, raft::FileSystem& files,
                              std::uint64_t file_bytes_min, ValueAccess access) {
  return [inner = std::move(inner), &files, file_bytes_min,
          access](const fs::path& directory) -> Result<std::unique_ptr<Database>> {
    auto database = inner(directory);
    if (!database.ok()) return database;
    try {
      return std::unique_ptr<Database>(std::make_unique<ValueFiles>(
          std::move(*database), files, directory, file_bytes_min, access));
    } catch (const DatabaseFailure& failure) {
      return name_state_file(directory, failure.error);
    }
  };
}

}  // namespace

OpenDatabase with_value_files(OpenDatabase inner, raft::FileSystem& files,
                              std::uint64_t file_bytes_min) {
  return open_value_files(std::move(inner), files, file_bytes_min, ValueAccess::kWrite);
}

OpenDatabase with_value_files_to_read(OpenDatabase inner, raft::FileSystem& files) {
  return open_value_files(std::move(inner), files, 0, ValueAccess::kRead);
}

}  // namespace coord::service
