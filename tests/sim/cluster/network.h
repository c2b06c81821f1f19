// Simulated TCP connections: bytes arrive in order after a delay, wait during a partition, and are
// lost only when the connection breaks.
#pragma once

#include <kj/async-io.h>

#include <map>
#include <memory>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "tests/sim/cluster/simulation.h"

namespace coord::sim::cluster {

using Host = std::uint32_t;
// Member hosts have lower numbers.
inline constexpr Host kFirstClient = 100;

class Network {
 public:
  struct Connection;  // network.cc

  explicit Network(Simulation& simulation) : simulation_(simulation) {}
  Network(const Network&) = delete;
  Network& operator=(const Network&) = delete;

  // Mean one-way delay.
  Duration delay_mean = milliseconds(1);

  // For the packets from and to a host.
  struct Impairment {
    Duration delay{0};
    std::uint64_t loss_percent = 0;
    Instant deaf_until = {};  // its process does not run, so nothing arrives before
  };
  std::map<Host, Impairment> impairments;

  // The kj::Network for processes on that host.
  kj::Own<kj::Network> at(Host host);
  // `address` is "HOST:PORT".
  kj::Own<kj::ConnectionReceiver> listen(Host host, std::string address);

  // Cuts one direction. Connections stay open, and bytes in flight wait.
  void cut(Host from, Host to) { cut_.insert({from, to}); }
  // A firewall drops what that host sends to a listening address, on old connections too.
  static constexpr Host kEverybody = 0;
  void wall(Host from, std::string address) { walls_.emplace(from, std::move(address)); }
  // A connection stops at the first write that fills a packet. One host must be kEverybody.
  void lose_large_packets(Host from, Host to) { narrow_.insert({from, to}); }
  void heal() { cut_.clear(); }
  void heal(Host host) {
    std::erase_if(cut_,
                  [host](const auto& way) { return way.first == host || way.second == host; });
  }
  bool is_cut(Host from, Host to) const { return cut_.contains({from, to}); }
  // Resets every connection between the two hosts; both ends are notified.
  void reset(Host one, Host other);
  // A host without power sends nothing: the other ends must detect that by timeout.
  void set_power(Host host, bool on);

 private:
  friend class End;
  friend class HostNetwork;
  friend class Receiver;
  using ConnectionPtr = std::shared_ptr<Connection>;

  bool reachable(Host from, Host to) const {
    return !cut_.contains({from, to}) && !off_.contains(from) && !off_.contains(to);
  }
  bool is_walled(Host from, const std::string& address) const {
    return !walls_.empty() &&
           (walls_.contains({from, address}) || walls_.contains({kEverybody, address}));
  }
  Impairment impairment_of(Host from, Host to) const;
  bool loses(const Impairment& impairment);
  Duration delay();
  void send(const ConnectionPtr& connection, int to);
  void arrive(const ConnectionPtr& connection, int to);
  void break_side(const ConnectionPtr& connection, int side);
  void dial(Host from, std::string address,
            std::shared_ptr<kj::Own<kj::PromiseFulfiller<kj::Own<kj::AsyncIoStream>>>> dialling);

  Simulation& simulation_;
  std::set<std::pair<Host, Host>> cut_;
  std::set<std::pair<Host, Host>> narrow_;
  std::set<std::pair<Host, std::string>> walls_;
  std::set<Host> off_;
  std::map<std::string, class Receiver*> receivers_;
  std::vector<std::weak_ptr<Connection>> connections_;
};

}  // namespace coord::sim::cluster
