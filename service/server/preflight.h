// Checks of a configuration against this machine: the addresses that its ports would be bound to,
// and the files that it names. They block, and change nothing.
#pragma once

#include <string>
#include <string_view>

#include "raft/base/result.h"
#include "schema/rpc/loop.h"
#include "service/settings/config.h"

namespace coord::service {

// How the refusal of check_plain_ports() begins.
inline constexpr std::string_view kLacksTls = "refusing to serve the network without TLS";

// What to assume of a host name that does not resolve.
enum class Unresolved { kLoopback, kNetwork };

// Fails with kInvalidArgument unless all of ServerConfig::loopback_only are on loopback.
Status check_plain_ports(rpc::Loop& loop, const ServerConfig& config, Unresolved unresolved);

// For --check-config. Fails for a port or a file that keeps the member from starting, or from
// founding its cluster. Returns warnings about the other files, as comments of a settings file.
Result<std::string> check_start(const ServerConfig& config);

}  // namespace coord::service
