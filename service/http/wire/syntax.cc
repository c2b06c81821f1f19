#include "service/http/wire/syntax.h"

#include <kj/encoding.h>

#include <algorithm>

#include "raft/base/ascii.h"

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

}  // namespace

std::optional<std::string> percent_decode(std::string_view text, Plus plus) {
  if (std::ranges::none_of(text, [](char c) { return c == '%' || c == '+'; }))
    return std::string(text);
  const kj::DecodeUriOptions options(false, plus == Plus::kSpace);
  return decoded(kj::decodeBinaryUriComponent(as_chars(text), options));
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

std::string_view unquote(std::string_view text) {
  const bool quoted = text.size() >= 2 && text.front() == '"' && text.back() == '"';
  return quoted ? text.substr(1, text.size() - 2) : text;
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
  return mod_revision != 0 && (any || std::ranges::contains(revisions, mod_revision));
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

}  // namespace coord::service::http
