// Request validation: checks that a request is well-formed and within the limits.
//
// The pass that plans a write (writes/plan.cc) calls these checks for its parts. They throw
// kj::Exception on malformed pointers (unterminated text, a list in place of bytes).
#pragma once

#include <cstddef>
#include <string_view>

#include "raft/base/result.h"
#include "raft/base/types.h"
#include "schema/coord.capnp.h"
#include "schema/limits.h"
#include "service/admission/request_limits.h"
#include "service/state/state.h"

namespace coord::service {

Status unknown_operation();
Status check_password_hash(capnp::Data::Reader hash);
Status check_tree(schema::Write::Reader write);

class RequestValidator {
 public:
  explicit RequestValidator(const RequestLimits& limits);

  [[nodiscard]] Status check(schema::Read::Reader read) const;
  [[nodiscard]] Status check_range(schema::KeyRange::Reader range) const;
  [[nodiscard]] Status check_lock(schema::LockName::Reader lock) const;
  [[nodiscard]] Status check_group_name(std::string_view name) const;
  // Checks a call's number of operations and its size.
  [[nodiscard]] Status check_call_size(std::size_t operations, std::size_t bytes) const;

  // The parts of a write. The first checks its session and its guard.
  Status check_envelope(schema::Write::Reader write) const;
  Status check_put(std::string_view key, std::string_view value) const;
  Status check_written_key(std::string_view key) const;
  Status check_expectation(schema::CompareAndSwap::Reader swap) const;
  Status check_deleted(schema::KeyRange::Reader range) const;
  // Where a transaction is within its write.
  struct Nesting {
    std::size_t depth = 0;
    std::size_t longest_lists = 0;  // summed over it and the transactions around it
  };
  // `operations`: of the whole write so far.
  Status check_txn_size(Nesting nesting, std::size_t operations) const;
  Status check_get(schema::Get::Reader get) const;
  Status check_compare(schema::Compare::Reader compare) const;
  Status check_sequential_put(schema::SequentialPut::Reader put) const;
  Status check_expiring(schema::Expiring::Reader expiring) const;
  Status check_grant(schema::LeaseGrant::Reader grant) const;
  Status check_acquire(schema::LockAcquire::Reader acquire) const;
  Status check_acquire_with(schema::Write::Reader write) const;
  Status check_proclaim(schema::Proclaim::Reader proclaim) const;
  Status check_job(schema::JobWrite::Reader job) const;
  Status check_group(schema::GroupWrite::Reader write) const;

 private:
  Status check_guard(schema::Guard::Reader guard) const;
  Status check_key(std::string_view key, std::size_t bytes_max) const;
  Status check_value(std::string_view value) const;
  Status check_name(std::string_view name, std::string_view what) const;
  // For keys that are only read, compared or deleted: any client may have written them.
  std::size_t stored_key_bytes_max() const { return etcd_key_bytes_max(limits_); }

  const RequestLimits& limits_;
};

}  // namespace coord::service
