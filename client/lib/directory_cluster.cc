// Checks that all configured endpoints belong to one cluster.
//
// Members started without --initial-cluster each form their own cluster, and each would grant the
// same lock. So every configured endpoint is asked for its cluster id before the first request is
// sent. "One cluster" in client/MANUAL.md gives the guarantees when some do not respond.
#include <algorithm>
#include <utility>

#include "client/lib/directory.h"

namespace coord::internal {
namespace {

// How long the first request waits for unknown endpoints after the first login: if a majority of
// the endpoints agree, and otherwise.
constexpr Duration kStragglerPatience = milliseconds(50);
constexpr Duration kSilencePatience = milliseconds(500);
constexpr Duration kMeetIntervalMax = seconds(10);

bool has_address(const std::vector<MemberInfo>& members, const std::string& address) {
  return std::any_of(members.begin(), members.end(),
                     [&](const MemberInfo& member) { return member.client_address == address; });
}

}  // namespace

// Fails with kWrongCluster if the connection must not be used.
Status Directory::admit(const Endpoint& endpoint, const Connection& connection) {
  const Connection::Greeting& greeting = connection.greeting();
  if (greeting.header.cluster != cluster_ && met_impostor(endpoint, greeting)) forget_cluster();
  if (cluster_.is_zero()) {
    cluster_ = greeting.header.cluster;
    met_at_ = environment_.clock();
    after(kStragglerPatience, [this] { wake(); });
    after(kSilencePatience, [this] { wake(); });
  }
  return check_cluster(connection);
}

// True if the cluster of `greeting` should replace the one found first: no request has been sent
// yet, and every connected server is a member of it that was restarted alone on an empty disk.
bool Directory::met_impostor(const Endpoint& endpoint, const Connection::Greeting& greeting) const {
  if (settled_) return false;
  const bool mutual = has_address(members_, endpoint.address);
  if (mutual && (leader_ != nullptr || greeting.leader.is_zero())) return false;
  return std::all_of(endpoints_.begin(), endpoints_.end(), [&](const auto& other) {
    return other->connection == nullptr || has_address(greeting.members, other->address);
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
  members_.clear();
  members_version_ = Index();
  members_heard_of_ = Index();
}

Status Directory::check_cluster(const Connection& connection) const {
  const ClusterId theirs = connection.greeting().header.cluster;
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

// Returns true once requests may be sent.
bool Directory::settle() {
  if (settled_) return true;
  if (cluster_.is_zero()) return false;
  const Duration waited = environment_.clock() - met_at_;
  const bool silent = std::any_of(endpoints_.begin(), endpoints_.end(), [&](const auto& endpoint) {
    return endpoint->configured && endpoint->connection == nullptr && endpoint->failures == 0 &&
           !has_address(members_, endpoint->address);
  });
  if (silent && waited < (most_belong() ? kStragglerPatience : kSilencePatience)) return false;
  return settled_ = true;
}

bool Directory::most_belong() const {
  std::size_t given = 0;
  std::size_t ours = 0;
  for (const auto& endpoint : endpoints_) {
    given += endpoint->configured;
    ours += endpoint->configured && endpoint->belongs;
  }
  return 2 * ours > given;
}

// Connects to each configured endpoint not yet seen in our cluster, and retries until all are.
void Directory::meet_endpoints(Duration pause) {
  bool missing = false;
  for (auto& endpoint : endpoints_) {
    if (!endpoint->configured || endpoint->belongs) continue;
    missing = true;
    if (!endpoint->connecting && endpoint->not_before <= environment_.clock()) {
      start_connecting(*endpoint);
    }
  }
  if (!missing) return;
  after(pause, [this, pause] {
    if (!closed_) meet_endpoints(std::min(2 * pause, kMeetIntervalMax));
  });
}

// Recomputes refusal_.
void Directory::judge_endpoints() {
  refusal_.reset();
  const auto all = [this](auto holds) {
    return std::all_of(endpoints_.begin(), endpoints_.end(),
                       [&](const auto& endpoint) { return holds(*endpoint); });
  };
  if (endpoints_.empty()) {
    refusal_ = make_error(ErrorCode::kInvalidArgument,
                          "no endpoint is given: ClientOptions::endpoints is empty");
  } else if (cluster_.is_zero() && all([](const Endpoint& endpoint) { return endpoint.useless; })) {
    refusal_ = make_error(ErrorCode::kUnreachable, "{}", trouble());
  } else if (all([](const Endpoint& endpoint) { return endpoint.foreign; })) {
    refusal_ = make_error(ErrorCode::kWrongCluster, "{}", trouble());
  }
  // A running client continues while a majority of the endpoints are in its cluster, because then
  // no client with the same endpoints can be using another cluster.
  if (settled_ && most_belong()) return;
  for (const auto& endpoint : endpoints_) {
    // A member that restarted alone on an empty disk is an isolated fault: carry on without it.
    const bool lost_member = endpoint->belongs || has_address(members_, endpoint->address);
    if (!endpoint->foreign || !endpoint->configured || lost_member) continue;
    refusal_ = make_error(ErrorCode::kWrongCluster, "{}", endpoint->trouble);
  }
}

}  // namespace coord::internal
