#pragma once

#include <functional>

#include "raft/base/result.h"
#include "service/store/database.h"

namespace coord::service {

// Reads the whole database and verifies checksums, record counts and checksum sums. This finds
// corruption that no read has hit yet, especially missing records, and returns kCorrupt. Any
// thread; takes about a microsecond per record. Polls `keep_going`, and returns success early if it
// is false.
[[nodiscard]] Status scrub(Database& database, const std::function<bool()>& keep_going);

}  // namespace coord::service
