#include "service/store/lmdb/lmdb_free_list.h"

#include <sys/stat.h>

#include <cerrno>
#include <cstddef>
#include <cstring>
#include <functional>
#include <memory>
#include <optional>
#include <utility>
#include <vector>

#include "service/store/layers.h"
#include "service/store/lmdb/fault_guard.h"
#include "service/store/lmdb/lmdb_database.h"

namespace coord::service {

namespace {

// The free list is database 0, which a read transaction may iterate, as `mdb_stat -f` does. Each
// value is a count followed by that many page numbers.
constexpr MDB_dbi kFreeList = 0;
using PageNumber = std::size_t;

[[noreturn]] void free_list_is_damaged() {
  throw DatabaseFailure{make_error(ErrorCode::kCorrupt, "the list of free pages is damaged")};
}

std::size_t number_at(const MDB_val& numbers, std::size_t index) {
  std::size_t number = 0;
  if (index >= numbers.mv_size / sizeof number) free_list_is_damaged();
  std::memcpy(&number, view_of(numbers).data() + index * sizeof number, sizeof number);
  return number;
}

// Each key is the transaction that freed the pages, and each value lists them in descending order.
void visit_free_pages(MDB_cursor* free_list, const std::function<void(PageNumber)>& visit) {
  MDB_val key;
  MDB_val value;
  std::optional<std::size_t> freed_by;
  while (lmdb_found(mdb_cursor_get(free_list, &key, &value, MDB_NEXT), "cursor_get")) {
    if (std::exchange(freed_by, number_at(key, 0)) >= number_at(key, 0)) free_list_is_damaged();
    for (std::size_t i = number_at(value, 0); i > 0; --i) {
      if (i > 1 && number_at(value, i - 1) <= number_at(value, i)) free_list_is_damaged();
      visit(number_at(value, i));
    }
  }
}

std::unique_ptr<MDB_cursor, void (*)(MDB_cursor*)> open_free_list(MDB_txn* txn) {
  MDB_cursor* cursor = nullptr;
  lmdb_check(mdb_cursor_open(txn, kFreeList, &cursor), "cursor_open");
  return {cursor, mdb_cursor_close};
}

}  // namespace

void check_free_list(MDB_txn* read) {
  constexpr PageNumber kMetaPages = 2;
  constexpr std::size_t kPageBytesMin = 4096;
  MDB_envinfo info;
  lmdb_check(mdb_env_info(mdb_txn_env(read), &info), "env_info");
  // The map covers all pages, so a larger number is itself damaged.
  if (info.me_last_pgno > kMapBytes / kPageBytesMin) free_list_is_damaged();
  std::vector<bool> is_free(info.me_last_pgno + 1);
  visit_free_pages(open_free_list(read).get(), [&is_free](PageNumber page) {
    if (page < kMetaPages || page >= is_free.size() || is_free[page]) free_list_is_damaged();
    is_free[page] = true;
  });
}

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
  const auto cursor = open_free_list(txn);
  // The free list's own pages may be among those that were cut off.
  std::uint64_t free_pages = 0;
  const std::function count = [&](PageNumber page) { free_pages += page >= whole_pages ? 1 : 0; };
  const Status read = guard_faults([&] { visit_free_pages(cursor.get(), count); });
  length.truncated = !read.ok() || free_pages != pages - whole_pages;
  return length;
}

}  // namespace coord::service
