// What crosses the wire, as the values that the service works with. Views point into the message.
#pragma once

#include <capnp/blob.h>

#include <string_view>

#include "raft/base/error.h"
#include "schema/coord.capnp.h"
#include "service/state/results.h"
#include "service/state/state.h"

namespace coord::service {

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

// The error for a request with malformed pointers.
Error malformed(const kj::Exception& exception);

}  // namespace coord::service
