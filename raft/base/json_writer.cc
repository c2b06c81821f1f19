#include "raft/base/json_writer.h"

#include <fmt/format.h>

#include "raft/base/date_time.h"
#include "raft/base/encoding.h"

namespace coord {

constexpr std::int64_t kExactMax = std::int64_t{1} << 53;

JsonWriter& JsonWriter::object(std::string_view name) {
  return open(name, '{');
}

JsonWriter& JsonWriter::end_object() {
  return close('}');
}

JsonWriter& JsonWriter::array(std::string_view name) {
  return open(name, '[');
}

JsonWriter& JsonWriter::end_array() {
  return close(']');
}

JsonWriter& JsonWriter::null(std::string_view name) {
  return literal(name, "null");
}

JsonWriter& JsonWriter::boolean(std::string_view name, bool value) {
  return literal(name, value ? "true" : "false");
}

JsonWriter& JsonWriter::number(std::string_view name, std::uint64_t value) {
  const fmt::format_int digits(value);
  if (style_.numeric_ids && value > std::uint64_t{kExactMax}) return text(name, digits.c_str());
  return literal(name, {digits.data(), digits.size()});
}

JsonWriter& JsonWriter::integer(std::string_view name, std::int64_t value) {
  const std::string digits = fmt::to_string(value);
  return value >= -kExactMax && value <= kExactMax ? literal(name, digits) : text(name, digits);
}

JsonWriter& JsonWriter::id(std::string_view name, std::uint64_t value) {
  if (style_.numeric_ids) return number(name, value);
  const fmt::format_int digits(value);
  return text(name, {digits.data(), digits.size()});
}

JsonWriter& JsonWriter::text(std::string_view name, std::string_view value) {
  return quote(name, value, Utf8::kUnknown);
}

JsonWriter& JsonWriter::quote(std::string_view name, std::string_view value, Utf8 utf8) {
  begin_value(name);
  out_ += '"';
  const bool only_ascii_is_plain = utf8 == Utf8::kUnknown || style_.ascii_only;
  // Marks the bytes that fail the test below. No sum carries into the next byte.
  const auto mark_special = [only_ascii_is_plain](std::uint64_t word) {
    const std::uint64_t low = word & each_byte(0x7f);
    const auto is_not = [low](std::uint8_t c) { return (low ^ each_byte(c)) + each_byte(0x7f); };
    const std::uint64_t is_not_control = low + each_byte(0x80 - 0x20);
    const std::uint64_t plain = is_not_control & is_not(0x7f) & is_not('"') & is_not('\\');
    return only_ascii_is_plain ? word | ~plain : ~(word | plain);
  };
  std::size_t copied = 0;
  for (std::size_t i = 0; i < value.size();) {
    const auto c = static_cast<unsigned char>(value[i]);
    if (c >= 0x80 ? !only_ascii_is_plain : c >= 0x20 && c != 0x7f && c != '"' && c != '\\') {
      i = skip_words(value, i + 1, mark_special);
      continue;
    }
    const Utf8Character next = decode_utf8(value.substr(i));
    if (c >= 0x7f && next.valid && !style_.ascii_only) {
      i += next.size;
      continue;
    }
    out_ += value.substr(copied, i - copied);
    escape(next.point);
    i += style_.ascii_only ? next.size : 1;
    copied = i;
  }
  out_ += value.substr(copied);
  out_ += '"';
  return *this;
}

JsonWriter& JsonWriter::bytes(std::string_view name, std::string_view value) {
  if (is_utf8(value)) return quote(name, value, Utf8::kValid);
  return object(name).text("base64", to_base64(value)).end_object();
}

JsonWriter& JsonWriter::label(std::string_view name, std::string_view value) {
  return style_.exact_labels ? bytes(name, value) : text(name, value);
}

JsonWriter& JsonWriter::optional_number(std::string_view name, std::uint64_t value) {
  return value == 0 ? null(name) : number(name, value);
}

JsonWriter& JsonWriter::optional_id(std::string_view name, std::uint64_t value) {
  return value == 0 ? null(name) : id(name, value);
}

JsonWriter& JsonWriter::optional_text(std::string_view name, std::string_view value) {
  return value.empty() ? null(name) : text(name, value);
}

JsonWriter& JsonWriter::optional_label(std::string_view name, std::string_view value) {
  return value.empty() ? null(name) : label(name, value);
}

JsonWriter& JsonWriter::optional_time(std::string_view name, std::uint64_t since_1970_ms) {
  return since_1970_ms == 0 ? null(name) : text(name, format_time(since_1970_ms));
}

JsonWriter& JsonWriter::open(std::string_view name, char bracket) {
  begin_value(name);
  out_ += bracket;
  ++depth_;
  first_ = true;
  return *this;
}

JsonWriter& JsonWriter::close(char bracket) {
  out_ += bracket;
  first_ = --depth_ == 0;
  return *this;
}

JsonWriter& JsonWriter::literal(std::string_view name, std::string_view value) {
  begin_value(name);
  out_ += value;
  return *this;
}

void JsonWriter::begin_value(std::string_view name) {
  if (!std::exchange(first_, false)) out_ += ',';
  if (name.empty()) return;
  out_ += '"';
  out_ += name;
  out_ += "\":";
}

void JsonWriter::escape(std::uint32_t point) {
  constexpr std::string_view kLetters = "btn-fr";  // of the characters from \b on
  if (point > 0xffff) {
    escape(0xd800 | (point - 0x10000) >> 10);
    return escape(0xdc00 | (point & 0x3ff));
  }
  out_ += '\\';
  if (point == '"' || point == '\\') {
    out_ += static_cast<char>(point);
  } else if (point >= '\b' && point <= '\r' && style_.letters.contains(kLetters[point - '\b'])) {
    out_ += kLetters[point - '\b'];
  } else {
    out_ += 'u';
    for (const int shift : {12, 8, 4, 0}) out_ += "0123456789abcdef"[point >> shift & 0xf];
  }
}

}  // namespace coord
