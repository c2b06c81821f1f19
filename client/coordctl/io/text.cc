#include "client/coordctl/io/text.h"

#include <fmt/chrono.h>
#include <fmt/format.h>

#include <algorithm>
#include <cstddef>
#include <ctime>
#include <optional>
#include <string_view>

#include "client/coordctl/io/json.h"
#include "coord/values.h"
#include "raft/base/text.h"

namespace coord::ctl {

namespace {

std::string escape_all(std::string_view bytes, bool text, char quote) {
  std::string escaped;
  escaped.reserve(bytes.size());
  for (const char c : bytes) {
    const auto byte = static_cast<unsigned char>(c);
    if (c == '\n') {
      escaped += "\\n";
    } else if (c == '\t') {
      escaped += "\\t";
    } else if (c == '\r') {
      escaped += "\\r";
    } else if (c == '\\' || (c == quote && quote != '\0')) {
      escaped += '\\';
      escaped += c;
    } else if (byte < 0x20 || byte == 0x7f || (byte >= 0x80 && !text)) {
      escaped += fmt::format("\\x{:02x}", byte);
    } else {
      escaped += c;
    }
  }
  return escaped;
}

int hex_digit(char c) {
  if (c >= '0' && c <= '9') return c - '0';
  if (c >= 'a' && c <= 'f') return c - 'a' + 10;
  if (c >= 'A' && c <= 'F') return c - 'A' + 10;
  return -1;
}

}  // namespace

std::string escape(std::string_view bytes) {
  return escape_all(bytes, is_utf8(bytes), '\0');
}

std::string quote(std::string_view bytes) {
  return '"' + escape_all(bytes, is_utf8(bytes), '"') + '"';
}

std::string brief(std::string_view bytes) {
  constexpr std::size_t kBriefBytes = 60;
  if (bytes.size() <= kBriefBytes) return quote(bytes);
  std::size_t size = kBriefBytes;
  // Back up to a UTF-8 character boundary.
  while (size > kBriefBytes - 4 && (static_cast<unsigned char>(bytes[size]) & 0xc0) == 0x80) --size;
  return fmt::format("{}... ({} bytes)", quote(bytes.substr(0, size)), bytes.size());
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
    } else if (kind == 'x' && i + 3 < text.size() && hex_digit(text[i + 2]) >= 0 &&
               hex_digit(text[i + 3]) >= 0) {
      bytes += static_cast<char>(hex_digit(text[i + 2]) * 16 + hex_digit(text[i + 3]));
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

namespace {

std::string with_port(std::string_view endpoint) {
  constexpr std::string_view kDefaultPort = ":4701";
  const bool has_port = endpoint.find(':') != std::string_view::npos && endpoint.back() != ']';
  return std::string(endpoint) + std::string(has_port ? "" : kDefaultPort);
}

}  // namespace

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

Result<std::vector<std::string>> read_endpoints(std::string_view text) {
  std::string list;
  for (const std::string& endpoint : split_list(text)) {
    if (const std::size_t scheme = endpoint.find("://"); scheme != std::string::npos) {
      const std::string address = endpoint.substr(scheme + 3);
      return make_error(ErrorCode::kInvalidArgument,
                        "{} is a URL, not HOST:PORT, and coordctl does not use HTTP: write {}{}",
                        endpoint, with_port(address.substr(0, address.find('/'))),
                        endpoint.starts_with("https") ? ", and pass --tls-ca FILE or --tls" : "");
    }
    list += with_port(endpoint) + ',';
  }
  return parse_endpoints(list);
}

}  // namespace coord::ctl
