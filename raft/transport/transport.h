// Sends and receives Raft messages over Cap'n Proto RPC.
//
// Each member dials every peer twice, once for each Channel, and sends its messages over those
// connections. They are up and down together. A reply is sent as the result of an open call from
// that peer, if there is one. All messages of one turn on one channel share one call. On each
// channel, messages other than replies stay in order, and nothing is delivered twice.
//
// A link never blocks the node: calls and bytes in flight to a peer are bounded, and further
// messages are dropped and reported. A closed connection is redialled with backoff and jitter, or
// at once when the peer's own handshake shows that it is up. A connection that is silent for
// `silence_timeout` is closed and redialled, because after a partition TCP retransmission can stay
// stuck for as long as the partition lasted.
//
// A member whose address changes may go on running at the old one, and is reached there until it
// answers at the new one. While a member's name does not resolve, it is dialled where it last
// answered.
//
// The set of peers follows the configuration (set_peers()). A removed member is served for a while
// longer, so that it receives its removal. A peer that is not in the local configuration is a
// guest: while it stays connected, it is dialled at the address in its handshake. This is how a new
// member answers a leader that it does not know yet.
//
// Loop thread only.
#pragma once

#include <kj/async-io.h>
#include <kj/timer.h>

#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "raft/base/duration_histogram.h"
#include "raft/base/limits.h"
#include "raft/base/result.h"
#include "raft/core/configuration.h"
#include "raft/core/message.h"
#include "schema/peer.capnp.h"
#include "schema/rpc/connection.h"
#include "schema/rpc/net/acceptor.h"
#include "schema/rpc/task.h"

namespace coord::raft {

// Messages with a deadline must not queue behind large ones, so they have a connection of their
// own.
enum class Channel {
  kControl,  // heartbeats, votes, read barriers, renewals and polls
  kBulk,     // entries, snapshots, forwarded writes, and results that may be large
};

struct TransportOptions {
  ClusterId cluster;  // while it is zero, every handshake is refused: see set_cluster()
  MemberId self;
  Incarnation incarnation;
  // HOST:PORT at which peers that do not know this member yet can dial it.
  std::string address = {};
  // A peer that is still receiving a large message is not silent.
  Duration silence_timeout = milliseconds(1000);
  Duration redial_min = milliseconds(20);
  Duration redial_max = milliseconds(500);
  // More than a leader ever has in flight, even with a last entry of maximum size.
  std::size_t outstanding_bytes_max = 4 * limits::kInflightBytesMax;
  // Heartbeats may use half of them.
  std::size_t outstanding_calls_max = 4 * limits::kInflightAppendsMax;
  // The largest entry that a peer may send.
  std::size_t entry_bytes_max = limits::kEntryBytesMax;
  // How long the link to a removed member, or to a disconnected guest, is kept.
  Duration linger = seconds(5);
  std::size_t guests_max = 16;
  // Limit on accepted connections.
  std::size_t connections_max = 1024;
  std::uint64_t seed = 0;  // for the redial jitter
  // For accepted connections. Dialled ones use TLS if the network does.
  rpc::AcceptorTls tls = {};
};

// The peer's identity as presented in the handshake.
struct Introduction {
  MemberId member;
  Incarnation incarnation;
};

// The member that the other side of a connection should be: the one dialled, or the one that its
// handshake names.
struct PeerClaim {
  MemberId member;
  std::string address;
};

// Why an attempt to connect to a member failed.
struct DialFailure {
  // kUnreachable, or why one side refused the other.
  Error error;
  // The identity of the server that answered, if it is not the member that was dialled.
  std::optional<Identification> found = {};
};

// A member's part in founding its cluster: see PeerIdentity in schema/peer.capnp.
struct FoundingStatus {
  ClusterId origin = {};
  ClusterId vote = {};
  std::string waits_for = {};
};

// What Transport::survey() finds at a peer's address.
struct Survey {
  Identification identity;
  FoundingStatus founding;
  std::optional<Error> refusal = {};  // of the handshake, if there was one
};

// The Raft messages exchanged with one peer. Sizes are those of encoded_bytes().
struct PeerTraffic {
  std::uint64_t sent_bytes = 0;
  std::uint64_t received_bytes = 0;
  std::uint64_t send_failures = 0;  // times that messages were, or may have been, lost
  DurationHistogram round_trips;    // see Transport::probe()
};

class Transport {
 public:
  struct Handlers {
    // A decoded, validated message of this cluster to this member.
    std::function<void(Message)> receive;
    // The peer closed a connection, inbound or outbound.
    std::function<void(MemberId)> closed;
    // Messages to the peer were, or may have been, lost.
    std::function<void(MemberId)> unreachable;
    // Returns the capability that peers forward client requests to. They fetch it after the
    // handshake.
    std::function<capnp::Capability::Client()> service;
    // Optional, for logging: the peer sent invalid input.
    std::function<void(MemberId, const Error&)> invalid_input;
    // Optional: decides whether to accept the peer. Called on each handshake, inbound or
    // outbound. Until the promise resolves, the handshake is not accepted and no message of that
    // connection is processed.
    std::function<kj::Promise<Status>(const Introduction&)> verify_peer;
    // Optional: the member has accepted our handshake.
    std::function<void(MemberId)> handshake_done;
    // Optional: the member refused our handshake at its configured address. A refusal by a guest or
    // a removed member proves nothing, and is reported as invalid input instead.
    std::function<void(MemberId, const Error&)> refused;
    // Optional, for diagnostics: called on each failed connection attempt, including a refused
    // handshake.
    std::function<void(MemberId, const DialFailure&)> dial_failed;
    // Optional: a member of another cluster dialled this address, for any of its members.
    // `address` is the one in its handshake.
    std::function<void(ClusterId, const std::string& address)> dialled_by_other_cluster;
    // Optional: returns this member's identity, for Peer.identify.
    std::function<Identification()> identify;
    std::function<FoundingStatus()> founding = {};
    // Optional: decides by TLS alone whether to talk to the other side, before anything that it
    // says is believed. There is no claim if it only asks for this member's identity.
    std::function<Status(const rpc::Remote&, const std::optional<PeerClaim>&)> authenticate = {};
    // Optional: serves Peer.claim.
    std::function<kj::Promise<Result<Place>>(std::string address, Incarnation)> claim = {};
  };

