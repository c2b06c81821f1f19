#include "service/http/wire/syntax.h"

#include <fmt/chrono.h>
#include <fmt/format.h>
#include <kj/encoding.h>

#include <algorithm>
#include <charconv>
#include <chrono>
#include <ctime>

namespace coord::service::http {

namespace {

constexpr std::size_t kEntityTagsMax = 64;

kj::ArrayPtr<const char> as_chars(std::string_view text) {
  return {text.data(), text.size()};
}

std::optional<std::string> decoded(const kj::EncodingResult<kj::Array<kj::byte>>& result) {
  if (result.hadErrors) return std::nullopt;
  return std::string(result.begin(), result.end());
}

char lower(char c) {
  return c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c;
}

// Whether the parameters of a list item, such as "charset=utf-8; q=0.0", give it the weight zero.
bool has_zero_weight(std::string_view parameters) {
  while (!parameters.empty()) {
    std::string_view parameter = trim(take_until(parameters, ';'));
    if (equals_ignoring_case(take_until(parameter, '='), "q")) {
      return parameter.find_first_not_of("0.") == std::string_view::npos;
    }
  }
  return false;
}

// The zone's offset from UTC. An unescaped plus in a query arrives as a space.
std::optional<std::chrono::minutes> parse_zone(std::string_view zone) {
  if (zone == "Z" || zone == "z") return std::chrono::minutes(0);
  if (zone.size() != 6 || zone[3] != ':') return std::nullopt;
  if (zone[0] != '+' && zone[0] != ' ' && zone[0] != '-') return std::nullopt;
  const auto hours = parse_number(zone.substr(1, 2));
  const auto minutes = parse_number(zone.substr(4, 2));
  if (!hours || !minutes || *hours > 23 || *minutes > 59) return std::nullopt;
  const std::chrono::minutes offset(static_cast<int>(*hours * 60 + *minutes));
  return zone[0] == '-' ? -offset : offset;
}

}  // namespace

std::optional<std::uint64_t> parse_number(std::string_view text, int base) {
  std::uint64_t number = 0;
  const char* const end = text.data() + text.size();
  const auto result = std::from_chars(text.data(), end, number, base);
  if (result.ec != std::errc() || result.ptr != end) return std::nullopt;
  return number;
}

std::optional<std::string> percent_decode(std::string_view text, Plus plus) {
  if (text.find_first_of("%+") == std::string_view::npos) return std::string(text);
  const kj::DecodeUriOptions options(false, plus == Plus::kSpace);
  return decoded(kj::decodeBinaryUriComponent(as_chars(text), options));
}

std::string to_base64(std::string_view bytes) {
  return kj::encodeBase64(as_chars(bytes).asBytes()).cStr();
}

std::optional<std::string> from_base64(std::string_view text) {
  return decoded(kj::decodeBase64(as_chars(text)));
}

std::string to_hex(std::string_view bytes) {
  return kj::encodeHex(as_chars(bytes).asBytes()).cStr();
}

std::optional<std::string> from_hex(std::string_view text) {
  return decoded(kj::decodeHex(as_chars(text)));
}

std::size_t utf8_length(std::string_view bytes) {
  const unsigned lead = static_cast<unsigned char>(bytes[0]);
  if (lead < 0x80) return 1;
  const std::size_t length = lead >= 0xf0 ? 4 : lead >= 0xe0 ? 3 : 2;
  if (lead < 0xc0 || lead >= 0xf8 || bytes.size() < length) return 0;
  std::uint32_t point = lead & (0x7fu >> length);
  for (std::size_t i = 1; i < length; ++i) {
    const unsigned next = static_cast<unsigned char>(bytes[i]);
    if ((next & 0xc0) != 0x80) return 0;
    point = point << 6 | (next & 0x3f);
  }
  const bool overlong = point < (length == 2 ? 0x80u : length == 3 ? 0x800u : 0x10000u);
  const bool surrogate = point >= 0xd800 && point <= 0xdfff;
  return overlong || surrogate || point > 0x10ffff ? 0 : length;
}

bool is_utf8(std::string_view bytes) {
  for (std::size_t i = 0; i < bytes.size();) {
    const std::size_t length = (bytes[i] & 0x80) == 0 ? 1 : utf8_length(bytes.substr(i));
    if (length == 0) return false;
    i += length;
  }
  return true;
}

std::string_view trim(std::string_view text) {
  text.remove_prefix(std::min(text.find_first_not_of(" \t"), text.size()));
  return text.substr(0, text.find_last_not_of(" \t") + 1);
}

std::string_view unquote(std::string_view text) {
  const bool quoted = text.size() >= 2 && text.front() == '"' && text.back() == '"';
  return quoted ? text.substr(1, text.size() - 2) : text;
}

bool equals_ignoring_case(std::string_view a, std::string_view b) {
  return std::ranges::equal(a, b, {}, lower, lower);
}

std::string_view take_until(std::string_view& text, char separator) {
  const std::string_view taken = text.substr(0, text.find(separator));
  text.remove_prefix(std::min(taken.size() + 1, text.size()));
  return taken;
}

bool lists(std::string_view header, std::string_view item) {
  while (!header.empty()) {
    std::string_view entry = take_until(header, ',');
    if (equals_ignoring_case(trim(take_until(entry, ';')), item)) return !has_zero_weight(entry);
  }
  return false;
}

bool is_compression(std::string_view coding) {
  return lists("br,compress,deflate,gzip,x-compress,x-gzip,zstd", coding);
}

bool EntityTags::matches(std::uint64_t mod_revision) const {
  return mod_revision != 0 && (any || std::ranges::count(revisions, mod_revision) != 0);
}

std::optional<EntityTags> parse_entity_tags(std::string_view header) {
  EntityTags tags;
  std::size_t count = 0;
  while (!header.empty()) {
    std::string_view tag = trim(take_until(header, ','));
    if (tag.empty()) continue;
    if (++count > kEntityTagsMax) return std::nullopt;
    const bool is_weak = tag.starts_with("W/");
    if (is_weak) tag.remove_prefix(2);
    const std::string_view text = unquote(tag);
    const std::size_t dash = text.find('-');
    const bool has_coding = dash != std::string_view::npos && is_compression(text.substr(dash + 1));
    const auto revision = parse_number(has_coding ? text.substr(0, dash) : text);
    if (tag == "*" && !is_weak) {
      tags.any = true;
    } else if (!revision && text == tag) {
      return std::nullopt;
    } else if (revision.value_or(0) != 0) {
      tags.revisions.push_back(*revision);
    }
  }
  if (count == 0) return std::nullopt;
  return tags;
}

std::optional<std::uint64_t> parse_time(std::string_view text) {
  namespace chrono = std::chrono;
  constexpr std::string_view kShape = "0000-00-00T00:00:00";
  if (text.size() <= kShape.size()) return std::nullopt;
  for (std::size_t i = 0; i < kShape.size(); ++i) {
    const char c = text[i];
    const bool fits = kShape[i] == '0'   ? c >= '0' && c <= '9'
                      : kShape[i] == 'T' ? c == 'T' || c == 't' || c == ' '
                                         : c == kShape[i];
    if (!fits) return std::nullopt;
  }
  const auto field = [text](std::size_t at, std::size_t size) {
    return static_cast<unsigned>(parse_number(text.substr(at, size)).value_or(0));
  };
  const chrono::year_month_day date{chrono::year(static_cast<int>(field(0, 4))),
                                    chrono::month(field(5, 2)), chrono::day(field(8, 2))};
  if (!date.ok() || field(11, 2) > 23 || field(14, 2) > 59 || field(17, 2) > 60) {
    return std::nullopt;
  }
  chrono::milliseconds time = chrono::sys_days(date).time_since_epoch();
  time += chrono::seconds(field(11, 2) * 3600 + field(14, 2) * 60 + field(17, 2));

  std::string_view rest = text.substr(kShape.size());
  if (rest.front() == '.') {
    std::string digits(rest.substr(1, rest.find_first_not_of("0123456789", 1) - 1));
    if (digits.empty()) return std::nullopt;
    rest.remove_prefix(1 + digits.size());
    digits.resize(3, '0');
    time += chrono::milliseconds(parse_number(digits).value_or(0));
  }
  const auto offset = parse_zone(rest);
  if (!offset || time < *offset) return std::nullopt;
  return static_cast<std::uint64_t>((time - *offset).count());
}

std::string format_time(std::uint64_t since_1970_ms) {
  const auto seconds = static_cast<std::time_t>(since_1970_ms / 1000);
  return fmt::format("{:%Y-%m-%dT%H:%M:%S}.{:03}Z", fmt::gmtime(seconds), since_1970_ms % 1000);
}

}  // namespace coord::service::http
