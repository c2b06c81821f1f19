// Parsers for the small pieces of a request: escapes, header lists and entity tags.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

namespace coord::service::http {

enum class Plus { kLiteral, kSpace };
// Null if a % is not followed by two hexadecimal digits.
std::optional<std::string> percent_decode(std::string_view text, Plus plus);

std::optional<std::string> from_base64(std::string_view text);
std::string to_hex(std::string_view bytes);
std::optional<std::string> from_hex(std::string_view text);

// Removes the double quotes around the text, if it has them.
std::string_view unquote(std::string_view text);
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

}  // namespace coord::service::http
