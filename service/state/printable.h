// Formatting of keys, names and times for error messages.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

namespace coord::service {

// Quotes the bytes and escapes unprintable ones as \xNN. Long input is truncated and ends in "...".
std::string printable(std::string_view bytes);
// As 2026-01-31T23:59:59Z, rounded up to a second.
std::string printable_time(std::uint64_t ms_since_1970);

}  // namespace coord::service
