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

// With padding, without line breaks.
std::string to_base64(std::string_view bytes);

}  // namespace coord
