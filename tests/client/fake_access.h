// Access control and quotas of the fake cluster: users, tokens, and the refusals that a test
// scripts. All members share one.
#pragma once

#include <kj/timer.h>

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>

#include "raft/base/error.h"
#include "schema/coord.capnp.h"

namespace coord::fake {

// The identity of one connection.
struct Caller {
  std::string user = {};
  std::string token = {};
};

void fail(schema::Failure::Builder failure, const Error& error);

class AccessControl {
 public:
  explicit AccessControl(kj::Timer& timer) : timer_(timer) {}

  // Changes `caller` unless the login is refused.
  std::optional<Error> log_in(schema::Credentials::Reader credentials, bool has_quorum,
                              Caller& caller, schema::Login::Builder login);
  // Why a call is refused, if it is. `operations` count towards the rate limit.
  std::optional<Error> check(const Caller& caller, std::size_t operations = 0);
  std::optional<Error> renew(const Caller& caller, schema::Login::Builder login);
  std::optional<Error> change(schema::AuthChange::Reader change);
  void describe(const Caller& caller, schema::Login::Builder login) const;

  struct Token {
    std::string user;
    kj::TimePoint expiry;
  };

  bool enabled = false;
  std::map<std::string, std::string> passwords;  // by user
  std::map<std::string, Token> tokens;
  milliseconds token_ttl{60'000};
  bool denies = false;  // no user has any right
  // Operations per second, with a burst of one call. Zero: no limit.
  std::int64_t rate = 0;

  std::size_t password_logins = 0;  // including failed ones
  std::size_t failed_logins = 0;
  std::size_t rate_refusals = 0;

 private:
  bool is_valid(const std::string& token) const;
  kj::TimePoint expiry() const { return timer_.now() + token_ttl.count() * kj::MILLISECONDS; }

  kj::Timer& timer_;
  kj::TimePoint busy_until_ = kj::origin<kj::TimePoint>();
};

}  // namespace coord::fake
