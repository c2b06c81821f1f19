// Binary encoding of numbers and byte strings. Table keys are big-endian, so that bytewise order is
// numeric order. Values are little-endian, like most machines.
#pragma once

#include <bit>
#include <cstdint>
#include <cstring>
#include <string>
#include <string_view>
#include <type_traits>

namespace coord::service {

namespace internal {
template <class T>
T to_order(T n, std::endian order) {
  return order == std::endian::native ? n : std::byteswap(n);
}
}  // namespace internal

// Appends to the caller's string, so that one buffer can be reused for many records.
template <std::endian order>
class BasicEncoder {
 public:
  explicit BasicEncoder(std::string& out) : out_(out) {}

  template <class T>
  requires std::is_unsigned_v<T> BasicEncoder& number(T n) {
    const T ordered = internal::to_order(n, order);
    out_.append(reinterpret_cast<const char*>(&ordered), sizeof(ordered));
    return *this;
  }
  BasicEncoder& u8(std::uint8_t n) { return number(n); }
  BasicEncoder& u16(std::uint16_t n) { return number(n); }
  BasicEncoder& u32(std::uint32_t n) { return number(n); }
  BasicEncoder& u64(std::uint64_t n) { return number(n); }
  BasicEncoder& rest(std::string_view bytes) {
    out_.append(bytes);
    return *this;
  }
  BasicEncoder& bytes(std::string_view bytes) {
    u32(static_cast<std::uint32_t>(bytes.size()));
    return rest(bytes);
  }

 private:
  std::string& out_;
};

// Reads what an encoder wrote. On a truncated record ok() becomes false and all further reads
// return zero or empty. It never reads past the end.
template <std::endian order>
class BasicDecoder {
 public:
  explicit BasicDecoder(std::string_view in) : in_(in) {}

  bool ok() const { return ok_; }
  // True if every read succeeded and no input is left.
  bool complete() const { return ok_ && in_.empty(); }

  template <class T>
  requires std::is_unsigned_v<T> T number() {
    const std::string_view raw = take(sizeof(T));
    if (!ok_) return 0;
    T ordered;
    std::memcpy(&ordered, raw.data(), sizeof(ordered));
    return internal::to_order(ordered, order);
  }
  std::uint8_t u8() { return number<std::uint8_t>(); }
  std::uint16_t u16() { return number<std::uint16_t>(); }
  std::uint32_t u32() { return number<std::uint32_t>(); }
  std::uint64_t u64() { return number<std::uint64_t>(); }
  std::string_view bytes() { return take(u32()); }
  std::string_view rest() { return take(in_.size()); }

 private:
  std::string_view take(std::size_t size) {
    if (!ok_ || size > in_.size()) {
      ok_ = false;
      in_ = {};
      return {};
    }
    const std::string_view taken(in_.data(), size);
    in_.remove_prefix(size);
    return taken;
  }

  std::string_view in_;
  bool ok_ = true;
};

using KeyEncoder = BasicEncoder<std::endian::big>;
using KeyDecoder = BasicDecoder<std::endian::big>;
using Encoder = BasicEncoder<std::endian::little>;
using Decoder = BasicDecoder<std::endian::little>;

}  // namespace coord::service
