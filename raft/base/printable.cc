#include "raft/base/printable.h"

#include <fmt/format.h>

#include <cstddef>
#include <cstdint>

#include "raft/base/encoding.h"

namespace coord {

namespace {

// Terminals also obey the C1 controls, the line separators, and the controls of text direction.
bool is_control(std::uint32_t point) {
  return point < 0x20 || (point >= 0x7f && point <= 0x9f) || (point >= 0x2028 && point <= 0x202e) ||
         (point >= 0x2066 && point <= 0x2069);
}

// `special` gets a backslash, like the backslash itself.
std::string escape_with(char special, std::string_view bytes) {
  const bool is_text = is_utf8(bytes);
  std::string escaped;
  escaped.reserve(bytes.size());
  while (!bytes.empty()) {
    const char c = bytes.front();
    const auto byte = static_cast<unsigned char>(c);
    const Utf8Character next = is_text && byte >= 0x80
                                   ? decode_utf8(bytes)
                                   : Utf8Character{.point = byte, .size = 1, .valid = byte < 0x80};
    const std::string_view character = bytes.substr(0, next.size);
    bytes.remove_prefix(next.size);
    if (c == '\n') {
      escaped += "\\n";
    } else if (c == '\t') {
      escaped += "\\t";
    } else if (c == '\r') {
      escaped += "\\r";
    } else if (c == '\\' || c == special) {
      escaped += {'\\', c};
    } else if (!next.valid || is_control(next.point)) {
      for (const char each : character)
        escaped += fmt::format("\\x{:02x}", static_cast<unsigned char>(each));
    } else {
      escaped += character;
    }
  }
  return escaped;
}

}  // namespace

std::string escape(std::string_view bytes) {
  return escape_with('\\', bytes);
}

std::string quote(std::string_view bytes) {
  return '"' + escape_with('"', bytes) + '"';
}

std::string printable(std::string_view bytes) {
  constexpr std::size_t kShownMax = 64;
  if (bytes.size() <= kShownMax) return quote(bytes);
  std::size_t size = kShownMax;
  // Back up to a UTF-8 character boundary.
  while (size > kShownMax - 3 && (static_cast<unsigned char>(bytes[size]) & 0xc0) == 0x80) --size;
  return quote(bytes.substr(0, size)) + "...";
}

}  // namespace coord
