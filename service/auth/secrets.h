// Secrets in memory, and login tokens.
//
// A token is "coord_" followed by 64 lowercase hex digits: 256 random bits, with a prefix that
// secret scanners can recognize. Only its SHA-256 hash is stored or sent between members. Unlike a
// password it cannot be guessed, so it needs no salt and no slow hash.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/result.h"

namespace coord::service {

// Overwrites the bytes with zeros, in a way that the compiler cannot optimize away.
void wipe(void* bytes, std::size_t size);

// Bytes that are wiped when they are destroyed. They are on the heap, so a move leaves no copy.
class Secret final {
 public:
  explicit Secret(std::size_t size = 0) : bytes_(size) {}
  explicit Secret(std::string_view bytes) : bytes_(bytes.begin(), bytes.end()) {}
  Secret(Secret&&) = default;
  Secret& operator=(Secret&& other) noexcept {
    bytes_.swap(other.bytes_);
    return *this;
  }
  ~Secret() { wipe(bytes_.data(), bytes_.size()); }

  char* data() { return bytes_.data(); }
  std::string_view view() const { return {bytes_.data(), bytes_.size()}; }

 private:
  std::vector<char> bytes_;
};

// A source of unpredictable numbers, or a simulation's. Null selects OpenSSL's generator.
using RandomSource = std::function<std::uint64_t()>;

Secret random_secret(const RandomSource& random, std::size_t size);

// HMAC-SHA-256.
std::string keyed_digest(const Secret& key, std::string_view bytes);

// A limited token is for lending: it cannot change its user's password. The mark is part of the
// text, and so of the hash. It cannot be removed, and members that predate it accept the token.
enum class TokenKind { kFull, kLimited };
Secret make_token(const RandomSource& random, TokenKind kind = TokenKind::kFull);
TokenKind kind_of_token(std::string_view text);
// The only parser of tokens. Fails with kUnauthenticated, and never quotes the text.
Result<std::string> hash_token(std::string_view text);

}  // namespace coord::service
