// UTF-8 (RFC 3629) and base64 (RFC 4648).
#pragma once

#include <cstddef>
#include <cstdint>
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

// The position of the first byte from `from` on for which `is_sought` holds, or the size. If that
// predicate has no branches, the compiler tests a block of bytes at once.
std::size_t skip_bytes(std::string_view bytes, std::size_t from, auto is_sought) {
  constexpr std::size_t kBlockBytes = 16;
  const auto is_sought_at = [&](std::size_t at) -> unsigned char {
    return is_sought(static_cast<unsigned char>(bytes[at]));
  };
  // In text that is not ASCII, they follow each other.
  if (from < bytes.size() && is_sought_at(from)) return from;
  for (; from + kBlockBytes <= bytes.size(); from += kBlockBytes) {
    unsigned char any = 0;
    for (std::size_t i = 0; i < kBlockBytes; ++i) any |= is_sought_at(from + i);
    if (any != 0) break;
  }
  while (from < bytes.size() && !is_sought_at(from)) ++from;
  return from;
}

// With padding, without line breaks.
std::string to_base64(std::string_view bytes);

}  // namespace coord
