// How a part of the service gets a command into the log and learns what came of it.
#pragma once

#include <kj/async.h>

#include <cstdint>

#include "raft/base/bytes.h"
#include "raft/base/result.h"
#include "service/state/state.h"

namespace coord::service {

// The time and feature level that the leader records in each command (schema/log.capnp).
struct Stamp {
  std::uint64_t wall_ms = 0;
  std::uint64_t clock_ms = 0;
  std::uint16_t level = 1;  // the active feature level, which selects the rules for applying
};

// Proposes commands and reports their outcome.
class Committer {
 public:
  virtual ~Committer() = default;
  // Returns the stamp for a command that is proposed now.
  virtual Stamp stamp() = 0;
  // Proposes a flat command on this member. Resolves with its results once it is applied here, or
  // with an Error whose outcome is exact: kNotApplied if it was never appended or was overwritten,
  // kUnknown if it was still pending at the deadline or at shutdown. Never rejects. Loop thread.
  virtual kj::Promise<Result<CommandResults>> commit(Bytes command, Instant deadline) = 0;
};

}  // namespace coord::service
