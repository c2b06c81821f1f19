// Connections between the hosts of a simulated cluster, as TCP has them: bytes arrive in order and
// late, wait while the way is cut, and are lost only with their connection.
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
// Members have numbers below it.
inline constexpr Host kFirstClient = 100;

class Network {
 public:
  struct Connection;  // network.cc

  explicit Network(Simulation& simulation) : simulation_(simulation) {}
  Network(const Network&) = delete;
  Network& operator=(const Network&) = delete;

  // From one host to another, on average, if nothing else is said.
  Duration delay_mean = milliseconds(1);

  // What a process of that host takes for its network.
  kj::Own<kj::Network> at(Host host);
  // "HOST:PORT" of that host, whatever the name.
  kj::Own<kj::ConnectionReceiver> listen(Host host, std::string address);

  // One way. Connections stay, and what is under way waits.
  void cut(Host from, Host to) { cut_.insert({from, to}); }
  void heal() { cut_.clear(); }
  void heal(Host host) {
    std::erase_if(cut_,
                  [host](const auto& way) { return way.first == host || way.second == host; });
  }
  bool is_cut(Host from, Host to) const { return cut_.contains({from, to}); }
  // Breaks every connection between them; both sides hear of it.
  void reset(Host one, Host other);
  // Without power a host says nothing: whoever is connected to it finds out by himself.
  void set_power(Host host, bool on);

 private:
  friend class End;
  friend class Address;
  friend class Receiver;
  using ConnectionPtr = std::shared_ptr<Connection>;

  bool passes(Host from, Host to) const {
    return !cut_.contains({from, to}) && !off_.contains(from) && !off_.contains(to);
  }
  Duration delay();
  void send(const ConnectionPtr& connection, int to);
  void arrive(const ConnectionPtr& connection, int to);
  void break_side(const ConnectionPtr& connection, int side);
  void dial(Host from, std::string address,
            std::shared_ptr<kj::Own<kj::PromiseFulfiller<kj::Own<kj::AsyncIoStream>>>> dialling);

  Simulation& simulation_;
  std::set<std::pair<Host, Host>> cut_;
  std::set<Host> off_;
  std::map<std::string, class Receiver*> receivers_;
  std::vector<std::weak_ptr<Connection>> connections_;
};

}  // namespace coord::sim::cluster
