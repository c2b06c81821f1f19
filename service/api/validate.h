// Request validation: checks that a request is well-formed and within the limits.
//
// Validation reads every field of a write that applying it will read. A message with malformed
// pointers (unterminated text, a list in place of bytes) therefore throws here and never reaches
// the log. The caller turns Cap'n Proto's exception into kInvalidArgument.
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

class RequestValidator {
 public:
  explicit RequestValidator(const RequestLimits& limits);

  // Checks one write. check_call_size() checks a call's total.
  [[nodiscard]] Status check(schema::Write::Reader write) const;
  [[nodiscard]] Status check(schema::Read::Reader read) const;
  [[nodiscard]] Status check_range(schema::KeyRange::Reader range) const;
  [[nodiscard]] Status check_lock(schema::LockName::Reader lock) const;
  [[nodiscard]] Status check_group_name(std::string_view name) const;
  // Checks a call's number of operations and its size.
  [[nodiscard]] Status check_call_size(std::size_t operations, std::size_t bytes) const;

 private:
  // Where a transaction is within its write.
  struct Nesting {
    std::size_t depth = 1;
    std::size_t longest_lists = 0;  // summed over the transactions around it
  };

  Status check_guard(schema::Guard::Reader guard) const;
  Status check_body(schema::Write::Reader write) const;
  Status check_put(std::string_view key, std::string_view value) const;
  Status check_key(std::string_view key, std::size_t bytes_max) const;
  Status check_written_key(std::string_view key) const;
  Status check_value(std::string_view value) const;
  Status check_delete(schema::Delete::Reader remove) const;
  Status check_txn(schema::Txn::Reader txn, Nesting nesting, std::size_t& operations) const;
  Status check_get(schema::Get::Reader get) const;
  Status check_compare(schema::Compare::Reader compare) const;
  Status check_operation(schema::Operation::Reader operation, Nesting nesting,
                         std::size_t& operations) const;
  Status check_branch(capnp::List<schema::Operation>::Reader branch, Nesting nesting,
                      std::size_t& operations) const;
  static Status check_tree(schema::Write::Reader write);
  Status check_grant(schema::LeaseGrant::Reader grant) const;
  Status check_acquire(schema::LockAcquire::Reader acquire) const;
  Status check_acquire_with(schema::Write::Reader write) const;
  Status check_group(schema::GroupWrite::Reader write) const;
  Status check_name(std::string_view name, std::string_view what) const;
  Status check_numbers(schema::Write::Reader write) const;
  // For keys that are only read, compared or deleted: any client may have written them.
  std::size_t stored_key_bytes_max() const { return etcd_key_bytes_max(limits_); }

  const RequestLimits& limits_;
};

}  // namespace coord::service
