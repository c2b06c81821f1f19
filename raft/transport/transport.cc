#include "raft/transport/transport.h"

#include <algorithm>
#include <utility>

#include "raft/base/check.h"
#include "raft/base/prng.h"
#include "raft/transport/codec.h"
#include "raft/transport/inbound.h"
#include "raft/transport/link.h"
#include "raft/transport/protocol.h"
#include "schema/rpc/server.h"
#include "schema/rpc/sync.h"

namespace coord::raft {

namespace {

constexpr Duration kHandshakeTimeout = seconds(2);

rpc::ServerOptions server_options(const TransportOptions& options) {
  rpc::ServerOptions server;
  server.connections_max = options.connections_max;
  server.tls = options.tls;
  server.handshake_timeout = kHandshakeTimeout;
  server.connection = connection_options(options);
  server.connection.messages.hold_reads = true;
  server.connection.messages.unadmitted_bytes_max = 64 * limits::kKiB;
  return server;
}

bool is_reply(const Message& message) {
  return std::holds_alternative<AppendReply>(message.body) ||
         std::holds_alternative<HeartbeatReply>(message.body) ||
         std::holds_alternative<VoteReply>(message.body) ||
         std::holds_alternative<ReadIndexReply>(message.body) ||
         std::holds_alternative<SnapshotReply>(message.body);
}

// Why a link exists.
enum class PeerKind {
  kMember,   // the peer is in the configuration
  kLeaving,  // it was removed recently
  kGuest,    // it dialled us, but is not in the configuration
};

struct Peer {
  std::unique_ptr<Link> link;
  PeerKind kind = PeerKind::kMember;
  kj::TimePoint since =
      kj::origin<kj::TimePoint>();  // kLeaving: time of removal; kGuest: last time connected
};

}  // namespace

class Transport::Impl final : public Admission {
 public:
  Impl(kj::Network& network, kj::Timer& timer, TransportOptions options, Handlers handlers)
      : network_(network),
        timer_(timer),
        options_(std::move(options)),
        handlers_(counting_received(std::move(handlers))),
        link_handlers_(handlers_of_links()),
        random_(options_.seed ^ options_.self.value()),
        inbound_(std::make_shared<InboundPeers>(timer, options_, handlers_, *this)),
        server_(
            timer,
            [inbound = inbound_](rpc::Server::Peer connection) -> capnp::Capability::Client {
              return schema::Peer::Client(kj::heap<PeerBootstrap>(inbound, std::move(connection)));
            },
            server_options(options_)),
        sweeping_(sweep_periodically()) {}
  ~Impl() noexcept override { inbound_->close(); }
  Impl(const Impl&) = delete;

  kj::Promise<void> listen(kj::Own<kj::ConnectionReceiver> receiver) {
    return server_.listen(kj::mv(receiver));
  }

  void set_cluster(ClusterId cluster) {
    CHECK(options_.cluster.is_zero() || options_.cluster == cluster, "the cluster id changes");
    options_.cluster = cluster;
  }

  rpc::Task<Result<Survey>> survey(MemberId member, std::string address, ClusterId origin) {
    return raft::survey(network_, timer_, options_, handlers_, {member, std::move(address)},
                        origin);
  }

  void set_peers(const std::map<MemberId, std::string>& peers) {
    for (const auto& [member, address] : peers) {
      if (member != options_.self) dial(member, address, PeerKind::kMember);
    }
    for (auto& [member, peer] : peers_) {
      if (peer.kind != PeerKind::kMember || peers.contains(member)) continue;
      peer.kind = PeerKind::kLeaving;
      peer.since = timer_.now();
    }
  }

  void send(std::vector<Message> messages) {
    for (Message& message : messages) {
      Link* link = find(message.to);
      if (link == nullptr) continue;
      if (is_reply(message)) {
        const Channel channel = channel_of(message);
        link->replies(channel).push_back(std::move(message));
      } else {
        link->gather(std::move(message));
      }
    }
    for (auto& [member, peer] : peers_) {
      send_replies(member, *peer.link, Channel::kControl);
      send_replies(member, *peer.link, Channel::kBulk);
      peer.link->send_gathered();
    }
  }

  bool reaches(MemberId member) const override {
    const Link* link = find(member);
    return link != nullptr && link->connected();
  }

  Link* find(MemberId member) const {
    const auto found = peers_.find(member);
    return found == peers_.end() ? nullptr : found->second.link.get();
  }

 private:
  void send_replies(MemberId member, Link& link, Channel channel) {
    std::vector<Message> replies = std::exchange(link.replies(channel), {});
    if (!replies.empty() && inbound_->reply(member, channel, replies)) {
      for (const Message& reply : replies) link.traffic().sent_bytes += encoded_bytes(reply);
    } else {
      for (Message& reply : replies) link.gather(std::move(reply));
    }
  }

  void dial(MemberId member, const std::string& address, PeerKind kind) {
    Peer& peer = peers_[member];
    const bool was_guest = std::exchange(peer.kind, kind) == PeerKind::kGuest;
    peer.since = timer_.now();
    if (peer.link != nullptr && peer.link->address() == address) return;
    if (peer.link != nullptr && !was_guest) return peer.link->move_to(address);
    peer.link = std::make_unique<Link>(network_, timer_, options_, link_handlers_, member, address,
                                       random_.split());
  }

