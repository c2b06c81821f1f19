// What standalone writes and the operations of a transaction share: validation and reply limits.
#pragma once

#include <algorithm>
#include <cstddef>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/result.h"
#include "schema/coord.capnp.h"
#include "schema/limits.h"
#include "service/state/keys/keyspace.h"
#include "service/state/leases.h"
#include "service/state/results.h"

namespace coord::service {

// Limits the size of one write's reply: what it reads, and the previous values that it asks for.
// The first record is allowed whatever its size, since a server may be configured for large values.
// The limit is the same on every member, because exceeding it fails the write.
class ReplyBudget {
 public:
  explicit ReplyBudget(std::size_t bytes = limits::kResponseBytesMax)
      : total_(bytes), left_(bytes) {}

  std::size_t left() const { return left_; }

  // Errors: kRequestTooLarge.
  Status spend(std::size_t bytes) {
    const bool first = left_ == total_;
    if (bytes > left_ && !first) {
      return make_error(ErrorCode::kRequestTooLarge,
                        "the reply to this write would exceed {} bytes", total_);
    }
    left_ -= std::min(left_, bytes);
    return Status::success();
  }

 private:
  std::size_t total_;
  std::size_t left_;
};

// Collects the keys of a delete: the caller offers it the live keys of the range.
class Deletion {
 public:
  Deletion(const Keyspace& stored, bool want_previous, ReplyBudget& budget)
      : stored_(stored), want_previous_(want_previous), budget_(budget) {}

  // Errors: kReservedKey, if the range contains only reserved keys.
  static Status check(const KeyRange& range);

  // Skips reserved keys. Returns false on failure: see status().
  bool offer(std::string_view key, const KeyRecord& record);

  const Status& status() const { return status_; }
  const std::vector<std::string>& keys() const { return keys_; }
  // Call once, after the last offer().
  DeleteResult take_result();

 private:
  const Keyspace& stored_;
  bool want_previous_;
  std::size_t bytes_ = 0;  // the change_cost() of `keys_`
  ReplyBudget& budget_;
  Status status_;
  std::vector<std::string> keys_;
  DeleteResult result_;
};

// Validates a put. Errors: kEmptyKey, kReservedKey, kLeaseNotFound.
Status check_put(const LeaseTable& leases, std::string_view key, LeaseId lease);

// True if the put has `keepValue` or `keepLease`, and the feature level gives them their meaning.
inline bool keeps_stored_fields(const Keyspace& keys, schema::Put::Reader put) {
  return (put.getKeepValue() || put.getKeepLease()) && keys.level() >= kEtcdLevel;
}

// The value, and the lease or deadline, that a put stores.
struct PutContents {
  ValueRef value;
  LeaseId lease;
  std::uint64_t expires_ms = 0;
};
// For a put that keeps a part of `current`. The value may be a view into that record. Errors:
// kKeyNotFound, kLeaseNotFound.
Result<PutContents> with_stored_fields(const LeaseTable& leases, schema::Put::Reader put,
                                       const std::optional<KeyRecord>& current);

}  // namespace coord::service
