// What both ends of a peer connection share: protocol version, limits, and message validation.
#pragma once

#include <kj/debug.h>

#include <string>
#include <utility>

#include "raft/base/result.h"
#include "raft/transport/codec.h"
#include "raft/transport/transport.h"
#include "schema/peer.capnp.h"
#include "schema/rpc/connection.h"
#include "schema/rpc/net/stream.h"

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
  // A connection broken by the stall timeout looks as if the peer had closed it, and elections take
  // that as a hint. So the side that dialled must time out first.
  connection.messages.stall_timeout = 2 * options.silence_timeout;
  return connection;
}

// A reply has the channel of its request.
inline Channel channel_of(const Message& message) {
  const bool is_bulk = std::holds_alternative<AppendRequest>(message.body) ||
                       std::holds_alternative<AppendReply>(message.body) ||
                       std::holds_alternative<SnapshotChunk>(message.body) ||
                       std::holds_alternative<SnapshotReply>(message.body);
  return is_bulk ? Channel::kBulk : Channel::kControl;
}

// A timeout throws DISCONNECTED, with a message that blames name resolution.
inline kj::Promise<kj::Own<kj::NetworkAddress>> resolve(kj::Network& network, kj::Timer& timer,
                                                        const std::string& address,
                                                        kj::Duration timeout) {
  auto late = timer.afterDelay(timeout).then([]() -> kj::Promise<kj::Own<kj::NetworkAddress>> {
    return KJ_EXCEPTION(DISCONNECTED, "its name is still being looked up");
  });
  return network.parseAddress(kj::StringPtr(address.c_str(), address.size()))
      .exclusiveJoin(kj::mv(late));
}

// Fills in this member's half of the handshake.
inline void introduce(const TransportOptions& options, ClusterId cluster, MemberId to,
                      schema::Greeting::Builder greeting) {
  greeting.setCluster(cluster.value());
  greeting.setFrom(options.self.value());
  greeting.setTo(to.value());
  greeting.setProtocol(kProtocol);
  greeting.setIncarnation(options.incarnation.value());
  greeting.setAddress(options.address.c_str());
}

// Checks the certificate of a peer that was dialled. TLS has verified the host, but several members
// may share one.
inline Status authenticate(kj::AsyncIoStream& stream, const PeerClaim& peer,
                           const Transport::Handlers& handlers) {
  const auto* ours = dynamic_cast<rpc::Stream*>(&stream);
  if (!handlers.authenticate || ours == nullptr || ours->tls() == nullptr) return {};
  const rpc::Remote remote{
      .address = peer.address, .encrypted = true, .certificate = ours->tls()->peer_certificate()};
  return handlers.authenticate(remote, peer);
}

// Implements Transport::survey(). The references must outlive the task.
rpc::Task<Result<Survey>> survey(kj::Network& network, kj::Timer& timer,
                                 const TransportOptions& options,
                                 const Transport::Handlers& handlers, PeerClaim peer,
                                 ClusterId origin);

// Decodes and validates messages from a peer, whether they arrive in its calls or in the results of
// ours, and passes them to the handler one by one. Stops at the first invalid message; the earlier
// ones have been delivered.
inline Status receive_all(capnp::List<schema::Message>::Reader messages, MemberId from,
                          const TransportOptions& options, const Transport::Handlers& handlers) {
  for (const auto each : messages) {
    auto message = decode(each, options.entry_bytes_max);
    if (!message.ok()) return std::move(message).error();
    if (message->cluster != options.cluster || message->to != options.self ||
        message->from != from) {
      return make_error(ErrorCode::kWrongMember,
                        "a message of cluster {:016x} from {} to {} came from member {}",
                        message->cluster, message->from, message->to, from);
    }
    if (handlers.receive) handlers.receive(std::move(message).value());
  }
  return Status::success();
}

}  // namespace coord::raft
