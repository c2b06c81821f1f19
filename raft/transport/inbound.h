// The accepting side of peer connections: the handshake, and the calls that follow it.
// PeerBootstrap and InboundConnection belong to their connection's RPC system and may briefly
// outlive the Transport; InboundPeers is the state that they share with it. Loop thread only.
#pragma once

#include <kj/async.h>
#include <kj/timer.h>

#include <map>
#include <memory>
#include <optional>
#include <span>

#include "raft/transport/transport.h"
#include "schema/peer.capnp.h"
#include "schema/rpc/kj_compat.h"
#include "schema/rpc/server.h"
#include "schema/rpc/task.h"

namespace coord::raft {

class InboundConnection;

// Decides whether to accept a handshake: there must be a link for sending to that member.
class Admission {
 public:
  virtual ~Admission() = default;
  virtual Status admit(MemberId member, const std::string& address) = 0;
  // Whether such a link exists and is connected.
  virtual bool reaches(MemberId member) const = 0;
};

class InboundPeers final : private kj::TaskSet::ErrorHandler {
 public:
  InboundPeers(kj::Timer& timer, const TransportOptions& options,
               const Transport::Handlers& handlers, Admission& admission)
      : timer(timer),
        options(options),
        handlers(handlers),
        admission(admission),
        reports_(kj::heap<kj::TaskSet>(static_cast<kj::TaskSet::ErrorHandler&>(*this))) {}

  // Called when the transport is destroyed. No handler runs after this, and `options`, `handlers`
  // and `admission` may dangle.
  void close();
  bool open() const { return open_; }

  // Reports in a later turn, because the caller is being destroyed by the RPC system.
  void report_closed(MemberId member);

  // A member that redials may briefly have two connections for a channel. Replies use the newest.
  void add(InboundConnection& connection);
  void remove(InboundConnection& connection);
  // Sends `replies` as the result of an open call from that member. False if there is none.
  bool reply(MemberId member, Channel channel, std::span<const Message> replies);
  // Closes that member's connections in a later turn.
  void drop(MemberId member);

  kj::Timer& timer;
  const TransportOptions& options;
  const Transport::Handlers& handlers;
  Admission& admission;

 private:
  void taskFailed(kj::Exception&&) override {}

  bool open_ = true;
  std::vector<InboundConnection*> connections_;  // the newest last
  kj::Own<kj::TaskSet> reports_;
};

// The bootstrap capability of one connection.
class PeerBootstrap final : public rpc::CancellableServer<schema::Peer> {
 public:
  PeerBootstrap(std::shared_ptr<InboundPeers> state, rpc::Server::Peer connection)
      : state_(std::move(state)), connection_(std::move(connection)) {}

 protected:
  kj::Promise<void> greet(GreetContext context) override;
  kj::Promise<void> identify(IdentifyContext context) override;
  kj::Promise<void> claim(ClaimContext context) override;

 private:
  rpc::Task<void> answer(GreetContext context);
  rpc::Task<Status> admit(schema::Greeting::Reader greeting);
  Status check(schema::Greeting::Reader greeting) const;
  Status authenticate(const std::optional<PeerClaim>& peer) const;

  std::shared_ptr<InboundPeers> state_;
  rpc::Server::Peer connection_;
};

// A peer that has completed the handshake. Destroyed with its connection, which is how a close is
// detected.
//
// A call stays open briefly (one to two times call_open_max()), so that replies can be sent as its
// result. That halves the traffic compared to sending replies as calls. If the caller cannot be
// dialled, calls stay open longer: a vote that waits for the disk has no other way back. Replies
// need no ordering, and the caller may have many calls in flight.
class InboundConnection final : public rpc::CancellableServer<schema::PeerSession> {
 public:
  InboundConnection(std::shared_ptr<InboundPeers> state, rpc::Server::Peer connection,
                    MemberId member, Channel channel)
      : state_(std::move(state)),
        connection_(std::move(connection)),
        member_(member),
        channel_(channel) {
    state_->add(*this);
    pinging_ = ping_during_slow_calls();
  }
  ~InboundConnection() noexcept;

  MemberId member() const { return member_; }
  Channel channel() const { return channel_; }
  void drop() const { connection_.drop(); }
  // Answers the oldest open call. False if there is none.
  bool reply(std::span<const Message> replies);
  // After this, the timer may be destroyed.
  void stop() {
    closer_ = nullptr;
    pinging_ = nullptr;
  }

 protected:
  kj::Promise<void> deliver(DeliverContext context) override;
  kj::Promise<void> service(ServiceContext context) override;

 private:
  struct OpenCall {
    DeliverContext context;
    kj::TimePoint since;
    kj::Own<kj::PromiseFulfiller<void>> done;
  };

  rpc::Task<void> close_overdue();
  kj::Duration call_open_max() const;
  rpc::Task<void> ping_during_slow_calls();

  std::shared_ptr<InboundPeers> state_;
  rpc::Server::Peer connection_;
  const MemberId member_;
  const Channel channel_;
  // Keyed by sequence number, so the oldest is first.
  std::map<std::uint64_t, OpenCall> calls_;
  std::uint64_t calls_started_ = 0;
  bool closing_overdue_ = false;
  kj::Promise<void> closer_ = nullptr;
  kj::Promise<void> pinging_ = nullptr;
};

}  // namespace coord::raft
