#include "raft/base/date_time.h"

#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <ctime>

#include "raft/base/ascii.h"

namespace coord {

namespace {

constexpr std::time_t kDaySeconds = std::time_t{24} * 3600;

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

// For a TZ that it has no file of, as in a container, glibc takes UTC under a part of the name.
bool is_really_utc(std::string_view abbreviation) {
  const char* const variable = std::getenv("TZ");
  if (variable == nullptr) return true;
  for (const std::string_view known : {"UTC", "GMT", "WET", "+00", "Universal", "localtime"}) {
    if (abbreviation == known || std::string_view(variable).ends_with(known)) return true;
  }
  return false;
}

// Seconds east of UTC at that time. `zone` is empty for local time, "Z", "UTC", or like "+01:00".
std::optional<std::time_t> zone_offset(std::string_view zone, std::time_t time) {
  std::tm parts{};
  if (zone.empty()) {
    if (::localtime_r(&time, &parts) == nullptr) return std::nullopt;
    if (parts.tm_gmtoff == 0 && !is_really_utc(parts.tm_zone)) return std::nullopt;
    return parts.tm_gmtoff;
  }
  if (zone.starts_with(' ')) zone.remove_prefix(1);
  if (zone == "UTC" || zone == "utc" || zone == "GMT" || zone == "z") return 0;
  const std::string text(zone);
  const char* const end = ::strptime(text.c_str(), "%z", &parts);
  if (end == nullptr || *end != '\0' || std::abs(parts.tm_gmtoff) >= kDaySeconds) return {};
  return parts.tm_gmtoff;
}

// When the zone's clocks showed `shown`, which is counted like UTC. Nothing if they did so twice or
// never, as when daylight saving time ends or begins.
std::optional<std::time_t> when_shown(std::time_t shown, std::string_view zone) {
  std::optional<std::time_t> found;
  for (const std::time_t near : {shown - kDaySeconds, shown + kDaySeconds}) {
    const auto offset = zone_offset(zone, near);
    if (!offset || zone_offset(zone, shown - *offset) != offset) continue;
    if (found && *found != shown - *offset) return std::nullopt;
    found = shown - *offset;
  }
  return found;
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
    std::tm parts{};
    parts.tm_year = 70;
    parts.tm_mday = 1;
    const char* const end = ::strptime(text.c_str(), format, &parts);
    if (end == nullptr) continue;
    std::string_view zone(end);
    const auto fraction = std::string_view(format).ends_with("%S") ? take_fraction(zone) : 0;
    const auto offset = zone_offset(zone, now);
    // timegm() would turn the 31st of a 30-day month into the 1st of the next.
    const auto date = std::chrono::year(parts.tm_year + 1900) / (parts.tm_mon + 1) / parts.tm_mday;
    if (!fraction || !offset || !date.ok()) continue;
    const auto after_days = [&](std::time_t days) -> std::optional<std::uint64_t> {
      const auto time = when_shown(::timegm(&parts) + days * kDaySeconds, zone);
      if (!time || *time < 0) return std::nullopt;
      return static_cast<std::uint64_t>(*time) * 1000 + *fraction;
    };
    if (format[1] == 'Y') return after_days(0);
    const std::time_t today = (now + *offset) / kDaySeconds;
    return after_days(after_days(today) > now_ms ? today - 1 : today);
  }
  return std::nullopt;
}

}  // namespace coord
