// Reads the users of DIGEST-MD5 from a JAAS file, in the syntax of Java's
// javax.security.auth.login.Configuration. Pure.
//
//   Server { MODULE required user_NAME="PASSWORD" ...; ... };
#pragma once

#include <functional>
#include <map>
#include <string>
#include <string_view>

#include "raft/base/result.h"
#include "service/auth/secrets.h"

namespace coord::service {

// Passwords by user, both in UTF-8.
using JaasUsers = std::map<std::string, Secret, std::less<>>;

// Lines must end with LF. The result is not empty. An error (kInvalidArgument) names the line, and
// quotes nothing, because any word of a malformed file may be a password.
Result<JaasUsers> parse_jaas(std::string_view text);

}  // namespace coord::service
