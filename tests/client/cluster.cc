#include "tests/client/cluster.h"

#include <algorithm>
#include <utility>

#include "raft/base/check.h"
#include "schema/rpc/sync.h"

namespace coord::scripted {
namespace {

// An election timeout to notice the partition, and then the leader timeout.
constexpr Duration kUntilNoQuorum = seconds(5);

}  // namespace

Cluster::Cluster(service::TestCluster::Host host, kj::Timer& port_timer,
                 const std::vector<std::string>& addresses, const ClusterOptions& options)
    : host_(host), members_(options.voters, {}, {}, options.configure, host) {
  for (std::size_t i = 0; i < options.servers; ++i) {
    ports_.emplace_back(port_timer, scripts_).address = addresses.at(i);
    if (i >= options.voters) members_.add_waiting();
  }
  elect(0);
  run_until([&] { return server(0).api().leader.serves(); });
  for (std::size_t i = 0; i < options.voters; ++i) publish(server(i), i);
}

Cluster::~Cluster() {
  for (Port& each : ports_) each.close();
  settle();
}

bool Cluster::connect(const std::string& address, kj::Own<kj::AsyncIoStream> stream) {
  for (std::size_t i = 0; i < ports_.size(); ++i) {
    if (port(i).address != address || !port(i).up) continue;
    service::TestMember& member = alone_.contains(i) ? *alone_[i] : server(i);
    port(i).serve(kj::mv(stream), member.api().client_capability({.address = "client:1"}));
    return true;
  }
  return false;
}

void Cluster::cut_all() {
  for (Port& each : ports_) each.cut();
}

void Cluster::settle() {
  for (bool busy = true; busy;) {
    members_.exchange();
    for (const auto& other : others_) other->exchange();
    busy = members_.idle_for() == Duration(0) || std::ranges::any_of(others_, [](auto& other) {
             return other->idle_for() == Duration(0);
           });
  }
}

Duration Cluster::advance(Duration most) {
  Duration step = std::min(most, members_.idle_for());
  for (const auto& other : others_) step = std::min(step, other->idle_for());
  host_.timer.advanceTo(host_.timer.now() + to_kj(step));
  return step;
}

void Cluster::run(Duration time) {
  for (settle(); time > Duration(0); settle()) time -= advance(time);
}

void Cluster::run_until(const std::function<bool()>& holds) {
  Duration left = seconds(60);
  for (settle(); !holds(); settle()) {
    CHECK(left > Duration(0), "the cluster did not complete a change");
    left -= advance(left);
  }
}

service::TestMember& Cluster::newest() {
  service::TestMember* found = &server(0);
  for (std::size_t i = 1; i < ports_.size(); ++i) {
    if (server(i).node().applied() > found->node().applied()) found = &server(i);
  }
  return *found;
}

void Cluster::elect(std::size_t index) {
  members_.heal();
  run_until([&] {
    if (server(index).node().confirmed_leader()) return true;
    // Only the leader accepts this.
    for (std::size_t i = 0; i < ports_.size(); ++i) {
      if (i != index) (void)server(i).node().transfer_leadership(server(index).id());
    }
    settle();
    return server(index).node().confirmed_leader();
  });
}

void Cluster::isolate(std::size_t index) {
  members_.isolate(server(index).id());
  run(kUntilNoQuorum);
}

void Cluster::lose_quorum() {
  for (std::size_t i = 0; i < ports_.size(); ++i) members_.isolate(server(i).id());
  run(kUntilNoQuorum);
}

void Cluster::configure(const std::vector<std::uint64_t>& voters,
                        const std::vector<std::uint64_t>& learners) {
  raft::Configuration target;
  for (const std::uint64_t id : voters) target.voters.emplace_back(id);
  for (const std::uint64_t id : learners) target.learners.emplace_back(id);
  for (const MemberId id : target.members()) target.addresses[id] = members_.address_of(id);
  raft::Node& leader = members_.leader().node();
  // A new voter must catch up as a learner first.
  raft::Configuration first = leader.status().configuration;
  for (const MemberId id : target.voters) {
    if (first.addresses.emplace(id, target.addresses[id]).second) first.learners.push_back(id);
  }
  (void)leader.change_configuration(first);
  run_until([&] { return leader.change_configuration(target).ok(); });
  run_until([&] { return leader.status().configuration == target; });
  for (std::size_t i = 0; i < ports_.size(); ++i) {
    if (target.contains(server(i).id())) publish(server(i), i);
  }
}

void Cluster::publish(service::TestMember& member, std::size_t index) {
  auto published = member.api().publish_self({.id = member.id(),
                                              .name = fmt::format("n{}", index + 1),
                                              .peer_address = members_.address_of(member.id()),
                                              .client_address = port(index).address});
  // This fails for a member that the test has cut off.
  run_until([&] { return published.poll(host_.scope); });
}

void Cluster::restart_alone(std::size_t index) {
  const ClusterId id(100 + others_.size());
  others_.push_back(std::make_unique<service::TestCluster>(
      1, service::RequestLimits(), service::CompactorOptions(),
      [id](service::ApiOptions& options) { options.cluster = id; }, host_));
  service::TestMember& member = others_.back()->member(1);
  run_until([&] { return member.api().leader.serves(); });
  publish(member, index);
  alone_[index] = &member;
  port(index).cut();
}

void Cluster::rejoin(std::size_t index) {
  alone_.erase(index);
  port(index).cut();
}

void Cluster::make_foreign(std::size_t index) {
  isolate(index);
  server(index).api().options.cluster = ClusterId(2);
  port(index).cut();
}

service::TestClient Cluster::admin() {
  service::TestClient client(members_, members_.leader(),
                             {.address = "admin:1", .certificate_name = "root"});
  CHECK(client.log_in() == "ok", "{}", client.error.message);
  return client;
}

void Cluster::write(const service::commands::WriteFill& fill) {
  const service::Ruling verdict = admin().write(fill);
  CHECK(verdict == "ok", "{}", verdict);
  settle();
}

}  // namespace coord::scripted
