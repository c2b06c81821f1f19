// Formatting of keys and names for error messages.
#pragma once

#include <fmt/format.h>

#include <string>
#include <string_view>

namespace coord {

// Quotes the bytes and escapes unprintable ones as \xNN. Long input is truncated and ends in "...".
inline std::string printable(std::string_view bytes) {
  constexpr std::size_t kShownMax = 64;
  std::string text = "\"";
  for (const char c : bytes.substr(0, kShownMax)) {
    if (c >= ' ' && c <= '~' && c != '"' && c != '\\') {
      text += c;
    } else {
      // Not format_to(), which would compile all of fmt into each user of this header.
      text += fmt::format("\\x{:02x}", static_cast<unsigned char>(c));
    }
  }
  text += bytes.size() > kShownMax ? "\"..." : "\"";
  return text;
}

}  // namespace coord
