// The server's side of one SASL exchange (RFC 4422). No mechanism offers a security layer.
//
// Any thread, one at a time.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "raft/base/result.h"

namespace coord::service {

struct SaslStep {
  // kUnauthenticated if the client is refused; kIo if this member cannot decide.
  Status status = {};
  std::optional<std::string> reply = {};  // clients distinguish none from an empty one
  bool is_last = false;                   // the client has logged in
  // The user or principal, once it is known. After a failure, it is only the client's claim.
  std::string name = {};
  std::string realm = {};           // empty unless it is a principal
  bool is_local_principal = false;  // its realm is the member's default realm
  // Sasl adds what the rules make of a principal.
  std::optional<std::string> short_name = {};
};

inline SaslStep refuse_sasl(std::string_view why, std::string_view name = {}) {
  return {.status = make_error(ErrorCode::kUnauthenticated, "{}", why), .name = std::string(name)};
}

class SaslMechanism {
 public:
  virtual ~SaslMechanism() = default;
  // Must not be called after a failure or the last step.
  virtual SaslStep step(std::string_view token) = 0;
};

}  // namespace coord::service
