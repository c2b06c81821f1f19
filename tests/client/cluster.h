// The real members of tests/service/api/cluster.h, each behind a Port (faults.h). Messages and disk
// writes take no time. The member at index 0 has id 1, and leads at first.
//
// Loop thread. The functions that change the cluster run the loop until the change is complete.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "tests/client/faults.h"
#include "tests/service/api/secured.h"

namespace coord::scripted {

struct ClusterOptions {
  std::size_t voters = 3;
  std::size_t servers = 3;  // those that are not voters wait to be added
  std::function<void(service::ApiOptions&)> configure = {};
};

class Cluster final {
 public:
  // The members run on `host`, and the ports on `port_timer`. `addresses` has one for each server.
  Cluster(service::TestCluster::Host host, kj::Timer& port_timer,
          const std::vector<std::string>& addresses, const ClusterOptions& options);
  ~Cluster();

  Port& port(std::size_t index) { return ports_.at(index); }
  // For the calls at all ports.
  Script& on(Method method) { return scripts_[method]; }
  // Returns false if nobody listens at the address.
  bool connect(const std::string& address, kj::Own<kj::AsyncIoStream> stream);
  void cut_all();

  // Runs everything that is due, without advancing time.
  void settle();
  // Advances time to the next event, but by at most `most`, and returns by how much.
  Duration advance(Duration most);
  void run(Duration time);

  service::TestMember& server(std::size_t index) { return members_.member(index + 1); }
  // Of the member that has applied the most.
  service::State& state() { return newest().state(); }
  service::TestMember& newest();

  // Ends all partitions, and makes the member the leader.
  void elect(std::size_t index);
  // Partitions a member from the others, until it fails requests immediately.
  void isolate(std::size_t index);
  // The same for all members.
  void lose_quorum();
  // Changes the membership, by ids. A learner need not have a server.
  void configure(const std::vector<std::uint64_t>& voters,
                 const std::vector<std::uint64_t>& learners = {});
  // The port then serves the only member of a new cluster, until rejoin().
  void restart_alone(std::size_t index);
  void rejoin(std::size_t index);
  // The member then looks like one of an earlier cluster with the same addresses.
  void make_foreign(std::size_t index);

  // A connection to the leader that bypasses the ports. It has a certificate for the user "root".
  service::TestClient admin();
  // Through admin(). Must succeed.
  void write(const service::commands::WriteFill& fill);

 private:
  void run_until(const std::function<bool()>& holds);
  void publish(service::TestMember& member, std::size_t index);

  const service::TestCluster::Host host_;
  Scripts scripts_;
  std::deque<Port> ports_;  // outlives the members, which hold its proxies
  service::TestCluster members_;
  std::vector<std::unique_ptr<service::TestCluster>> others_;
  std::map<std::size_t, service::TestMember*> alone_;  // by index, in `others_`
};

}  // namespace coord::scripted
