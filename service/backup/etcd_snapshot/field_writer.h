// FieldWriter: the protobuf messages in etcd's snapshot file (format.h).
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

namespace coord::service::etcd {

// Encodes a protobuf message. Like etcd, it omits the fields that are zero or empty.
template <class Field>
class FieldWriter {
 public:
  FieldWriter& number(Field field, std::uint64_t value) {
    if (value != 0) varint(static_cast<std::uint64_t>(field) << 3).varint(value);
    return *this;
  }
  FieldWriter& bytes(Field field, std::string_view value) {
    if (!value.empty())
      varint(static_cast<std::uint64_t>(field) << 3 | 2).varint(value.size()).out_.append(value);
    return *this;
  }
  std::string take() { return std::move(out_); }

 private:
  FieldWriter& varint(std::uint64_t value) {
    for (; value >= 0x80; value >>= 7) out_ += static_cast<char>(value | 0x80);
    out_ += static_cast<char>(value);
    return *this;
  }

  std::string out_;
};

}  // namespace coord::service::etcd
