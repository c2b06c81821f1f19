// What a request reads or changes: the input of access control (access_control.h).
#pragma once

#include <cstdint>
#include <memory_resource>
#include <vector>

#include "schema/coord.capnp.h"
#include "service/state/state.h"

namespace coord::service {

// One access that a request makes. Holds views into the request.
struct Access {
  enum class Action : std::uint8_t {
    kReadKeys,  // also by a watch, a comparison, an increment, or a request for previous values
    kWriteKeys,
    kReadLocks,
    kUseLocks,  // acquire, await, release, proclaim, or guard a write
    kReadLeases,
    kUseLease,  // grant, renew, revoke, attach a key or a lock, or write in its session
    kInspect,   // open to every user: members, status
    kBackUp,
    kAdminister,
  };
  Action action = Action::kInspect;
  KeyRange range{};             // of keys, or of the names of locks
  bool elections = false;       // `range` names elections, not locks
  bool groups = false;          // or groups
  bool in_write = false;        // `range` has keys that a write names
  bool nodes = false;           // `range` is one path or a prefix of paths, and means their keys
  bool skips_reserved = false;  // a read that passes over the keys under kReservedPrefix
  LeaseId lease{};              // zero: all leases, or one whose id the server chooses

  bool writes_one_key() const {
    return action == Action::kWriteKeys && !nodes && range.kind == KeyRange::Kind::kSingle;
  }
};

using AccessList = std::pmr::vector<Access>;

// Appends what the write may access, in all branches of a transaction. Its session, if it has one,
// comes first. A part that only a newer version knows counts as kAdminister. Throws kj::Exception
// if the write is malformed.
void list_accesses(schema::Write::Reader write, AccessList& accesses);
void list_accesses(schema::TreeOperation::Reader operation, AccessList& accesses);

}  // namespace coord::service
