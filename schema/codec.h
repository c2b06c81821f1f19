// Conversions between the messages and the types of raft/base and the standard library.
#pragma once

#include <capnp/blob.h>

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <limits>
#include <string>
#include <string_view>

#include "raft/base/error.h"
#include "schema/coord.capnp.h"

namespace coord {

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

inline std::string_view view(capnp::Data::Reader bytes) {
  return {reinterpret_cast<const char*>(bytes.begin()), bytes.size()};
}
inline std::string_view view(capnp::Text::Reader text) {
  return {text.begin(), text.size()};
}

// In the messages' namespace, so that calls find them next to other overloads.
namespace schema {

inline Outcome encode(coord::Outcome outcome) {
  switch (outcome) {
    case coord::Outcome::kNotApplied:
      return Outcome::NOT_APPLIED;
    case coord::Outcome::kApplied:
      return Outcome::APPLIED;
    case coord::Outcome::kUnknown:
      break;
  }
  return Outcome::UNKNOWN;
}

inline void encode(const coord::Error& error, Failure::Builder out) {
  out.setCode(static_cast<std::uint16_t>(error.code));
  out.setOutcome(encode(error.outcome));
  out.setMessage(to_text(error.message));
  if (!error.leader_hint.empty()) out.setLeader(to_text(error.leader_hint));
  const auto longest = static_cast<std::int64_t>(std::numeric_limits<std::uint32_t>::max());
  out.setRetryAfterMs(
      static_cast<std::uint32_t>(std::clamp<std::int64_t>(error.retry_after.count(), 0, longest)));
  out.setCause(static_cast<std::uint16_t>(error.cause));
  out.setRevision(error.revision.value());
}

// An unknown error code becomes kInternal; the outcome is kept.
inline coord::Error decode(Failure::Reader failure) {
  coord::Error error;
  error.code = static_cast<coord::ErrorCode>(failure.getCode());
  // to_string() returns kInternal's name for values outside the enum.
  constexpr auto kInternal = coord::ErrorCode::kInternal;
  if (to_string(error.code) == to_string(kInternal)) error.code = kInternal;
  error.message = std::string(view(failure.getMessage()));
  error.outcome = coord::Outcome::kUnknown;  // also for a value from a newer version
  if (failure.getOutcome() == Outcome::NOT_APPLIED) error.outcome = coord::Outcome::kNotApplied;
  if (failure.getOutcome() == Outcome::APPLIED) error.outcome = coord::Outcome::kApplied;
  error.leader_hint = std::string(view(failure.getLeader()));
  error.retry_after = milliseconds(failure.getRetryAfterMs());
  error.cause = static_cast<ErrorCause>(failure.getCause());
  error.revision = Revision(failure.getRevision());
  return error;
}

}  // namespace schema
}  // namespace coord
