// Checks that all configured endpoints belong to one cluster.
//
// Members started without --initial-cluster each form their own cluster, and each would grant the
// same lock. So every configured endpoint is asked for its cluster id before the first request is
// sent. If they differ, the client uses the cluster that a majority of them belongs to, or fails.
//
// The check can compare only the endpoints that respond. If a majority of them respond to each of
// two clients with the same list, those clients never use different clusters. If fewer respond,
// each client uses the cluster that it can reach, keeps trying the other endpoints, and fails as
// soon as one responds for another cluster.
//
// A connection to a name reaches only one of its addresses, so each of them is asked too. The name
// still counts as one endpoint. Addresses that are silent or have joined no cluster are ignored.
#include <algorithm>

#include "client/lib/routing/directory.h"

namespace coord::internal {
namespace {

// How long the first request waits for unknown endpoints after the first login: if a majority of
// the endpoints agree, and otherwise.
constexpr Duration kWaitWithMajority = milliseconds(50);
constexpr Duration kWaitWithoutMajority = milliseconds(500);
// A restore may omit a machine. So once only another cluster has responded for this long, the dead
// addresses no longer count. The refusal then lasts a while, because they may still return.
constexpr Duration kForeignTimeMax = seconds(30);
constexpr Duration kForeignRefusalTime = seconds(5);

bool has_address(const std::vector<MemberInfo>& members, const std::string& address) {
  return std::any_of(members.begin(), members.end(),
                     [&](const MemberInfo& member) { return member.client_address == address; });
}

}  // namespace

// Fails with kWrongCluster if the connection must not be used.
Status Directory::admit(Endpoint& endpoint, const Connection& connection) {
  const Connection::LoginInfo& login_info = connection.login_info();
  endpoint.cluster = login_info.header.cluster;
  if (endpoint.cluster != cluster_ && should_switch_cluster(endpoint, login_info)) {
    forget_cluster();
    for (auto& other : endpoints_) {
      if (!other->foreign || other->cluster != endpoint.cluster) continue;
      other->foreign = false;
      other->belongs = true;
    }
  }
  if (cluster_.is_zero()) {
    cluster_ = login_info.header.cluster;
    first_login_at_ = environment_.clock();
    wake_at(first_login_at_ + kWaitWithMajority);
    wake_at(first_login_at_ + kWaitWithoutMajority);
    wake_at(first_login_at_ + name_wait());
    if (stay_) wake_at(first_login_at_ + kFirstPlaceWait);
  }
  return check_cluster(connection);
}

// True if the cluster of `login_info` should replace the one found first: no request has been sent
// yet, and it has a majority of the endpoints, or every connected server is a member of it that was
// restarted alone on an empty disk.
bool Directory::should_switch_cluster(const Endpoint& endpoint,
                                      const Connection::LoginInfo& login_info) const {
  if (check_passed_) return false;
  const auto votes = std::ranges::count_if(endpoints_, [&](const auto& each) {
    return each->configured && each->split.empty() && each->cluster == endpoint.cluster &&
           (each->foreign || each.get() == &endpoint);
  });
  const auto is_configured = [](const auto& each) { return each->configured; };
  if (2 * votes > std::ranges::count_if(endpoints_, is_configured)) return true;
  const bool mutual = has_address(members_, endpoint.address);
  if (mutual && (knows_leader() || login_info.leader.is_zero())) return false;
  return std::all_of(endpoints_.begin(), endpoints_.end(), [&](const auto& other) {
    return other->connection == nullptr || has_address(login_info.members, other->address);
  });
}

void Directory::forget_cluster() {
  for (auto& endpoint : endpoints_) {
    endpoint->belongs = false;
    if (endpoint->connection != nullptr) drop(*endpoint);
  }
  leader_ = nullptr;
  cluster_ = ClusterId();
  term_ = Term();
  elected_ = MemberId();
  members_.clear();
  members_version_ = Index();
  members_version_seen_ = Index();
}

Status Directory::check_cluster(const Connection& connection) const {
  const ClusterId theirs = connection.login_info().header.cluster;
  if (cluster_.is_zero() || theirs == cluster_) return {};
  for (const auto& endpoint : endpoints_) {
    if (!endpoint->belongs || endpoint->foreign || endpoint->address == connection.address()) {
      continue;
    }
    return make_error(ErrorCode::kWrongCluster,
                      "{} belongs to another cluster than {}: was --initial-cluster forgotten?",
                      connection.address(), endpoint->address);
  }
  return make_error(ErrorCode::kWrongCluster,
                    "{} belongs to another cluster than the one this client first connected to",
                    connection.address());
}

// How long the first request waits for the other addresses of a name. One that drops packets, as a
// dead one for IPv6 does, cannot be told from a distant cluster, and must not fail the request.
Duration Directory::name_wait() const {
  return std::min<Duration>(kWaitWithoutMajority, timeout_ / 2);
}

// Returns true once requests may be sent.
bool Directory::cluster_check_passed() {
  if (check_passed_) return true;
  if (cluster_.is_zero()) return false;
  const Duration waited = environment_.clock() - first_login_at_;
  // A member without a leader may run on a disk of an earlier cluster with the same addresses. So
  // its member list proves nothing, and a minority of such members must not decide.
  const bool has_leader = knows_leader();
  const bool disputed = std::any_of(endpoints_.begin(), endpoints_.end(), [](const auto& endpoint) {
    return endpoint->configured && endpoint->foreign;
  });
  if (disputed && !majority_in_cluster()) {
    const auto is_disputing = [this](const auto& endpoint) { return disputes(*endpoint); };
    const bool undecided = std::ranges::any_of(endpoints_, is_disputing);
    if (undecided && !awaits_votes()) {
      update_refusal();
      wake();
    }
    if (undecided || !has_leader) return false;
  }
  const bool silent = std::any_of(endpoints_.begin(), endpoints_.end(), [&](const auto& endpoint) {
    return endpoint->configured && endpoint->connection == nullptr && endpoint->failures == 0 &&
           !(has_leader && has_address(members_, endpoint->address));
  });
  bool asking = false;
  bool agreed = majority_in_cluster();
  for (const auto& endpoint : endpoints_) {
    const NameCheck& check = *endpoint->name_check;
    asking |= check.pending > 0;
    agreed &= check.pending == 0 || check.answered > check.pending;
  }
  if (silent && waited < (agreed ? kWaitWithMajority : kWaitWithoutMajority)) return false;
  if (asking && waited < (agreed ? kWaitWithMajority : name_wait())) return false;
  return check_passed_ = true;
}

bool Directory::majority_in_cluster() const {
  std::size_t given = 0;
  std::size_t ours = 0;
  for (const auto& endpoint : endpoints_) {
    given += endpoint->configured;
    ours += endpoint->configured && endpoint->belongs && endpoint->split.empty();
  }
  return 2 * ours > given;
}

bool Directory::disputes(const Endpoint& endpoint) const {
  return endpoint.foreign && endpoint.configured && !endpoint.belongs &&
         !has_address(members_, endpoint.address);
}

bool Directory::awaits_votes() const {
  return !check_passed_ && environment_.clock() < first_login_at_ + kWaitWithoutMajority &&
         std::ranges::any_of(endpoints_, [](const auto& endpoint) {
           return endpoint->configured && !endpoint->belongs && endpoint->failures == 0;
         });
}

// Follows each lookup, until the name is known to belong to our cluster alone.
void Directory::check_name(const std::string& name, const std::vector<std::string>& addresses) {
  Endpoint* const endpoint = find(name);
  if (closed_ || endpoint == nullptr || !endpoint->configured) return;
  if (endpoint->split.empty() && (endpoint->belongs || addresses.size() < 2)) return;
  endpoint->name_check = std::make_shared<NameCheck>(NameCheck{.pending = addresses.size()});
  for (const std::string& address : addresses) tasks_.add(check_address(name, address));
}

rpc::Task<void> Directory::check_address(std::string name, std::string address) {
  const std::shared_ptr<NameCheck> check = find(name)->name_check;
  const kj::TimePoint until = environment_.timer.now() + to_kj(kConnectTimeout);
  try {
    auto dialling = dialer_.dial_at(name, address).promise();
    const auto connection = co_await environment_.timer.timeoutAt(until, kj::mv(dialling));
    // No password or token goes to an address that may be another cluster's.
    auto greeting = connection->greet(environment_, logins_.client_name()).promise();
    (void)co_await environment_.timer.timeoutAt(until, kj::mv(greeting));
    ++check->answered;
    const ClusterId cluster = connection->login_info().header.cluster;
    if (!cluster.is_zero()) check->clusters.emplace(cluster, address);
  } catch (const kj::Exception&) {
    // Silent.
  }
  --check->pending;
  if (find(name) == nullptr) co_return;  // it has left the login file
  Endpoint& endpoint = *find(name);
  const bool was_split = !endpoint.split.empty();
  if (check->clusters.size() > 1) {
    endpoint.split = fmt::format(
        "{} has the addresses {} and {}, which belong to different clusters: was "
        "--initial-cluster forgotten?",
        endpoint.address, check->clusters.begin()->second, check->clusters.rbegin()->second);
  } else if (check->pending == 0 && check->clusters.contains(cluster_)) {
    endpoint.split.clear();
  }
  if (was_split || !endpoint.split.empty()) update_refusal();
  wake();
}

// Connects to each configured endpoint not yet seen in our cluster. Returns false if there is none.
bool Directory::connect_unchecked() {
  bool missing = false;
  for (auto& endpoint : endpoints_) {
    // A client that stays may have many addresses, and must not cost every member a handshake.
    const bool surplus = endpoint->place >= kMembersWanted;
    if (surplus && knows_leader() && has_address(members_, endpoint->address))
      endpoint->belongs = true;
    if (!endpoint->configured || endpoint->belongs) continue;
    missing = true;
    if (rejected_until_.has_value() || (surplus && cluster_.is_zero())) continue;
    if (endpoint->may_connect(environment_.clock())) start_connecting(*endpoint);
  }
  return missing;
}

// Repeats until all configured endpoints have been seen in our cluster.
void Directory::check_endpoints() {
  if (!connect_unchecked()) return;
  after(environment_.jittered(check_backoff_.next()), [this] {
    if (!closed_) check_endpoints();
  });
}

bool Directory::is_replaced() const {
  const auto foreign = std::ranges::count_if(
      endpoints_, [](const auto& endpoint) { return static_cast<bool>(endpoint->foreign); });
  return foreign_since_ <= environment_.clock() - kForeignTimeMax &&
         2 * static_cast<std::size_t>(foreign) >= endpoints_.size();
}

// Recomputes refusal_.
void Directory::update_refusal() {
  refusal_.reset();
  rejected_until_.reset();
  const auto all = [this](auto holds) {
    return std::all_of(endpoints_.begin(), endpoints_.end(),
                       [&](const auto& endpoint) { return holds(*endpoint); });
  };
  const Instant now = environment_.clock();
  const bool only_foreign =
      !has_connection() && !all([](const Endpoint& endpoint) { return !endpoint.foreign; });
  foreign_since_ = only_foreign ? std::min(foreign_since_, now) : Instant::max();
  if (endpoints_.empty()) {
    refusal_ = make_error(ErrorCode::kInvalidArgument,
                          "no endpoint is given: ClientOptions::endpoints is empty, and no login "
                          "file has a line endpoints = HOST:PORT,...");
  } else if (logins_.options_error().has_value()) {
    refusal_ = logins_.options_error();
  } else if (cluster_.is_zero() &&
             all([](const Endpoint& endpoint) { return endpoint.unusable; })) {
    refusal_ = make_error(ErrorCode::kUnreachable, "{}", connect_error());
  } else if (all([](const Endpoint& endpoint) { return endpoint.foreign; })) {
    refusal_ = make_error(ErrorCode::kWrongCluster, "{}", connect_error());
  } else if (foreign_since_ <= now - kForeignTimeMax) {
    refusal_ = make_error(ErrorCode::kWrongCluster, "{}", connect_error());
    rejected_until_ = now + kForeignRefusalTime;
  } else {
    check_rejection();
  }
  // With a majority of the endpoints in this cluster, no client with the same ones can use another.
  if (majority_in_cluster()) return;
  for (const auto& endpoint : endpoints_) {
    if (!endpoint->split.empty())
      refusal_ = make_error(ErrorCode::kWrongCluster, "{}", endpoint->split);
    if (disputes(*endpoint) && !awaits_votes())
      refusal_ = make_error(ErrorCode::kWrongCluster, "{}", endpoint->connect_error);
  }
}

}  // namespace coord::internal
