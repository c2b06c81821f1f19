// Json: a value in coordctl's machine-readable output.
//
// A tree of plain values, serialized by Cap'n Proto's JSON codec. Stored keys and values are
// arbitrary bytes: valid UTF-8 becomes a string, anything else {"base64": "..."}.
#pragma once

#include <cstdint>
#include <initializer_list>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/strong.h"

namespace coord::ctl {

class Json {
 public:
  using Array = std::vector<Json>;
  using Member = std::pair<std::string, Json>;
  using Object = std::vector<Member>;  // in output order

  Json() = default;  // null
  Json(bool value) : value_(value) {}
  Json(const char* text) : value_(std::string(text)) {}
  Json(std::string text) : value_(std::move(text)) {}
  Json(std::string_view text) : value_(std::string(text)) {}
  Json(Array items) : value_(std::move(items)) {}
  Json(Object members) : value_(std::move(members)) {}
  // Most JSON parsers store numbers as doubles. An integer that a double cannot represent is
  // written as a decimal string, so that it is not rounded.
  static Json number(std::int64_t number);
  static Json number(std::uint64_t number);
  template <class Tag>
  static Json number(Strong<Tag> number) {
    return Json::number(number.value());
  }
  static Json bytes(std::string_view bytes);
  static Json object(std::initializer_list<Member> members) { return Object(members); }

  // Serializes to one line without whitespace.
  std::string text() const;

 private:
  friend class JsonWriter;

  std::variant<std::nullptr_t, bool, double, std::string, Array, Object> value_ = nullptr;
};

bool is_utf8(std::string_view bytes);

}  // namespace coord::ctl
