#include "service/store/lmdb/lmdb_database.h"

#include <fcntl.h>
#include <lmdb.h>
#include <sys/auxv.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <bit>
#include <cerrno>
#include <cstring>
#include <system_error>
#include <utility>

#include "raft/storage/files.h"
#include "raft/storage/posix_file_system.h"
#include "service/store/layers.h"
#include "service/store/lmdb/fault_guard.h"
#include "service/store/lmdb/lmdb_file.h"
#include "service/store/lmdb/lmdb_free_list.h"
#include "service/store/shrinking.h"
#include "service/store/value_files.h"

namespace coord::service {

namespace {

constexpr std::string_view kNextLayerName = "next_layer";

// Records from below kLargeStateLevel may span many pages, which would be read one at a time.
void read_ahead(std::string_view value) {
  constexpr std::size_t kBytesMin = std::size_t{64} << 10;
  if (value.size() < kBytesMin) return;
  const std::size_t before = reinterpret_cast<std::uintptr_t>(value.data()) % ::getpagesize();
  ::madvise(const_cast<char*>(value.data()) - before, before + value.size(), MADV_WILLNEED);
}

class EmptyCursor final : public Cursor {
 public:
  bool valid() const override { return false; }
  std::string_view key() const override { return {}; }
  std::string_view value() const override { return {}; }
  void next() override {}
};

class EmptyDatabase final : public Database {
 public:
  std::unique_ptr<ReadTransaction> read() override { return std::make_unique<Read>(); }
  std::unique_ptr<WriteTransaction> write() override { throw DatabaseFailure{read_only()}; }
  Space space() override { return {}; }
  Status move_to(const std::filesystem::path&) override { return read_only(); }

 private:
  struct Read final : ReadTransaction {
    std::optional<std::string_view> get(Table, std::string_view) const override { return {}; }
    std::unique_ptr<Cursor> seek(Table, std::string_view) const override {
      return std::make_unique<EmptyCursor>();
    }
    std::string property(std::string_view) const override { return {}; }
    std::vector<std::string> property_names() const override { return {}; }
    void renew() override {}
  };
  static Error read_only() { return make_error(ErrorCode::kIo, "the database is read-only"); }
};

class LmdbRead final : public ReadTransaction {
 public:
  explicit LmdbRead(LmdbFile& file) : file_(file), reader_(file) {}

  std::optional<std::string_view> get(Table table, std::string_view key) const override {
    if (databases().of(table).own == 0) return std::nullopt;
    const bool is_plain_value =
        table == Table::kValues && !key.empty() && key.size() < kLmdbKeyBytesMax;
    const auto value =
        is_plain_value ? get_value(key) : layers_get(reader_->txn(), databases().of(table), key);
    if (value) read_ahead(*value);
    return value;
  }
  std::unique_ptr<Cursor> seek(Table table, std::string_view from) const override {
    if (databases().of(table).own == 0) return std::make_unique<EmptyCursor>();
    return std::make_unique<LayerCursor>(reader_->txn(), databases().of(table), from);
  }
  std::string property(std::string_view name) const override {
    return property_in(reader_->txn(), databases().properties, name);
  }
  std::vector<std::string> property_names() const override {
    std::vector<std::string> names;
    for (LayerCursor at(reader_->txn(), {databases().properties, databases().layers}, {});
         at.valid(); at.next()) {
      if (at.key() != kVersionName && at.key() != kNextLayerName) names.emplace_back(at.key());
    }
    return names;
  }
  void renew() override {
    values_.reset();
    reader_.emplace(file_);
  }

 private:
  const LmdbHandles& databases() const { return reader_->databases(); }
  // A list often asks for neighbouring values, and a cursor looks in its own page first.
  std::optional<std::string_view> get_value(std::string_view key) const {
    if (values_ == nullptr) {
      MDB_cursor* opened = nullptr;
      const MDB_dbi database = databases().of(Table::kValues).own;
      lmdb_check(mdb_cursor_open(reader_->txn(), database, &opened), "cursor_open");
      values_.reset(opened);
    }
    MDB_val sought = val_of(key);
    MDB_val value;
    if (!lmdb_found(mdb_cursor_get(values_.get(), &sought, &value, MDB_SET), "get"))
      return std::nullopt;
    return view_of(value);
  }

  LmdbFile& file_;
  std::optional<LmdbFile::Reader> reader_;
  mutable std::unique_ptr<MDB_cursor, void (*)(MDB_cursor*)> values_{nullptr, mdb_cursor_close};
};

class LmdbWrite final : public WriteTransaction {
 public:
  LmdbWrite(LmdbFile& file, const LmdbEnvironment& environment)
      : file_(file), databases_(environment.databases()), txn_(environment.begin(0)) {}
  ~LmdbWrite() override { end(); }

