// kj::Network, its addresses and receivers, and kj::AsyncIoStream on Asio sockets (see loop.h).
//
// A stream buffers the writes of one turn of the loop and sends them in one or two writevs; large
// writes are sent at once. A write's promise resolves as soon as the bytes are copied, unless more
// than kStreamWriteBufferMax are pending: then it resolves when the peer has read enough.
// Reads read ahead into a buffer of kStreamReadBuffer. Cancelling a read loses no bytes;
// after cancelling a write, the bytes already copied are still sent. TCP_NODELAY is set. Destroying
// a stream sends as much pending output as the kernel takes without blocking, and closes the
// socket.
#pragma once

#include <kj/async-io.h>

#include <string>

#include "raft/base/limits.h"
#include "raft/base/result.h"
#include "schema/rpc/loop.h"

namespace coord::rpc {

inline constexpr std::size_t kStreamReadBuffer = 256 * limits::kKiB;
inline constexpr std::size_t kStreamWriteBufferMax = 4 * limits::kMiB;

// A connected pair of streams on this loop (a socket pair), for tests and for use within a process.
kj::TwoWayPipe make_pipe(Loop& loop);

// Like Loop::network(), but spreads the connections to a name over its addresses, which the system
// would sort in the same way for all clients. The first connection starts at the address with the
// index `first`, modulo their number, and each further one at the next. Must outlive its addresses.
kj::Own<kj::Network> rotating_network(Loop& loop, std::uint64_t first);

// Binds and listens on "HOST:PORT" synchronously, so that the caller can report errors (kInUse,
// kInvalidArgument, kIo) before it starts anything. Port 0 picks a free port; see Listener::port.
// kUnreachable: HOST is a name that does not resolve to an address of this machine, which may
// change.
struct Listener {
  kj::Own<kj::ConnectionReceiver> receiver;
  std::uint16_t port = 0;
};
Result<Listener> listen(Loop& loop, const std::string& address);

}  // namespace coord::rpc
