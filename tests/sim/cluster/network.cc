#include "tests/sim/cluster/network.h"

#include <kj/debug.h>
#include <netinet/in.h>

#include <algorithm>
#include <cstring>
#include <deque>
#include "schema/rpc/net/text_network.h"

namespace coord::sim::cluster {

namespace {

// A writer blocks when this many bytes are unread.
constexpr std::size_t kWindowBytes = 256 * 1024;
constexpr std::size_t kSmallPacketBytesMax = 1400;
// The retransmission timeout.
constexpr Duration kRetransmitDelay = milliseconds(200);

kj::Exception disconnected(const char* why) {
  return kj::Exception(kj::Exception::Type::DISCONNECTED, __FILE__, __LINE__, kj::heapString(why));
}

}  // namespace

// -------------------------------------------------------------------------------------------------
// A connection

class Reader;

struct Network::Connection {
  struct Segment {
    Instant sent;
    std::vector<kj::byte> bytes;  // empty: end of stream
  };
  // The receiving state of one end.
  struct Side {
    Host host = 0;
    std::deque<Segment> in_flight;
    bool arriving = false;  // the arrival of the first one is scheduled
    std::vector<kj::byte> received;
    std::size_t taken = 0;  // bytes of `received` that have been read
    std::size_t bytes = 0;  // in flight, or received and unread
    int losses = 0;         // in a row; each doubles the retransmission timeout
    bool ended = false;
    bool broken = false;
    bool closed = false;  // this end's stream has been destroyed
    Reader* reader = nullptr;
    std::vector<kj::Own<kj::PromiseFulfiller<void>>> writers;  // blocked at the other end

    std::size_t take(kj::byte* target, std::size_t max_bytes);
    void release_writers();
  };
  Side sides[2];        // the second one has accepted it
  std::string address;  // that was dialled
};

std::size_t Network::Connection::Side::take(kj::byte* target, std::size_t max_bytes) {
  const std::size_t count = std::min(max_bytes, received.size() - taken);
  if (count > 0) std::memcpy(target, received.data() + taken, count);
  taken += count;
  bytes -= count;
  if (taken == received.size()) {
    received.clear();
    taken = 0;
  }
  if (bytes < kWindowBytes) release_writers();
  return count;
}

void Network::Connection::Side::release_writers() {
  for (auto& writer : std::exchange(writers, {})) {
    if (broken) {
      writer->reject(disconnected("connection reset"));
    } else {
      writer->fulfill();
    }
  }
}

// A pending read.
class Reader final {
 public:
  using Side = Network::Connection::Side;
  Reader(kj::PromiseFulfiller<std::size_t>& fulfiller, std::shared_ptr<void> connection, Side& side,
         kj::byte* buffer, std::size_t min_bytes, std::size_t max_bytes)
      : fulfiller_(fulfiller),
        connection_(kj::mv(connection)),
        side_(side),
        buffer_(buffer),
        min_bytes_(min_bytes),
        max_bytes_(max_bytes) {
    side_.reader = this;
    poll();
  }
  ~Reader() {
    if (side_.reader == this) side_.reader = nullptr;
  }
  Reader(const Reader&) = delete;

  void poll() {
    if (side_.reader != this) return;
    got_ += side_.take(buffer_ + got_, max_bytes_ - got_);
    if (got_ >= min_bytes_ || side_.ended) {
      side_.reader = nullptr;
      fulfiller_.fulfill(kj::cp(got_));
    } else if (side_.broken) {
      side_.reader = nullptr;
      fulfiller_.reject(disconnected("connection reset"));
    }
  }

 private:
  kj::PromiseFulfiller<std::size_t>& fulfiller_;
  const std::shared_ptr<void> connection_;
  Side& side_;
  kj::byte* const buffer_;
  const std::size_t min_bytes_;
  const std::size_t max_bytes_;
  std::size_t got_ = 0;
};

class End final : public kj::AsyncIoStream {
 public:
  End(Network& network, Network::ConnectionPtr connection, int side)
      : network_(network), connection_(kj::mv(connection)), side_(side) {}
  ~End() noexcept {
    own().closed = true;
    if (!other().broken) finish();
    own().release_writers();
  }

  kj::Promise<std::size_t> tryRead(void* buffer, std::size_t min_bytes,
                                   std::size_t max_bytes) override {
    return kj::newAdaptedPromise<std::size_t, Reader>(std::shared_ptr<void>(connection_), own(),
                                                      static_cast<kj::byte*>(buffer), min_bytes,
                                                      max_bytes);
  }
  kj::Promise<void> write(const void* buffer, std::size_t size) override {
    if (own().broken) return disconnected("connection reset");
    put(static_cast<const kj::byte*>(buffer), size);
    return wait_for_window();
  }
  kj::Promise<void> write(kj::ArrayPtr<const kj::ArrayPtr<const kj::byte>> pieces) override {
    if (own().broken) return disconnected("connection reset");
    for (const auto& piece : pieces) put(piece.begin(), piece.size());
    return wait_for_window();
  }
  kj::Promise<void> whenWriteDisconnected() override { return kj::NEVER_DONE; }
  void shutdownWrite() override { finish(); }
  void getpeername(sockaddr* address, kj::uint* length) override {
    sockaddr_in name{};
    name.sin_family = AF_INET;
    name.sin_addr.s_addr = htonl(0x0a000000 + other().host);
    std::memcpy(address, &name, std::min<std::size_t>(*length, sizeof(name)));
    *length = sizeof(name);
  }

