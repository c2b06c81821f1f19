// Conversions between values and command-line text: escaping, times and endpoints.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/printable.h"
#include "raft/base/result.h"
#include "raft/base/types.h"

namespace coord::ctl {

// Like printable(), but with the size of what is truncated.
std::string brief(std::string_view bytes);

// Quotes the text for a shell, if necessary.
std::string shell_word(std::string_view text);

// The inverse of escape(). Fails with kInvalidArgument, naming the invalid escape.
Result<std::string> unescape(std::string_view text);

struct PointInTime {
  milliseconds time{0};  // since 1970, or that long ago
  bool ago = false;
  bool is_local = false;  // it was written without a zone
};
// Parses "10m" (ago), or what parse_date_time() does. Fails with kInvalidArgument.
Result<PointInTime> parse_time(const std::string& text, std::uint64_t now_ms);

// Splits at commas, semicolons and whitespace, and drops empty items.
std::vector<std::string> split_list(std::string_view text);

}  // namespace coord::ctl
