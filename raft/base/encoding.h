// UTF-8 (RFC 3629) and base64 (RFC 4648).
#pragma once

#include <bit>
#include <cstddef>
#include <cstdint>
#include <cstring>
#include <string>
#include <string_view>

namespace coord {

struct Utf8Character {
  std::uint32_t point = 0;  // U+FFFD if not valid
  std::size_t size = 0;     // if not valid: the bytes that could have begun a character, or one
  bool valid = false;
};
// Decodes the first character. `bytes` must not be empty.
Utf8Character decode_utf8(std::string_view bytes);
bool is_utf8(std::string_view bytes);
// A surrogate is encoded like any other code point, which gives invalid UTF-8.
std::string encode_utf8(std::uint32_t point);

// `byte` in each byte of a word.
constexpr std::uint64_t each_byte(std::uint8_t byte) {
  return byte * 0x0101'0101'0101'0101ULL;
}
// Advances `from` to the first byte whose top bit `mark(word)` sets, eight bytes at a time. Leaves
// the last few bytes to the caller.
std::size_t skip_words(std::string_view bytes, std::size_t from, auto mark) {
  if constexpr (std::endian::native != std::endian::little) return from;
  for (std::uint64_t word = 0; from + sizeof word <= bytes.size(); from += sizeof word) {
    std::memcpy(&word, bytes.data() + from, sizeof word);
    const std::uint64_t marked = mark(word) & each_byte(0x80);
    if (marked != 0) return from + static_cast<std::size_t>(std::countr_zero(marked)) / 8;
  }
  return from;
}

// With padding, without line breaks. Takes less than 1.5 GiB.
std::string to_base64(std::string_view bytes);

}  // namespace coord
