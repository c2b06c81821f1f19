// Redialling: a further connection to an address whose first one is stuck or congested.
//
// A TCP balancer chooses a member for each connection, and the members' own addresses may be out of
// reach. The only way around a hung or cut-off member is then to dial the same address again.
// Redials overlap, because each may hang too. One that succeeds becomes the endpoint's connection.
// If the endpoint has one, a connection to another member is kept in a further Endpoint.
#include <algorithm>
#include <utility>

#include "client/lib/routing/directory.h"

namespace coord::internal {
namespace {

constexpr Duration kBypassPollInterval = milliseconds(10);
// A list of this many endpoints is taken for the members themselves, until those are known.
constexpr std::size_t kEndpointsOfMembersMin = 3;

}  // namespace

bool Directory::may_be_balancer(const Endpoint& endpoint) const {
  if (members_.empty()) return endpoints_.size() < kEndpointsOfMembersMin;
  return members_.size() > 1 &&
         std::ranges::count(members_, endpoint.address, &MemberInfo::client_address) != 1;
}

// Only while nothing is connected. A firewall may have dropped a connection that was set aside.
void Directory::redial_slow_endpoints() {
  for (const auto& endpoint : endpoints_) {
    const bool slow =
        endpoint->connecting && endpoint->connecting_since + kRedialAfter <= environment_.clock();
    if (slow &&
        (may_be_balancer(*endpoint) || (endpoint->silent && endpoint->attempts[1].isEmpty())))
      tasks_.add(redial(*endpoint));
  }
}

rpc::Task<void> Directory::redial(Endpoint& endpoint) {
  // One endpoint redials for each address. A second password login would slow the first down.
  const Instant now = environment_.clock();
  const std::string address = endpoint.address;
  if (find(address) != &endpoint || now < endpoint.next_redial || logins_.password_in_flight())
    co_return;
  endpoint.next_redial = now + environment_.jittered(endpoint.redial_backoff.next());
  // The older attempts stay, because all members may be slow.
  kj::Canceler& slot = endpoint.attempts[endpoint.attempts[1].isEmpty() ? 1 : 2];
  slot.cancel("replaced");
  auto connection = co_await slot.wrap(open_another(address).promise()).catch_([](kj::Exception&&) {
    return std::shared_ptr<Connection>();
  });
  // A discovered endpoint may have been removed meanwhile.
  if (connection == nullptr || closed_ || find(address) != &endpoint) co_return;
  if (!admit(endpoint, *connection).ok()) co_return;
  if (endpoint.connection == nullptr) {
    if (const auto replaced = endpoint.withdrawn) {
      // Its member may only be slow, and the renewals in flight there are then the first to return.
      replaced->calls.cancel("the connection was replaced");
      after(std::min(shortest_ttl_, kConnectTimeout), [replaced] { replaced->close(); });
    }
    connected(endpoint, std::move(connection));
  } else if (connected_to(connection->member()) == nullptr) {
    endpoint.redial_backoff.reset();
    endpoint.spare_backoff.reset();
    endpoints_.push_back(std::make_unique<Endpoint>());
    endpoints_.back()->address = address;
    endpoints_.back()->place = endpoint.place;
    connected(*endpoints_.back(), std::move(connection));
  }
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
    auto result = co_await environment_.timer.timeoutAfter(to_kj(kConnectTimeout), kj::mv(attempt));
    if (result.ok()) co_return std::move(result).value();
  } catch (const kj::Exception&) {
    // Timed out.
  }
  co_return nullptr;
}

}  // namespace coord::internal
