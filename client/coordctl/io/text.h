// Conversions between values and command-line text: escaping, numbers, times and endpoints.
#pragma once

#include <charconv>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <system_error>
#include <vector>

#include "raft/base/result.h"
#include "raft/base/types.h"

namespace coord::ctl {

// Escapes control characters, backslashes and invalid UTF-8 as \n, \t, \r, \\ or \xHH, so that any
// bytes fit in one tab-separated field. unescape() is the inverse.
std::string escape(std::string_view bytes);

// Like escape(), but in double quotes, which are escaped too. For space-separated words.
std::string quote(std::string_view bytes);

// Like quote(), but truncated to about 60 bytes. For messages.
std::string brief(std::string_view bytes);

// Quotes the text for a shell, if necessary.
std::string shell_word(std::string_view text);

// Fails with kInvalidArgument, naming the invalid escape.
Result<std::string> unescape(std::string_view text);

// Parses a decimal number that spans the whole text and fits in Number. An unsigned Number accepts
// no sign.
template <class Number>
std::optional<Number> parse_number(std::string_view text) {
  Number number{};
  const char* const end = text.data() + text.size();
  const auto [stop, error] = std::from_chars(text.data(), end, number);
  if (error != std::errc() || stop != end) return std::nullopt;
  return number;
}

// Formats a time as "2024-05-01T12:34:56.789Z".
std::string utc_time(std::uint64_t since_1970_ms);

struct PointInTime {
  milliseconds time{0};  // since 1970, or that long ago
  bool ago = false;
};
// Parses "10m" (ago), "14:30" or "14:30:05" (today, or yesterday if that would be in the future),
// "2024-05-01", "2024-05-01 14:30" or "2024-05-01T12:34:56.789Z". Without Z or an offset (+01:00)
// the time is local. Fails with kInvalidArgument.
Result<PointInTime> parse_time(const std::string& text, std::uint64_t now_ms);

// Splits at commas, semicolons and whitespace, and drops empty items.
std::vector<std::string> split_list(std::string_view text);

// Parses a list of HOST:PORT, or HOST for coordd's default port, separated by commas, semicolons or
// whitespace. Fails with kInvalidArgument, naming the invalid endpoint.
Result<std::vector<std::string>> read_endpoints(std::string_view text);

}  // namespace coord::ctl
