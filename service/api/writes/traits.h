// What the limits and metrics must know about each kind of write.
//
// A new kind does not compile until traits_of() gives every field for it, and until it has a case
// in the switches that walk a write's content: for its lists (enter.cc), form (validate.cc), stored
// reads (stored_reads.cc), quotas (admission/quota_checks.cc) and rights
// (state/access/accesses.cc).
#pragma once

#include <cstdint>
#include <optional>

#include "schema/coord.capnp.h"
#include "service/admission/request_stats.h"

namespace coord::service {

struct WriteTraits {
  enum Space : std::uint8_t {
    kAdds,     // refused on a full disk, and during an alarm
    kNeutral,  // always admitted
    kDeletes,  // on a short disk, waits for the compaction of earlier deletes
  };
  // How much it can change.
  enum Reach : std::uint8_t {
    kFewKeys,
    kManyKeys,   // by deleting them
    kManyLocks,  // or shards; an entry has a limited number of such writes
    kOwnEntry,   // so much that it shares no entry of a queued call
  };
  enum Senders : std::uint8_t { kAnyClient, kTreeClients };  // see Origin.tree

  std::optional<Operation> operation;  // in the metrics
  Space space;
  Reach reach;
  Senders senders;
  bool sets_ttl = false;
};

// Throws kj::Exception on a malformed write.
WriteTraits traits_of(schema::Write::Reader write);

inline bool only_deletes(schema::Write::Reader write) {
  return traits_of(write).space == WriteTraits::kDeletes;
}

}  // namespace coord::service
