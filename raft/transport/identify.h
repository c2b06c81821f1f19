// Queries the identity of the server at a peer address, without a handshake. Used before adding a
// member, and for diagnostics. Loop thread only.
#pragma once

#include <kj/async-io.h>
#include <kj/timer.h>

#include <string>

#include "raft/base/result.h"
#include "raft/transport/transport.h"
#include "schema/rpc/connection.h"
#include "schema/rpc/task.h"

namespace coord::raft {

// Errors: kUnreachable (no answer, or not a peer port), kInvalidArgument (invalid identity).
rpc::Task<Result<Identification>> identify(kj::Network& network, kj::Timer& timer,
                                           std::string address, Duration timeout);
// The same over an open connection. Throws if the connection breaks.
rpc::Task<Result<Identification>> identify(rpc::Connection& connection);

// Describes why a connection attempt failed, such as "Connection refused".
std::string reason_of(const kj::Exception& exception);

}  // namespace coord::raft
