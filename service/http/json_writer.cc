#include "service/http/json_writer.h"

#include <fmt/format.h>

#include "service/http/wire/syntax.h"

namespace coord::service::http {

namespace {

// `c` is a control character, a quote, a backslash, or a byte that is not part of valid UTF-8.
void append_escaped(std::string& out, unsigned char c) {
  constexpr std::string_view kDigits = "0123456789abcdef";
  if (c >= 0x80) {
    out += "\\ufffd";
  } else if (c >= 0x20 || c == '\n') {
    out += '\\';
    out += c == '\n' ? 'n' : static_cast<char>(c);
  } else {
    out += "\\u00";
    out += kDigits[c >> 4];
    out += kDigits[c & 0xf];
  }
}

}  // namespace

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
  return literal(name, {digits.data(), digits.size()});
}

JsonWriter& JsonWriter::integer(std::string_view name, std::int64_t value) {
  constexpr std::int64_t kExactMax = std::int64_t{1} << 53;
  const std::string digits = fmt::to_string(value);
  return value >= -kExactMax && value <= kExactMax ? literal(name, digits) : text(name, digits);
}

JsonWriter& JsonWriter::id(std::string_view name, std::uint64_t value) {
  const fmt::format_int digits(value);
  return text(name, {digits.data(), digits.size()});
}

JsonWriter& JsonWriter::text(std::string_view name, std::string_view value) {
  begin_value(name);
  out_ += '"';
  std::size_t copied = 0;
  for (std::size_t i = 0; i < value.size();) {
    const auto c = static_cast<unsigned char>(value[i]);
    const std::size_t verbatim = c >= 0x80                           ? utf8_length(value.substr(i))
                                 : c < 0x20 || c == '"' || c == '\\' ? 0
                                                                     : 1;
    i += verbatim;
    if (verbatim != 0) continue;
    out_ += value.substr(copied, i - copied);
    append_escaped(out_, c);
    copied = ++i;
  }
  out_ += value.substr(copied);
  out_ += '"';
  return *this;
}

JsonWriter& JsonWriter::bytes(std::string_view name, std::string_view value) {
  if (is_utf8(value)) return text(name, value);
  return object(name).text("base64", to_base64(value)).end_object();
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

}  // namespace coord::service::http
