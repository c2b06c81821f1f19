#include "service/store/lmdb/lmdb_environment.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <cerrno>
#include <memory>

#include "raft/base/check.h"
#include "raft/storage/files.h"
#include "service/store/lmdb/fault_guard.h"
#include "service/store/lmdb/lmdb_database.h"
#include "service/store/lmdb/lmdb_free_list.h"

namespace coord::service {

namespace {

bool is_on_btrfs(const std::filesystem::path& path) {
  struct statfs system = {};
  return ::statfs(path.c_str(), &system) == 0 &&
         static_cast<std::uint32_t>(system.f_type) == BTRFS_SUPER_MAGIC;
}

// LMDB writes to this file through a mapping, where a full disk raises SIGBUS. So it gets its
// blocks first. btrfs needs new ones for each change, so there this only shows that there is room
// now.
void allocate_lock_file(const std::filesystem::path& path) {
  constexpr std::size_t kLockFileBytes = 8192;  // with the default number of readers
  const int create = is_on_btrfs(path) ? 0 : O_CREAT | O_EXCL;
  const FileDescriptor file(::open(path.c_str(), O_WRONLY | O_CLOEXEC | create, 0600));
  if (!file.valid()) return;  // it has its blocks, or LMDB reports the error
  const Status written = write_fully(file.get(), std::string(kLockFileBytes, '\0'), path);
  if (written.ok()) return;
  if (create != 0) ::unlink(path.c_str());
  throw DatabaseFailure{written.error()};
}

}  // namespace

LmdbEnvironment::~LmdbEnvironment() {
  if (env_ != nullptr) mdb_env_close(env_);
}

void LmdbEnvironment::open(const std::filesystem::path& directory, std::size_t map_bytes) {
  lmdb_check(mdb_env_create(&env_), "env_create");
  // A corrupt file can trip LMDB's assertions.
  lmdb_check(mdb_env_set_assert(env_,
                                [](MDB_env*, const char* what) {
                                  leave_guarded_read();
                                  check_failed(__FILE__, __LINE__, what,
                                               "the state's data.mdb is damaged");
                                }),
             "env_set_assert");
  lmdb_check(mdb_env_set_mapsize(env_, map_bytes), "env_set_mapsize");
  lmdb_check(mdb_env_set_maxdbs(env_, kTableCount + 2), "env_set_maxdbs");
  // No NOSYNC of any kind: commits must be durable. NOTLS: a transaction belongs to an object,
  // not to a thread. NORDAHEAD: lookups are random, and readahead would evict pages in use.
  const auto open_with = [&](unsigned flags) {
    return mdb_env_open(env_, directory.c_str(), MDB_NOTLS | MDB_NORDAHEAD | flags, 0600);
  };
  if (use_ == LmdbUse::kRead) {
    // NOLOCK: even a reader would write to the lock file.
    lmdb_check(open_with(MDB_RDONLY | MDB_NOLOCK), "env_open");
    size_status_ = guard_faults([this] { check_size(); });
    const Status opened = guard_faults([this] {
      if (mark().transaction != 0) open_databases();
    });
    if (!opened.ok()) throw DatabaseFailure{(size_status_.ok() ? opened : size_status_).error()};
    return;
  }
  allocate_lock_file(directory / kLockFile);
  lmdb_check(open_with(0), "env_open");
  check_size();
  open_databases();
  if (use_ == LmdbUse::kDraft) lmdb_check(mdb_env_set_flags(env_, MDB_NOSYNC, 1), "env_set_flags");
}

MDB_txn* LmdbEnvironment::begin(unsigned flags) const {
  MDB_txn* txn = nullptr;
  lmdb_check(mdb_txn_begin(env_, nullptr, flags, &txn), "txn_begin");
  return txn;
}

int LmdbEnvironment::descriptor() const {
  mdb_filehandle_t file = -1;
  lmdb_check(mdb_env_get_fd(env_, &file), "env_get_fd");
  return file;
}

FileMark LmdbEnvironment::mark() const {
  MDB_envinfo info;
  struct stat status = {};
  lmdb_check(mdb_env_info(env_, &info), "env_info");
  const bool has_size = ::fstat(descriptor(), &status) == 0;
  return {info.me_last_txnid, has_size ? static_cast<std::uint64_t>(status.st_size) : 0};
}

void LmdbEnvironment::check_size() const {
  const LmdbLength length = measure_lmdb(env_);
  if (!length.truncated) return;
  throw DatabaseFailure{make_error(
      ErrorCode::kCorrupt, "the file is truncated: it has {} of {} bytes, and lacks pages in use",
      length.file_bytes, length.allocated_bytes)};
}

void LmdbEnvironment::open_databases() {
  const auto abort = [](MDB_txn* txn) { mdb_txn_abort(txn); };
  const bool reads = use_ == LmdbUse::kRead;
  std::unique_ptr<MDB_txn, decltype(abort)> txn(begin(reads ? MDB_RDONLY : 0), abort);
  const auto open_one = [&](const std::string& name, MDB_dbi& database) {
    return lmdb_found(mdb_dbi_open(txn.get(), name.c_str(), reads ? 0 : MDB_CREATE, &database),
                      "dbi_open");
  };
  if (!open_one("store", databases_.properties)) lmdb_failed(MDB_CORRUPTED, "dbi_open");
  const std::string version = property_in(txn.get(), databases_.properties, kVersionName);
  if (!version.empty() && version != kStoreVersion) {
    throw DatabaseFailure{make_error(ErrorCode::kUnsupported,
                                     "it was written as \"{}\", and this version of coordd "
                                     "knows \"{}\"",
                                     version.substr(0, 64), kStoreVersion)};
  }
  if (!open_one("layers", databases_.layers)) lmdb_failed(MDB_CORRUPTED, "dbi_open");
  for (std::size_t i = 0; i < kTableCount; ++i) {
    open_one("t" + std::to_string(i), databases_.tables[i]);
  }
  if (version.empty() && !reads) {
    MDB_val k = val_of(kVersionName);
    MDB_val v = val_of(kStoreVersion);
    lmdb_check(mdb_put(txn.get(), databases_.properties, &k, &v, 0), "put");
  }
  commit_transaction(txn.release());
}

std::string property_in(MDB_txn* txn, MDB_dbi properties, std::string_view name) {
  MDB_val key = val_of(name);
  MDB_val found;
  if (!lmdb_found(mdb_get(txn, properties, &key, &found), "get")) return {};
  return std::string(view_of(found));
}

// A full disk or a quota causes a short write, which LMDB reports as EIO. Only a write or sync that
// has really failed also sets errno to that.
void commit_transaction(MDB_txn* txn) {
  errno = 0;
  const int code = mdb_txn_commit(txn);
  lmdb_check(code == EIO && errno != EIO ? ENOSPC : code, "txn_commit");
}

}  // namespace coord::service
