#include "raft/base/text.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <cmath>
#include <cstddef>
#include <cstdint>

#include "raft/base/ascii.h"

namespace coord {

namespace {

struct Unit {
  std::string_view name;
  std::int64_t ms;
};
constexpr std::array<Unit, 5> kUnits = {
    {{"d", 86'400'000}, {"h", 3'600'000}, {"m", 60'000}, {"s", 1000}, {"ms", 1}}};
constexpr double kMaxMs = 1000.0 * 366 * 86'400'000;

Error wrong(std::string_view text, std::string_view why) {
  return make_error(ErrorCode::kInvalidArgument,
                    "'{}' is not a duration: {} (write it like 500ms, 10s or 2m)", text, why);
}

const Unit* find_unit(std::string_view name) {
  for (const Unit& unit : kUnits) {
    if (unit.name == name) return &unit;
  }
  return nullptr;
}

std::string folded(std::string_view name) {
  std::string folded = lower_case(name);
  std::ranges::replace(folded, '_', '-');
  return folded;
}

// Optimal string alignment distance. `row[j]` is the distance between the first i characters of `a`
// and the first j of `b`.
std::size_t edit_distance(std::string_view a, std::string_view b) {
  std::vector<std::size_t> before_last;
  std::vector<std::size_t> last(b.size() + 1);
  for (std::size_t j = 0; j <= b.size(); ++j) last[j] = j;
  for (std::size_t i = 1; i <= a.size(); ++i) {
    std::vector<std::size_t> row(b.size() + 1);
    row[0] = i;
    for (std::size_t j = 1; j <= b.size(); ++j) {
      const std::size_t cost = a[i - 1] == b[j - 1] ? 0 : 1;
      row[j] = std::min({last[j] + 1, row[j - 1] + 1, last[j - 1] + cost});
      if (i > 1 && j > 1 && a[i - 1] == b[j - 2] && a[i - 2] == b[j - 1]) {
        row[j] = std::min(row[j], before_last[j - 2] + 1);
      }
    }
    before_last = std::move(last);
    last = std::move(row);
  }
  return last[b.size()];
}

}  // namespace

Result<milliseconds> parse_duration(std::string_view text) {
  if (text == "0") return milliseconds(0);
  if (text.empty()) return wrong(text, "it is empty");
  double total_ms = 0;
  for (std::string_view rest = text; !rest.empty();) {
    if (rest.front() == '-') return wrong(text, "it is negative");
    double number = 0;
    const auto [number_end, error] =
        std::from_chars(rest.data(), rest.data() + rest.size(), number, std::chars_format::fixed);
    if (error != std::errc() || !std::isfinite(number)) return wrong(text, "a number is missing");
    rest.remove_prefix(static_cast<std::size_t>(number_end - rest.data()));
    const std::size_t unit_size = std::min(rest.find_first_of("0123456789.-"), rest.size());
    const Unit* unit = find_unit(rest.substr(0, unit_size));
    if (unit == nullptr) {
      return wrong(text, unit_size == 0 ? "the unit is missing" : "the unit is unknown");
    }
    rest.remove_prefix(unit_size);
    total_ms += number * static_cast<double>(unit->ms);
    if (total_ms > kMaxMs) return wrong(text, "it is longer than a thousand years");
  }
  return milliseconds(std::llround(total_ms));
}

std::string format_duration(milliseconds duration) {
  std::int64_t rest = duration.count();
  if (rest < 0) return "-" + format_duration(milliseconds(-rest));
  if (rest == 0) return "0s";
  if (rest < 1000) return fmt::format("{}ms", rest);
  std::string text;
  for (const Unit& unit : kUnits) {
    if (unit.ms < 1000 || rest < unit.ms) continue;
    if (unit.ms == 1000) {
      text += rest % 1000 == 0 ? fmt::format("{}s", rest / 1000)
                               : fmt::format("{:g}s", static_cast<double>(rest) / 1000);
      return text;
    }
    text += fmt::format("{}{}", rest / unit.ms, unit.name);
    rest %= unit.ms;
  }
  if (rest > 0) text += fmt::format("{}ms", rest);
  return text;
}

std::string format_size(std::uint64_t bytes) {
  constexpr std::array kSizeUnits = {"KiB", "MiB", "GiB", "TiB", "PiB", "EiB"};
  if (bytes < 1024) return fmt::format("{} bytes", bytes);
  double size = static_cast<double>(bytes) / 1024;
  std::size_t unit = 0;
  for (; size >= 1024 && unit + 1 < kSizeUnits.size(); ++unit) size /= 1024;
  return fmt::format("{:.1f} {}", size, kSizeUnits[unit]);
}

std::optional<std::string> prefix_end(std::string_view prefix) {
  std::string end(prefix.substr(0, prefix.find_last_not_of('\xff') + 1));
  if (end.empty()) return std::nullopt;
  end.back() = static_cast<char>(static_cast<unsigned char>(end.back()) + 1);
  return end;
}

std::string nearest(std::string_view typed, const std::vector<std::string>& names) {
  constexpr std::size_t kTypedBytesMax = 64;  // no name is longer
  if (typed.size() < 2 || typed.size() > kTypedBytesMax) return {};
  std::size_t fewest = std::max<std::size_t>(1, typed.size() / 3) + 1;
  std::string found;
  for (const std::string& name : names) {
    const std::size_t needed = edit_distance(folded(typed), folded(name));
    if (needed >= fewest) continue;
    fewest = needed;
    found = name;
  }
  return found;
}

}  // namespace coord