 private:
  Network::Connection::Side& own() { return connection_->sides[side_]; }
  Network::Connection::Side& other() { return connection_->sides[1 - side_]; }

  // Bytes written at the same instant arrive together.
  void put(const kj::byte* data, std::size_t size) {
    if (size == 0) return;
    auto& way = other().in_flight;
    const Instant now = network_.simulation_.now();
    if (way.empty() || way.back().sent != now || way.back().bytes.empty()) {
      way.push_back({now, {}});
    }
    way.back().bytes.insert(way.back().bytes.end(), data, data + size);
    other().bytes += size;
    network_.send(connection_, 1 - side_);
  }
  void finish() {
    if (std::exchange(finished_, true)) return;
    other().in_flight.push_back({network_.simulation_.now(), {}});
    network_.send(connection_, 1 - side_);
  }
  kj::Promise<void> wait_for_window() {
    if (other().bytes < kWindowBytes) return kj::READY_NOW;
    auto paf = kj::newPromiseAndFulfiller<void>();
    other().writers.push_back(kj::mv(paf.fulfiller));
    return kj::mv(paf.promise);
  }

  Network& network_;
  const Network::ConnectionPtr connection_;
  const int side_;
  bool finished_ = false;
};

Duration Network::delay() {
  return Duration(1000) + exponential(simulation_.network_rng, delay_mean);
}

Network::Impairment Network::impairment_of(Host from, Host to) const {
  Impairment sum;
  for (const auto& [host, impairment] : impairments) {
    if (host != from && host != to) continue;
    sum.delay += impairment.delay;
    sum.loss_percent = std::max(sum.loss_percent, impairment.loss_percent);
    if (host == to) sum.deaf_until = impairment.deaf_until;
  }
  return sum;
}

bool Network::loses(const Impairment& impairment) {
  return impairment.loss_percent > 0 &&
         simulation_.network_rng.chance(impairment.loss_percent, 100);
}

// Schedules the next arrival. Only one is scheduled at a time, which keeps the order.
void Network::send(const ConnectionPtr& connection, int to) {
  auto& side = connection->sides[to];
  if (side.arriving || side.in_flight.empty()) return;
  side.arriving = true;
  simulation_.after(delay(), [this, connection, to] { arrive(connection, to); });
}

void Network::arrive(const ConnectionPtr& connection, int to) {
  auto& side = connection->sides[to];
  auto& other = connection->sides[1 - to];
  side.arriving = false;
  if (side.broken) return side.in_flight.clear();
  const auto retry_after = [&](Duration pause) {
    side.arriving = true;
    simulation_.after(pause + delay(), [this, connection, to] { arrive(connection, to); });
  };
  if (!reachable(other.host, side.host) ||
      (to == 1 && is_walled(other.host, connection->address))) {
    return retry_after(kRetransmitDelay);
  }
  const Impairment impairment = impairment_of(other.host, side.host);
  if (side.in_flight.empty()) return;
  const Instant due =
      std::max(side.in_flight.front().sent + impairment.delay, impairment.deaf_until);
  if (due > simulation_.now()) return retry_after(due - simulation_.now());
  if (loses(impairment)) return retry_after(kRetransmitDelay * (1 << std::min(side.losses++, 8)));
  side.losses = 0;
  if (side.closed) {
    // Data for a closed socket: the host replies with a reset.
    side.in_flight.clear();
    if (!other.closed) break_side(connection, 1 - to);
    return;
  }
  const bool is_narrow =
      narrow_.contains({other.host, kEverybody}) || narrow_.contains({kEverybody, side.host});
  while (!side.in_flight.empty() &&
         side.in_flight.front().sent + impairment.delay < simulation_.now()) {
    if (is_narrow && side.in_flight.front().bytes.size() > kSmallPacketBytesMax) {
      retry_after(seconds(1));
      break;
    }
    auto piece = kj::mv(side.in_flight.front());
    side.in_flight.pop_front();
    simulation_.trace.mix(piece.bytes.size() << 8 | side.host);
    if (piece.bytes.empty()) {
      side.ended = true;
    } else {
      side.received.insert(side.received.end(), piece.bytes.begin(), piece.bytes.end());
    }
  }
  if (side.reader != nullptr) side.reader->poll();
  send(connection, to);
}

void Network::break_side(const ConnectionPtr& connection, int side) {
  auto& broken = connection->sides[side];
  if (std::exchange(broken.broken, true)) return;
  broken.in_flight.clear();
  if (broken.reader != nullptr) broken.reader->poll();
  connection->sides[1 - side].release_writers();
}

void Network::reset(Host one, Host other) {
  std::erase_if(connections_, [](const auto& connection) { return connection.expired(); });
  for (const auto& weak : connections_) {
    const ConnectionPtr connection = weak.lock();
    const Host a = connection->sides[0].host;
    const Host b = connection->sides[1].host;
    if ((a != one || b != other) && (a != other || b != one)) continue;
    simulation_.reached(Situation::kConnectionReset);
    for (const int side : {0, 1}) {
      simulation_.after(delay(), [this, connection, side] { break_side(connection, side); });
    }
  }
}

void Network::set_power(Host host, bool on) {
  if (on) {
    off_.erase(host);
  } else {
    off_.insert(host);
  }
}

// -------------------------------------------------------------------------------------------------
// Dialling

class Receiver final : public kj::ConnectionReceiver {
 public:
  Receiver(Network& network, Host host, std::string address)
      : network_(network), host_(host), address_(kj::mv(address)) {
    network_.receivers_[address_] = this;
  }
  ~Receiver() noexcept { network_.receivers_.erase(address_); }

