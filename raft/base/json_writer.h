// Writes JSON straight into a string. A page has tens of thousands of keys, and a tree of values
// for it would block the loop several times as long.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

#include "raft/base/strong.h"

namespace coord {

// The choices that JSON leaves. Each output keeps its own, because scripts
// search it as text.
struct JsonStyle {
  std::string_view letters = "n";  // of "btnfr": written as \n instead of \u000a, and so on
  bool ascii_only = false;         // DEL and everything above it as \uXXXX
  bool numeric_ids = false;        // id() and number() both write as integer() does
  bool exact_labels = false;       // label() writes as bytes() does, not as text()
};

// Each function writes a field of an object or, with kItem as its name, an item of an array or the
// outermost value. Names must not need escaping.
class JsonWriter final {
 public:
  static constexpr std::string_view kItem = "";

  JsonWriter() = default;
  explicit JsonWriter(JsonStyle style) : style_(style) {}

  JsonWriter& object(std::string_view name = kItem);
  JsonWriter& end_object();
  JsonWriter& array(std::string_view name);
  JsonWriter& end_array();

  JsonWriter& null(std::string_view name);
  JsonWriter& boolean(std::string_view name, bool value);
  JsonWriter& number(std::string_view name, std::uint64_t value);
  template <class Tag>
  JsonWriter& number(std::string_view name, Strong<Tag> value) {
    return number(name, value.value());
  }
  // A string if a double cannot represent the value, because most parsers would round it.
  JsonWriter& integer(std::string_view name, std::int64_t value);
  // A decimal string.
  JsonWriter& id(std::string_view name, std::uint64_t value);
  // Invalid UTF-8 becomes \ufffd.
  JsonWriter& text(std::string_view name, std::string_view value);
  // A string, or {"base64": ...} if the bytes are not UTF-8.
  JsonWriter& bytes(std::string_view name, std::string_view value);
  // A name or a message, which is UTF-8 as a rule.
  JsonWriter& label(std::string_view name, std::string_view value);
  // `value` is JSON already.
  JsonWriter& literal(std::string_view name, std::string_view value);

  // These write null for a value that is zero or empty.
  JsonWriter& optional_number(std::string_view name, std::uint64_t value);
  JsonWriter& optional_id(std::string_view name, std::uint64_t value);
  JsonWriter& optional_text(std::string_view name, std::string_view value);
  JsonWriter& optional_bytes(std::string_view name, std::string_view value) {
    return value.empty() ? null(name) : bytes(name, value);
  }
  JsonWriter& optional_label(std::string_view name, std::string_view value);
  JsonWriter& optional_time(std::string_view name, std::uint64_t since_1970_ms);

  JsonWriter& texts(std::string_view name, const auto& values) {
    array(name);
    for (const auto& value : values) text(kItem, value);
    return end_array();
  }
  // An array with an object for each item, whose fields `write(*this, item)` writes.
  JsonWriter& objects(std::string_view name, const auto& items, auto write) {
    array(name);
    for (const auto& item : items) {
      write(object(), item);
      end_object();
    }
    return end_array();
  }

  std::size_t size() const { return out_.size(); }
  // Returns what was written since the last call. An unfinished value can be continued.
  std::string take() { return std::exchange(out_, {}); }

 private:
  enum class Utf8 : bool { kUnknown, kValid };

  JsonWriter& quote(std::string_view name, std::string_view value, Utf8 utf8);
  JsonWriter& open(std::string_view name, char bracket);
  JsonWriter& close(char bracket);
  void begin_value(std::string_view name);
  void escape(std::uint32_t point);

  JsonStyle style_;
  std::string out_;
  std::size_t depth_ = 0;
  bool first_ = true;  // the innermost object or array is still empty
};

}  // namespace coord
