// Parsers for the small pieces of a request: numbers, escapes, header lists, entity tags and times.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace coord::service::http {

// Digits only: no sign, space or prefix.
std::optional<std::uint64_t> parse_number(std::string_view text, int base = 10);

enum class Plus { kLiteral, kSpace };
// Null if a % is not followed by two hexadecimal digits.
std::optional<std::string> percent_decode(std::string_view text, Plus plus);

std::string to_base64(std::string_view bytes);
std::optional<std::string> from_base64(std::string_view text);
std::string to_hex(std::string_view bytes);
std::optional<std::string> from_hex(std::string_view text);

// The length of the UTF-8 sequence that `bytes` starts with; 0 if it is invalid.
std::size_t utf8_length(std::string_view bytes);
bool is_utf8(std::string_view bytes);

// Removes spaces and tabs at both ends.
std::string_view trim(std::string_view text);
// Removes the double quotes around the text, if it has them.
std::string_view unquote(std::string_view text);
bool equals_ignoring_case(std::string_view a, std::string_view b);
// Returns what precedes the first `separator`, and removes both from `text`.
std::string_view take_until(std::string_view& text, char separator);

// Whether a header such as Connection or Accept lists `item`, other than with q=0.
bool lists(std::string_view header, std::string_view item);

// Whether the name is that of a content coding that compresses, such as gzip.
bool is_compression(std::string_view coding);

// An If-Match or If-None-Match header.
struct EntityTags {
  bool any = false;
  // The tags that are revisions. Others are left out, because they match no key.
  std::vector<std::uint64_t> revisions = {};

  // `mod_revision` is 0 for a missing key, which matches nothing.
  bool matches(std::uint64_t mod_revision) const;
};
// Accepts revisions without quotes, too. Null if the list is empty, malformed or too long.
//
// Deviation: RFC 9110 §13.1.1 lets no weak tag satisfy If-Match. A proxy that compresses turns "7"
// into W/"7" or "7-gzip", and these still name exactly one version of the key.
std::optional<EntityTags> parse_entity_tags(std::string_view header);

// An RFC 3339 time, in milliseconds since 1970.
std::optional<std::uint64_t> parse_time(std::string_view text);
// As 2026-01-31T23:59:59.123Z.
std::string format_time(std::uint64_t since_1970_ms);

}  // namespace coord::service::http
