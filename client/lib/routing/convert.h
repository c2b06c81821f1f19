// Conversions between library types and wire types. Absent fields become empty values. Malformed
// input yields an Error or a Cap'n Proto exception, which the RPC's caller treats as a lost
// connection.
#pragma once

#include <string>
#include <string_view>
#include <variant>

#include "coord/operations.h"
#include "schema/codec.h"
#include "schema/coord.capnp.h"
#include "schema/records_codec.h"

namespace coord::internal {

// A session's status with respect to one lock.
struct Granted {
  LockToken token;
};
struct Queued {
  std::uint64_t ahead = 0;
  std::string blockers = {};  // as text; empty: unknown
};
struct NotQueued {};
using LockStatus = std::variant<Granted, Queued, NotQueued>;

Error to_error(schema::Failure::Reader failure);
// `result` is a failure.
Error to_error(schema::WriteResult::Reader result);
KeyValue to_key_value(schema::KeyValue::Reader record);
LockStatus to_lock_status(schema::LockAcquireResult::Reader result,
                          capnp::List<schema::LockInfo>::Reader blocked_by);
// Bounded, so that no value from a member can overflow a time.
milliseconds token_ttl(schema::Login::Reader login);
Consistency to_consistency(schema::Consistency::Reader consistency);

void encode(schema::KeyRange::Builder target, const KeyRange& range);
void encode(schema::LockName::Builder target, const LockName& name);
void encode(schema::Guard::Builder target, const Guard& guard);
void encode(schema::Consistency::Builder target, const Consistency& consistency);

}  // namespace coord::internal
