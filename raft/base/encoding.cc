#include "raft/base/encoding.h"

namespace coord {

Utf8Character decode_utf8(std::string_view bytes) {
  constexpr std::uint32_t kReplacement = 0xfffd;
  const unsigned lead = static_cast<unsigned char>(bytes[0]);
  if (lead < 0x80) return {lead, 1, true};
  if (lead < 0xc2 || lead > 0xf4) return {kReplacement, 1, false};
  const std::size_t size = lead < 0xe0 ? 2 : lead < 0xf0 ? 3 : 4;
  // The second byte's range excludes overlong forms, surrogates, and code points beyond U+10FFFF.
  unsigned low = lead == 0xe0 ? 0xa0 : lead == 0xf0 ? 0x90 : 0x80;
  unsigned high = lead == 0xed ? 0x9f : lead == 0xf4 ? 0x8f : 0xbf;
  std::uint32_t point = lead & (0x7fu >> size);
  for (std::size_t i = 1; i < size; ++i, low = 0x80, high = 0xbf) {
    const unsigned next = i < bytes.size() ? static_cast<unsigned char>(bytes[i]) : 0u;
    if (next < low || next > high) return {kReplacement, i, false};
    point = point << 6 | (next & 0x3f);
  }
  return {point, size, true};
}

bool is_utf8(std::string_view bytes) {
  for (std::size_t i = 0; i < bytes.size();) {
    if ((bytes[i] & 0x80) == 0) {
      i = skip_words(bytes, i + 1, [](std::uint64_t word) { return word; });
      continue;
    }
    const Utf8Character character = decode_utf8(bytes.substr(i));
    if (!character.valid) return false;
    i += character.size;
  }
  return true;
}

std::string encode_utf8(std::uint32_t point) {
  const int tail = point < 0x80 ? 0 : point < 0x800 ? 1 : point < 0x10000 ? 2 : 3;
  const std::uint32_t lead = tail == 0 ? 0 : 0xff80U >> tail;
  std::string text(1, static_cast<char>(lead | point >> (6 * tail)));
  for (int i = tail - 1; i >= 0; --i) text += static_cast<char>(0x80 | (point >> (6 * i) & 0x3f));
  return text;
}

std::string to_base64(std::string_view bytes) {
  constexpr std::string_view kDigits =
      "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
  const auto byte = [bytes](std::size_t at) -> std::uint32_t {
    return at < bytes.size() ? static_cast<unsigned char>(bytes[at]) : 0u;
  };
  std::string text((bytes.size() + 2) / 3 * 4, '=');
  char* out = text.data();
  for (std::size_t at = 0; at < bytes.size(); at += 3, out += 4) {
    const std::uint32_t group = byte(at) << 16 | byte(at + 1) << 8 | byte(at + 2);
    out[0] = kDigits[group >> 18];
    out[1] = kDigits[group >> 12 & 0x3f];
    if (at + 1 < bytes.size()) out[2] = kDigits[group >> 6 & 0x3f];
    if (at + 2 < bytes.size()) out[3] = kDigits[group & 0x3f];
  }
  return text;
}

}  // namespace coord
