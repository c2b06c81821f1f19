// The tokens of logins, by their hashes. They are kept in memory, and written through to
// Table::kAuth:
//
//   "token ", hash  version u8, password set at u64, expires u64 (ms), in version 2 also ends u64
//                   (ms) and signer u64, user rest
//
// Nothing here decides whether a token is valid: see AccessControl::authenticate(). So tokens that
// have expired or ended can be erased a few at a time.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <utility>

#include "service/state/access/accounts.h"
#include "service/state/digest.h"

namespace coord::service {

inline constexpr std::string_view kTokenRecordPrefix = "token ";

struct TokenRecord {
  std::string user{};
  // UserRecord::password_set_at at the time of the login, or the entry that added its identity.
  Index password_set_at{};
  // Since 1970. It is compared with the raw stamps of commands, and not with the state's time,
  // which never goes back: after one stamp far in the future, no token would expire any more.
  std::uint64_t expires_ms = 0;
  // For a login by a signed token, as in AuthCommand.NewToken. Otherwise zero.
  std::uint64_t ends_ms = 0;
  std::uint64_t signer = 0;

  friend bool operator==(const TokenRecord&, const TokenRecord&) = default;
};

class TokenTable final {
 public:
  TokenTable(TableWriter& writer, const Accounts& accounts);
  TokenTable(const TokenTable&) = delete;
  TokenTable& operator=(const TokenTable&) = delete;

  const TokenRecord* find(std::string_view hash) const;
  std::size_t size() const { return tokens_.size(); }
  // Increases whenever a token is erased. Not stored.
  std::uint64_t erased() const { return erased_; }

  // Adds or replaces a token. If its user or the table is at the limit, a new token evicts the one
  // that expires first.
  void put(std::string_view hash, TokenRecord token);
  void erase(std::string_view hash);
  // Leaves all tokens of that password or identity to purge().
  void end_all(Index password_set_at);
  // Erases at most limits::kTokensPurgedMax tokens that have ended or expired.
  void purge(std::uint64_t now_ms);

 private:
  using Tokens = std::map<std::string, TokenRecord, std::less<>>;
  // Expiry and hash. The views point into `tokens_`.
  using ExpiryOrder = std::set<std::pair<std::uint64_t, std::string_view>>;

  void remember(std::string_view hash, TokenRecord token);
  void forget(Tokens::iterator token);

  TableWriter& writer_;
  Tokens tokens_;
  ExpiryOrder by_expiry_;
  std::map<Index, ExpiryOrder> by_password_;  // no entry is empty
  std::set<Index> ended_;                     // the keys of `by_password_` that no user has
  std::uint64_t erased_ = 0;
};

}  // namespace coord::service
