// Spare connections: those to further members, which no request waits for.
//
// When a member fails, all its clients notice at once, and the others cannot complete that many
// handshakes within a TTL. So a client with a session connects to further members beforehand. It
// replaces those connections, and moves to a new leader, at random times.
#include <algorithm>
#include <set>

#include "client/lib/routing/directory.h"

namespace coord::internal {
namespace {

// The longest pause between two rounds of attempts in the background.
constexpr Duration kSpareSpread = seconds(6);

}  // namespace

std::size_t Directory::voters() const {
  return static_cast<std::size_t>(std::ranges::count(members_, false, &MemberInfo::learner));
}

std::size_t Directory::reached() const {
  std::set<MemberId> members;
  for (const auto& each : endpoints_) {
    if (each->connection != nullptr && !is_last_resort(*each))
      members.insert(each->connection->member());
  }
  return members.size();
}

Directory::Endpoint* Directory::connected_to(MemberId member) {
  for (auto& each : endpoints_) {
    if (each->connection != nullptr && each->connection->member() == member) return each.get();
  }
  return nullptr;
}

// The member of `stuck` is slow, or cannot reach a leader. A majority includes a member of any
// quorum, so more connections than that would not help.
void Directory::reach_majority(const Connection& stuck) {
  if (closed_ || (stay_ && is_served()) || (voters() > 0 && 2 * reached() > voters())) return;
  connect_to_others();
  Endpoint* endpoint = find(stuck.address());
  if (endpoint != nullptr && may_be_balancer(*endpoint) && !stuck.congested())
    tasks_.add(redial(*endpoint));
}

void Directory::keep_spares() {
  after(Duration(environment_.random() % kSpareSpread.count()), [this] {
    if (closed_) return;
    keep_spares();
    if (!check_passed_ || !has_connection()) return;
    if (stay_) return restore_order();
    move_to_leader();
    if (shortest_ttl_ == Duration(0)) return;
    std::size_t expected = reached();
    for (const auto& each : endpoints_) expected += each->connecting && each->failures == 0;
    const std::size_t first = environment_.random() % endpoints_.size();
    for (std::size_t i = 0; i < endpoints_.size(); ++i) {
      if (expected >= std::min(kMembersWanted, voters())) break;
      Endpoint& endpoint = *endpoints_[(first + i) % endpoints_.size()];
      // A member may have two addresses. With only one member reached, this may be a balancer.
      if (reached() > 1 && connected_to(endpoint.member) != nullptr) continue;
      if (!is_last_resort(endpoint) && connect_spare(endpoint)) expected += endpoint.failures == 0;
    }
  });
}

// Returns true if it has started an attempt.
bool Directory::connect_spare(Endpoint& endpoint) {
  const Instant now = environment_.clock();
  if (now < endpoint.next_spare) return false;
  if (endpoint.may_connect(now)) {
    start_connecting(endpoint);
  } else if (endpoint.connection != nullptr && may_be_balancer(endpoint)) {
    tasks_.add(redial(endpoint));
  } else {
    return false;
  }
  endpoint.next_spare = now + endpoint.spare_backoff.next();
  return true;
}

void Directory::move_to_leader() {
  Endpoint* endpoint = leader_unreachable_ ? elected_endpoint() : nullptr;
  if (endpoint != nullptr && endpoint->connection == nullptr) connect_spare(*endpoint);
}

}  // namespace coord::internal
