// Range reads, at the current or a past revision, page by page.
#pragma once

#include "raft/base/result.h"
#include "service/state/keyspace.h"

namespace coord::service {

// Implements State::range.
Result<RangeResult> read_range(const Keyspace& keys, const RangeQuery& query);

}  // namespace coord::service
