// Limits password guessing at one member, with three token buckets:
//
//   failures of              burst   then
//   a user from an address     5     one in 2 s
//   an address                30     one a second
//   a user                    30     one a second
//
// The first is the tightest, so that one client with wrong passwords exhausts neither of the
// others. The last binds only addresses from which that user's login failed in the past minutes:
// attackers can empty the bucket, but cannot lock out a client that has the right password.
//
// Memory is fixed: names are hashed, with a secret key, to a table of buckets. A collision can only
// make a limit stricter. Unknown users are treated like all others. Loop thread.
#pragma once

#include <array>
#include <cstddef>
#include <functional>
#include <optional>
#include <string_view>
#include <vector>

#include "raft/base/result.h"
#include "raft/base/types.h"
#include "service/auth/secrets.h"

namespace coord::service {

class LoginThrottle final {
 public:
  // The buckets of one login attempt, in the order of the table above.
  using Attempt = std::array<std::size_t, 3>;

  LoginThrottle(std::function<Instant()> now, RandomSource random);

  struct Source {
    std::string_view user;
    std::string_view host;  // the addresses of one IPv6 /64 network count as one
  };
  // Fails with kOverloaded and the time to retry.
  Result<Attempt> admit(Source source);
  // Call before the password is verified, or parallel guesses would all be admitted.
  void charge(const Attempt& attempt);
  // Reverts charge(), because the password was correct.
  void refund(const Attempt& attempt);

 private:
  const std::function<Instant()> now_;
  const RandomSource random_;
  Secret key_;
  // The time at which each bucket is full again; nullopt if unused. Allocated at the first login.
  std::vector<std::optional<Instant>> full_at_;
};

}  // namespace coord::service
