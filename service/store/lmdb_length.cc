#include "service/store/lmdb_length.h"

#include <sys/stat.h>

#include <cerrno>
#include <cstddef>
#include <cstring>
#include <memory>
#include <optional>

#include "service/store/fault_guard.h"
#include "service/store/layers.h"

namespace coord::service {

namespace {

// The free list is database 0, which a read transaction may iterate, as `mdb_stat -f` does. Each
// value is a count followed by that many page numbers.
constexpr MDB_dbi kFreeList = 0;
using PageNumber = std::size_t;

// The number of free pages from `first` on; nothing if the list is unreadable.
std::optional<std::uint64_t> count_free_pages(MDB_cursor* free_list, PageNumber first) {
  std::uint64_t count = 0;
  MDB_val key;
  MDB_val value;
  int code = MDB_SUCCESS;
  while ((code = mdb_cursor_get(free_list, &key, &value, MDB_NEXT)) == MDB_SUCCESS) {
    const auto number_at = [&value](std::size_t index) {
      PageNumber number = 0;
      std::memcpy(&number, view_of(value).data() + index * sizeof number, sizeof number);
      return number;
    };
    const std::size_t numbers = value.mv_size / sizeof(PageNumber);
    if (numbers == 0 || number_at(0) >= numbers) return std::nullopt;
    for (std::size_t i = number_at(0); i > 0; --i) count += number_at(i) >= first ? 1 : 0;
  }
  return code == MDB_NOTFOUND ? std::optional(count) : std::nullopt;
}

}  // namespace

LmdbLength measure_lmdb(MDB_env* env) {
  MDB_stat stat;
  MDB_envinfo info;
  mdb_filehandle_t file = -1;
  struct stat status = {};
  lmdb_check(mdb_env_stat(env, &stat), "env_stat");
  lmdb_check(mdb_env_info(env, &info), "env_info");
  lmdb_check(mdb_env_get_fd(env, &file), "env_get_fd");
  if (::fstat(file, &status) != 0) lmdb_failed(errno, "fstat");
  const std::uint64_t pages = std::uint64_t{info.me_last_pgno} + 1;
  LmdbLength length{.file_bytes = static_cast<std::uint64_t>(status.st_size),
                    .allocated_bytes = pages * stat.ms_psize};
  const std::uint64_t whole_pages = length.file_bytes / stat.ms_psize;
  if (whole_pages >= pages) return length;

  MDB_txn* txn = nullptr;
  lmdb_check(mdb_txn_begin(env, nullptr, MDB_RDONLY, &txn), "txn_begin");
  const std::unique_ptr<MDB_txn, void (*)(MDB_txn*)> abort_txn(txn, mdb_txn_abort);
  MDB_cursor* cursor = nullptr;
  lmdb_check(mdb_cursor_open(txn, kFreeList, &cursor), "cursor_open");
  // The free list's own pages may be among those that were cut off.
  std::optional<std::uint64_t> free_pages;
  const Status read = guard_faults([&] { free_pages = count_free_pages(cursor, whole_pages); });
  length.truncated = !read.ok() || free_pages != pages - whole_pages;
  mdb_cursor_close(cursor);
  return length;
}

}  // namespace coord::service
