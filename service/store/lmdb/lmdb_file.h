// Begins and commits the transactions on a data.mdb, and keeps it usable when the disk is full.
//
// A commit ends by overwriting a meta page, for which a copy-on-write file system needs room. If
// that write fails, the environment refuses every new transaction with MDB_PANIC. Its open readers
// stay valid. It is then replaced in two steps:
//
//   1. At once, by a read-only environment without a lock file, which needs no room.
//   2. At a write, by a writable one. That would reuse the pages of readers that it does not know,
//      so writes fail with kStorageFull until the readers from before the failure have ended. The
//      readers of step 1 all see the last commit, so one read transaction can protect their pages.
//
// A Reader may be on any thread, and the rest is the writer's. Throws DatabaseFailure.
#pragma once

#include <atomic>
#include <filesystem>
#include <memory>
#include <mutex>
#include <optional>
#include <vector>

#include "service/store/lmdb/lmdb_environment.h"

namespace coord::service {

class LmdbFile final {
  struct Opened;

 public:
  // A read transaction. It must not outlive the file.
  class Reader {
   public:
    explicit Reader(LmdbFile& file);
    ~Reader();
    Reader(const Reader&) = delete;
    Reader& operator=(const Reader&) = delete;

    MDB_txn* txn() const { return txn_; }
    const LmdbHandles& databases() const { return opened_->environment.databases(); }

   private:
    void begin(LmdbFile& file);

    Opened* opened_ = nullptr;
    MDB_txn* txn_ = nullptr;
  };

  LmdbFile(std::filesystem::path directory, LmdbUse use, std::size_t map_bytes);
  void open();
  std::size_t map_bytes() const { return map_bytes_; }
  // Nothing was ever committed.
  bool is_new() const { return mark_.transaction == 0; }

  // The environment for the next write transaction.
  const LmdbEnvironment& prepare_write();
  // Whether readers made the last prepare_write() fail. Any thread.
  bool awaits_readers() const { return awaits_readers_; }
  // Frees the transaction whether or not it succeeds.
  void commit(MDB_txn* txn);

  // As Database::check_files() and Database::move_to().
  [[nodiscard]] Status check() const;
  [[nodiscard]] Status move_to(const std::filesystem::path& directory);

 private:
  struct Opened {
    explicit Opened(LmdbUse use) : environment(use) {}
    LmdbEnvironment environment;
    std::atomic<int> readers = 0;
  };

  const LmdbEnvironment& current() const { return current_->environment; }
  void fall_back_to_reading(const Error& cause);
  void replace_environment(LmdbUse use, std::size_t map_bytes);

  std::filesystem::path directory_;
  const LmdbUse use_;
  const std::size_t map_bytes_;
  FileMark mark_;  // after this process's last commit

  std::mutex commit_mutex_;  // held from the start of a commit to the end of step 1
  // Held to change `current_` and to begin a reader, so none begins in a replaced environment.
  std::mutex current_mutex_;
  std::unique_ptr<Opened> current_;
  std::vector<std::unique_ptr<Opened>> replaced_;  // until their readers have ended
  std::optional<Reader> protector_;                // for the readers of step 1
  std::atomic<bool> awaits_readers_ = false;
};

}  // namespace coord::service
