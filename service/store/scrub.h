// The scrub: reads the whole database, and verifies checksums, key order, and each table's record
// count and sum, and the list of free pages. This finds damage that no read has hit yet, especially
// missing records. It takes about a microsecond per record. Errors: kCorrupt, kIo. A damaged page
// can also crash the process: see service/server/log/crash_handler.h.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>

#include "raft/base/result.h"
#include "service/store/database.h"
#include "service/store/stored_tables.h"

namespace coord::service {

// A database up to this size is scrubbed before use, which takes a fraction of a second.
inline constexpr std::uint64_t kScrubFirstBytes = std::uint64_t{64} << 20;

// One pass at full speed. Any thread. Returns success early if `keep_going` returns false.
// `progress` gets an estimate of the part that is done, from 0 to 1.
[[nodiscard]] Status scrub(Database& database, const std::function<bool()>& keep_going,
                           const std::function<void(double)>& progress = {});

// Endless passes in short steps, between which no transaction is open. The sums of a table that
// changes during a pass are not compared. One thread at a time.
class Scrub {
 public:
  // Does one second's share of a pass, and returns true if that completes the pass. After an error,
  // the next step starts at the damaged record.
  Result<bool> step(Database& database, std::uint64_t pass_seconds_max);

 private:
  friend Status scrub(Database& database, const std::function<bool()>& keep_going,
                      const std::function<void(double)>& progress);

  // Continues until the credit is used up, or returns true at the end of the table.
  bool continue_table(const ReadTransaction& read);

  std::size_t table_ = 0;
  std::string last_;                  // the last key that was verified; empty: none
  TableSum found_;                    // of the records up to it
  std::optional<TableSum> expected_;  // nothing: the table has changed since its first record
  std::int64_t credit_ = 0;           // bytes that may be read; a large value leaves a debt
};

}  // namespace coord::service
