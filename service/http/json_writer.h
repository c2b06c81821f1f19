// Writes JSON straight into a string. A page has tens of thousands of keys, and a tree of values
// for it would block the loop several times as long.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

namespace coord::service::http {

// Each function writes a field of an object or, with kItem as its name, an item of an array or the
// outermost value. Names must not need escaping.
class JsonWriter final {
 public:
  static constexpr std::string_view kItem = "";

  JsonWriter& object(std::string_view name = kItem);
  JsonWriter& end_object();
  JsonWriter& array(std::string_view name);
  JsonWriter& end_array();

  JsonWriter& null(std::string_view name);
  JsonWriter& boolean(std::string_view name, bool value);
  JsonWriter& number(std::string_view name, std::uint64_t value);
  // A string if a double cannot represent the value, as in coordctl.
  JsonWriter& integer(std::string_view name, std::int64_t value);
  // A decimal string.
  JsonWriter& id(std::string_view name, std::uint64_t value);
  // Invalid UTF-8 is replaced by U+FFFD.
  JsonWriter& text(std::string_view name, std::string_view value);
  // A string, or {"base64": ...} if the bytes are not UTF-8.
  JsonWriter& bytes(std::string_view name, std::string_view value);

  // These write null for a value that is zero or empty.
  JsonWriter& optional_number(std::string_view name, std::uint64_t value);
  JsonWriter& optional_id(std::string_view name, std::uint64_t value);
  JsonWriter& optional_text(std::string_view name, std::string_view value);
  JsonWriter& optional_time(std::string_view name, std::uint64_t since_1970_ms);

  std::size_t size() const { return out_.size(); }
  // Returns what was written since the last call. An unfinished value can be continued.
  std::string take() { return std::exchange(out_, {}); }

 private:
  JsonWriter& open(std::string_view name, char bracket);
  JsonWriter& close(char bracket);
  JsonWriter& literal(std::string_view name, std::string_view value);
  void begin_value(std::string_view name);

  std::string out_;
  std::size_t depth_ = 0;
  bool first_ = true;  // the innermost object or array is still empty
};

}  // namespace coord::service::http
