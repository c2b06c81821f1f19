// The comparisons of a transaction.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "raft/base/result.h"
#include "schema/coord.capnp.h"
#include "service/state/keys/draft.h"

namespace coord::service {

// The views are valid until the next change of the draft.
struct Comparison {
  bool holds = false;
  std::string key{};               // the last one compared
  std::optional<KeyRecord> met{};  // its record
  std::uint64_t met_count = 0;     // count compares only
};

// Which state a comparison sees.
enum class CompareWith : std::uint8_t { kDraft, kStored };

// A missing key has revisions, version and lease 0, and no value: comparing its value is false,
// except with notEqual. Errors: kEmptyKey, kReversedRange, kInvalidArgument (the operator does not
// apply to the operand), kUnsupported, and those of Draft::scan().
Result<Comparison> evaluate(const Draft& draft, CompareWith with, schema::Compare::Reader compare);

}  // namespace coord::service
