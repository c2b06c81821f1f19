// Survives reads of a damaged LMDB file. LMDB trusts its pages, so a damaged one can make it read
// outside of the file, or fail an assertion. For a start and for offline tools: no member may serve
// after a fault.
#pragma once

#include <functional>

#include "raft/base/result.h"

namespace coord::service {

// Runs `read`, and returns the DatabaseFailure that it throws, or kCorrupt if it faults. A fault
// skips its destructors, so it must hold no lock and no write transaction. Calls may nest; those of
// different threads run one at a time.
[[nodiscard]] Status guard_faults(const std::function<void()>& read);

// Ends this thread's innermost guarded read as a fault does. Returns if there is none.
void leave_guarded_read();

}  // namespace coord::service
