// The end of a lease or of one hold, other than by a release with its token. The state reports it
// to its observer before it changes anything. The references are valid only during that call.
#pragma once

#include <cstdint>
#include <string_view>

#include "service/state/results.h"

namespace coord::service {

class LeaseTable;

struct Loss {
  // kRevoked and kReleased, which is a release without a token, may be the holder's own request.
  enum class Cause : std::uint8_t { kExpired, kRevoked, kBroken, kReleased };

  Cause cause;
  const LeaseTable& leases;
  LeaseId lease;
  LeaseId by_session = {};  // in which the revocation was sent; zero: none
  // The one hold that ends: a lock or a shard. Without a token, the whole lease ends.
  LockToken token = {};
  const LockName* lock = nullptr;
  std::string_view group = {};
  std::uint32_t shard = 0;
};

}  // namespace coord::service
