// When a certificate was issued, and the reference to it that travels with each write.
//
// Coord backdates notBefore, for machines whose clocks are behind. So it puts the true time into
// the serial number. Any other certificate counts as issued at its notBefore.
//
//   serial number   "Cord", time (6 bytes, big-endian, ms since 1970), 9 random bytes
//   reference       time (the same), fingerprint (16 bytes)
#pragma once

#include <charconv>
#include <cstddef>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

namespace coord {

inline constexpr std::size_t kFingerprintDigits = 32;
inline constexpr std::size_t kKeptLoginsMax = 8;
inline constexpr std::size_t kSerialRandomBytes = 9;
inline constexpr std::size_t kIssueTimeBytes = 6;
inline constexpr std::string_view kSerialMark = "Cord";

inline std::string encode_issue_time(std::uint64_t ms) {
  std::string bytes(kIssueTimeBytes, '\0');
  for (std::size_t i = kIssueTimeBytes; i-- > 0; ms >>= 8) bytes[i] = static_cast<char>(ms & 0xff);
  return bytes;
}

// Also the time of a reference.
inline std::uint64_t decode_issue_time(std::string_view bytes) {
  std::uint64_t ms = 0;
  for (const unsigned char byte : bytes.substr(0, kIssueTimeBytes)) ms = ms << 8 | byte;
  return ms;
}

inline std::string marked_serial(std::uint64_t issued_ms, std::string_view random) {
  return std::string(kSerialMark).append(encode_issue_time(issued_ms)).append(random);
}

inline std::optional<std::uint64_t> time_in_serial(std::string_view serial) {
  const bool is_marked = serial.starts_with(kSerialMark) &&
                         serial.size() == kSerialMark.size() + kIssueTimeBytes + kSerialRandomBytes;
  if (!is_marked) return std::nullopt;
  return decode_issue_time(serial.substr(kSerialMark.size()));
}

inline bool is_fingerprint(std::string_view text) {
  return text.size() == kFingerprintDigits &&
         text.find_first_not_of("0123456789abcdef") == text.npos;
}

inline std::string certificate_reference(std::string_view fingerprint, std::uint64_t issued_ms) {
  std::string reference = encode_issue_time(issued_ms);
  for (std::size_t i = 0; i + 2 <= fingerprint.size(); i += 2) {
    std::uint8_t byte = 0;
    std::from_chars(&fingerprint[i], &fingerprint[i] + 2, byte, 16);
    reference += static_cast<char>(byte);
  }
  return reference;
}

}  // namespace coord
