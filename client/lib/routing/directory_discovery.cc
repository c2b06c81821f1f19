// Discovery of the members and the leader, and detection of unresponsive members.
#include <algorithm>
#include <utility>

#include "client/lib/routing/convert.h"
#include "client/lib/routing/directory.h"

namespace coord::internal {
namespace {

// How long a request waits for a connection to the leader before it goes to a member that forwards.
constexpr Duration kLeaderConnectWait = milliseconds(200);
// How long a Route::kAny request waits for a voter before it goes to a learner.
constexpr Duration kVoterConnectWait = milliseconds(200);
constexpr Duration kAskTimeout = milliseconds(500);
// A leader that sends no data for this long is set aside for members that forward. That can
// leave non-retryable writes in doubt, so it is twice the limit for Route::kAny.
constexpr Duration kSilenceMax = 2 * kAskTimeout;
constexpr Duration kSuspectIntervalMin = milliseconds(100);
constexpr Duration kSuspectIntervalMax = milliseconds(800);
// Limit on configured plus discovered endpoints. Further addresses are ignored.
constexpr std::size_t kEndpointsMax = 64;

// A member that responds slowly is queried less often. Otherwise the queries of a few thousand
// clients that noticed one short delay keep the members too busy to recover from it.
Instant next_query(Instant asked, Instant answered) {
  constexpr int kPausePerDelay = 20;
  return answered + std::min<Duration>(kPausePerDelay * (answered - asked), seconds(2));
}

}  // namespace

void Directory::update_view(const ClusterView& view) {
  if (view.members_version >= members_version_) update_members(view);
  if (view.leader.is_zero() || view.term < term_) return;
  if (view.term > term_) leader_unreachable_ = false;
  term_ = view.term;
  elected_ = view.leader;
  if (stay_) return mark_leader_unreachable();
  Endpoint* endpoint = elected_endpoint();
  if (endpoint == nullptr) return;
  // A whole fleet sees a new leader at the same time, so only a new client connects at once.
  if (check_passed_ && endpoint->connection == nullptr && endpoint != leader_)
    return mark_leader_unreachable();
  set_leader(endpoint);
}

Directory::Endpoint* Directory::elected_endpoint() {
  if (Endpoint* endpoint = connected_to(elected_)) return endpoint;
  const auto member = std::ranges::find(members_, elected_, &MemberInfo::id);
  return member == members_.end() ? nullptr : find(member->client_address);
}

void Directory::update_members(const ClusterView& view) {
  members_version_ = view.members_version;
  members_ = view.members;
  const auto is_listed = [&](const std::string& address) {
    return std::any_of(view.members.begin(), view.members.end(),
                       [&](const MemberInfo& member) { return member.client_address == address; });
  };
  std::erase_if(endpoints_, [&](const auto& endpoint) {
    return may_forget(*endpoint) && !view.members.empty() && !is_listed(endpoint->address);
  });
  if (stay_) return;
  for (const MemberInfo& member : view.members) {
    const std::string& address = member.client_address;
    if (address.empty() || endpoints_.size() >= kEndpointsMax || find(address) != nullptr) continue;
    // A member that is already connected under an alias needs no second connection.
    if (connected_to(member.id) != nullptr) continue;
    endpoints_.push_back(std::make_unique<Endpoint>());
    endpoints_.back()->address = address;
    endpoints_.back()->member = member.id;
    dialer_.prefetch(address);
  }
}

bool Directory::may_forget(const Endpoint& endpoint) const {
  return !endpoint.configured && !endpoint.in_login_file && endpoint.connection == nullptr &&
         !endpoint.connecting && leader_ != &endpoint;
}

bool Directory::is_last_resort(const Endpoint& endpoint) const {
  if (endpoint.connection != nullptr && endpoint.connection->draining) return true;
  if (stay_) return false;
  return std::any_of(members_.begin(), members_.end(), [&](const MemberInfo& member) {
    if (!member.learner) return false;
    return endpoint.connection != nullptr ? endpoint.connection->member() == member.id
                                          : endpoint.address == member.client_address;
  });
}

bool Directory::is_voter_pending() const {
  const Instant now = environment_.clock();
  return std::any_of(endpoints_.begin(), endpoints_.end(), [&](const auto& endpoint) {
    if (endpoint->connection != nullptr || is_last_resort(*endpoint)) return false;
    return endpoint->connecting ? now < endpoint->connecting_since + kVoterConnectWait
                                : endpoint->failures == 0;
  });
}

void Directory::wait_for_voter() {
  if (std::exchange(waiting_for_voter_, true)) return;
  after(kVoterConnectWait, [this] {
    waiting_for_voter_ = false;
    wake();
  });
}

// Repeats until the membership is as new as the version seen in a header: the queried member may
// lag behind the one whose response it forwarded.
void Directory::refresh_members() {
  if (refreshing_ || closed_ || members_version_seen_ <= members_version_) return;
  refreshing_ = true;
  if (const auto connection = pick_any()) tasks_.add(query_members(connection, nullptr));
  after(refresh_backoff_.next(), [this] {
    refreshing_ = false;
    refresh_members();
  });
}

void Directory::refresh_periodically() {
  after(kMembersInterval, [this] {
    if (closed_) return;
    if (const auto connection = pick_any()) tasks_.add(query_members(connection, nullptr));
    // Nothing else would show that a drain was undone. Forwarded responses do not even show its
    // start.
    for (const auto& endpoint : endpoints_) {
      const auto& connection = endpoint->connection;
      if (connection != nullptr && (connection->draining || (stay_ && connection == preferred())))
        tasks_.add(query_members(connection, nullptr));
      if (!endpoint->split.empty()) dialer_.prefetch(endpoint->address);  // see check_name()
    }
    refresh_periodically();
  });
}

void Directory::set_leader(Endpoint* endpoint) {
  if (stay_) return;
  leader_ = endpoint;
  if (leader_ == nullptr) return;
  if (leader_->connection != nullptr) {
    leader_unreachable_ = false;
    lookup_backoff_.reset();
    return;
  }
  // If the leader is unreachable right now, use its followers, which forward.
  const Instant now = environment_.clock();
  if (leader_->connecting ? leader_->connecting_since + kLeaderConnectWait <= now
                          : leader_->not_before > now) {
    return mark_leader_unreachable();
  }
  if (!leader_->connecting) start_connecting(*leader_);
  after(kLeaderConnectWait, [this, endpoint] {
    if (leader_ != endpoint || endpoint->connection != nullptr) return;
    mark_leader_unreachable();
    wake();
  });
}

void Directory::mark_leader_unreachable() {
  leader_ = nullptr;
  leader_unreachable_ = true;
}

void Directory::answered(Connection& connection, schema::Header::Reader header) {
  if (const Index members(header.getMembers()); members > members_version_seen_) {
    members_version_seen_ = members;
    refresh_backoff_.reset();
    refresh_members();
  }
  // A rejection may have no header.
  const MemberId member(header.getMemberId());
  if (member == connection.member()) connection.draining = header.getDraining();
  const bool forwarded = member != connection.member() && !leader_unreachable_;
  const bool changed = !member.is_zero() && (Term(header.getTerm()) > term_ || forwarded);
  if (!changed || endpoint_of(connection) == nullptr) return;
  // A new term may mean a new leader: look it up now instead of after the backoff.
  if (Term(header.getTerm()) > term_ && std::exchange(leader_unreachable_, false)) {
    asking_ = false;
  }
  look_for_leader();
}

bool Directory::not_leader(const std::shared_ptr<Connection>& connection, const std::string& hint) {
  Endpoint* endpoint = endpoint_of(*connection);
  if (leader_ == endpoint) leader_ = nullptr;
  pass_over(*connection);
  if (!stay_ && !hint.empty() && hint != connection->address()) {
    if (find(hint) == nullptr && endpoints_.size() < kEndpointsMax) {
      endpoints_.push_back(std::make_unique<Endpoint>());
      endpoints_.back()->address = hint;
    }
    set_leader(find(hint));
  }
  if (leader_ == nullptr) look_for_leader();
  connection->named_leader = MemberId();
  if (leader_ == nullptr) reach_majority(*connection);
  return leader_ != nullptr && (leader_->connection != nullptr || leader_->failures == 0);
}

void Directory::look_for_leader() {
  if (asking_ || closed_) return;
  asking_ = true;
  for (auto& endpoint : endpoints_) {
    if (endpoint->connection != nullptr) tasks_.add(query_members(endpoint->connection, nullptr));
  }
  after(environment_.jittered(lookup_backoff_.next()), [this] {
    asking_ = false;
    if (leader_ == nullptr) wake();
  });
}

void Directory::suspect(const std::shared_ptr<Connection>& connection, Route route) {
  if (endpoint_of(*connection) == nullptr) return;
  // A call for the leader is also slow at a healthy member that is far from it.
  if (route == Route::kAny) pass_over(*connection);
  tasks_.add(probe(connection, route == Route::kLeader ? kSilenceMax : kAskTimeout));
  if (route == Route::kAny) return;
  reach_majority(*connection);
  for (auto& endpoint : endpoints_) {
    if (endpoint->connection == nullptr || endpoint->connection == connection) continue;
    tasks_.add(query_members(endpoint->connection, connection));
  }
}

rpc::Task<void> Directory::keep_suspecting(std::shared_ptr<Connection> connection, Route route) {
  Backoff backoff(kSuspectIntervalMin, kSuspectIntervalMax);
  while (true) {
    co_await environment_.timer.afterDelay(to_kj(environment_.jittered(backoff.next())));
    suspect(connection, route);
  }
}

// A live member responds to this call immediately, even while other calls are blocked.
rpc::Task<void> Directory::probe(std::shared_ptr<Connection> connection, Duration silence_max) {
  if (endpoint_of(*connection) == nullptr || environment_.clock() < connection->next_probe)
    co_return;
  connection->next_probe = Instant::max();
  const kj::TimePoint asked = environment_.timer.now();
  const Instant sent = environment_.clock();
  bool answered = false;
  try {
    auto asking = connection->cluster().membersRequest().send().then(
        [](auto&& answer) { return MemberId(answer.getLeader()); });
    const MemberId leader =
        co_await environment_.timer.timeoutAfter(to_kj(silence_max), kj::mv(asking));
    connection->named_leader = leader;
    if (leader.is_zero()) pass_over(*connection);
    answered = true;
  } catch (const kj::Exception&) {
    // The response may be queued behind a large one that is still arriving.
  }
  // If this process itself was stalled, first handle the data that arrived meanwhile.
  co_await kj::evalLast([] {});
  connection->next_probe = answered ? next_query(sent, environment_.clock()) : Instant();
  if (!answered && !connection->closed() && connection->last_received() <= asked)
    set_aside(connection);
}

rpc::Task<void> Directory::query_members(std::shared_ptr<Connection> connection,
                                         std::shared_ptr<Connection> suspected) {
  const Instant sent = environment_.clock();
  if (sent < connection->next_query) co_return;
  connection->next_query = sent + kAskTimeout;
  try {
    auto answer = co_await environment_.timer.timeoutAfter(
        to_kj(kAskTimeout), kj::Promise<capnp::Response<schema::Cluster::MembersResults>>(
                                connection->cluster().membersRequest().send()));
    connection->next_query = next_query(sent, environment_.clock());
    if (answer.hasFailure()) {
      // Otherwise the server is not a member, and has no membership to report.
      if (to_error(answer.getFailure()).code == ErrorCode::kUnauthenticated) {
        log_in_again(connection);
      }
      co_return;
    }
    connection->draining = answer.getHeader().getDraining();
    ClusterView view{.members = {},
                     .members_version = Index(answer.getHeader().getMembers()),
                     .leader = MemberId(answer.getLeader()),
                     .term = Term(answer.getHeader().getTerm())};
    connection->named_leader = view.leader;
    if (view.leader.is_zero() && connection->passed_over == 0) pass_over(*connection);
    // Leave the suspected member only if there is a different leader, to which it does not forward.
    // Otherwise its calls must wait, but later ones should go to the leader of a new term.
    const bool leaves = suspected != nullptr && !view.leader.is_zero() && view.term >= term_ &&
                        view.leader != suspected->member() &&
                        view.leader != suspected->named_leader;
    if (suspected != nullptr && !leaves && view.term <= term_) co_return;
    for (const auto member : answer.getMembers()) {
      view.members.push_back(to_member_info(member));
    }
    if (leaves) set_aside(suspected);
    Endpoint* const before = leader_;
    update_view(view);
    if (leader_ != before) wake();
  } catch (const kj::Exception&) {
    // Nothing else would show that a spare connection is of no use.
    tasks_.add(probe(connection, kSilenceMax));
  }
}

}  // namespace coord::internal
