// Writes a frozen overlay to disk, in steps that each occupy the disk for a few milliseconds.
//
//   1. Append the history and the new large values to the database, a few thousand records per
//      transaction. Until the checkpoint is durable they lie past their table's recorded end, and
//      recovery removes them.
//   2. Write all other changes sequentially to the journal. The checkpoint is now durable, and
//      its entries may be dropped from the log.
//   3. Copy those changes into the database. The order does not matter: the overlay hides the
//      half-copied state from readers, and after a crash the whole journal is copied again, which
//      is idempotent.
//   4. The last of these transactions records the new position. Remove the journal.
//   5. Remove the records before each queue's front.
//
// A checkpoint that fits in one transaction needs no journal.
//
// Recovery at startup (recover()):
//
//   database            journal                action
//   complete            none                   use the database as it is
//   complete as of J    of J, or older         remove the journal (crash before its removal)
//   complete as of B    of J > B, based on B   copy the whole journal again
//   copying up to J     of J                   copy the whole journal again
//   anything else                              fail with kCorrupt
//
// One thread at a time.
#pragma once

#include <cstdint>
#include <filesystem>
#include <memory>
#include <optional>

#include "raft/base/result.h"
#include "raft/storage/file_system.h"
#include "service/store/database.h"
#include "service/store/overlay.h"
#include "service/store/record_file.h"
#include "service/store/stored_tables.h"

namespace coord::service {

class Checkpoint {
 public:
  // Limits of one transaction. Lower ones slow the checkpoint, higher ones delay the log's syncs.
  static constexpr std::size_t kRecordsMax = 4096;
  static constexpr std::size_t kBytesMax = std::size_t{4} << 20;

  struct Options {
    std::filesystem::path directory;
    StoredPosition base;     // what the database holds
    raft::LogId position;    // what it holds afterwards
    bool journaled = false;  // the journal is already durable, as in recovery
    std::size_t records_max = kRecordsMax;
  };

  // The referenced objects must outlive the checkpoint.
  Checkpoint(Database& database, raft::FileSystem& files, const Overlay& overlay, Options options);

  // Runs the next step: a few MiB of the journal, or one transaction. Returns true when the
  // checkpoint is complete. A step that failed can be retried.
  [[nodiscard]] Result<bool> step();

  // The state can be recovered without the log's entries up to the checkpoint's position.
  bool durable() const { return options_.journaled || copied(); }
  struct Progress {
    double of_bytes = 0;  // the fraction that is written, from 0 to 1
    double of_steps = 0;  // an estimate; small records take many steps for few bytes
  };
  Progress progress() const;

 private:
  enum class Phase : std::uint8_t { kAppend, kJournal, kCopy, kTrim, kDone };
  using Wanted = bool (*)(Table, const Overlay::Record&);
  // The next record.
  struct Position {
    std::size_t table = 0;
    std::optional<Overlay::Records::const_iterator> next;  // nothing: the table's first
  };

  bool copied() const { return phase_ == Phase::kTrim || phase_ == Phase::kDone; }
  bool fits_one_transaction() const;
  template <class Visit>
  bool visit_some(Position& at, std::size_t records_max, Wanted wanted, Visit&& visit);
  Status append_some();
  Status journal_some();
  Status copy_some();
  Status trim_some();

  Database& database_;
  raft::FileSystem& files_;
  const Overlay& overlay_;
  Options options_;
  Phase phase_;
  std::optional<RecordFileWriter> journal_;  // while it is being written
  Position next_;
  std::size_t appended_bytes_ = 0;
  std::size_t journaled_bytes_ = 0;
  std::size_t copied_bytes_ = 0;
  std::size_t stored_records_ = 0;  // appended or copied
};

// A journal found at startup that must still be copied into the database.
struct UnfinishedCheckpoint {
  raft::LogId position;
  std::unique_ptr<Overlay> overlay;
};
// Loads the journal if the database does not contain all of it yet. Changes no file.
Result<std::optional<UnfinishedCheckpoint>> find_journal(raft::FileSystem& files,
                                                         const std::filesystem::path& directory,
                                                         const StoredPosition& stored);
// Implements the table above, and removes leftovers of checkpoints that never became durable.
// Returns nothing if there is no journal to copy.
[[nodiscard]] Result<std::optional<UnfinishedCheckpoint>> recover(
    Database& database, raft::FileSystem& files, const std::filesystem::path& directory);

}  // namespace coord::service
