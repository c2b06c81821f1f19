#include "client/coordctl/io/text.h"

#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <optional>
#include <string_view>

#include "raft/base/ascii.h"
#include "raft/base/date_time.h"
#include "raft/base/encoding.h"
#include "raft/base/text.h"

namespace coord::ctl {

std::string brief(std::string_view bytes) {
  const std::string text = printable(bytes);
  return text.ends_with('"') ? text : fmt::format("{} ({} bytes)", text, bytes.size());
}

std::string shell_word(std::string_view text) {
  constexpr std::string_view kPlain =
      "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_-+=./,:@%";
  if (!text.empty() && text.find_first_not_of(kPlain) == std::string_view::npos) {
    return std::string(text);
  }
  if (text.find_first_of("\"$`\\!") == std::string_view::npos) return fmt::format("\"{}\"", text);
  std::string word = "'";
  for (const char c : text) word += c == '\'' ? std::string("'\\''") : std::string(1, c);
  return word + "'";
}

Result<std::string> unescape(std::string_view text) {
  std::string bytes;
  for (std::size_t i = 0; i < text.size(); ++i) {
    if (text[i] != '\\') {
      bytes += text[i];
      continue;
    }
    const char kind = i + 1 < text.size() ? text[i + 1] : '\0';
    if (kind == 'n') {
      bytes += '\n';
    } else if (kind == 't') {
      bytes += '\t';
    } else if (kind == 'r') {
      bytes += '\r';
    } else if (kind == '\\' || kind == '"') {
      bytes += kind;
    } else if (const auto byte = kind == 'x' && i + 3 < text.size()
                                     ? parse_number<std::uint8_t>(text.substr(i + 2, 2), 16)
                                     : std::nullopt) {
      bytes += static_cast<char>(*byte);
      i += 2;
    } else {
      return make_error(ErrorCode::kInvalidArgument,
                        "'{}' is not a valid escape: use \\n \\t \\r \\\\ \\\" or \\xHH",
                        text.substr(i, kind == 'x' ? 4 : 2));
    }
    ++i;
  }
  return bytes;
}

Result<PointInTime> parse_time(const std::string& text, std::uint64_t now_ms) {
  if (const auto ago = parse_duration(text)) return PointInTime{.time = *ago, .ago = true};
  const auto point = parse_date_time(text, now_ms);
  const bool is_local = parse_date_time(text + "Z", now_ms).has_value();
  if (!point && is_local) {
    return make_error(ErrorCode::kInvalidArgument,
                      "'{}' needs Z or an offset, as in +01:00: daylight saving time repeats or "
                      "skips it, or this machine does not know the zone in TZ",
                      text);
  }
  if (!point) {
    return make_error(ErrorCode::kInvalidArgument,
                      "'{}' is neither a duration, as in 10m, nor a time, as in 14:30, 2024-05-01, "
                      "'2024-05-01 14:30' or 2024-05-01T12:34:56Z",
                      text);
  }
  // The cluster's clock may be ahead of the local one, so the exact limit is a member's to check.
  if (*point > now_ms + 24ull * 3600 * 1000) {
    return make_error(ErrorCode::kInvalidArgument, "{} is in the future", format_time(*point));
  }
  return PointInTime{.time = milliseconds(static_cast<std::int64_t>(*point)), .is_local = is_local};
}

std::vector<std::string> split_list(std::string_view text) {
  constexpr std::string_view kSeparators = ",; \t\r\n";
  std::vector<std::string> items;
  while (true) {
    text.remove_prefix(std::min(text.find_first_not_of(kSeparators), text.size()));
    if (text.empty()) return items;
    items.emplace_back(text.substr(0, text.find_first_of(kSeparators)));
    text.remove_prefix(items.back().size());
  }
}

}  // namespace coord::ctl
