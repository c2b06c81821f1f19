// Routing for ClientOptions::stay: a random order of the configured addresses replaces the leader.
//
// All requests go to the first member in that order that serves. A member that times out or fails
// is passed over until a linearizable read succeeds there. The order never changes, so a fleet is
// evenly spread again after its members have restarted.
#include <algorithm>
#include <set>
#include <tuple>
#include <utility>

#include "client/lib/routing/convert.h"
#include "client/lib/routing/directory.h"
#include "raft/base/prng.h"

namespace coord::internal {
namespace {

constexpr milliseconds kRecoveryTimeout{2'000};

bool serves(const std::shared_ptr<Connection>& connection) {
  return connection != nullptr && connection->passed_over == 0 && !connection->draining;
}

}  // namespace

void Directory::draw_order() {
  for (std::size_t i = 0; i < endpoints_.size(); ++i) {
    std::swap(endpoints_[i], endpoints_[i + environment_.random() % (endpoints_.size() - i)]);
    endpoints_[i]->place = i;
  }
  next_connect_ = 0;
  order_seed_ = environment_.random();
}

// The members behind one balancer or name share a place, and have a random order within it.
std::pair<std::size_t, std::uint64_t> Directory::rank(const Endpoint& endpoint) const {
  return {endpoint.place, Prng(order_seed_ ^ endpoint.member.value()).next()};
}

// If all are passed over, each failure moves the requests to the next member.
std::shared_ptr<Connection> Directory::preferred() const {
  const auto key = [this](const Endpoint& each) {
    return std::tuple(each.connection->passed_over, each.connection->draining, rank(each));
  };
  const Endpoint* best = nullptr;
  for (const auto& each : endpoints_) {
    if (each->connection != nullptr && (best == nullptr || key(*each) < key(*best)))
      best = each.get();
  }
  return best == nullptr ? nullptr : best->connection;
}

bool Directory::is_served() const {
  return serves(preferred());
}

bool Directory::prefers_another(const Connection& connection) const {
  return stay_ && is_served() && preferred().get() != &connection;
}

std::shared_ptr<Connection> Directory::pick_in_order() {
  // Otherwise all new clients would start at the member that responds first.
  for (const auto& each : endpoints_) {
    if (each->connection != nullptr) break;
    if (each->successes + each->failures == 0 &&
        environment_.clock() < first_login_at_ + kFirstPlaceWait)
      return nullptr;
  }
  auto connection = preferred();
  if (!serves(connection)) connect_to_others();
  return connection;
}

void Directory::pass_over(Connection& connection) {
  if (stay_) connection.passed_over = ++passes_;
}

// One round in the background: connects to the first members in the order, and leaves the others.
void Directory::restore_order() {
  std::vector<Endpoint*> order;
  for (const auto& each : endpoints_) order.push_back(each.get());
  std::ranges::sort(order, {}, [this](const Endpoint* each) { return rank(*each); });
  const std::size_t wanted = shortest_ttl_ == Duration(0) ? 1 : kMembersWanted;
  std::set<MemberId> serving;
  std::size_t pending = 0;
  for (Endpoint* endpoint : order) {
    const auto& connection = endpoint->connection;
    if (serving.size() >= kMembersWanted) {
      // Only the endpoint and watch_connection() own a connection without calls or watches.
      if (connection.use_count() == 2) drop(*endpoint);
    } else if (serves(connection)) {
      serving.insert(connection->member());
    } else if (connection != nullptr) {
      tasks_.add(check_recovery(connection));
      pending += !connection->draining;
    } else if (serving.size() + pending < wanted &&
               (serving.size() < 2 || !serving.contains(endpoint->member))) {
      pending += (endpoint->connecting || connect_spare(*endpoint)) && endpoint->failures == 0;
    }
  }
  // The only address that works may be a balancer.
  if (pending == 0 && serving.size() < std::min<std::size_t>(wanted, 2))
    connect_spare(*find(preferred()->address()));
}

// The read succeeds only if the member reaches a quorum and has caught up.
rpc::Task<void> Directory::check_recovery(std::shared_ptr<Connection> connection) {
  if (connection->login_info().locked_out) co_return;
  try {
    connection->require_open();
    auto request = connection->kv().readRequest();
    request.setDeadlineMs(static_cast<std::uint32_t>(kRecoveryTimeout.count()));
    auto answer = co_await environment_.timer.timeoutAfter(
        to_kj(kRecoveryTimeout),
        kj::Promise<capnp::Response<schema::Kv::ReadResults>>(request.send()));
    answered(*connection, answer.getHeader());
    if (!answer.hasFailure()) {
      connection->passed_over = 0;
      co_return;
    }
    if (to_error(answer.getFailure()).code == ErrorCode::kUnauthenticated) log_in_again(connection);
  } catch (const kj::Exception&) {
    // The next round tries again.
  }
  // A balancer may have further members.
  if (!closed_ && !is_served()) connect_spare(*find(connection->address()));
}

}  // namespace coord::internal