  std::optional<std::string_view> get(Table table, std::string_view key) override {
    if (is_beyond_last(table, key)) return std::nullopt;
    return layers_get(txn_, databases_.of(table), key);
  }

  void put(Table table, std::string_view key, std::string_view value) override {
    TableCursor& at = cursor_of(table);
    if (key.size() >= kLmdbKeyBytesMax) {
      read_next_layer();
      layers_put(txn_, databases_.of(table), key, value, *next_layer_);
      at.last = std::max(at.last, std::string(key.substr(0, kLmdbKeyBytesMax)));
      return;
    }
    const bool beyond_last = key > at.last;
    if (beyond_last) at.last = key;
    MDB_val k = val_of(key);
    MDB_val v = val_of(value);
    lmdb_check(mdb_cursor_put(at.cursor, &k, &v, beyond_last ? MDB_APPEND : 0), "put");
  }

  void erase(Table table, std::string_view key) override {
    if (key.size() >= kLmdbKeyBytesMax) return layers_erase(txn_, databases_.of(table), key);
    MDB_val k = val_of(key);
    (void)lmdb_found(mdb_del(txn_, databases_.of(table).own, &k, nullptr), "del");
  }

  std::optional<Record> first(Table table) override { return record_at(table, MDB_FIRST); }
  std::optional<Record> last(Table table) override { return record_at(table, MDB_LAST); }

  std::string property(std::string_view name) override {
    return property_in(txn_, databases_.properties, name);
  }
  void set_property(std::string_view name, std::string_view value) override {
    MDB_val k = val_of(name);
    MDB_val v = val_of(value);
    lmdb_check(mdb_put(txn_, databases_.properties, &k, &v, 0), "put");
  }

  void commit() override {
    if (next_layer_) {
      set_property(kNextLayerName,
                   {reinterpret_cast<const char*>(&*next_layer_), sizeof *next_layer_});
    }
    close_cursors();
    file_.commit(std::exchange(txn_, nullptr));
  }

 private:
  struct TableCursor {
    MDB_cursor* cursor = nullptr;
    std::string last;  // no key in the table's own database is greater
  };

  std::optional<Record> record_at(Table table, MDB_cursor_op end) {
    MDB_val key;
    MDB_val value;
    if (!lmdb_found(mdb_cursor_get(cursor_of(table).cursor, &key, &value, end), "cursor_get")) {
      return std::nullopt;
    }
    return Record(view_of(key), view_of(value));
  }
  // Opens the cursor on first use.
  TableCursor& cursor_of(Table table) {
    TableCursor& at = cursors_[static_cast<std::size_t>(table)];
    if (at.cursor != nullptr) return at;
    lmdb_check(mdb_cursor_open(txn_, databases_.of(table).own, &at.cursor), "cursor_open");
    MDB_val key;
    MDB_val value;
    if (lmdb_found(mdb_cursor_get(at.cursor, &key, &value, MDB_LAST), "cursor_get")) {
      at.last = view_of(key);
    }
    return at;
  }
  // False for a long key, which may be in a deeper layer whatever the last key of layer 0 is.
  bool is_beyond_last(Table table, std::string_view key) {
    return key.size() < kLmdbKeyBytesMax && key > cursor_of(table).last;
  }

  void read_next_layer() {
    if (next_layer_) return;
    next_layer_ = 1;
    const std::string number = property(kNextLayerName);
    if (number.size() == sizeof *next_layer_) {
      std::memcpy(&*next_layer_, number.data(), sizeof *next_layer_);
    }
  }
  void close_cursors() {
    for (TableCursor& at : cursors_) {
      if (at.cursor != nullptr) mdb_cursor_close(std::exchange(at.cursor, nullptr));
    }
  }
  void end() {
    close_cursors();
    if (txn_ != nullptr) mdb_txn_abort(std::exchange(txn_, nullptr));
  }

  LmdbFile& file_;
  const LmdbHandles& databases_;
  MDB_txn* txn_;
  std::array<TableCursor, kTableCount> cursors_;
  std::optional<std::uint64_t> next_layer_;
};

class LmdbDatabase final : public Database {
 public:
  LmdbDatabase(std::filesystem::path directory, LmdbUse use, std::size_t map_bytes)
      : file_(std::move(directory), use, map_bytes) {}
  LmdbFile& file() { return file_; }

  std::unique_ptr<ReadTransaction> read() override { return std::make_unique<LmdbRead>(file_); }
  std::unique_ptr<WriteTransaction> write() override {
    return std::make_unique<LmdbWrite>(file_, file_.prepare_write());
  }
  Status check_files() override { return file_.check(); }
  void check_structure() override { check_free_list(LmdbFile::Reader(file_).txn()); }
  Status move_to(const std::filesystem::path& directory) override {
    return file_.move_to(directory);
  }

