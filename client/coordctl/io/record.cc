#include "client/coordctl/io/record.h"

#include <kj/encoding.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <nlohmann/json.hpp>
#include <optional>
#include <utility>

#include "client/coordctl/io/json.h"
#include "client/coordctl/io/text.h"
#include "raft/base/encoding.h"

namespace coord::ctl {

namespace {

using Parsed = nlohmann::json;

// The revisions and the version are the source cluster's, and are ignored.
constexpr auto kRecordFields = std::to_array<std::string_view>(
    {"key", "value", "lease", "create_revision", "mod_revision", "version"});

// Strict, unlike KJ's decoder, which skips whitespace and so would let a damaged value through.
std::optional<std::string> decode_base64(const std::string& text) {
  const auto bytes = kj::decodeBase64(kj::arrayPtr(text.data(), text.size()));
  if (bytes.hadErrors) return std::nullopt;
  const auto unpadded = [](std::string_view all) {
    return all.substr(0, all.find_last_not_of('=') + 1);
  };
  std::string decoded(bytes.asChars().begin(), bytes.asChars().end());
  if (unpadded(text) != unpadded(to_base64(decoded))) return std::nullopt;
  return decoded;
}

Result<std::string> take_bytes(Parsed& object, const char* name) {
  const auto field = object.find(name);
  if (field == object.end()) {
    return make_error(ErrorCode::kInvalidArgument, "the field \"{}\" is missing", name);
  }
  if (field->is_string()) return std::move(field->get_ref<std::string&>());
  const auto encoded = field->find("base64");
  if (encoded == field->end() || field->size() != 1 || !encoded->is_string()) {
    return make_error(ErrorCode::kInvalidArgument,
                      "\"{}\" must be a string or {{\"base64\": \"...\"}}, not a JSON {}", name,
                      field->type_name());
  }
  std::optional<std::string> bytes = decode_base64(encoded->get_ref<const std::string&>());
  if (!bytes) return make_error(ErrorCode::kInvalidArgument, "\"{}\" is not valid base64", name);
  return *std::move(bytes);
}

Error not_json(std::string_view line, std::size_t byte) {
  if (!is_utf8(line)) {
    return make_error(ErrorCode::kInvalidArgument,
                      "the text is not UTF-8: save it as UTF-8, or use {{\"base64\": \"...\"}}");
  }
  if (byte > line.size()) {
    return make_error(ErrorCode::kInvalidArgument,
                      "the JSON object does not end on this line: the file is cut short, or needs "
                      "jq -c . to put each object on one line");
  }
  // Back up to the start of a character.
  std::size_t at = std::max<std::size_t>(byte, 1) - 1;
  while (at > 0 && (static_cast<unsigned char>(line[at]) & 0xc0) == 0x80) --at;
  return make_error(
      ErrorCode::kInvalidArgument,
      R"(invalid JSON at byte {}, near {}; a line is {{"key": "...", "value": "..."}})", byte,
      brief(line.substr(at)));
}

}  // namespace

Result<Record> parse_record(std::string_view line) {
  if (line.substr(std::min(line.find_first_not_of(" \t"), line.size())).starts_with('[')) {
    return make_error(ErrorCode::kInvalidArgument,
                      "this is a JSON array: jq -c '.[]' puts each of its objects on one line");
  }
  // The parser would take a NUL byte for the end of the line.
  if (const std::size_t nul = line.find('\0'); nul != line.npos) return not_json(line, nul + 1);
  Parsed object;
  try {
    object = Parsed::parse(line);
  } catch (const Parsed::parse_error& error) {
    return not_json(line, error.byte);
  } catch (const Parsed::out_of_range&) {
    return make_error(ErrorCode::kInvalidArgument, "a number is out of range");
  }
  if (!object.is_object()) return not_json(line, 1);
  for (auto field = object.begin(); field != object.end(); ++field) {
    if (std::find(kRecordFields.begin(), kRecordFields.end(), field.key()) == kRecordFields.end()) {
      return make_error(ErrorCode::kInvalidArgument,
                        R"(unknown field {}: the fields are "key" and "value")",
                        brief(field.key()));
    }
  }
  Result<std::string> key = take_bytes(object, "key");
  if (!key) return key.error();
  Result<std::string> value = take_bytes(object, "value");
  if (!value) return value.error();
  const Parsed& lease = object["lease"];
  return Record{.key = *std::move(key),
                .value = *std::move(value),
                .leased = !lease.is_null() && lease != 0 && lease != "0"};
}

}  // namespace coord::ctl
