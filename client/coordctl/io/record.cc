#include "client/coordctl/io/record.h"

#include <kj/encoding.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <functional>
#include <nlohmann/json.hpp>
#include <optional>
#include <utility>

#include "client/coordctl/io/text.h"
#include "raft/base/encoding.h"

namespace coord::ctl {

namespace {

using Parsed = nlohmann::json;

// The revisions and the version are the source cluster's, and are ignored. The last three are
// Consul's.
constexpr auto kRecordFields =
    std::to_array<std::string_view>({"key", "value", "lease", "create_revision", "mod_revision",
                                     "version", "remaining_ms", "flags", "namespace", "partition"});

// Parsed JSON takes up to 40 times the memory of its text. A key's deepest field is at depth 4.
constexpr int kDepthMax = 16;
constexpr int kHeldElementsMax = 1000;

constexpr std::string_view kNoValuesRemedy =
    "list the keys without --keys-only, or pass --empty-values to store empty values";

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
  Parsed* const field = &object[name];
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

// As etcd and Consul write bytes.
Result<std::string> take_base64(Parsed& object, const char* name) {
  const Parsed field = std::move(object[name]);
  auto bytes =
      field.is_string() ? decode_base64(field.get_ref<const std::string&>()) : std::nullopt;
  if (bytes) return *std::move(bytes);
  return make_error(ErrorCode::kInvalidArgument,
                    "\"{}\" is not valid base64, as etcd and Consul write it", name);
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

// As Consul's import reads a value: with padding, and perhaps wrapped by base64(1).
std::optional<std::string> decode_padded(std::string text) {
  std::erase_if(text, [](char c) { return c == '\n' || c == '\r'; });
  return text.size() % 4 == 0 ? decode_base64(text) : std::nullopt;
}

bool is_printable(const std::string& text) {
  const auto is_control = [](unsigned char c) { return c < ' ' || c == 0x7f; };
  return !text.empty() && is_utf8(text) && std::ranges::none_of(text, is_control);
}

bool is_response(const Parsed& json) {
  return json.contains("kvs") || (json.contains("header") && json.size() == 1);
}

// Visits the keys in `text`, and holds only one of them at a time. Returns the JSON around them.
Result<Parsed> for_each_item(std::string_view text, const std::function<Status(Parsed&)>& visit) {
  using Event = Parsed::parse_event_t;
  int item_depth = -1;  // -1 outside the array of keys
  int held = 0;
  std::size_t number = 0;
  bool in_kvs = false;
  // Returns whether the parser keeps the element. Only an exception stops the parser.
  const auto take = [&](int depth, Event event, Parsed& element) {
    if (depth > kDepthMax) {
      throw make_error(ErrorCode::kInvalidArgument, "the JSON is nested more than {} levels deep",
                       kDepthMax);
    }
    if (++held > kHeldElementsMax) {
      throw make_error(ErrorCode::kInvalidArgument,
                       R"(too many fields; a key is {{"key": "...", "value": "..."}})");
    }
    if (event == Event::key && depth == 1) in_kvs = element == "kvs";
    if (event == Event::array_start && depth == (in_kvs ? 1 : 0)) item_depth = depth + 1;
    if (event == Event::array_end && depth < item_depth) item_depth = -1;
    if (depth != item_depth || event == Event::array_start || event == Event::object_start) {
      return true;
    }
    held = 0;
    ++number;
    const Status visited = visit(element);
    if (visited) return false;
    throw make_error(visited.error().code, "item {}: {}", number, visited.error().message);
  };
  // The parser would take a NUL byte for the end of the text.
  if (const std::size_t nul = text.find('\0'); nul != text.npos) return not_json(text, nul + 1);
  Parsed json;
  try {
    json = Parsed::parse(text, take);
  } catch (const Parsed::parse_error& error) {
    return not_json(text, error.byte);
  } catch (const Parsed::out_of_range&) {
    return make_error(ErrorCode::kInvalidArgument, "a number is out of range");
  } catch (const Error& error) {
    return error;
  }
  if (!json.is_structured()) return not_json(text, 1);
  Parsed& keys = is_response(json) ? json["kvs"] : json;
  if (keys.is_array() || keys.is_null()) return json;
  if (const Status visited = visit(keys); !visited) return visited.error();
  return json;
}

Status check_fields(const Parsed& object) {
  if (!object.is_object()) {
    return make_error(ErrorCode::kInvalidArgument, "a key must be a JSON object, not a JSON {}",
                      object.type_name());
  }
  for (auto field = object.begin(); field != object.end(); ++field) {
    if (std::find(kRecordFields.begin(), kRecordFields.end(), field.key()) == kRecordFields.end()) {
      return make_error(ErrorCode::kInvalidArgument,
                        R"(unknown field {}: the fields are "key" and "value")",
                        brief(field.key()));
    }
  }
  if (object.contains("key")) return {};
  return make_error(ErrorCode::kInvalidArgument, "the field \"key\" is missing");
}

bool is_consuls(const Parsed& object) {
  return object.contains("flags") || object.contains("namespace") || object.contains("partition");
}

std::string consul_namespace_of(Parsed& object) {
  const auto name = [](const Parsed& field) {
    return field.is_string() && field != "" ? field.get<std::string>() : "default";
  };
  return name(object["partition"]) + '/' + name(object["namespace"]);
}

// `known` is the encoding that the user or the format has named.
Result<Record> to_record(Parsed& object, std::optional<Base64> known,
                         const RecordOptions& options) {
  const auto is_set = [](const Parsed& field) {
    return !field.is_null() && field != 0 && field != "0";
  };
  const Base64 base64 = known.value_or(Base64::kNone);
  const bool is_consul = base64 == Base64::kValues || is_consuls(object);
  Record record{
      .consul_namespace = is_consul ? consul_namespace_of(object) : "",
      .leased = is_set(object["lease"]) || is_set(object["remaining_ms"]),
      .has_value = !object["value"].is_null(),
      .has_revisions = object.contains("mod_revision") || object.contains("create_revision"),
      .has_flags = is_set(object["flags"]),
      .assumed_text = !known && object["key"].is_string() && object["value"].is_string() &&
                      object["lease"] != 0};  // etcd omits a lease of zero
  if (!record.has_value && base64 == Base64::kNone && !options.empty_values) {
    return make_error(ErrorCode::kInvalidArgument, "the field \"value\" is missing: {}",
                      kNoValuesRemedy);
  }
  if (!record.has_value) object["value"] = "";
  Result<std::string> key = (base64 == Base64::kAll ? take_base64 : take_bytes)(object, "key");
  if (!key) return key.error();
  Result<std::string> value = (base64 == Base64::kNone ? take_bytes : take_base64)(object, "value");
  if (!value) return value.error();
  record.key = *std::move(key);
  record.value = *std::move(value);
  record.is_folder = is_consul && record.key.ends_with('/') && record.value.empty();
  // Only `export --leased` writes a lease without revisions, so its user has already chosen.
  if (record.leased && !options.leased && (record.has_revisions || base64 != Base64::kNone)) {
    return make_error(ErrorCode::kInvalidArgument,
                      "{} has a lease or TTL, but would never expire here: leave such keys out, or "
                      "pass --leased to make them permanent",
                      brief(record.key));
  }
  return record;
}

}  // namespace

bool looks_like_base64(const std::string& key) {
  const std::optional<std::string> decoded = decode_padded(key);
  return decoded && is_printable(*decoded);
}

Result<std::deque<Record>> parse_records(std::string_view text, const RecordOptions& options) {
  // The first pass finds the format, which any of the keys may show.
  bool has_revision = false;
  bool is_consul = false;
  Result<Parsed> json = for_each_item(text, [&](Parsed& object) {
    // Without a value, the order of the fields shows nothing. But etcd omits a lease of zero.
    const bool is_own =
        !object.contains("value") && object.contains("lease") && object["lease"] == 0;
    has_revision = has_revision || (object.contains("mod_revision") && !is_own);
    is_consul = is_consul || is_consuls(object);
    return check_fields(object);
  });
  if (!json) return json.error();
  // etcd's keys have the fields of `get -o json`, but in base64. Only the order tells them apart.
  const auto place = [text](const std::string& name) { return text.find('"' + name + '"'); };
  const bool is_etcd =
      has_revision && (is_response(*json) || (place("key") < place("create_revision") &&
                                              std::max(place("create_revision"),
                                                       place("mod_revision")) < place("value")));
  std::optional<Base64> base64 = options.base64;
  if (!base64 && (is_etcd || is_consul)) base64 = is_etcd ? Base64::kAll : Base64::kValues;
  const bool is_array = json->is_array() || is_response(*json);
  const bool has_more = is_response(*json) && (*json)["more"] == true;

  std::deque<Record> records;
  json = for_each_item(text, [&](Parsed& object) -> Status {
    Result<Record> record = to_record(object, base64, options);
    if (!record) return record.error();
    record->has_more = has_more;
    records.push_back(*std::move(record));
    return {};
  });
  if (!json) return json.error();
  // Coord writes no arrays, and no revisions without a lease. Other lines may be its own export,
  // and are judged only with the whole file.
  if (!is_array && (!records.front().has_revisions || place("lease") != text.npos)) return records;
  RecordSurvey survey;
  for (const Record& record : records) survey.add(record);
  using Shape = RecordSurvey::Shape;
  Status checked = survey.check_encoding(is_array ? Shape::kArray : Shape::kLines);
  if (checked && is_array) checked = survey.check_values(options);
  if (!checked) return checked.error();
  return records;
}

void RecordSurvey::add(const Record& record) {
  has_consul_ = has_consul_ || !record.consul_namespace.empty();
  if (record.is_folder) return;
  has_keys_ = true;
  has_values_ = has_values_ || record.has_value;
  if (!record.assumed_text || !values_decode_) return;
  ++assumed_;
  values_decode_ = decode_padded(record.value).has_value();
  has_bytes_ = has_bytes_ || !record.value.empty();
  lacks_revisions_ = lacks_revisions_ || !record.has_revisions;
  keys_decode_ = keys_decode_ && decode_padded(record.key).has_value();
  readable_keys_ += looks_like_base64(record.key) ? 1 : 0;
}

Status RecordSurvey::check_encoding(Shape shape) const {
  if (!values_decode_) return {};
  // Text keys such as "mode" decode too, but seldom to text.
  if (keys_decode_ && readable_keys_ > 0 && readable_keys_ * 2 >= assumed_) {
    return make_error(ErrorCode::kInvalidArgument,
                      "these may be etcd's keys, in base64: pass --base64 all to decode the keys "
                      "and values, or --base64 none if they are text");
  }
  if (!has_bytes_ || (shape == Shape::kLines && !(has_consul_ && lacks_revisions_))) return {};
  return make_error(ErrorCode::kInvalidArgument,
                    "the values may be in base64, as Consul's are: pass --base64 values to decode "
                    "them, or --base64 none if they are text");
}

Status RecordSurvey::check_values(const RecordOptions& options) const {
  if (!has_keys_ || has_values_ || options.empty_values) return {};
  return make_error(ErrorCode::kInvalidArgument, "no key has a value: {}", kNoValuesRemedy);
}

}  // namespace coord::ctl
