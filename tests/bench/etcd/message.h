// The subset of protobuf's wire format that etcd's requests and responses need: fields that are
// numbers (varints) or bytes (strings and nested messages). Source:
// https://protobuf.dev/programming-guides/encoding/
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace coord::bench {

class Message {
 public:
  Message& add(unsigned field, std::uint64_t value) {
    add_varint(field << 3 | kVarint);
    add_varint(value);
    return *this;
  }
  Message& add(unsigned field, std::string_view value) {
    add_varint(field << 3 | kLengthDelimited);
    add_varint(value.size());
    bytes_ += value;
    return *this;
  }
  const std::string& bytes() const { return bytes_; }

  struct Field {
    std::uint64_t number = 0;
    std::string_view bytes;
  };
  // Returns the first field with that number; nullopt if there is none or the message is malformed
  // before it.
  static std::optional<Field> find(std::string_view message, unsigned wanted) {
    return take(message, wanted);
  }
  // Like find(), and advances `message` past the field. For repeated fields.
  static std::optional<Field> take(std::string_view& message, unsigned wanted) {
    while (!message.empty()) {
      const std::optional<std::uint64_t> tag = take_varint(message);
      const std::optional<std::uint64_t> value = take_varint(message);
      if (!tag || !value) return std::nullopt;
      Field field{.number = *value, .bytes = {}};
      if ((*tag & 7) == kLengthDelimited) {
        if (*value > message.size()) return std::nullopt;
        field.bytes = message.substr(0, *value);
        message.remove_prefix(*value);
      } else if ((*tag & 7) != kVarint) {
        return std::nullopt;  // etcd's responses have no fixed-size fields
      }
      if (*tag >> 3 == wanted) return field;
    }
    return std::nullopt;
  }

 private:
  static constexpr unsigned kVarint = 0;
  static constexpr unsigned kLengthDelimited = 2;

  void add_varint(std::uint64_t value) {
    for (; value >= 0x80; value >>= 7) bytes_ += static_cast<char>(value | 0x80);
    bytes_ += static_cast<char>(value);
  }
  static std::optional<std::uint64_t> take_varint(std::string_view& from) {
    std::uint64_t value = 0;
    for (unsigned shift = 0; shift < 64 && !from.empty(); shift += 7) {
      const auto byte = static_cast<std::uint8_t>(from.front());
      from.remove_prefix(1);
      value |= std::uint64_t{byte & 0x7fu} << shift;
      if (byte < 0x80) return value;
    }
    return std::nullopt;
  }

  std::string bytes_;
};

}  // namespace coord::bench