  Transport(kj::Network& network, kj::Timer& timer, TransportOptions options, Handlers handlers);
  ~Transport() noexcept;

  // Serves connections from other members on an address that the caller has bound.
  kj::Promise<void> listen(kj::Own<kj::ConnectionReceiver> receiver);

  // Sets the cluster id if it was zero. Must precede set_peers() then.
  void set_cluster(ClusterId cluster);

  // Asks for the identity at `address`, on a connection of its own. A handshake with `member`
  // follows: under the server's cluster id if it has `origin` too, and otherwise under `origin`, so
  // that a running cluster learns of the conflict. Error: no answer, or a refused certificate.
  rpc::Task<Result<Survey>> survey(MemberId member, std::string address, ClusterId origin);

  // Sets the peers and the HOST:PORT at which each is dialled. May include `self`.
  void set_peers(const std::map<MemberId, std::string>& peers);

  // Sends the messages of one turn. They may have different receivers.
  void send(std::vector<Message> messages);

  // That member's capability for forwarded requests; it breaks with the connection. Null while
  // there is no connection.
  kj::Maybe<capnp::Capability::Client> service_of(MemberId member,
                                                  Channel channel = Channel::kControl);

  bool connected(MemberId member) const;

  PeerTraffic traffic(MemberId member) const;
  // Times one call to a connected member, unless the previous one is still in flight.
  void probe(MemberId member);

 private:
  class Impl;
  kj::Own<Impl> impl_;
};

// Queries the identity of the server at a peer address, without a handshake. Used before adding a
// member, and for diagnostics.
// Errors: kUnreachable (no answer, or not a peer port), kInvalidArgument (invalid identity).
rpc::Task<Result<Identification>> identify(kj::Network& network, kj::Timer& timer,
                                           std::string address, Duration timeout);
// The same over an open connection. Throws if the connection breaks.
rpc::Task<Result<Identification>> identify(rpc::Connection& connection);

// Calls Peer.claim at `peer` for the caller's own `address`. Errors: kUnreachable, or the refusal.
rpc::Task<Result<Place>> claim_place(kj::Network& network, kj::Timer& timer, std::string peer,
                                     std::string address, Incarnation incarnation);

// Describes why a connection attempt failed, such as "Connection refused".
std::string reason_of(const kj::Exception& exception);

}  // namespace coord::raft
