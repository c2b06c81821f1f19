// The plan of a call or a log entry: what its writes access, read and add, found in one pass that
// also checks their form. The steps before the log read the plan instead of the message.
//
// A plan copies no keys, so the message must outlive it. Loop thread.
#pragma once

#include <array>
#include <cstddef>
#include <cstdint>
#include <memory_resource>
#include <optional>
#include <span>
#include <vector>

#include "schema/coord.capnp.h"
#include "service/admission/prefix_quotas.h"
#include "service/admission/request_stats.h"
#include "service/api/validate.h"
#include "service/state/access/accesses.h"

namespace coord::service {

// Applying entries that read this many records takes about a millisecond.
inline constexpr std::size_t kBulkRecords = 1000;

// A read of stored keys. The fields are as in RangeQuery.
struct PlannedRead {
  KeyRange range;
  Revision revision{};
  std::size_t limit = 0;
  bool keys_only = false;
  bool count_only = false;
  bool skip_reserved = false;
};

// Covers all branches of a transaction.
struct WritePlan {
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
  // What it gives up, if it has the form of a release. A lease ends with all of its keys.
  enum class Release : std::uint8_t { kNone, kLock, kWait, kJob, kShards, kLease, kKey, kNode };
  // Positions in a list of the CallPlan.
  struct Part {
    std::uint32_t begin = 0;
    std::uint32_t end = 0;
  };

  // Whether the leader may queue the write even in a call that is not marked as bulk. The member
  // that forwards it must agree, and may be of the previous release.
  bool may_be_bulk() const { return is_open_ended || release == Release::kLease; }

  schema::Write::Reader message;
  // The first error, by this member's limits. The three parts are then empty. The other fields are
  // still complete, because the leader may have other limits.
  Status form = {};
  Part accesses = {};
  Part reads = {};
  Part additions = {};
  std::uint32_t read_count = 0;
  std::uint32_t nodes = 0;                  // its operations on the tree
  std::uint32_t bytes = 0;                  // that it carries; only in a call
  std::optional<Operation> operation = {};  // in the metrics
  Space space = kAdds;
  Reach reach = kFewKeys;
  Release release = Release::kNone;
  bool reads_values = false;
  // It has a range of keys, reads the past, keeps a value, or names kBulkRecords nodes.
  bool is_open_ended = false;
  bool sets_ttl = false;
  bool may_free_nodes = false;  // and so make room in a quota on the tree
  bool needs_tree = false;      // see Origin.tree
};

// The functions that add to it throw kj::Exception on malformed pointers.
class CallPlan final {
 public:
  // For about this many writes. A single simple one needs no allocation.
  explicit CallPlan(std::size_t count);

  // Fails if the writes announce more elements than a message of this many words can hold.
  Status add_call(capnp::List<schema::Write>::Reader list, std::size_t words,
                  const RequestValidator& validator);
  // For a write that needs no admission: checks nothing, and lists no additions or accesses.
  void add_unchecked(schema::Write::Reader write);
  void list_accesses();
  void clear();

  std::span<const WritePlan> writes() const { return writes_; }
  std::span<const Access> accesses() const { return accesses_; }
  std::span<const PlannedRead> reads() const { return reads_; }
  std::span<const Access> accesses(const WritePlan& of) const {
    return part(accesses_, of.accesses);
  }
  std::span<const Addition> additions(const WritePlan& of) const {
    return part(additions_, of.additions);
  }
  // For further lists of the writes. It is freed only with the plan.
  std::pmr::memory_resource* memory() const { return &memory_; }

 private:
  class Planner;
  // A put in a session, on its way into a command.
  static constexpr std::size_t kBytesPerWrite = sizeof(WritePlan) + 2 * sizeof(Access) +
                                                sizeof(Addition) + sizeof(void*) +
                                                sizeof(schema::Write::Reader);

  template <class Item>
  static std::span<const Item> part(const std::pmr::vector<Item>& all, WritePlan::Part part) {
    return std::span(all).subspan(part.begin, part.end - part.begin);
  }

  alignas(WritePlan) std::array<std::byte, kBytesPerWrite> inline_;
  mutable std::pmr::monotonic_buffer_resource memory_;
  std::pmr::vector<WritePlan> writes_{&memory_};
  AccessList accesses_{&memory_};
  std::pmr::vector<PlannedRead> reads_{&memory_};
  std::pmr::vector<Addition> additions_{&memory_};
};

}  // namespace coord::service
