// Redialling: a further connection to an address whose first one is stuck or congested.
//
// A TCP balancer chooses a member for each connection, and the members' own addresses may be out of
// reach. The only way around a hung or cut-off member is then to dial the same address again.
// Redials overlap, because each may hang too. The first useful one becomes the endpoint's
// connection.
#include <algorithm>
#include <set>
#include <utility>

#include "client/lib/directory.h"

namespace coord::internal {
namespace {

// An attempt to connect that has taken this long is slow.
constexpr Duration kRedialAfter = milliseconds(500);
// Longer than the limit of an ordinary attempt, so that a very slow member is reached too.
constexpr Duration kRedialTimeout = seconds(8);
constexpr Duration kBypassPollInterval = milliseconds(10);
// A list of this many endpoints is taken for the members themselves, until those are known.
constexpr std::size_t kEndpointsOfMembersMin = 3;

}  // namespace

bool Directory::may_be_balancer(const Endpoint& endpoint) const {
  if (members_.empty()) return endpoints_.size() < kEndpointsOfMembersMin;
  return members_.size() > 1 &&
         std::ranges::count(members_, endpoint.address, &MemberInfo::client_address) != 1;
}

// The endpoint's member is slow, or cannot reach a leader.
void Directory::redial_if_stuck(Endpoint& endpoint) {
  if (!may_be_balancer(endpoint)) return;
  std::set<MemberId> reached;
  for (const auto& each : endpoints_) {
    if (each->connection != nullptr) reached.insert(each->connection->member());
  }
  // A majority includes a member of any quorum.
  if (2 * reached.size() <= members_.size()) tasks_.add(redial(endpoint));
}

void Directory::redial_slow_endpoints() {
  if (has_connection()) return;
  for (const auto& endpoint : endpoints_) {
    const bool slow =
        endpoint->connecting && endpoint->connecting_since + kRedialAfter <= environment_.clock();
    if (slow && (endpoint->failures > 0 || may_be_balancer(*endpoint)))
      tasks_.add(redial(*endpoint));
  }
}

rpc::Task<void> Directory::redial(Endpoint& endpoint) {
  // Only a configured endpoint is never removed. A second password login would slow the first down.
  const Instant now = environment_.clock();
  if (!endpoint.configured || now < endpoint.next_redial || logins_.password_in_flight()) co_return;
  endpoint.next_redial = now + endpoint.redial_backoff.next();
  const unsigned successes = endpoint.successes;
  auto connection = co_await open_another(endpoint.address);
  if (connection == nullptr || closed_ || endpoint.successes != successes) co_return;
  if (!admit(endpoint, *connection).ok()) co_return;
  if (endpoint.connection != nullptr) {
    const MemberId stuck = endpoint.connection->member();
    if (connection->member() == stuck) co_return;
    // This is a balancer, and an election may end at any moment.
    endpoint.redial_backoff.reset();
    const auto& info = connection->login_info();
    if (info.leader.is_zero() || info.leader == stuck || info.header.term < term_) co_return;
    // Both forward to the same leader, which is only slow.
    if (info.leader == endpoint.connection->probed_leader) co_return;
    drop(endpoint);
  }
  if (endpoint.logging_in != nullptr) endpoint.logging_in->close();
  connected(endpoint, std::move(connection));
}

rpc::Task<std::shared_ptr<Connection>> Directory::bypass(std::shared_ptr<Connection> connection) {
  const std::optional<Instant>& since = connection->opening_bypass_since;
  if (connection->bypass == nullptr && !since.has_value()) tasks_.add(open_bypass(connection));
  while (since.has_value() && environment_.clock() < *since + kRedialAfter &&
         connection->congested()) {
    co_await environment_.timer.afterDelay(to_kj(kBypassPollInterval));
  }
  if (connection->bypass != nullptr) co_return connection->bypass;
  co_return connection;
}

rpc::Task<void> Directory::open_bypass(std::shared_ptr<Connection> connection) {
  connection->opening_bypass_since = environment_.clock();
  auto second = co_await open_another(connection->address());
  connection->opening_bypass_since.reset();
  if (second != nullptr && !connection->closed() && check_cluster(*second).ok())
    connection->bypass = std::move(second);
}

rpc::Task<std::shared_ptr<Connection>> Directory::open_another(std::string address) {
  std::string pending_step;
  try {
    auto attempt = open(std::move(address), pending_step).promise();
    auto result = co_await environment_.timer.timeoutAfter(to_kj(kRedialTimeout), kj::mv(attempt));
    if (result.ok()) co_return std::move(result).value();
  } catch (const kj::Exception&) {
    // Timed out.
  }
  co_return nullptr;
}

}  // namespace coord::internal
