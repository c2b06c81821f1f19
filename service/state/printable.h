// Formatting of keys, names and times for error messages.
#pragma once

#include <fmt/format.h>

#include <chrono>
#include <cstdint>
#include <iterator>
#include <string>
#include <string_view>

#include "raft/base/types.h"

namespace coord::service {

// Quotes the bytes and escapes unprintable ones as \xNN. Long input is truncated and ends in "...".
inline std::string printable(std::string_view bytes) {
  constexpr std::size_t kShownMax = 64;
  std::string text = "\"";
  for (const char c : bytes.substr(0, kShownMax)) {
    if (c >= ' ' && c <= '~' && c != '"' && c != '\\') {
      text += c;
    } else {
      fmt::format_to(std::back_inserter(text), "\\x{:02x}", static_cast<unsigned char>(c));
    }
  }
  text += bytes.size() > kShownMax ? "\"..." : "\"";
  return text;
}

// As 2026-01-31T23:59:59Z, rounded up to a second.
inline std::string printable_time(std::uint64_t ms_since_1970) {
  const auto time = std::chrono::ceil<std::chrono::seconds>(
      std::chrono::sys_time<milliseconds>(milliseconds(ms_since_1970)));
  const auto midnight = std::chrono::floor<std::chrono::days>(time);
  const std::chrono::year_month_day date(midnight);
  const std::chrono::hh_mm_ss clock(time - midnight);
  return fmt::format("{:04}-{:02}-{:02}T{:02}:{:02}:{:02}Z", static_cast<int>(date.year()),
                     static_cast<unsigned>(date.month()), static_cast<unsigned>(date.day()),
                     clock.hours().count(), clock.minutes().count(), clock.seconds().count());
}

}  // namespace coord::service
