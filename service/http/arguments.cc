#include "service/http/arguments.h"

#include <fmt/format.h>

#include <algorithm>
#include <nlohmann/json.hpp>
#include <utility>

#include "raft/base/ascii.h"
#include "raft/base/encoding.h"
#include "raft/base/printable.h"
#include "raft/base/text.h"
#include "schema/limits.h"
#include "service/http/wire/syntax.h"

namespace coord::service::http {

namespace {

using Json = nlohmann::json;

constexpr std::size_t kArgumentsMax = 32;  // in a query, or in one object
// A transaction takes an object and an array for each level. One level too many is let through, so
// that validation can name the limit.
constexpr std::size_t kJsonDepthMax = 2 * (limits::kTransactionDepthMax + 2);

// Where a required argument comes from.
std::string_view source_of(std::string_view name) {
  if (name == "session") return ": it is the id that POST /v1/sessions?ttl=10s returns";
  if (name == "token") return ": it is the fencing token that the grant returned";
  if (name == "ttl") return ": a duration such as 10s";
  return "";
}

// Suggests the equivalent of another store's parameter, among the arguments `known`.
std::string_view replacement_of(std::string_view name, const std::vector<std::string_view>& known) {
  const auto takes = [&](std::string_view each) { return std::ranges::contains(known, each); };
  if (lists("ttl,ttl_ms,expire,expires", name) && takes("lease")) {
    if (takes("ttl")) return ": did you mean \"ttl\", with a duration such as 10s?";
    return ": a key expires with its lease, so pass the id from POST /v1/leases?ttl=10s as "
           "\"lease\"";
  }
  if (lists("recurse,recursive", name) && takes("prefix")) return ": did you mean \"prefix\"?";
  return "";
}

// Builds a document, and stops as soon as it is too deep or too large, or repeats a field.
class BoundedParser final : public nlohmann::json_sax<Json> {
 public:
  BoundedParser(std::string_view text, std::size_t values_max, Json& root)
      : text_(text), values_max_(values_max), root_(root) {}

  Status parse() {
    Json::sax_parse(text_, this);
    return status_;
  }

  bool null() override { return add(nullptr); }
  bool boolean(bool value) override { return add(value); }
  bool number_integer(number_integer_t value) override { return add(value); }
  bool number_unsigned(number_unsigned_t value) override { return add(value); }
  bool number_float(number_float_t value, const string_t&) override { return add(value); }
  bool string(string_t& value) override { return add(std::move(value)); }
  bool binary(binary_t&) override { return false; }
  bool start_object(std::size_t) override { return open(Json::object()); }
  bool start_array(std::size_t) override { return open(Json::array()); }
  bool end_object() override { return close(); }
  bool end_array() override { return close(); }

  bool key(string_t& name) override {
    if (open_.back()->contains(name)) return stop("repeats the field " + printable(name));
    name_ = std::move(name);
    return true;
  }

  // The library's message quotes the input, which may be a password.
  bool parse_error(std::size_t position, const std::string&, const Json::exception&) override {
    const std::string_view before = text_.substr(0, position == 0 ? 0 : position - 1);
    return stop(fmt::format("is not valid JSON at line {}, column {}",
                            std::ranges::count(before, '\n') + 1,
                            before.size() - (before.rfind('\n') + 1) + 1));
  }

 private:
  bool add(Json value) {
    if (++values_ > values_max_) return stop(fmt::format("has more than {} values", values_max_));
    last_ = open_.empty()              ? &root_
            : open_.back()->is_array() ? &open_.back()->emplace_back()
                                       : &(*open_.back())[name_];
    *last_ = std::move(value);
    return true;
  }

  bool open(Json container) {
    if (open_.size() == kJsonDepthMax) return stop("is nested too deeply");
    if (!add(std::move(container))) return false;
    open_.push_back(last_);
    return true;
  }

  bool close() {
    open_.pop_back();
    return true;
  }

  bool stop(const std::string& complaint) {
    status_ = make_error(ErrorCode::kInvalidArgument, "the body {}", complaint);
    return false;
  }

