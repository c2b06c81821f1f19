#include "service/etcd/gateway/gateway_reader.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <utility>

#include "raft/base/ascii.h"
#include "raft/base/encoding.h"
#include "raft/base/limits.h"
#include "raft/base/printable.h"

namespace coord::service::etcd {

namespace {

// For names, numbers and text fields, which are checked in one step.
constexpr std::size_t kJsonTextBytesMax = 64 * limits::kKiB;

constexpr std::uint8_t kNoBase64Digit = 0xff;
constexpr auto kBase64Digits = [] {
  std::array<std::uint8_t, 256> values{};
  values.fill(kNoBase64Digit);
  for (std::uint8_t i = 0; i < 26; ++i) {
    values['A' + i] = i;
    values['a' + i] = static_cast<std::uint8_t>(26 + i);
  }
  for (std::uint8_t i = 0; i < 10; ++i) values['0' + i] = static_cast<std::uint8_t>(52 + i);
  values['+'] = values['-'] = 62;
  values['/'] = values['_'] = 63;
  return values;
}();

bool is_decimal_digit(char c) {
  return c >= '0' && c <= '9';
}

// A word is a number, true, false or null.
bool is_word_character(char c) {
  return is_decimal_digit(c) || (c >= 'a' && c <= 'z') || c == '-' || c == '+' || c == '.' ||
         c == 'E';
}

// Removes the characters at the start of `text` that satisfy `wanted`, and returns them.
template <class Predicate>
std::string_view take_while(std::string_view& text, Predicate wanted) {
  const std::string_view taken(text.begin(), std::find_if_not(text.begin(), text.end(), wanted));
  text.remove_prefix(taken.size());
  return taken;
}

bool is_json_number(std::string_view word) {
  const auto skip = [&word](std::string_view one_of) {
    const bool found = !word.empty() && one_of.contains(word.front());
    if (found) word.remove_prefix(1);
    return found;
  };
  const auto skip_digits = [&word] { return !take_while(word, is_decimal_digit).empty(); };
  skip("-");
  if (!skip("0") && !skip_digits()) return false;
  if (skip(".") && !skip_digits()) return false;
  if (!skip("eE")) return word.empty();
  skip("+-");
  return skip_digits() && word.empty();
}

}  // namespace

JsonReader::JsonReader(google::protobuf::Message& message) : root_(message) {
  root_.Clear();
}

std::size_t JsonReader::feed(std::string_view text) {
  const std::size_t size = text.size();
  while (!text.empty() && !done() && !failed()) {
    switch (token_) {
      case Token::kNone:
        read_punctuation(text);
        break;
      case Token::kWord:
        read_word(text);
        break;
      case Token::kString:
        read_string(text);
        break;
      case Token::kEscape:
        read_escape(text);
        break;
    }
  }
  return size - text.size();
}

void JsonReader::finish() {
  if (open_.empty() && token_ == Token::kWord) end_word();
  if (begun()) fail("the JSON is incomplete");
}

void JsonReader::read_punctuation(std::string_view& text) {
  const char c = text.front();
  const bool wants_value = next_ == Next::kValue || next_ == Next::kValueOrEnd;
  if (wants_value && is_word_character(c)) return begin_value(c);
  text.remove_prefix(1);
  if (c == '\n') ++line_;
  if (c == ' ' || c == '\n' || c == '\r' || c == '\t') return;
  if (!begun() && (c == '\xef' || c == '\xbb' || c == '\xbf')) return;  // a byte order mark

  const bool may_end =
      next_ == Next::kValueOrEnd || next_ == Next::kNameOrEnd || next_ == Next::kCommaOrEnd;
  if (may_end && c == (open_.back().is_array ? ']' : '}')) {
    close();
  } else if (wants_value && (c == '{' || c == '[' || c == '"')) {
    begin_value(c);
  } else if (c == '"' && (next_ == Next::kName || next_ == Next::kNameOrEnd)) {
    begin_string(Content::kText);
  } else if (c == ':' && next_ == Next::kColon) {
    next_ = Next::kValue;
  } else if (c == ',' && next_ == Next::kCommaOrEnd) {
    next_ = open_.back().is_array ? Next::kValue : Next::kName;
  } else {
    fail("the JSON has an unexpected character");
  }
}

void JsonReader::read_word(std::string_view& text) {
  append(take_while(text, is_word_character));
  if (!text.empty()) end_word();
}

void JsonReader::read_string(std::string_view& text) {
  const std::string_view plain = take_while(
      text, [](char c) { return c != '"' && c != '\\' && static_cast<unsigned char>(c) >= ' '; });
  if (!plain.empty()) append(plain);
  if (text.empty()) return;
  const char c = text.front();
  text.remove_prefix(1);
  if (c == '"') return end_string();
  if (c != '\\') return fail("a string has a control character");
  token_ = Token::kEscape;
  escape_.clear();
}

void JsonReader::read_escape(std::string_view& text) {
  escape_ += text.front();
  text.remove_prefix(1);
  if (escape_.front() == 'u' && escape_.size() < std::string_view("u0000").size()) return;
  token_ = Token::kString;
  if (escape_.front() == 'u') {
    const auto unit = parse_number(std::string_view(escape_).substr(1), 16);
    if (unit) return append_utf16(static_cast<std::uint32_t>(*unit));
  }
  const std::size_t index = std::string_view("\"\\/bfnrt").find(escape_.front());
  if (index == std::string_view::npos) return fail("a string has an invalid escape");
  append(std::string_view("\"\\/\b\f\n\r\t").substr(index, 1));
}

void JsonReader::begin_value(char first) {
  if (first == '{' || first == '[') {
    if (open_.size() == kDepthMax) return fail("the JSON is nested too deeply");
    return first == '{' ? open_object() : open_array();
  }
  const bool quoted = first == '"';
  if (quoted && field() == nullptr) return begin_string(Content::kIgnored);
  begin_string(quoted && field()->type() == Field::TYPE_BYTES ? Content::kBase64 : Content::kText);
  if (!quoted) token_ = Token::kWord;
}

void JsonReader::begin_string(Content content) {
  token_ = Token::kString;
  content_ = content;
  value_.clear();
  bit_count_ = 0;
  padded_ = false;
}

void JsonReader::append(std::string_view content) {
  if (content_ == Content::kIgnored) return;
  if (high_surrogate_ != 0) return fail("a string has half a surrogate pair");
  if (content_ == Content::kBase64) return append_base64(content);
  value_ += content;
  if (value_.size() > kJsonTextBytesMax) fail("a name, a number or a text is too long");
}

void JsonReader::append_base64(std::string_view digits) {
  for (const char c : digits) {
    const std::uint8_t digit = kBase64Digits[static_cast<unsigned char>(c)];
    if (digit == kNoBase64Digit || padded_) {
      if (c == '\n' || c == '\r') continue;
      // Padding follows the second or third digit of a group.
      if (c != '=' || bit_count_ == 0) return fail_type();
      padded_ = true;
      continue;
    }
    bits_ = bits_ << 6 | digit;
    bit_count_ += 6;
    if (bit_count_ < 8) continue;
    bit_count_ -= 8;
    value_ += static_cast<char>(bits_ >> bit_count_);
  }
}

void JsonReader::append_utf16(std::uint32_t unit) {
  if (content_ == Content::kIgnored) return;
  if (unit >> 10 == 0xd800 >> 10 && high_surrogate_ == 0) {
    high_surrogate_ = unit;
    return;
  }
  std::uint32_t point = unit;
  if (unit >> 10 == 0xdc00 >> 10 && high_surrogate_ != 0) {
    point = 0x10000 + ((std::exchange(high_surrogate_, 0) & 0x3ff) << 10 | (unit & 0x3ff));
  }
  append(encode_utf8(point));
}

void JsonReader::end_string() {
  append("");  // fails after half a surrogate pair
  if (next_ == Next::kName || next_ == Next::kNameOrEnd) {
    select_field();
    token_ = Token::kNone;
    next_ = Next::kColon;
    return;
  }
  if (admit_value()) store_string();
  end_value();
}

void JsonReader::end_word() {
  if (value_ != "null" && value_ != "true" && value_ != "false" && !is_json_number(value_)) {
    return fail("the JSON has an invalid word or number");
  }
  const bool absent = value_ == "null" && (open_.empty() || !open_.back().is_array);
  if (!absent) store_word();
  end_value();
}

void JsonReader::end_value() {
  token_ = Token::kNone;
  next_ = open_.empty() ? Next::kNothing : Next::kCommaOrEnd;
}

void JsonReader::open_object() {
  google::protobuf::Message* message = open_.empty() ? &root_ : nullptr;
  if (message == nullptr && admit_value()) {
    if (field()->type() != Field::TYPE_MESSAGE) return fail_type();
    google::protobuf::Message* parent = open_.back().message;
    const auto& fields = *parent->GetReflection();
    message = field()->is_repeated() ? fields.AddMessage(parent, field())
                                     : fields.MutableMessage(parent, field());
  }
  open_.push_back({.message = message});
  next_ = Next::kNameOrEnd;
}

void JsonReader::open_array() {
  if (open_.empty()) return fail_type();
  Level level = open_.back();
  if (level.field != nullptr) {
    const bool is_list = level.field->is_repeated() || level.field->type() == Field::TYPE_BYTES;
    if (!is_list || level.is_array) return fail_type();
  }
  level.is_array = true;
  open_.push_back(level);
  next_ = Next::kValueOrEnd;
}

void JsonReader::close() {
  const Level level = open_.back();
  if (level.is_array && level.field != nullptr && !level.field->is_repeated()) {
    level.message->GetReflection()->SetString(level.message, level.field,
                                              std::exchange(octets_, {}));
  }
  open_.pop_back();
  end_value();
}

void JsonReader::select_field() {
  Level& level = open_.back();
  level.field = nullptr;
  if (level.message == nullptr) return;
  const google::protobuf::Descriptor& type = *level.message->GetDescriptor();
  for (int i = 0; i < type.field_count() && level.field == nullptr; ++i) {
    const Field* each = type.field(i);
    if (each->name() == value_ || each->json_name() == value_) level.field = each;
  }
  // If a name is repeated, the last value counts.
  if (level.field != nullptr)
    level.message->GetReflection()->ClearField(level.message, level.field);
}

void JsonReader::store_string() {
  google::protobuf::Message* message = open_.back().message;
  const auto& fields = *message->GetReflection();
  if (field()->type() == Field::TYPE_ENUM) {
    const auto* named = field()->enum_type()->FindValueByName(value_);
    if (named == nullptr) {
      return fail(fmt::format("{} cannot be {}", field()->name(), printable(value_)));
    }
    value_ = std::to_string(named->number());
  }
  if (field()->cpp_type() != Field::CPPTYPE_STRING) return store_integer();
  // A last group of one digit has no byte.
  if (content_ == Content::kBase64 ? bit_count_ == 6 : !is_utf8(value_)) return fail_type();
  if (field()->is_repeated()) return fields.AddString(message, field(), std::move(value_));
  fields.SetString(message, field(), std::move(value_));
}

void JsonReader::store_word() {
  if (field() != nullptr && field()->type() == Field::TYPE_BYTES && !field()->is_repeated() &&
      open_.back().is_array) {
    const auto octet = parse_number<std::uint8_t>(value_);
    if (!octet) return fail_type();
    octets_ += static_cast<char>(*octet);
    return;
  }
  if (!admit_value()) return;
  if (field()->type() != Field::TYPE_BOOL) return store_integer();
  if (value_ != "true" && value_ != "false") return fail_type();
  google::protobuf::Message* message = open_.back().message;
  message->GetReflection()->SetBool(message, field(), value_ == "true");
}

// Of these types, only enums are repeated in etcd's messages.
void JsonReader::store_integer() {
  google::protobuf::Message* message = open_.back().message;
  const auto& fields = *message->GetReflection();
  const std::string_view digits = trim(value_);
  const Field::Type type = field()->type();
  if (const auto number = parse_number<std::int64_t>(digits); number && type == Field::TYPE_INT64) {
    return fields.SetInt64(message, field(), *number);
  }
  if (const auto number = parse_number<std::uint64_t>(digits);
      number && type == Field::TYPE_UINT64) {
    return fields.SetUInt64(message, field(), *number);
  }
  const auto number = parse_number<int>(digits);
  if (!number || type != Field::TYPE_ENUM) return fail_type();
  if (field()->is_repeated()) return fields.AddEnumValue(message, field(), *number);
  fields.SetEnumValue(message, field(), *number);
}

bool JsonReader::admit_value() {
  if (open_.empty() || (field() != nullptr && field()->is_repeated() != open_.back().is_array)) {
    fail_type();
  } else if (field() != nullptr && field()->is_repeated() && ++items_ > kItemsMax) {
    fail(fmt::format("the request's lists have more than {} items", kItemsMax));
  }
  return field() != nullptr && !failed();
}

void JsonReader::fail(std::string_view complaint) {
  if (!failed()) error_ = fmt::format("{} (line {} of the message)", complaint, line_);
}

void JsonReader::fail_type() {
  if (field() == nullptr) return fail("a request must be a JSON object");
  const Field::Type type = field()->type();
  const std::string_view wanted = type == Field::TYPE_MESSAGE  ? "an object"
                                  : type == Field::TYPE_BYTES  ? "a string in base64"
                                  : type == Field::TYPE_STRING ? "a string in UTF-8"
                                  : type == Field::TYPE_BOOL   ? "true or false"
                                  : type == Field::TYPE_ENUM   ? "a name or a number"
                                                               : "a 64-bit integer";
  fail(fmt::format("{} must be {}{}", field()->name(),
                   field()->is_repeated() ? "an array, and each item " : "", wanted));
}

}  // namespace coord::service::etcd
