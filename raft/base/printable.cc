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

// In a name that is refused, such a space or mark is often the cause.
bool is_unseen(std::uint32_t point) {
  return is_control(point) || point == 0xa0 || point == 0xad ||
         (point >= 0x2000 && point <= 0x200f) || point == 0x202f || point == 0xfeff;
}

// `special` gets a backslash, like the backslash itself.
std::string escape_with(char special, bool (*needs_hex)(std::uint32_t), std::string_view bytes) {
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
    } else if (!next.valid || needs_hex(next.point)) {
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
  return escape_with('\\', is_control, bytes);
}

std::string quote(std::string_view bytes) {
  return '"' + escape_with('"', is_control, bytes) + '"';
}

std::string printable(std::string_view bytes) {
  constexpr std::size_t kShownMax = 64;
  const bool is_long = bytes.size() > kShownMax;
  std::size_t size = kShownMax;
  // Back up to a UTF-8 character boundary.
  while (is_long && size > kShownMax - 3 && (bytes[size] & 0xc0) == 0x80) --size;
  return '"' + escape_with('"', is_unseen, bytes.substr(0, size)) + (is_long ? "\"..." : "\"");
}

}  // namespace coord
