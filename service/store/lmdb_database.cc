#include "service/store/lmdb_database.h"

#include <fcntl.h>
#include <lmdb.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstring>
#include <system_error>
#include <utility>

#include "raft/base/check.h"
#include "raft/storage/posix_file_system.h"
#include "service/store/files.h"
#include "service/store/layers.h"
#include "service/store/lmdb_length.h"
#include "service/store/lmdb_lock_file.h"
#include "service/store/shrinking.h"
#include "service/store/value_files.h"

namespace coord::service {

namespace {

constexpr const char* kLockFile = "lock.mdb";
constexpr std::string_view kVersionName = "version";
constexpr std::string_view kNextLayerName = "next_layer";

struct Databases {
  std::array<MDB_dbi, kTableCount> tables{};
  MDB_dbi layers = 0;
  MDB_dbi properties = 0;

  LayeredTable of(Table table) const { return {tables[static_cast<std::size_t>(table)], layers}; }
};

std::string property_in(MDB_txn* txn, MDB_dbi properties, std::string_view name) {
  MDB_val key = val_of(name);
  MDB_val found;
  if (!lmdb_found(mdb_get(txn, properties, &key, &found), "get")) return {};
  return std::string(view_of(found));
}

MDB_txn* begin(MDB_env* env, unsigned flags) {
  MDB_txn* txn = nullptr;
  lmdb_check(mdb_txn_begin(env, nullptr, flags, &txn), "txn_begin");
  return txn;
}

// Frees the transaction whether or not it succeeds. A full disk or a quota causes a short write,
// which LMDB reports as EIO. Only a write or sync that has really failed also sets errno to that.
void commit_transaction(MDB_txn* txn) {
  errno = 0;
  const int code = mdb_txn_commit(txn);
  lmdb_check(code == EIO && errno != EIO ? ENOSPC : code, "txn_commit");
}

// Records from below kLargeStateLevel may span many pages, which would be read one at a time.
void read_ahead(std::string_view value) {
  constexpr std::size_t kBytesMin = std::size_t{64} << 10;
  if (value.size() < kBytesMin) return;
  const std::size_t before = reinterpret_cast<std::uintptr_t>(value.data()) % ::getpagesize();
  ::madvise(const_cast<char*>(value.data()) - before, before + value.size(), MADV_WILLNEED);
}

class LmdbRead final : public ReadTransaction {
 public:
  LmdbRead(MDB_env* env, const Databases& databases)
      : txn_(begin(env, MDB_RDONLY)), databases_(databases) {}
  ~LmdbRead() override { mdb_txn_abort(txn_); }

  std::optional<std::string_view> get(Table table, std::string_view key) const override {
    const auto value = layers_get(txn_, databases_.of(table), key);
    if (value) read_ahead(*value);
    return value;
  }
  std::unique_ptr<Cursor> seek(Table table, std::string_view from) const override {
    return std::make_unique<LayerCursor>(txn_, databases_.of(table), from);
  }
  std::string property(std::string_view name) const override {
    return property_in(txn_, databases_.properties, name);
  }
  std::vector<std::string> property_names() const override {
    std::vector<std::string> names;
    for (LayerCursor at(txn_, {databases_.properties, databases_.layers}, {}); at.valid();
         at.next()) {
      if (at.key() != kVersionName && at.key() != kNextLayerName) names.emplace_back(at.key());
    }
    return names;
  }
  void renew() override {
    mdb_txn_reset(txn_);
    lmdb_check(mdb_txn_renew(txn_), "txn_renew");
  }

 private:
  MDB_txn* const txn_;
  const Databases& databases_;
};

class LmdbWrite final : public WriteTransaction {
 public:
  LmdbWrite(MDB_env* env, const Databases& databases)
      : databases_(databases), txn_(begin(env, 0)) {}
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
    commit_transaction(std::exchange(txn_, nullptr));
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

  const Databases& databases_;
  MDB_txn* txn_;
  std::array<TableCursor, kTableCount> cursors_;
  std::optional<std::uint64_t> next_layer_;
};

class LmdbDatabase final : public Database {
 public:
  LmdbDatabase(std::filesystem::path directory, bool is_draft)
      : directory_(std::move(directory)), is_draft_(is_draft) {}
  ~LmdbDatabase() override {
    if (env_ != nullptr) mdb_env_close(env_);
  }

  // Throws DatabaseFailure.
  void open(std::size_t map_bytes) {
    lmdb_check(mdb_env_create(&env_), "env_create");
    // A corrupt file can trip LMDB's assertions.
    lmdb_check(mdb_env_set_assert(env_,
                                  [](MDB_env*, const char* what) {
                                    check_failed(__FILE__, __LINE__, what,
                                                 "the state's data.mdb is damaged");
                                  }),
               "env_set_assert");
    lmdb_check(mdb_env_set_mapsize(env_, map_bytes), "env_set_mapsize");
    lmdb_check(mdb_env_set_maxdbs(env_, kTableCount + 2), "env_set_maxdbs");
    // No NOSYNC of any kind: commits must be durable. NOTLS: a transaction belongs to an object,
    // not to a thread. NORDAHEAD: lookups are random, and readahead would evict pages in use.
    lmdb_check(mdb_env_open(env_, directory_.c_str(), MDB_NOTLS | MDB_NORDAHEAD, 0600), "env_open");
    check_size();
    detach_lock_file(directory_ / kLockFile);
    open_databases();
    if (is_draft_) lmdb_check(mdb_env_set_flags(env_, MDB_NOSYNC, 1), "env_set_flags");
  }

