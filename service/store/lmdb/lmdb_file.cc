#include "service/store/lmdb/lmdb_file.h"

#include <cstdio>
#include <shared_mutex>
#include <utility>

#include "raft/storage/file_in_use.h"
#include "raft/storage/files.h"
#include "service/store/lmdb/lmdb_database.h"

namespace coord::service {

namespace {

// LMDB raises a map's size to that of the pages in use.
constexpr std::size_t kSmallestMapBytes = 1;

// Asks with a reader, because LMDB's write lock is taken before `commit_mutex_`, never under it.
bool has_panicked(const LmdbEnvironment& environment) {
  MDB_txn* txn = nullptr;
  const int code = mdb_txn_begin(environment.get(), nullptr, MDB_RDONLY, &txn);
  if (code == MDB_SUCCESS) mdb_txn_abort(txn);
  return code == MDB_PANIC;
}

}  // namespace

LmdbFile::Reader::Reader(LmdbFile& file) {
  try {
    begin(file);
  } catch (const LmdbFailure& failure) {
    if (failure.code != MDB_PANIC) throw;
    const std::lock_guard replaced(file.commit_mutex_);
    begin(file);
  }
}

LmdbFile::Reader::~Reader() {
  mdb_txn_abort(txn_);
  --opened_->readers;
}

void LmdbFile::Reader::begin(LmdbFile& file) {
  const std::lock_guard lock(file.current_mutex_);
  opened_ = file.current_.get();
  txn_ = opened_->environment.begin(MDB_RDONLY);
  ++opened_->readers;
}

LmdbFile::LmdbFile(std::filesystem::path directory, LmdbUse use, std::size_t map_bytes)
    : directory_(std::move(directory)),
      use_(use),
      map_bytes_(map_bytes),
      current_(std::make_unique<Opened>(use)) {}

void LmdbFile::open() {
  current_->environment.open(directory_, map_bytes_);
  mark_ = current().mark();
}

const LmdbEnvironment& LmdbFile::prepare_write() {
  std::erase_if(replaced_, [](const auto& opened) { return opened->readers == 0; });
  if (replaced_.empty()) protector_.reset();
  if (current().use() != use_) {
    awaits_readers_ = !replaced_.empty();
    if (awaits_readers_) {
      throw DatabaseFailure{make_error(ErrorCode::kStorageFull,
                                       "a commit found no room, and older readers must end first")};
    }
    replace_environment(use_, map_bytes_);
    protector_.emplace(*this);
  } else if (use_ == LmdbUse::kDraft) {
    // Maps the file again, with the same size.
    lmdb_check(mdb_env_set_mapsize(current().get(), 0), "env_set_mapsize");
  }
  return current();
}

void LmdbFile::commit(MDB_txn* txn) {
  const std::lock_guard lock(commit_mutex_);
  try {
    commit_transaction(txn);
  } catch (const DatabaseFailure& failure) {
    if (failure.error.code == ErrorCode::kStorageFull && has_panicked(current())) {
      fall_back_to_reading(failure.error);
    }
    throw;
  }
  mark_ = current().mark();
}

void LmdbFile::fall_back_to_reading(const Error& cause) {
  // The failed write was also a sync. If it got that far, LMDB has tried to restore the old page.
  // Unless that page is durable, only a restart can find out which commit is the last.
  if (current().mark().transaction != mark_.transaction ||
      mdb_env_sync(current().get(), 1) != MDB_SUCCESS) {
    throw DatabaseFailure{make_error(ErrorCode::kIo, "{}", cause.message)};
  }
  replace_environment(LmdbUse::kRead, kSmallestMapBytes);
  protector_.reset();  // nothing is written until all earlier readers have ended
}

void LmdbFile::replace_environment(LmdbUse use, std::size_t map_bytes) {
  {
    // The name must still be that of the open file.
    const std::shared_lock checking(raft::file_checks());
    if (const Status same = check(); !same.ok()) throw DatabaseFailure{same.error()};
  }
  auto next = std::make_unique<Opened>(use);
  next->environment.open(directory_, map_bytes);
  const std::lock_guard lock(current_mutex_);
  replaced_.push_back(std::exchange(current_, std::move(next)));
}

Status LmdbFile::check() const {
  if (use_ == LmdbUse::kRead) return current().size_status();
  const std::filesystem::path path = directory_ / kDataFile;
  Status there = raft::check_file_in_use(current().descriptor(), path, mark_.bytes);
  if (!there.ok() || current().mark().transaction == mark_.transaction) return there;
  return make_error(ErrorCode::kCorrupt, "{} was damaged while in use: it was overwritten",
                    path.string());
}

Status LmdbFile::move_to(const std::filesystem::path& directory) {
  // LMDB keeps both files open and never reopens them by name. The lock file need not be durable:
  // the first process to open the directory reinitializes it.
  if (::rename((directory_ / kLockFile).c_str(), (directory / kLockFile).c_str()) != 0) {
    return file_error("rename", directory_ / kLockFile);
  }
  Status moved = rename_durably(directory_ / kDataFile, directory / kDataFile);
  if (moved.ok()) directory_ = directory;
  return moved;
}

}  // namespace coord::service