  Handlers counting_received(Handlers handlers) {
    handlers.receive = [this, receive = std::move(handlers.receive)](Message message) {
      if (Link* link = find(message.from)) link->traffic().received_bytes += encoded_bytes(message);
      receive(std::move(message));
    };
    return handlers;
  }

  Handlers handlers_of_links() {
    Handlers handlers = handlers_;
    handlers.refused = [this](MemberId member, const Error& error) { refused(member, error); };
    return handlers;
  }

  // Anyone can become a guest and make this member dial an address of their choice, so a guest's
  // refusal is not trusted.
  void refused(MemberId member, const Error& error) {
    const PeerKind kind = peers_.at(member).kind;
    // A removed member's address may now belong to its replacement.
    if (kind == PeerKind::kLeaving && error.code == ErrorCode::kWrongMember) return;
    const bool by_a_member = kind == PeerKind::kMember;
    const auto& handler = by_a_member ? handlers_.refused : handlers_.invalid_input;
    if (handler) handler(member, error);
  }

  Status admit(MemberId member, const std::string& address) override {
    const auto known = peers_.find(member);
    // The configured address of a member takes precedence over the one in the handshake.
    if (known != peers_.end() && known->second.kind != PeerKind::kGuest) {
      // The member may not have moved yet, and after a restart only its handshake says from where.
      if (address.size() <= limits::kAddressBytesMax) known->second.link->fall_back_to(address);
      known->second.link->redial_now();
      return {};
    }
    if (address.empty() || address.size() > limits::kAddressBytesMax) {
      return make_error(ErrorCode::kInvalidArgument,
                        "member {} is not in the configuration and sent no valid address", member);
    }
    if (known == peers_.end() && guests() >= options_.guests_max && !evict_guest()) {
      return make_error(ErrorCode::kOverloaded,
                        "{} peers outside the configuration are already connected",
                        options_.guests_max);
    }
    dial(member, address, PeerKind::kGuest);
    find(member)->redial_now();
    return {};
  }

  std::size_t guests() const {
    return static_cast<std::size_t>(
        std::count_if(peers_.begin(), peers_.end(),
                      [](const auto& entry) { return entry.second.kind == PeerKind::kGuest; }));
  }

  // Evicts a guest that is not currently connected.
  bool evict_guest() {
    const auto guest = std::find_if(peers_.begin(), peers_.end(), [](const auto& entry) {
      return entry.second.kind == PeerKind::kGuest && !entry.second.link->connected();
    });
    if (guest == peers_.end()) return false;
    peers_.erase(guest);
    return true;
  }

  rpc::Task<void> sweep_periodically() {
    while (true) {
      co_await rpc::tick(timer_, to_kj(options_.linger / 4));
      sweep();
    }
  }

  void sweep() {
    kj::TimePoint now = timer_.now();
    const kj::Duration linger = to_kj(options_.linger);
    for (auto entry = peers_.begin(); entry != peers_.end();) {
      auto& [member, peer] = *entry;
      if (peer.kind == PeerKind::kGuest && peer.link->connected()) peer.since = now;
      if (peer.kind == PeerKind::kMember || now - peer.since < linger) {
        ++entry;
        continue;
      }
      // A removed member that redials finds out about its removal when its handshake is refused.
      inbound_->drop(member);
      entry = peers_.erase(entry);
    }
  }

  kj::Network& network_;
  kj::Timer& timer_;
  TransportOptions options_;
  const Handlers handlers_;
  const Handlers link_handlers_;
  Prng random_;
  std::shared_ptr<InboundPeers> inbound_;
  rpc::Server server_;
  std::map<MemberId, Peer> peers_;
  kj::Promise<void> sweeping_;
};

Transport::Transport(kj::Network& network, kj::Timer& timer, TransportOptions options,
                     Handlers handlers)
    : impl_(kj::heap<Impl>(network, timer, std::move(options), std::move(handlers))) {}
Transport::~Transport() noexcept {}

kj::Promise<void> Transport::listen(kj::Own<kj::ConnectionReceiver> receiver) {
  return impl_->listen(kj::mv(receiver));
}

void Transport::set_cluster(ClusterId cluster) {
  impl_->set_cluster(cluster);
}

rpc::Task<Result<Survey>> Transport::survey(MemberId member, std::string address,
                                            ClusterId origin) {
  return impl_->survey(member, std::move(address), origin);
}

void Transport::set_peers(const std::map<MemberId, std::string>& peers) {
  impl_->set_peers(peers);
}

void Transport::send(std::vector<Message> messages) {
  impl_->send(std::move(messages));
}

kj::Maybe<capnp::Capability::Client> Transport::service_of(MemberId member, Channel channel) {
  if (Link* link = impl_->find(member)) return link->service(channel);
  return nullptr;
}

bool Transport::connected(MemberId member) const {
  return impl_->reaches(member);
}

PeerTraffic Transport::traffic(MemberId member) const {
  Link* link = impl_->find(member);
  return link != nullptr ? link->traffic() : PeerTraffic();
}

void Transport::probe(MemberId member) {
  if (Link* link = impl_->find(member)) link->probe();
}

}  // namespace coord::raft
