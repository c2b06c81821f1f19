// Points in time as text. The numbers are milliseconds since 1970.
#pragma once

#include <chrono>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace coord {

// Inline, so that the pure libraries link no clock.
inline std::uint64_t unix_time_ms() {
  const auto now = std::chrono::system_clock::now().time_since_epoch();
  return static_cast<std::uint64_t>(now / std::chrono::milliseconds(1));
}

// "2026-01-31T23:59:59.123Z"
std::string format_time(std::uint64_t ms);
// "2026-01-31T23:59:59Z", rounded up to a second.
std::string format_time_rounded_up(std::uint64_t ms);

// Parses "14:30" or "14:30:05" (today in its zone, or yesterday if that would be after `now_ms`),
// "2024-05-01", "2024-05-01 14:30" or "2024-05-01T12:34:56.789Z". Without Z, UTC or an offset
// (+01:00) the time is local, and is refused if it is ambiguous or the local zone is unknown.
std::optional<std::uint64_t> parse_date_time(const std::string& text, std::uint64_t now_ms);

}  // namespace coord
