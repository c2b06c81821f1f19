// The outbound connections to one peer, redialled for as long as the link exists, and the calls in
// flight on them. Owned by Transport; loop thread only.
//
// Invariant: control_ and bulk_ are set exactly while the connections are up and the peer has
// accepted our handshakes. Only commit index updates are queued, briefly. Any other message is sent
// in a call, or dropped and reported as lost. Heartbeats that would only lengthen a backlog are
// just dropped.
#pragma once

#include <kj/async.h>
#include <kj/timer.h>

#include <array>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "raft/base/backoff.h"
#include "raft/base/prng.h"
#include "raft/transport/transport.h"
#include "schema/rpc/connection.h"
#include "schema/rpc/sync.h"
#include "schema/rpc/task.h"

namespace coord::raft {

class Link final : private kj::TaskSet::ErrorHandler {
 public:
  Link(kj::Network& network, kj::Timer& timer, const TransportOptions& options,
       const Transport::Handlers& handlers, MemberId peer, std::string address, Prng random);
  ~Link() noexcept;
  Link(const Link&) = delete;

  // Queues a message for send_gathered().
  void gather(Message message);
  void send_gathered();
  // Replies to this peer. The transport sends them as the result of an inbound call, or else here.
  std::vector<Message>& replies(Channel channel) {
    return replies_[static_cast<std::size_t>(channel)];
  }

  // The peer is known to be up: skip the backoff and redial now.
  void redial_now();

  const std::string& address() const { return address_; }
  // Changes the address. The previous one becomes the fallback, and its connection stays.
  void move_to(std::string address);
  // Sets where to dial when the peer does not answer at address(). Another server may be there by
  // now, so failures and refusals there are not reported.
  void fall_back_to(std::string address);

  bool connected() const { return control_ != nullptr; }
  kj::Maybe<capnp::Capability::Client> service(Channel channel);

  PeerTraffic& traffic() { return traffic_; }
  void probe();

 private:
  // One connection whose handshake was accepted.
  struct Session {
    ~Session() noexcept {}

    kj::Own<rpc::Connection> connection;
    schema::PeerSession::Client peer = nullptr;
    capnp::Capability::Client service = nullptr;
    std::size_t calls = 0;  // sent and not answered
    std::size_t bytes = 0;  // in those calls
    // Time of the last response, or of sending the oldest call in flight if that is later.
    kj::TimePoint last_response = kj::origin<kj::TimePoint>();
  };
  using Dialled = rpc::Task<std::optional<DialFailure>>;  // nothing: it succeeded

  // Connects, and redials whenever the connection fails.
  rpc::Task<void> maintain_connection();
  // These two run the connections, from dialling until one of them closes.
  Dialled connect_once(std::string address);
  Dialled run_connections(std::string address, kj::NetworkAddress& resolved);
  Dialled open(Session& session, Channel channel, std::string address,
               kj::NetworkAddress& resolved);
  // Returns an error if either side rejects the other.
  rpc::Task<Status> handshake(Session& session, Channel channel, std::string address);
  rpc::Task<std::optional<Identification>> identify_responder(rpc::Connection& connection,
                                                              const Error& refusal);
  void failed(const DialFailure& failure);
  // Completes when calls are unanswered and nothing has arrived for the silence timeout. Probes an
  // idle connection.
  rpc::Task<void> until_silent(Session& session);
  // Completes when address() is not the one that was `dialled`, and the peer answers there.
  rpc::Task<void> until_moved(std::string dialled);
  void reset_backoff();
  kj::Duration jittered_delay();

  void send_now();
  void send_on(Session& session, std::span<const Message> messages);
  void down();
  // Sends one call.
  void deliver(Session& session, std::span<const Message> messages, std::size_t bytes);
  void answered(Session& session, std::size_t bytes);
  void receive_replies(capnp::List<schema::Message>::Reader replies);
  bool has_room_for(const Session& session, std::size_t bytes) const;
  // Reports in a later turn, so that a sender is never re-entered.
  void report_loss();
  void taskFailed(kj::Exception&&) override {}

  kj::Network& network_;
  kj::Timer& timer_;
  const TransportOptions& options_;
  const Transport::Handlers& handlers_;
  const MemberId peer_;
  std::string address_;
  std::string fallback_;  // empty, or different from address_
  // The last address at which the peer accepted a handshake, and what it resolved to.
  std::string known_address_;
  kj::Own<kj::NetworkAddress> known_;
  Prng random_;

  std::vector<Message> gathered_;
  std::array<std::vector<Message>, 2> replies_;  // by channel
  Index last_appended_;                          // where the latest append to this peer ends
  kj::Promise<void> commit_update_timer_ = nullptr;
  bool commit_update_pending_ =
      false;  // for commit_update_timer_; then gathered_ holds nothing else
  // Owned by run_connections().
  Session* control_ = nullptr;
  Session* bulk_ = nullptr;
  Backoff backoff_;           // advanced by each failed dial
  Duration redial_delay_;     // before the next dial, without jitter
  rpc::Signal skip_backoff_;  // ends the current backoff delay
  bool loss_reported_ = false;
  bool probing_ = false;  // a probe is among calls_in_flight_
  PeerTraffic traffic_;

  kj::Own<kj::TaskSet> calls_in_flight_;
  kj::TaskSet reports_;
  kj::Promise<void> dialling_;
};

}  // namespace coord::raft
