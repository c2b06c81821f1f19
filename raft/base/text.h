// Text that people type and read: durations, sizes, prefixes, and suggestions for mistyped names.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/result.h"
#include "raft/base/types.h"

namespace coord {

// --- Durations ---

// Parses "500ms", "10s", "1.5m" or "1h30m". The units are ms, s, m, h and d; only "0" needs none.
// The result is rounded to milliseconds, at most a thousand years and never negative. Fails with
// kInvalidArgument and a message that names the problem.
Result<milliseconds> parse_duration(std::string_view text);

// "250ms", "1.5s", "2m", "1h30m". parse_duration() reads it back unchanged.
std::string format_duration(milliseconds duration);

// --- Sizes ---

// "512 bytes", "1.5 KiB", "40.0 MiB"
std::string format_size(std::uint64_t bytes);

// --- Prefixes ---

// The first string, bytewise, after all that start with `prefix`, if there is one.
std::optional<std::string> prefix_end(std::string_view prefix);

// --- "Did you mean ...?" ---

// Returns the name with the smallest edit distance from `typed`, or "" if none is close enough.
//
// - An edit is a wrong, missing or extra character, or two adjacent characters swapped.
// - One edit is allowed per three typed characters, and always at least one.
// - Case is ignored, and '_' equals '-'.
// - Text shorter than 2 or longer than 64 bytes gets no suggestion.
//
// Ties go to the name that comes first in `names`.
std::string nearest(std::string_view typed, const std::vector<std::string>& names);

}  // namespace coord
