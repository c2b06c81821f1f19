// Reader and writer of jute, the encoding of ZooKeeper's packets and files.
//
// Numbers are big-endian and signed, and a bool is one byte. A string, a buffer or a list starts
// with its length as an int32, which is -1 for null. A record is its fields in order, without tags.
#pragma once

#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace coord::service::zookeeper {

// Reads untrusted bytes. After the first failure, ok() is false, nothing is left, and every read
// returns zero or empty, so one check after the last field suffices. Views point into the input.
//
// C++ does not order the arguments of a call: read fields in statements or in a braced list.
class JuteReader final {
 public:
  explicit JuteReader(std::string_view input) : rest_(input) {}

  bool ok() const { return ok_; }
  std::string_view rest() const { return rest_; }  // what has not been read
  void fail() {
    ok_ = false;
    rest_ = {};
  }

  std::int32_t int32() { return static_cast<std::int32_t>(number<4>()); }
  std::int64_t int64() { return static_cast<std::int64_t>(number<8>()); }
  bool boolean() { return number<1>() != 0; }

  // A buffer or a string; nullopt for null. Text is not checked to be UTF-8.
  std::optional<std::string_view> buffer() {
    const std::int32_t size = int32();
    if (size == -1) return std::nullopt;
    if (size < 0) fail();
    return raw(static_cast<std::size_t>(size));
  }
  // The same, where null means empty.
  std::string_view string() { return buffer().value_or(std::string_view()); }

  // The length of a list; zero for null. Fails unless the remaining input can hold that many
  // elements of `element_bytes_min` (at least 1), so the result is safe to reserve and to loop to.
  std::size_t count(std::size_t element_bytes_min) {
    const std::int32_t length = int32();
    if (length == -1) return 0;
    if (length < 0 || static_cast<std::size_t>(length) > rest_.size() / element_bytes_min) fail();
    return ok_ ? static_cast<std::size_t>(length) : 0;
  }

  // Bytes without a length.
  std::string_view raw(std::size_t size) {
    if (size > rest_.size()) fail();
    const std::string_view taken = rest_.substr(0, size);
    rest_.remove_prefix(taken.size());
    return taken;
  }

 private:
  template <std::size_t kBytes>
  std::uint64_t number() {
    const std::string_view bytes = raw(kBytes);
    if (!ok_) return 0;
    std::uint64_t value = 0;
    for (std::size_t i = 0; i < kBytes; ++i) {
      value = value << 8 | static_cast<unsigned char>(bytes[i]);
    }
    return value;
  }

  std::string_view rest_;
  bool ok_ = true;
};

// Appends to the caller's string. Lengths must be below 2^31.
class JuteWriter final {
 public:
  explicit JuteWriter(std::string& out) : out_(out) {}

  JuteWriter& int32(std::int32_t value) { return number<4>(static_cast<std::uint32_t>(value)); }
  JuteWriter& int64(std::int64_t value) { return number<8>(static_cast<std::uint64_t>(value)); }
  JuteWriter& boolean(bool value) { return number<1>(value ? 1 : 0); }
  JuteWriter& count(std::size_t length) { return number<4>(length); }
  JuteWriter& string(std::string_view text) { return count(text.size()).raw(text); }
  JuteWriter& buffer(std::optional<std::string_view> bytes) {
    return bytes ? string(*bytes) : int32(-1);
  }
  JuteWriter& raw(std::string_view bytes) {
    out_.append(bytes);
    return *this;
  }

  // A buffer whose length is not known yet, such as a packet. Pass the result to end_buffer().
  std::size_t begin_buffer() {
    int32(0);
    return out_.size();
  }
  void end_buffer(std::size_t start) { store<4>(out_.size() - start, &out_[start - 4]); }

 private:
  template <std::size_t kBytes>
  static void store(std::uint64_t value, char* target) {
    for (std::size_t i = 0; i < kBytes; ++i) {
      target[i] = static_cast<char>(value >> (8 * (kBytes - 1 - i)));
    }
  }
  template <std::size_t kBytes>
  JuteWriter& number(std::uint64_t value) {
    char bytes[kBytes];
    store<kBytes>(value, bytes);
    return raw({bytes, kBytes});
  }

  std::string& out_;
};

}  // namespace coord::service::zookeeper