  const std::string_view text_;
  const std::size_t values_max_;
  Json& root_;
  std::vector<Json*> open_;  // the unfinished objects and arrays, outermost first
  Json* last_ = nullptr;
  std::string name_;  // of the next field
  std::size_t values_ = 0;
  Status status_;
};

}  // namespace

Arguments::Arguments(std::string_view query, std::string_view repeatable) {
  while (!query.empty() && status_.ok()) {
    std::string_view pair = take_until(query, '&');
    if (pair.empty()) continue;
    const std::string_view spelled = take_until(pair, '=');
    auto name = percent_decode(spelled, Plus::kSpace);
    auto value = percent_decode(pair, Plus::kSpace);
    if (!name || !value) {
      reject(spelled, "has a % without two hexadecimal digits: write % as %25");
    } else if (!repeatable.empty() && *name == repeatable && has(repeatable)) {
      std::ranges::find(arguments_, repeatable, &Argument::name)->text += ',' + *value;
    } else {
      add({.name = *std::move(name), .text = *std::move(value)});
    }
  }
}

Arguments::~Arguments() = default;

void Arguments::add_body(std::string_view body, std::size_t values_max) {
  if (body.find_first_not_of(" \t\r\n") == std::string_view::npos) return;
  // The library would take a NUL for the end of the input, and ignore the rest.
  if (body.contains('\0')) {
    return fail(make_error(ErrorCode::kInvalidArgument,
                           "the body contains a NUL byte: it must be JSON in UTF-8"));
  }
  body_ = std::make_unique<Json>();
  if (Status status = BoundedParser(body, values_max, *body_).parse(); !status.ok()) {
    return fail(status.error());
  }
  if (body_->is_object()) return add_fields(*body_);
  fail(make_error(ErrorCode::kInvalidArgument, "the body must be a JSON object"));
}

bool Arguments::has(std::string_view name) const {
  const auto found = std::ranges::find(arguments_, name, &Argument::name);
  return found != arguments_.end() && (found->field == nullptr || !found->field->is_null());
}

std::optional<std::string> Arguments::bytes(std::string_view name) {
  const Argument* argument = take(name);
  if (argument == nullptr) return std::nullopt;
  if (argument->field == nullptr) return argument->text;
  return bytes_of(name, *argument->field);
}

std::vector<std::string> Arguments::bytes_array(std::string_view name) {
  const Argument* argument = take(name);
  if (argument == nullptr) return {};
  if (argument->field == nullptr || !argument->field->is_array() || argument->field->empty()) {
    reject(name, R"(must be an array in the JSON body, such as ["a", "b"])");
    return {};
  }
  std::vector<std::string> items;
  for (const Json& field : *argument->field) {
    auto item = bytes_of(fmt::format("{}[{}]", name, items.size()), field);
    if (!item) return {};
    items.push_back(*std::move(item));
  }
  return items;
}

std::optional<std::string> Arguments::bytes_of(std::string_view name, const Json& field) {
  if (field.is_string()) return field.get<std::string>();
  if (field.size() != 1 || !field.contains("base64") || !field.front().is_string()) {
    reject(name, R"(must be a string or {"base64": "..."})");
    return std::nullopt;
  }
  auto bytes = from_base64(field.front().get_ref<const std::string&>());
  if (!bytes) reject(name, "is not valid base64");
  return bytes;
}

std::optional<std::string> Arguments::secret(std::string_view name) {
  const Argument* argument = take(name);
  if (argument == nullptr || argument->field != nullptr) return bytes(name);
  reject(name, "must be in the JSON body, not in the URL");
  return std::nullopt;
}

std::optional<std::string> Arguments::text(std::string_view name) {
  constexpr std::string_view kComplaint = "must be UTF-8 text without NUL";
  auto text = scalar(name, kComplaint);
  if (!text || (is_utf8(*text) && !text->contains('\0'))) return text;
  reject(name, kComplaint);
  return std::nullopt;
}

std::optional<std::uint64_t> Arguments::number(std::string_view name, std::uint64_t max) {
  constexpr std::string_view kComplaint = "must be a whole number that is not negative";
  const auto text = scalar(name, kComplaint);
  if (!text) return std::nullopt;
  const auto number = parse_number(*text);
  if (number && *number <= max) return number;
  reject(name, number ? fmt::format("must be at most {}", max) : std::string(kComplaint));
  return std::nullopt;
}

std::optional<std::uint64_t> Arguments::positive(std::string_view name) {
  const auto value = number(name);
  if (value != 0u) return value;
  reject(name, "must not be 0");
  return std::nullopt;
}

std::optional<std::int64_t> Arguments::integer(std::string_view name) {
  constexpr std::string_view kComplaint = "must be a signed 64-bit integer";
  const auto text = scalar(name, kComplaint);
  if (!text) return std::nullopt;
  if (const auto number = parse_number<std::int64_t>(*text)) return number;
  reject(name, kComplaint);
  return std::nullopt;
}

std::optional<bool> Arguments::boolean(std::string_view name) {
  constexpr std::string_view kComplaint = "must be true or false";
  const auto text = scalar(name, kComplaint);
  if (!text) return std::nullopt;
  // A bare name sets a flag in the query. In JSON, an empty string is a mistake.
  const bool bare = text->empty() && take(name)->field == nullptr;
  if (bare || *text == "1" || equals_ignoring_case(*text, "true")) return true;
  if (*text == "0" || equals_ignoring_case(*text, "false")) return false;
  reject(name, kComplaint);
  return std::nullopt;
}

std::optional<milliseconds> Arguments::duration(std::string_view name, milliseconds max) {
  constexpr std::string_view kComplaint = "must be a duration with a unit, such as 500ms or 30s";
  const auto text = scalar(name, kComplaint);
  if (!text) return std::nullopt;
  const auto duration = parse_duration(*text);
  if (duration && *duration <= max) return *duration;
  reject(name, duration ? "must be at most " + format_duration(max) : std::string(kComplaint));
  return std::nullopt;
}

std::optional<std::size_t> Arguments::choice(std::string_view name,
                                             const std::vector<std::string_view>& choices) {
  const auto chosen = text(name);
  if (!chosen) return std::nullopt;
  const auto found = std::ranges::find(choices, *chosen);
  if (found != choices.end()) return static_cast<std::size_t>(found - choices.begin());
  reject(name, fmt::format("must be one of {}", fmt::join(choices, ", ")));
  return std::nullopt;
}

unsigned Arguments::array_size(std::string_view name) {
  const Argument* argument = take(name);
  if (argument == nullptr) return 0;
  const Json* field = argument->field;
  if (field != nullptr && field->is_array() &&
      std::all_of(field->begin(), field->end(), std::mem_fn(&Json::is_object))) {
    return static_cast<unsigned>(field->size());
  }
  reject(name, "must be an array of objects");
  return 0;
}

void Arguments::for_each(std::string_view name,
                         const std::function<void(Arguments&, unsigned)>& visit) {
  const unsigned size = array_size(name);
  const Argument* array = take(name);
  for (unsigned i = 0; i < size && status_.ok(); ++i) {
    Arguments item;
    item.path_ = fmt::format("{}{}[{}].", path_, name, i);
    item.add_fields((*array->field)[i]);
    visit(item, i);
    if (Status status = item.finish(); !status.ok()) fail(status.error());
  }
}

void Arguments::require(std::string_view name) {
  if (has(name) || !missing_.ok()) return;
  missing_ = make_error(ErrorCode::kInvalidArgument, "\"{}{}\" is required{}", path_, name,
                        source_of(name));
}

void Arguments::reject(std::string_view name, std::string_view complaint) {
  fail(make_error(ErrorCode::kInvalidArgument, "{} {}", printable(path_ + std::string(name)),
                  complaint));
}

Status Arguments::finish() {
  for (const Argument& argument : arguments_) {
    if (argument.used) continue;
    std::string hint(replacement_of(argument.name, asked_));
    const std::string similar = nearest(argument.name, {asked_.begin(), asked_.end()});
    if (hint.empty() && !similar.empty()) hint = fmt::format(": did you mean \"{}\"?", similar);
    reject(argument.name, fmt::format("is not a {} of this request{}",
                                      argument.field == nullptr ? "parameter" : "field", hint));
    break;
  }
  return status_.ok() ? missing_ : status_;
}

void Arguments::add(Argument argument) {
  if (std::ranges::contains(arguments_, argument.name, &Argument::name)) {
    return reject(argument.name, "is given more than once");
  }
  if (arguments_.size() == kArgumentsMax) return reject(argument.name, "is one argument too many");
  arguments_.push_back(std::move(argument));
}

void Arguments::add_fields(const Json& object) {
  for (auto field = object.begin(); field != object.end() && status_.ok(); ++field) {
    add({.name = field.key(), .field = &*field});
  }
}

const Arguments::Argument* Arguments::take(std::string_view name) {
  if (arguments_.empty()) return nullptr;
  const auto found = std::ranges::find(arguments_, name, &Argument::name);
  if (found == arguments_.end()) {
    constexpr std::size_t kUsualNames = 16;
    asked_.reserve(kUsualNames);
    asked_.push_back(name);
    return nullptr;
  }
  found->used = true;
  return found->field != nullptr && found->field->is_null() ? nullptr : &*found;
}

std::optional<std::string> Arguments::scalar(std::string_view name, std::string_view complaint) {
  const Argument* argument = take(name);
  if (argument == nullptr) return std::nullopt;
  const Json* field = argument->field;
  if (field == nullptr) return argument->text;
  if (field->is_string()) return field->get<std::string>();
  if (field->is_primitive()) return field->dump();
  reject(name, complaint);
  return std::nullopt;
}

void Arguments::fail(Error error) {
  if (status_.ok()) status_ = std::move(error);
}

}  // namespace coord::service::http