  std::unique_ptr<ReadTransaction> read() override {
    return std::make_unique<LmdbRead>(env_, databases_);
  }
  std::unique_ptr<WriteTransaction> write() override {
    // Maps the file again, with the same size.
    if (is_draft_) lmdb_check(mdb_env_set_mapsize(env_, 0), "env_set_mapsize");
    return std::make_unique<LmdbWrite>(env_, databases_);
  }

  Space space() override {
    MDB_stat all;
    MDB_envinfo info;
    lmdb_check(mdb_env_stat(env_, &all), "env_stat");
    lmdb_check(mdb_env_info(env_, &info), "env_info");
    MDB_txn* txn = begin(env_, MDB_RDONLY);
    std::uint64_t used = 2;  // LMDB's meta pages
    const auto count = [&](MDB_dbi database) {
      MDB_stat stat;
      if (mdb_stat(txn, database, &stat) != MDB_SUCCESS) return;
      used += stat.ms_branch_pages + stat.ms_leaf_pages + stat.ms_overflow_pages;
    };
    for (const MDB_dbi table : databases_.tables) count(table);
    count(databases_.layers);
    count(databases_.properties);
    mdb_txn_abort(txn);
    const std::uint64_t pages = info.me_last_pgno + 1;
    return {.file_bytes = pages * all.ms_psize,
            .free_bytes = pages > used ? (pages - used) * all.ms_psize : 0};
  }

  Status move_to(const std::filesystem::path& directory) override {
    // LMDB keeps both files open and never reopens them by name. The lock file need not be durable:
    // the first process to open the directory reinitializes it.
    if (::rename((directory_ / kLockFile).c_str(), (directory / kLockFile).c_str()) != 0) {
      return file_error("rename", directory_ / kLockFile);
    }
    Status moved = rename_durably(directory_ / kDataFile, directory / kDataFile);
    if (moved.ok()) directory_ = directory;
    return moved;
  }

 private:
  void check_size() const {
    const LmdbLength length = measure_lmdb(env_);
    if (!length.truncated) return;
    throw DatabaseFailure{make_error(
        ErrorCode::kCorrupt, "the file is truncated: it has {} of {} bytes, and lacks pages in use",
        length.file_bytes, length.allocated_bytes)};
  }

  void open_databases() {
    const auto abort = [](MDB_txn* txn) { mdb_txn_abort(txn); };
    std::unique_ptr<MDB_txn, decltype(abort)> txn(begin(env_, 0), abort);
    const auto open_one = [&](const std::string& name, MDB_dbi& database) {
      lmdb_check(mdb_dbi_open(txn.get(), name.c_str(), MDB_CREATE, &database), "dbi_open");
    };
    open_one("store", databases_.properties);
    const std::string version = property_in(txn.get(), databases_.properties, kVersionName);
    if (!version.empty() && version != kStoreVersion) {
      throw DatabaseFailure{make_error(ErrorCode::kUnsupported,
                                       "it was written as \"{}\", and this version of coordd "
                                       "knows \"{}\"",
                                       version.substr(0, 64), kStoreVersion)};
    }
    open_one("layers", databases_.layers);
    for (std::size_t i = 0; i < kTableCount; ++i) {
      open_one("t" + std::to_string(i), databases_.tables[i]);
    }
    if (version.empty()) {
      MDB_val k = val_of(kVersionName);
      MDB_val v = val_of(kStoreVersion);
      lmdb_check(mdb_put(txn.get(), databases_.properties, &k, &v, 0), "put");
    }
    commit_transaction(txn.release());
  }

  std::filesystem::path directory_;
  const bool is_draft_;
  MDB_env* env_ = nullptr;
  Databases databases_;
};

Result<std::unique_ptr<Database>> open_database(const std::filesystem::path& directory,
                                                std::size_t map_bytes, bool is_draft) {
  std::error_code error;
  std::filesystem::create_directories(directory, error);
  if (error) {
    errno = error.value();
    return file_error("create", directory);
  }
  if (Status made = allocate_lock_file(directory / kLockFile); !made.ok()) return made.error();
  auto database = std::make_unique<LmdbDatabase>(directory, is_draft);
  try {
    database->open(map_bytes);
  } catch (const DatabaseFailure& failure) {
    Error described = failure.error;
    described.message =
        fmt::format("{}: {}", (directory / kDataFile).string(), failure.error.message);
    return described;
  }
  // LMDB syncs the file's contents, but not its directory entry.
  for (const auto& path : {directory, std::filesystem::absolute(directory).parent_path()}) {
    if (Status synced = sync_directory(path); !synced.ok()) return synced.error();
  }
  return std::unique_ptr<Database>(std::move(database));
}

raft::PosixFileSystem& real_files() {
  static raft::PosixFileSystem files;  // has no state
  return files;
}

}  // namespace

Result<std::unique_ptr<Database>> open_lmdb(const std::filesystem::path& directory,
                                            std::size_t map_bytes) {
  return open_database(directory, map_bytes, false);
}

Result<std::unique_ptr<Database>> open_state(const std::filesystem::path& directory) {
  return with_value_files(shrinking([](const auto& path) { return open_lmdb(path); }),
                          real_files())(directory);
}

Result<std::unique_ptr<Database>> open_draft(const std::filesystem::path& directory) {
  return with_value_files([](const auto& path) { return open_database(path, kMapBytes, true); },
                          real_files())(directory);
}

Status sync_draft(const std::filesystem::path& directory) {
  const std::filesystem::path path = directory / kDataFile;
  const FileDescriptor file(::open(path.c_str(), O_RDWR | O_CLOEXEC));
  if (!file.valid() || ::fsync(file.get()) != 0) return file_error("sync", path);
  return {};
}

}  // namespace coord::service
