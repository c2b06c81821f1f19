// The encoding of replies. A session's record in kSessions is:
//
//   version u8, floor u64, replies u32 times (sequence u64, result)
//
// A result is revision u64, kind u8, then the fields of that kind, as listed by the visit()
// functions in sessions.cc. An optional is prefixed with a u8, a list with a u32.
#pragma once

#include <cstddef>
#include <string>
#include <string_view>

#include "service/state/encoding.h"
#include "service/state/results.h"

namespace coord::service {

void encode_result(const WriteResult& result, std::string& out);  // appends
[[nodiscard]] bool decode_result(Decoder& in, WriteResult& result);

// The approximate size of a result: its keys and values, plus a constant for each field. It bounds
// a session's unacknowledged replies and goes into the digest, so it must be the same on every
// member. It therefore ignores the text of error messages, which any version may reword.
std::size_t weight(const WriteResult& result);

}  // namespace coord::service