  Space space() override {
    const LmdbFile::Reader reader(file_);
    MDB_txn* const txn = reader.txn();
    MDB_stat all;
    MDB_envinfo info;
    lmdb_check(mdb_env_stat(mdb_txn_env(txn), &all), "env_stat");
    lmdb_check(mdb_env_info(mdb_txn_env(txn), &info), "env_info");
    std::uint64_t used = 2;  // LMDB's meta pages
    const auto count = [&](MDB_dbi database) {
      MDB_stat stat;
      if (database == 0 || mdb_stat(txn, database, &stat) != MDB_SUCCESS) return;
      used += stat.ms_branch_pages + stat.ms_leaf_pages + stat.ms_overflow_pages;
    };
    const LmdbHandles& databases = reader.databases();
    for (const MDB_dbi table : databases.tables) count(table);
    count(databases.layers);
    count(databases.properties);
    const std::uint64_t pages = info.me_last_pgno + 1;
    return {.file_bytes = pages * all.ms_psize,
            .free_bytes = pages > used ? (pages - used) * all.ms_psize : 0,
            .page_bytes = all.ms_psize,
            .awaits_readers = file_.awaits_readers(),
            .map_bytes = file_.map_bytes(),
            .map_room = file_.map_bytes() - std::min(file_.map_bytes(), used * all.ms_psize)};
  }

 private:
  LmdbFile file_;
};

Result<std::unique_ptr<Database>> open_database(const std::filesystem::path& directory,
                                                std::size_t map_bytes, LmdbUse use) {
  std::error_code error;
  std::filesystem::create_directories(directory, error);
  if (error) {
    errno = error.value();
    return file_error("create", directory);
  }
  auto database = std::make_unique<LmdbDatabase>(directory, use, map_bytes);
  try {
    database->file().open();
  } catch (const DatabaseFailure& failure) {
    return name_state_file(directory, failure.error);
  }
  // LMDB syncs the file's contents, but not its directory entry.
  for (const auto& path : {directory, std::filesystem::absolute(directory).parent_path()}) {
    if (Status synced = sync_directory(path); !synced.ok()) return synced.error();
  }
  return std::unique_ptr<Database>(std::move(database));
}

Result<std::unique_ptr<Database>> open_lmdb_to_read(const std::filesystem::path& directory) {
  std::error_code error;
  if (std::filesystem::file_size(directory / kDataFile, error) == 0 ||
      error == std::errc::no_such_file_or_directory) {
    return empty_database();
  }
  auto database = std::make_unique<LmdbDatabase>(directory, LmdbUse::kRead, fitting_map_bytes());
  const Status opened = guard_faults([&] { database->file().open(); });
  if (!opened.ok()) return name_state_file(directory, opened.error());
  if (database->file().is_new()) return empty_database();
  return std::unique_ptr<Database>(std::move(database));
}

raft::PosixFileSystem& real_files() {
  static raft::PosixFileSystem files;  // has no state
  return files;
}

}  // namespace

std::size_t fitting_map_bytes() {
  // These bytes are on the first thread's stack, at the end of the address space.
  std::size_t addresses = ::getauxval(AT_RANDOM);
  if (rlimit limit{}; ::getrlimit(RLIMIT_AS, &limit) == 0)
    addresses = std::min<std::size_t>(addresses, limit.rlim_cur);
  return std::min(kMapBytes, std::bit_floor(addresses / 4));
}

Result<std::unique_ptr<Database>> open_lmdb(const std::filesystem::path& directory,
                                            std::size_t map_bytes) {
  return open_database(directory, map_bytes, LmdbUse::kDurable);
}

Result<std::unique_ptr<Database>> open_state(const std::filesystem::path& directory) {
  return with_value_files(shrinking([](const auto& path) { return open_lmdb(path); }),
                          real_files())(directory);
}

Result<std::unique_ptr<Database>> open_draft(const std::filesystem::path& directory) {
  return with_value_files(
      [](const auto& path) { return open_database(path, fitting_map_bytes(), LmdbUse::kDraft); },
      real_files())(directory);
}

Status sync_draft(const std::filesystem::path& directory) {
  const std::filesystem::path path = directory / kDataFile;
  const FileDescriptor file(::open(path.c_str(), O_RDWR | O_CLOEXEC));
  if (!file.valid() || ::fsync(file.get()) != 0) return file_error("sync", path);
  return {};
}

Result<std::unique_ptr<Database>> open_state_to_read(const std::filesystem::path& directory) {
  return with_value_files_to_read(open_lmdb_to_read, real_files())(directory);
}

std::unique_ptr<Database> empty_database() {
  return std::make_unique<EmptyDatabase>();
}

Error name_state_file(const std::filesystem::path& directory, Error error) {
  if (error.message.contains((directory / "").string())) return error;
  error.message = fmt::format("{}: {}", (directory / kDataFile).string(), error.message);
  return error;
}

}  // namespace coord::service
