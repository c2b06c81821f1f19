// The mechanism DIGEST-MD5 (RFC 2831), with ZooKeeper's fixed realm and service. Pure.
#pragma once

#include <map>
#include <memory>
#include <optional>
#include <string>
#include <string_view>

#include "service/auth/sasl/jaas.h"
#include "service/auth/sasl/mechanism.h"

namespace coord::service {

// `users` may change between the steps, and must exist during each. `nonce` must be unpredictable,
// and need no escapes.
std::unique_ptr<SaslMechanism> start_digest_md5(const JaasUsers& users, std::string nonce);

// Reads NAME=VALUE,NAME="VALUE",... with the names in lower case. Nothing if the text is malformed
// or repeats a name.
std::optional<std::map<std::string, std::string>> parse_directives(std::string_view text);

}  // namespace coord::service
