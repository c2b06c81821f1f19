#include "raft/base/encoding.h"

#include <openssl/evp.h>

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
  std::string text((bytes.size() + 2) / 3 * 4, '\0');
  // It also overwrites the string's terminator, with a zero.
  EVP_EncodeBlock(reinterpret_cast<unsigned char*>(text.data()),
                  reinterpret_cast<const unsigned char*>(bytes.data()),
                  static_cast<int>(bytes.size()));
  return text;
}

}  // namespace coord
