// Constants and limits that both ends of a peer connection must agree on.
#pragma once

#include "raft/transport/transport.h"
#include "schema/rpc/connection.h"

namespace coord::raft {

// The protocol version, checked in the handshake.
inline constexpr std::uint16_t kProtocol = 9;

// One turn's messages are split into calls of this size; a larger message gets its own call.
inline constexpr std::size_t kCallBytes = limits::kAppendBytesMax;

// Twice the limit of an append, because that limit counts payloads and the in-memory size of an
// entry, which differs from its size on the wire.
inline std::size_t message_bytes_max(const TransportOptions& options) {
  return 2 * (limits::kAppendBytesMax + options.entry_bytes_max);
}

inline rpc::ConnectionOptions connection_options(const TransportOptions& options) {
  rpc::ConnectionOptions connection;
  connection.messages.message_bytes_max = message_bytes_max(options);
  // Longer than silence_timeout, which detects the same problem. A connection broken by the stall
  // timeout looks as if the peer had closed it, and elections take that as a hint.
  connection.messages.stall_timeout = 2 * options.silence_timeout;
  return connection;
}

}  // namespace coord::raft
