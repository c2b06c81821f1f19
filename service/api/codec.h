// Conversions between the service's types and Cap'n Proto messages.
#pragma once

#include <capnp/blob.h>
#include <capnp/dynamic.h>

#include <cstddef>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/error.h"
#include "raft/core/types.h"
#include "schema/coord.capnp.h"
#include "service/state/results.h"
#include "service/state/state.h"

namespace coord::service {

inline capnp::Data::Reader to_data(std::string_view bytes) {
  return {reinterpret_cast<const kj::byte*>(bytes.data()), bytes.size()};
}

// Takes a std::string because Text must be NUL-terminated, which a view need not be.
inline capnp::Text::Reader to_text(const std::string& string) {
  return {string.c_str(), string.size()};
}

inline unsigned list_size(std::size_t size) {
  return static_cast<unsigned>(size);
}

schema::Alarm::Kind encode(Alarm::Kind kind);
void encode(const Error& error, schema::Failure::Builder out);
void encode(const KeyValue& record, schema::KeyValue::Builder out);
void encode(const RangeResult& range, schema::RangeResult::Builder out);
void encode(const WriteResult& result, schema::WriteResult::Builder out);
void encode(const LockStanding& standing, schema::LockAcquireResult::Builder out);
void encode(const LockName& name, schema::LockName::Builder out);
void encode(const MemberRecord& member, schema::MemberInfo::Builder out);
void encode(const std::vector<std::string>& texts, capnp::List<capnp::Text>::Builder out);
void encode(const LeaseRecord& lease, milliseconds remaining, schema::LeaseInfo::Builder out);
// Reads the details of each holder's lease from `state`.
void encode(const LockRecord& lock, const State& state, schema::LockInfo::Builder out);

inline std::string_view view(capnp::Data::Reader bytes) {
  return {reinterpret_cast<const char*>(bytes.begin()), bytes.size()};
}
inline std::string_view view(capnp::Text::Reader text) {
  return {text.begin(), text.size()};
}

// Ranges and names must have passed validation. A KeyRange holds views into the message.
KeyRange decode(schema::KeyRange::Reader range);
LockName decode(schema::LockName::Reader lock);
MemberRecord decode(schema::MemberInfo::Reader member);

// Decodes a peer's failure. An unknown error code becomes kInternal; the outcome is kept.
Error decode(schema::Failure::Reader failure);

// A request as text, for the audit log. It must not contain values or secrets.
std::string describe(capnp::DynamicStruct::Reader request);

// The error for a request with malformed pointers.
Error malformed(const kj::Exception& exception);

}  // namespace coord::service
