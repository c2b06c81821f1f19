// Connects to a name with several addresses, some of which may not respond ("Happy Eyeballs", RFC
// 8305). The next attempt starts when one fails, or 250 ms after the previous one started. The
// first to connect wins. Loop thread only.
#pragma once

#include <kj/async-io.h>
#include <kj/function.h>
#include <kj/timer.h>

#include <vector>

#include "schema/rpc/net/socket_address.h"
#include "schema/rpc/task.h"

namespace coord::rpc {

// Alternates IPv6 and IPv4, keeping the order within each, starting with the first address (section
// 4).
std::vector<SocketAddress> interleave_families(const std::vector<SocketAddress>& addresses);

// One attempt; cancelled when another one wins.
using ConnectOne = kj::Function<kj::Promise<kj::Own<kj::AsyncIoStream>>(const SocketAddress&)>;

// Tries the addresses in order. With many addresses the delay shrinks so that the last attempt
// starts within 600 ms, because members stop dialling after a second. If all fail, the DISCONNECTED
// exception names each address and its cause. There is no timeout: the caller must set one.
Task<kj::Own<kj::AsyncIoStream>> connect_to_any(kj::Timer& timer,
                                                std::vector<SocketAddress> addresses,
                                                ConnectOne connect);

}  // namespace coord::rpc
