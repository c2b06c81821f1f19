#include "service/state/access/tokens.h"

#include "service/state/encoding.h"
#include "service/state/limits.h"
#include "service/state/records.h"

namespace coord::service {

namespace {

constexpr std::uint8_t kTokenVersion = 1;
constexpr std::uint8_t kTokenOfIdentityVersion = 2;

std::string token_key(std::string_view hash) {
  return std::string(kTokenRecordPrefix).append(hash);
}

bool decode_token(std::string_view bytes, TokenRecord& token) {
  Decoder in(bytes);
  const std::uint8_t version = in.u8();
  if (version != kTokenVersion && version != kTokenOfIdentityVersion) return false;
  token.password_set_at = Index(in.u64());
  token.expires_ms = in.u64();
  if (version == kTokenOfIdentityVersion) {
    token.ends_ms = in.u64();
    token.signer = in.u64();
  }
  token.user = in.rest();
  return in.complete();
}

}  // namespace

TokenTable::TokenTable(TableWriter& writer, const Accounts& accounts) : writer_(writer) {
  const auto at = writer_.tables().seek(Table::kAuth, kTokenRecordPrefix);
  for (; at->valid() && at->key().starts_with(kTokenRecordPrefix); at->next()) {
    TokenRecord token;
    if (!decode_token(at->value(), token)) unreadable_record(Table::kAuth, at->key());
    const Accounts::User* user = accounts.find_user(token.user);
    if (user == nullptr || !user->record.has_credential(token.password_set_at)) {
      ended_.insert(token.password_set_at);
    }
    remember(at->key().substr(kTokenRecordPrefix.size()), std::move(token));
  }
}

const TokenRecord* TokenTable::find(std::string_view hash) const {
  const auto found = tokens_.find(hash);
  return found == tokens_.end() ? nullptr : &found->second;
}

void TokenTable::put(std::string_view hash, TokenRecord token) {
  const auto own = by_password_.find(token.password_set_at);
  if (const auto existing = tokens_.find(hash); existing != tokens_.end()) {
    forget(existing);
  } else if (own != by_password_.end() && own->second.size() >= limits::kUserTokensMax) {
    erase(own->second.begin()->second);
  } else if (tokens_.size() >= limits::kTokensMax) {
    erase(by_expiry_.begin()->second);
  }
  std::string record;
  Encoder out(record);
  out.u8(token.ends_ms == 0 ? kTokenVersion : kTokenOfIdentityVersion);
  out.u64(token.password_set_at.value()).u64(token.expires_ms);
  if (token.ends_ms != 0) out.u64(token.ends_ms).u64(token.signer);
  out.rest(token.user);
  writer_.put(Table::kAuth, token_key(hash), record);
  remember(hash, std::move(token));
}

void TokenTable::erase(std::string_view hash) {
  const auto found = tokens_.find(hash);
  if (found == tokens_.end()) return;
  writer_.erase(Table::kAuth, token_key(hash));
  forget(found);
  ++erased_;
}

void TokenTable::end_all(Index password_set_at) {
  if (by_password_.contains(password_set_at)) ended_.insert(password_set_at);
}

void TokenTable::purge(std::uint64_t now_ms) {
  for (std::size_t purged = 0; purged < limits::kTokensPurgedMax; ++purged) {
    if (!ended_.empty()) {
      erase(by_password_.at(*ended_.begin()).begin()->second);
    } else if (!by_expiry_.empty() && by_expiry_.begin()->first <= now_ms) {
      erase(by_expiry_.begin()->second);
    } else {
      return;
    }
  }
}

void TokenTable::remember(std::string_view hash, TokenRecord token) {
  const auto& [key, record] = *tokens_.emplace(hash, std::move(token)).first;
  by_expiry_.emplace(record.expires_ms, key);
  by_password_[record.password_set_at].emplace(record.expires_ms, key);
}

void TokenTable::forget(Tokens::iterator token) {
  const ExpiryOrder::value_type position(token->second.expires_ms, token->first);
  by_expiry_.erase(position);
  const auto own = by_password_.find(token->second.password_set_at);
  own->second.erase(position);
  if (own->second.empty()) {
    ended_.erase(own->first);
    by_password_.erase(own);
  }
  tokens_.erase(token);
}

}  // namespace coord::service
