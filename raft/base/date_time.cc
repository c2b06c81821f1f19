#include "raft/base/date_time.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <ctime>

#include "raft/base/ascii.h"

namespace coord {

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
  return parse_number(digits);
}

// Converts to seconds since 1970. `zone` is empty for local time, "Z", or an offset like "+01:00".
std::optional<std::int64_t> to_seconds(std::tm parts, const std::string& zone) {
  // mktime() and timegm() would turn the 31st of a 30-day month into the 1st of the next.
  const auto date = std::chrono::year(parts.tm_year + 1900) / (parts.tm_mon + 1) / parts.tm_mday;
  if (!date.ok()) return std::nullopt;
  if (zone.empty()) {
    parts.tm_isdst = -1;
    return std::mktime(&parts);
  }
  std::tm offset{};
  const char* const end = ::strptime(zone.c_str(), "%z", &offset);
  if (end == nullptr || *end != '\0') return std::nullopt;
  return ::timegm(&parts) - offset.tm_gmtoff;
}

// Without gmtime(), which reads the environment: the replicated state uses this.
std::string date_and_time(std::uint64_t ms) {
  const std::chrono::sys_seconds time{std::chrono::seconds(ms / 1000)};
  const auto midnight = std::chrono::floor<std::chrono::days>(time);
  const std::chrono::year_month_day date(midnight);
  const std::chrono::hh_mm_ss clock(time - midnight);
  return fmt::format("{:04}-{:02}-{:02}T{:02}:{:02}:{:02}", static_cast<int>(date.year()),
                     static_cast<unsigned>(date.month()), static_cast<unsigned>(date.day()),
                     clock.hours().count(), clock.minutes().count(), clock.seconds().count());
}

}  // namespace

std::string format_time(std::uint64_t ms) {
  return fmt::format("{}.{:03}Z", date_and_time(ms), ms % 1000);
}

std::string format_time_rounded_up(std::uint64_t ms) {
  return date_and_time(ms + 999) + 'Z';
}

std::optional<std::uint64_t> parse_date_time(const std::string& text, std::uint64_t now_ms) {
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

std::optional<std::uint64_t> parse_rfc3339(std::string_view text) {
  constexpr std::string_view kShape = "0000-00-00T00:00:00";
  if (text.size() <= kShape.size()) return std::nullopt;
  std::string time(text);
  if (time[10] == 't' || time[10] == ' ') time[10] = 'T';
  if (time.back() == 'z') time.back() = 'Z';
  std::ranges::replace(time, ' ', '+');
  std::string shape = time;
  std::ranges::replace_if(
      shape, [](char c) { return c >= '1' && c <= '9'; }, '0');
  if (!shape.starts_with(kShape) || time.substr(17, 2) > "60") return std::nullopt;
  const std::string zone = shape.erase(0, shape.find_first_not_of(".0", kShape.size()));
  const bool offset = (zone == "+00:00" || zone == "-00:00") && time.substr(time.size() - 5) < "24";
  return zone == "Z" || offset ? parse_date_time(time, 0) : std::nullopt;
}

}  // namespace coord
