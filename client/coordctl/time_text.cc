#include "client/coordctl/time_text.h"

#include <fmt/chrono.h>
#include <fmt/format.h>

#include <algorithm>
#include <ctime>
#include <optional>
#include <string_view>

#include "client/coordctl/number.h"
#include "raft/base/duration.h"

namespace coord::ctl {

std::string utc_time(std::uint64_t since_1970_ms) {
  const auto seconds = static_cast<std::time_t>(since_1970_ms / 1000);
  std::tm parts{};
  if (::gmtime_r(&seconds, &parts) == nullptr) return fmt::format("{}ms", since_1970_ms);
  return fmt::format("{:%Y-%m-%dT%H:%M:%S}.{:03}Z", parts, since_1970_ms % 1000);
}

namespace {

constexpr std::uint64_t kDayMs = 24ull * 3600 * 1000;

// Consumes a fraction of a second from `text` and returns it in milliseconds; 0 if there is none.
std::optional<std::uint64_t> take_fraction(std::string_view& text) {
  if (text.empty() || text.front() != '.') return 0;
  const std::size_t end = std::min(text.find_first_not_of("0123456789", 1), text.size());
  std::string digits(text.substr(1, end - 1));
  if (digits.empty()) return std::nullopt;
  digits.resize(3, '0');
  text.remove_prefix(end);
  return parse_number<std::uint64_t>(digits);
}

// Converts to seconds since 1970. `zone` is empty for local time, "Z", or an offset like "+01:00".
std::optional<std::int64_t> to_seconds(std::tm parts, const std::string& zone) {
  const std::tm typed = parts;
  std::int64_t seconds = 0;
  if (zone.empty()) {
    parts.tm_isdst = -1;
    seconds = std::mktime(&parts);
  } else {
    std::tm offset{};
    const char* const end = ::strptime(zone.c_str(), "%z", &offset);
    if (end == nullptr || *end != '\0') return std::nullopt;
    seconds = ::timegm(&parts) - offset.tm_gmtoff;
  }
  // Reject dates that were normalized, such as the 31st of a 30-day month.
  if (parts.tm_mday != typed.tm_mday || parts.tm_mon != typed.tm_mon) return std::nullopt;
  return seconds;
}

// Returns milliseconds since 1970.
std::optional<std::uint64_t> parse_point(const std::string& text, std::uint64_t now_ms) {
  const auto now = static_cast<std::time_t>(now_ms / 1000);
  for (const char* const format : {"%Y-%m-%dT%H:%M:%S", "%Y-%m-%d %H:%M:%S", "%Y-%m-%dT%H:%M",
                                   "%Y-%m-%d %H:%M", "%Y-%m-%d", "%H:%M:%S", "%H:%M"}) {
    const bool has_date = format[1] == 'Y';
    std::tm parts{};
    if (!has_date && ::localtime_r(&now, &parts) == nullptr) return std::nullopt;
    parts.tm_sec = 0;
    const char* const end = ::strptime(text.c_str(), format, &parts);
    if (end == nullptr) continue;
    std::string_view rest(end);
    const auto fraction = take_fraction(rest);
    const auto seconds = to_seconds(parts, std::string(rest));
    if (!fraction || !seconds || *seconds < 0) continue;
    const std::uint64_t ms = static_cast<std::uint64_t>(*seconds) * 1000 + *fraction;
    return !has_date && ms > now_ms ? ms - kDayMs : ms;
  }
  return std::nullopt;
}

}  // namespace

Result<PointInTime> parse_time(const std::string& text, std::uint64_t now_ms) {
  if (const auto ago = parse_duration(text)) return PointInTime{.time = *ago, .ago = true};
  const auto point = parse_point(text, now_ms);
  if (!point) {
    return make_error(ErrorCode::kInvalidArgument,
                      "'{}' is neither a duration, as in 10m, nor a time, as in 14:30, 2024-05-01, "
                      "'2024-05-01 14:30' or 2024-05-01T12:34:56Z",
                      text);
  }
  // Allow for the cluster's clock being ahead of the local one.
  if (*point > now_ms + kDayMs) {
    return make_error(ErrorCode::kInvalidArgument, "{} is in the future", utc_time(*point));
  }
  return PointInTime{.time = milliseconds(static_cast<std::int64_t>(*point)), .ago = false};
}

}  // namespace coord::ctl
