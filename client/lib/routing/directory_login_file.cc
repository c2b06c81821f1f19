// Follows the login file while the client runs: its addresses after a failure, and its certificate
// after a refusal.
#include <algorithm>
#include <utility>

#include "client/lib/routing/directory.h"
#include "client/lib/routing/login_file.h"

namespace coord::internal {

void Directory::reread_endpoints_soon() {
  const Instant now = environment_.clock();
  if (login_file_.empty() || now < next_reread_) return;
  next_reread_ = now + kRereadInterval;
  // Later, because the caller may be iterating over the endpoints.
  after(Duration(0), [this] {
    if (!closed_) reread_endpoints();
  });
}

void Directory::reread_endpoints() {
  const Result<std::string> line = read_login_file(login_file_);
  if (!line.ok()) return;
  Result<std::vector<std::string>> addresses = parse_endpoints(*line);
  if (!addresses.ok()) return;
  std::size_t place = 0;
  bool served = false;
  for (const auto& endpoint : endpoints_) {
    place = std::max(place, endpoint->place + 1);
    endpoint->in_login_file = std::ranges::contains(*addresses, endpoint->address);
    endpoint->configured &= endpoint->in_login_file;
    served |= endpoint->in_login_file && endpoint->connection != nullptr;
  }
  std::erase_if(*addresses, [this](const std::string& address) { return find(address); });
  const bool adds = !addresses->empty();
  while (!addresses->empty()) {
    // In a random order, which spreads the clients that stay.
    std::swap(addresses->back(), (*addresses)[environment_.random() % addresses->size()]);
    Endpoint& endpoint = *endpoints_.emplace_back(std::make_unique<Endpoint>());
    endpoint.address = std::move(addresses->back());
    addresses->pop_back();
    endpoint.place = stay_ ? place++ : 0;
    endpoint.in_login_file = true;
    // Once the cluster is decided, another one at this address must not stop the client.
    endpoint.configured = !check_passed_;
  }
  // An address that has left the file stays until it fails while a listed one serves.
  const std::size_t removed = std::erase_if(endpoints_, [&](const auto& endpoint) {
    const bool is_discovered =
        !stay_ && std::ranges::contains(members_, endpoint->address, &MemberInfo::client_address);
    return served && !is_discovered && endpoint->failures > 0 && may_forget(*endpoint);
  });
  if (!adds && removed == 0) return;
  update_refusal();
  if (!check_passed_) connect_unchecked();
  wake();
}

void Directory::take_new_certificate() {
  for (const auto& endpoint : endpoints_) {
    if (endpoint->failure != ErrorCode::kUnauthenticated) continue;
    const std::uint64_t version = dialer_.tls_version();
    if (std::exchange(endpoint->tls_version, version) == version) continue;
    endpoint->not_before = {};
    if (rejected_until_.has_value()) rejected_until_ = Instant();
  }
}

}  // namespace coord::internal
