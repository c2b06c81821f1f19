// An open LMDB environment, with the named databases that lmdb_database.h lists. Any thread, once
// it is open. Failures are thrown as DatabaseFailure.
#pragma once

#include <lmdb.h>

#include <array>
#include <cstdint>
#include <filesystem>
#include <string>
#include <string_view>

#include "service/store/layers.h"

namespace coord::service {

inline constexpr std::string_view kVersionName = "version";

enum class LmdbUse : std::uint8_t { kDurable, kDraft, kRead };

// Zero stands for one that the file lacks, which only a reader leaves so.
struct LmdbHandles {
  std::array<MDB_dbi, kTableCount> tables{};
  MDB_dbi layers = 0;
  MDB_dbi properties = 0;

  LayeredTable of(Table table) const { return {tables[static_cast<std::size_t>(table)], layers}; }
};

// How far the file has come. Neither number ever falls.
struct FileMark {
  std::uint64_t transaction = 0;
  std::uint64_t bytes = 0;
};

class LmdbEnvironment final {
 public:
  explicit LmdbEnvironment(LmdbUse use) : use_(use) {}
  ~LmdbEnvironment();
  LmdbEnvironment(const LmdbEnvironment&) = delete;
  LmdbEnvironment& operator=(const LmdbEnvironment&) = delete;

  void open(const std::filesystem::path& directory, std::size_t map_bytes);

  MDB_env* get() const { return env_; }
  LmdbUse use() const { return use_; }
  const LmdbHandles& databases() const { return databases_; }
  MDB_txn* begin(unsigned flags) const;
  int descriptor() const;
  FileMark mark() const;
  // Fails for a truncated file, which only LmdbUse::kRead opens.
  const Status& size_status() const { return size_status_; }

 private:
  void check_size() const;
  void open_databases();

  const LmdbUse use_;
  Status size_status_;
  MDB_env* env_ = nullptr;
  LmdbHandles databases_;
};

// Empty if there is none.
std::string property_in(MDB_txn* txn, MDB_dbi properties, std::string_view name);
// Frees the transaction whether or not it succeeds.
void commit_transaction(MDB_txn* txn);

}  // namespace coord::service
