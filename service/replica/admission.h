// Admission control: the one function that every request of every protocol passes before it reads
// or changes anything. It is given the caller and what the request touches. The default policy
// admits everything.
//
// Loop thread.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "raft/base/result.h"
#include "service/state/state.h"

namespace coord::service {

struct Caller {
  // A member calls on the peer port, for itself or with a request that it admitted and forwards.
  enum class Kind : std::uint8_t { kClient, kMember };
  Kind kind = Kind::kClient;
  std::string address = {};  // a client's HOST:PORT
  std::string author = {};   // recorded with its changes, and shown in logs
  std::string account = {};  // what its quotas are counted under
};

// One access that a request makes. Holds views into the request.
struct Access {
  enum class Action : std::uint8_t {
    kReadKeys,  // also by a watch, a comparison, or a write that returns previous values
    kWriteKeys,
    kReadLocks,
    kUseLocks,  // acquire, await, release, proclaim, or guard a write
    kReadLeases,
    kUseLease,  // grant, renew, revoke, attach a key or a lock, or write in its session
    kInspect,   // login, members, status, health
    kAdminister,
  };
  Action action = Action::kInspect;
  KeyRange range{};        // of keys, or of the names of locks
  bool elections = false;  // `range` names elections, not locks
  LeaseId lease{};         // zero: all leases, or one whose id the server chooses
};

// Lists what a request may do, in all branches of a transaction. It decodes the request, so a
// policy that does not need the list does not pay for it. Fails with kInvalidArgument.
using ListAccesses = std::function<Result<std::vector<Access>>()>;

// An error refuses the whole request, and is sent to the caller.
using Admit = std::function<Status(const Caller&, const ListAccesses&)>;

inline Status admit_all(const Caller&, const ListAccesses&) {
  return Status::success();
}

}  // namespace coord::service
