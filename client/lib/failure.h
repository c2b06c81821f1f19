// What a failure code means for a request that failed with it.
#pragma once

#include "raft/base/error.h"

namespace coord::internal {

// The same request may succeed later or at another member.
bool is_transient(ErrorCode code);

// Only the replicated state machine returns this error. Within a session it is the result of every
// attempt, so none has taken effect and none will.
bool is_definitive(ErrorCode code);

// The request was rejected, possibly only because of this member's limits or version. That proves
// nothing about other attempts.
bool is_refusal(ErrorCode code);

}  // namespace coord::internal
