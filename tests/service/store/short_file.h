// Makes a healthy LMDB file end before its last page.
#pragma once

#include <lmdb.h>

#include <filesystem>
#include <string>

#include "service/store/layers.h"

namespace coord::service {

// Adds and erases records of `database` within one transaction, so that LMDB frees pages before it
// has written them. The contents stay as they were. Returns false if the file did not become short.
inline bool leave_last_pages_unwritten(const std::filesystem::path& file, const char* database) {
  MDB_env* env = nullptr;
  lmdb_check(mdb_env_create(&env), "env_create");
  lmdb_check(mdb_env_set_maxdbs(env, 1), "env_set_maxdbs");
  lmdb_check(mdb_env_set_mapsize(env, std::size_t{1} << 30), "env_set_mapsize");
  lmdb_check(mdb_env_open(env, file.c_str(), MDB_NOSUBDIR | MDB_NOLOCK, 0600), "env_open");
  bool is_short = false;
  for (int records = 100; records < 100'000 && !is_short; records += records / 2) {
    MDB_txn* txn = nullptr;
    MDB_dbi table = 0;
    lmdb_check(mdb_txn_begin(env, nullptr, 0, &txn), "txn_begin");
    lmdb_check(mdb_dbi_open(txn, database, 0, &table), "dbi_open");
    for (int i = 0; i < 2 * records; ++i) {
      const bool adds = i < records;
      const std::string text =
          std::string(400, '\xff') + std::to_string(1'000'000 + (adds ? i : 2 * records - 1 - i));
      MDB_val key = val_of(text);
      MDB_val value = val_of(text);
      lmdb_check(adds ? mdb_put(txn, table, &key, &value, 0) : mdb_del(txn, table, &key, nullptr),
                 "put or del");
    }
    lmdb_check(mdb_txn_commit(txn), "txn_commit");
    MDB_envinfo info;
    MDB_stat stat;
    lmdb_check(mdb_env_info(env, &info), "env_info");
    lmdb_check(mdb_env_stat(env, &stat), "env_stat");
    is_short = std::filesystem::file_size(file) <= info.me_last_pgno * stat.ms_psize;
  }
  mdb_env_close(env);
  return is_short;
}

}  // namespace coord::service
