#include "tests/client/fake_access.h"

#include "raft/base/result.h"

namespace coord::fake {
namespace {

std::string password_of(schema::AuthChange::Account::Reader account) {
  const auto bytes = account.getPassword().asChars();
  return {bytes.begin(), bytes.end()};
}

Error invalid_token() {
  return make_error(ErrorCode::kUnauthenticated, "the token is not valid");
}

}  // namespace

void fail(schema::Failure::Builder failure, const Error& error) {
  failure.setCode(static_cast<std::uint16_t>(error.code));
  failure.setMessage(error.message.c_str());
  failure.setRetryAfterMs(static_cast<std::uint32_t>(error.retry_after.count()));
}

bool AccessControl::is_valid(const std::string& token) const {
  const auto found = tokens.find(token);
  return found != tokens.end() && timer_.now() < found->second.expiry;
}

std::optional<Error> AccessControl::log_in(schema::Credentials::Reader credentials, bool has_quorum,
                                           Caller& caller, schema::Login::Builder login) {
  if (credentials.isToken()) {
    const std::string token = credentials.getToken().cStr();
    if (!is_valid(token)) {
      ++failed_logins;
      return invalid_token();
    }
    caller = {tokens.at(token).user, token};
  } else if (credentials.isPassword()) {
    ++password_logins;
    const auto user = passwords.find(credentials.getPassword().getUser().cStr());
    if (user == passwords.end() && !enabled) {
      caller = {};
    } else if (user == passwords.end() || user->second != password_of(credentials.getPassword())) {
      ++failed_logins;
      return make_error(ErrorCode::kUnauthenticated, "wrong user or password");
    } else {
      caller = {user->first, has_quorum ? "token" + std::to_string(password_logins) : ""};
      if (has_quorum) tokens.emplace(caller.token, Token{caller.user, expiry()});
      login.setToken(caller.token.c_str());
    }
  }
  describe(caller, login);
  return std::nullopt;
}

void AccessControl::describe(const Caller& caller, schema::Login::Builder login) const {
  login.setEnabled(enabled);
  login.setUser(caller.user.c_str());
  if (!is_valid(caller.token)) return;
  login.setTtlMs((tokens.at(caller.token).expiry - timer_.now()) / kj::MILLISECONDS);
}

std::optional<Error> AccessControl::check(const Caller& caller, std::size_t operations) {
  if (enabled && caller.user.empty()) return make_error(ErrorCode::kUnauthenticated, "log in");
  if (enabled && !caller.token.empty() && !is_valid(caller.token)) return invalid_token();
  if (enabled && denies) return make_error(ErrorCode::kPermissionDenied, "no right");
  if (rate == 0 || operations == 0) return std::nullopt;
  if (timer_.now() < busy_until_) {
    ++rate_refusals;
    Error error = make_error(ErrorCode::kOverloaded, "over the rate limit");
    error.retry_after = milliseconds((busy_until_ - timer_.now()) / kj::MILLISECONDS + 1);
    return error;
  }
  busy_until_ = timer_.now() + static_cast<std::int64_t>(operations) * kj::SECONDS / rate;
  return std::nullopt;
}

std::optional<Error> AccessControl::renew(const Caller& caller, schema::Login::Builder login) {
  if (!is_valid(caller.token)) return invalid_token();
  tokens.at(caller.token).expiry = expiry();
  describe(caller, login);
  return std::nullopt;
}

std::optional<Error> AccessControl::change(schema::AuthChange::Reader change) {
  if (change.isAddUser()) {
    const auto account = change.getAddUser();
    if (!passwords.emplace(account.getUser().cStr(), password_of(account)).second) {
      return make_error(ErrorCode::kUserExists, "the user exists");
    }
  } else if (change.isRemoveUser()) {
    if (passwords.erase(change.getRemoveUser().cStr()) == 0) {
      return make_error(ErrorCode::kUserNotFound, "no such user");
    }
  } else if (change.isSetPassword()) {
    const std::string user = change.getSetPassword().getUser().cStr();
    passwords[user] = password_of(change.getSetPassword());
    std::erase_if(tokens, [&](const auto& token) { return token.second.user == user; });
  } else {
    return make_error(ErrorCode::kUnsupported, "not in the fake");
  }
  return std::nullopt;
}

}  // namespace coord::fake
