// How this folder makes its sockets. Loop thread only.
#pragma once

#include <kj/async-io.h>

#include "schema/rpc/loop_impl.h"
#include "schema/rpc/resolver.h"

namespace coord::rpc {

kj::Own<kj::Network> make_network(Loop::Impl& loop, Resolver& resolver);

// Wraps a connected, non-blocking socket in a stream, which takes ownership. Enables TCP_NODELAY
// and keepalive on TCP sockets.
kj::Own<kj::AsyncIoStream> adopt_socket(Loop::Impl& loop, int fd, int family);

}  // namespace coord::rpc