  kj::Promise<kj::Own<kj::AsyncIoStream>> accept() override {
    if (!accepted_.empty()) {
      auto stream = kj::mv(accepted_.front());
      accepted_.pop_front();
      return kj::mv(stream);
    }
    auto paf = kj::newPromiseAndFulfiller<kj::Own<kj::AsyncIoStream>>();
    waiting_ = kj::mv(paf.fulfiller);
    return kj::mv(paf.promise);
  }
  kj::uint getPort() override { return 1; }

  Host host() const { return host_; }
  void connected(kj::Own<kj::AsyncIoStream> stream) {
    if (waiting_.get() != nullptr && waiting_->isWaiting()) {
      auto waiting = kj::mv(waiting_);
      waiting->fulfill(kj::mv(stream));
    } else {
      accepted_.push_back(kj::mv(stream));
    }
  }

 private:
  Network& network_;
  const Host host_;
  const std::string address_;
  std::deque<kj::Own<kj::AsyncIoStream>> accepted_;
  kj::Own<kj::PromiseFulfiller<kj::Own<kj::AsyncIoStream>>> waiting_;
};

void Network::dial(
    Host from, std::string address,
    std::shared_ptr<kj::Own<kj::PromiseFulfiller<kj::Own<kj::AsyncIoStream>>>> dialling) {
  // The host's number is in its name: see Member.
  const Host to = static_cast<Host>(std::atoi(address.c_str() + 1));
  const Duration round_trip = delay() + delay() + 2 * impairment_of(from, to).delay;
  simulation_.after(round_trip, [this, from, to, address = kj::mv(address), dialling]() mutable {
    auto& fulfiller = **dialling;
    if (!fulfiller.isWaiting()) return;
    if (!reachable(from, to) || !reachable(to, from) || is_walled(from, address) ||
        loses(impairment_of(from, to))) {
      return simulation_.after(seconds(1), [this, from, address = kj::mv(address), dialling] {
        dial(from, address, dialling);
      });
    }
    const auto receiver = receivers_.find(address);
    if (receiver == receivers_.end()) return fulfiller.reject(disconnected("connection refused"));
    const auto connection = std::make_shared<Connection>();
    connection->address = address;
    connection->sides[0].host = from;
    connection->sides[1].host = to;
    connections_.push_back(connection);
    receiver->second->connected(kj::heap<End>(*this, connection, 1));
    fulfiller.fulfill(kj::heap<End>(*this, connection, 0));
  });
}

class HostNetwork final : public rpc::TextNetwork {
 public:
  HostNetwork(cluster::Network& network, Host host) : network_(network), host_(host) {}

  kj::Promise<kj::Own<kj::NetworkAddress>> parseAddress(kj::StringPtr address, kj::uint) override {
    const std::string text = address.cStr();
    auto connect = [&network = network_, from = host_, text] {
      auto paf = kj::newPromiseAndFulfiller<kj::Own<kj::AsyncIoStream>>();
      network.dial(from, text, std::make_shared<decltype(paf.fulfiller)>(kj::mv(paf.fulfiller)));
      return kj::mv(paf.promise);
    };
    auto listen = [&network = network_, from = host_, text] { return network.listen(from, text); };
    return address_of({text, kj::mv(connect), kj::mv(listen)});
  }

 private:
  cluster::Network& network_;
  const Host host_;
};

kj::Own<kj::Network> Network::at(Host host) {
  return kj::heap<HostNetwork>(*this, host);
}

kj::Own<kj::ConnectionReceiver> Network::listen(Host host, std::string address) {
  return kj::heap<Receiver>(*this, host, kj::mv(address));
}

}  // namespace coord::sim::cluster
