// Shared by the store's tests: a store with a manually driven event loop, and a table's
// contents in a form that can be compared with a reference model.
#pragma once

#include <gtest/gtest.h>

#include <array>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "raft/storage/posix_file_system.h"
#include "service/store/lmdb/lmdb_database.h"
#include "service/store/shrinking.h"
#include "service/store/store.h"
#include "service/store/value_files.h"
#include "tests/posted_loop.h"
#include "tests/temporary_directory.h"

namespace coord::service {

using test::TemporaryDirectory;

constexpr Table kTable = Table::kKeys;

// As open_state(), but it starts new files and shrinks at small sizes.
inline OpenDatabase opener(raft::FileSystem& files, std::size_t map_bytes = std::size_t{1} << 30) {
  const auto lmdb = [map_bytes](const auto& path) { return open_lmdb(path, map_bytes); };
  return with_value_files(shrinking(lmdb, 64 << 10), files, 64 << 10);
}

// A store on LMDB.
class Fixture {
 public:
  Result<std::unique_ptr<Store>> try_open(std::size_t map_bytes = std::size_t{1} << 30) {
    return Store::open({.directory = directory.path(),
                        .open = opener(files, map_bytes),
                        .checkpoint_bytes = checkpoint_bytes},
                       files, queue.post(),
                       [this](const Error& error) { failures.push_back(error); });
  }
  void open(std::size_t map_bytes = std::size_t{1} << 30) {
    store.reset();
    store = *try_open(map_bytes);
  }
  // Runs a checkpoint to completion, as of the entry with that index.
  void checkpoint(std::uint64_t index) {
    store->checkpoint({Term(1), Index(index)}, [] {});
    finish();
  }
  void checkpoint() { checkpoint(++index_); }
  void finish() {
    while (store->checkpointing() && failures.empty()) queue.run_one();
  }
  void reclaim(Database::Room room = {}) {
    for (store->reclaim(room); store->reclaiming();) queue.run_one();
  }
  std::string get(std::string_view key, Table table = Table::kKeys) const {
    const auto value = store->get(table, key);
    return value ? std::string(*value) : "(none)";
  }
  // "a=1 b=2"
  std::string scan(std::string_view from = {}, Table table = Table::kKeys) const {
    std::string all;
    for (auto cursor = store->seek(table, from); cursor->valid(); cursor->next()) {
      if (!all.empty()) all += ' ';
      all += std::string(cursor->key()) + '=' + std::string(cursor->value());
    }
    return all;
  }

  TemporaryDirectory directory;
  raft::PosixFileSystem files;
  std::size_t checkpoint_bytes = kCheckpointBytes;
  test::PostedLoop queue;
  std::vector<Error> failures;
  std::unique_ptr<Store> store;

 private:
  std::uint64_t index_ = 0;
};

using Reference = std::array<std::map<std::string, std::string>, kTableCount>;

}  // namespace coord::service
