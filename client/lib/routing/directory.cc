#include "client/lib/routing/directory.h"

#include <algorithm>
#include <utility>

namespace coord::internal {
namespace {

// The next endpoint is tried if the previous one has not responded within this time.
constexpr Duration kStagger = milliseconds(30);
// The same for a client with a session, for each pending attempt. Its whole fleet may be dialling,
// and one connection is enough to renew. A tenth of the TTL, if that is less.
constexpr Duration kSessionStaggerMax = seconds(1);
// How long a connection that has failed to log in again stays open for the calls in flight.
constexpr Duration kDrainTime = seconds(1);
constexpr Duration kReconnectDelay = milliseconds(20);
// A client that has sent this many requests through followers moves to the leader without delay.
constexpr unsigned kForwardedMax = 16;

// Fails if the connection does. The delay lets the cancelled calls report their failure first.
kj::Promise<Result<std::shared_ptr<Connection>>> await_response(
    kj::Timer& timer, const std::shared_ptr<Connection>& connection) {
  return timer.afterDelay(to_kj(kReconnectDelay))
      .then([connection] {
        connection->require_open();
        return connection->cluster().membersRequest().send().ignoreResult();
      })
      .then([connection]() -> Result<std::shared_ptr<Connection>> { return connection; });
}

}  // namespace

Directory::Directory(Environment& environment, Logins& logins, const ClientOptions& options,
                     std::function<void()> changed)
    : environment_(environment),
      logins_(logins),
      dialer_(environment, options.tls, std::bind_front(&Directory::check_name, this)),
      changed_(std::move(changed)),
      timeout_(options.timeout),
      login_file_(options.login_endpoints.endpoints == options.endpoints
                      ? options.login_endpoints.file
                      : ""),
      next_reread_(environment.clock() + kRereadInterval),
      stay_(options.stay),
      tasks_(*this) {
  for (const std::string& address : options.endpoints) {
    if (find(address) != nullptr) continue;
    endpoints_.push_back(std::make_unique<Endpoint>());
    Endpoint& endpoint = *endpoints_.back();
    endpoint.address = address;
    endpoint.configured = true;
    const Status usable = check_endpoint(endpoint.address);
    if (usable.ok()) continue;
    endpoint.connect_error = usable.error().message;
    endpoint.unusable = true;
    endpoint.failures = 1;
    endpoint.not_before = Instant::max();
  }
  update_refusal();
  // A random start spreads clients with the same endpoint list over the members.
  if (!endpoints_.empty()) next_pick_ = next_connect_ = environment_.random() % endpoints_.size();
  if (stay_) draw_order();
  refresh_periodically();
  keep_spares();
}

Directory::~Directory() {
  close();
}

void Directory::close() {
  closed_ = true;
  waiters_.clear();
  for (auto& endpoint : endpoints_) {
    if (endpoint->connection != nullptr) endpoint->connection->close();
    endpoint->connection.reset();
    if (endpoint->withdrawn != nullptr) endpoint->withdrawn->close();
  }
}

std::shared_ptr<Connection> Directory::pick(Route route) {
  if (closed_ || refusal().has_value()) return nullptr;
  // The first request triggers the cluster check, and waits for it.
  if (!std::exchange(check_started_, true)) check_endpoints();
  std::shared_ptr<Connection> connection;
  if (cluster_check_passed()) {
    connection = stay_ ? pick_in_order() : route == Route::kLeader ? pick_leader() : pick_voter();
  }
  if (connection == nullptr && !(stay_ && is_served())) connect_to_others();
  return connection;
}

void Directory::connect_to_others() {
  if (rejected_until_.has_value()) return;
  wanted_ = true;
  connect_next();
}

rpc::Task<Result<std::shared_ptr<Connection>>> Directory::wait_for(Route route) {
  while (true) {
    auto connection = pick(route);
    if (connection != nullptr) co_return connection;
    if (refusal_.has_value()) co_return *refusal_;
    co_await when_changed();
  }
}

kj::Promise<void> Directory::when_changed() {
  auto paf = kj::newPromiseAndFulfiller<void>();
  waiters_.push_back(kj::mv(paf.fulfiller));
  return kj::mv(paf.promise);
}

std::shared_ptr<Connection> Directory::pick_after(const Connection& previous,
                                                  const std::vector<const Connection*>& busy) {
  if (refusal().has_value()) return nullptr;
  const auto is_previous = [&](const auto& each) { return each->connection.get() == &previous; };
  const auto place =
      static_cast<std::size_t>(std::ranges::find_if(endpoints_, is_previous) - endpoints_.begin());
  const auto load = [&](const Endpoint& each) {
    return std::ranges::count(busy, each.connection.get());
  };
  const Endpoint* best = nullptr;
  for (std::size_t i = 1; i <= endpoints_.size(); ++i) {
    const Endpoint& each = *endpoints_[(place + i) % endpoints_.size()];
    if (each.connection != nullptr && (best == nullptr || load(each) < load(*best))) best = &each;
  }
  return best == nullptr ? nullptr : best->connection;
}

std::shared_ptr<Connection> Directory::pick_silent(const std::vector<const Connection*>& busy) {
  if (closed_ || has_connection() || refusal().has_value()) return nullptr;
  const auto load = [&](const auto& each) { return std::ranges::count(busy, each.get()); };
  std::shared_ptr<Connection> best;
  for (const auto& each : endpoints_) {
    if (each->silent && (best == nullptr || load(each->withdrawn) < load(best)))
      best = each->withdrawn;
  }
  return best;
}

std::shared_ptr<Connection> Directory::pick_leader() {
  // Returns null briefly during the first attempt to connect to the leader, until that attempt
  // succeeds or the leader is given up.
  if (leader_ != nullptr && (leader_->connection != nullptr || leader_->failures == 0)) {
    return leader_->connection;
  }
  auto fallback = pick_any();
  if (fallback == nullptr) return nullptr;
  // A member that names another leader, or none, may be cut off.
  for (std::size_t i = 0, most = reached(); i < most && fallback->named_leader != elected_; ++i) {
    fallback = pick_any();
  }
  if (leader_unreachable_) {
    if (++forwarded_ % kForwardedMax == 0) move_to_leader();
  } else if (leader_ == nullptr) {
    look_for_leader();
  }
  return fallback;
}

std::shared_ptr<Connection> Directory::pick_any() {
  for (const bool last_resort : {false, true}) {
    for (std::size_t i = 0; i < endpoints_.size(); ++i) {
      Endpoint& endpoint = *endpoints_[(next_pick_ + i) % endpoints_.size()];
      if (endpoint.connection == nullptr || is_last_resort(endpoint) != last_resort) continue;
      next_pick_ = (next_pick_ + i + 1) % endpoints_.size();
      return endpoint.connection;
    }
  }
  return nullptr;
}

// Falls back to a learner or a draining member if no other will be available soon.
std::shared_ptr<Connection> Directory::pick_voter() {
  auto connection = pick_any();
  if (connection == nullptr || !is_last_resort(*endpoint_of(*connection))) return connection;
  connect_to_others();
  if (!is_voter_pending()) return connection;
  wait_for_voter();
  return nullptr;
}

// ------------------------------------------------------------------------------------------------
// Connecting

void Directory::connect_next() {
  if (closed_ || !wanted_ || (racing_ && !urgent_)) return;
  take_new_certificate();
  if (check_passed_ && !has_connection()) reread_endpoints_soon();
  while (Endpoint* candidate = next_candidate()) {
    start_connecting(*candidate);
    if (!urgent_) break;
  }
  urgent_ = false;
  // With a connection, each further attempt needs a request that wants it.
  wanted_ = !has_connection();
  if (wanted_) redial_slow_endpoints();
  if (racing_) return;
  racing_ = true;
  // Re-arm even if no endpoint was eligible now: a backoff may have expired by then.
  after(kStagger, [this] {
    racing_ = false;
    connect_next();
  });
}

Directory::Endpoint* Directory::next_candidate() {
  const Instant now = environment_.clock();
  int pending = 0;
  std::size_t recent = 0;
  Instant latest{};
  for (const auto& endpoint : endpoints_) {
    recent += endpoint->connecting && now < endpoint->connecting_since + kRedialAfter;
    // An address that has never responded may be out of reach, as behind a balancer.
    if (!endpoint->connecting || !endpoint->belongs || endpoint->withdrawn != nullptr) continue;
    ++pending;
    latest = std::max(latest, endpoint->connecting_since);
  }
  if (now < latest + pending * std::min(kSessionStaggerMax, shortest_ttl_ / 10)) return nullptr;
  if (stay_ && recent >= kMembersWanted) return nullptr;
  bool voters = false;  // connected, or about to be
  for (const bool last_resort : {false, true}) {
    if (last_resort && voters) break;
    for (std::size_t i = 0; i < endpoints_.size(); ++i) {
      Endpoint& endpoint = *endpoints_[(next_connect_ + i) % endpoints_.size()];
      if (is_last_resort(endpoint) != last_resort) continue;
      if (endpoint.connection != nullptr || endpoint.connecting) {
        voters = true;
      } else if (endpoint.not_before <= now) {
        next_connect_ = (next_connect_ + i + 1) % endpoints_.size();
        return &endpoint;
      }
    }
  }
  return nullptr;
}

void Directory::start_connecting(Endpoint& endpoint) {
  endpoint.connecting = true;
  endpoint.connecting_since = environment_.clock();
  if (endpoint.withdrawn == nullptr) endpoint.tls_version = dialer_.tls_version();
  tasks_.add(connect_to(endpoint));
}

rpc::Task<void> Directory::connect_to(Endpoint& endpoint) {
  // `endpoint` stays valid: discovered endpoints are removed only while idle.
  const unsigned successes = endpoint.successes;
  std::optional<Error> error;
  try {
    auto attempt = endpoint.attempts[0].wrap(
        endpoint.silent
            ? await_response(environment_.timer, endpoint.withdrawn)
            : open(endpoint.address, endpoint.pending_step, endpoint.withdrawn).promise());
    auto result = co_await environment_.timer.timeoutAfter(to_kj(kConnectTimeout), kj::mv(attempt));
    if (endpoint.successes != successes) co_return;
    Status status = result.ok() ? admit(endpoint, **result) : Status(result.error());
    if (status.ok()) {
      connected(endpoint, std::move(result).value());
      co_return;
    }
    error = status.error();
  } catch (const kj::Exception&) {
    error = make_error(ErrorCode::kUnreachable, "{}", endpoint.pending_step);
  }
  if (endpoint.successes == successes) failed(endpoint, std::move(*error));
}

void Directory::connected(Endpoint& endpoint, std::shared_ptr<Connection> connection) {
  const bool is_first_attempt = endpoint.successes + endpoint.failures == 0;
  endpoint.connecting = false;
  ++endpoint.successes;
  for (kj::Canceler& attempt : endpoint.attempts) attempt.cancel("another attempt has succeeded");
  endpoint.redial_backoff.reset();
  endpoint.spare_backoff.reset();
  endpoint.failures = 0;
  endpoint.failure = ErrorCode::kUnreachable;
  endpoint.silent = false;
  endpoint.backoff.reset();
  endpoint.connect_error.clear();
  endpoint.belongs = true;
  endpoint.foreign = false;
  endpoint.unusable = false;
  endpoint.connection = connection;
  endpoint.member = connection->member();
  const bool is_new = std::exchange(endpoint.withdrawn, nullptr) != connection;
  if (is_new) tasks_.add(watch_connection(connection));
  const auto& login_info = connection->login_info();
  update_view(
      {login_info.members, login_info.members_version, login_info.leader, login_info.header.term});
  // After set_aside(), the login's view is out of date.
  if (!is_new && leader_ == nullptr && connection->member() == elected_) set_leader(&endpoint);
  update_refusal();
  if (stay_ && !check_passed_) connect_unchecked();
  // A member that has restarted may still be catching up.
  if (stay_ && is_new && (!is_first_attempt || login_info.leader.is_zero())) {
    connection->passed_over = 1;
    tasks_.add(check_recovery(connection));
  }
  wanted_ = false;
  wake();
}

void Directory::failed(Endpoint& endpoint, Error error) {
  endpoint.connecting = false;
  endpoint.connect_error = std::move(error.message);
  endpoint.foreign = error.code == ErrorCode::kWrongCluster;
  endpoint.unusable = error.code == ErrorCode::kUnsupported;
  endpoint.failure = error.code;
  endpoint.cause = error.cause;
  ++endpoint.failures;
  endpoint.silent = false;
  if (error.code == ErrorCode::kUnreachable) endpoint.spare_backoff.reset();
  if (auto connection = std::exchange(endpoint.withdrawn, nullptr)) {
    after(error.code == ErrorCode::kUnreachable ? Duration(0) : kDrainTime,
          [connection] { connection->close(); });
  }
  update_refusal();
  const Duration pause = environment_.jittered(endpoint.backoff.next());
  endpoint.not_before = std::max(environment_.clock() + pause, retry_time(error));
  if (leader_ == &endpoint) mark_leader_unreachable();
  reread_endpoints_soon();
  // Try the next endpoint now instead of after kStagger.
  if (wanted_) {
    if (Endpoint* candidate = next_candidate()) start_connecting(*candidate);
  }
  wake();
}

rpc::Task<void> Directory::watch_connection(std::shared_ptr<Connection> connection) {
  try {
    co_await connection->on_disconnect();
  } catch (const kj::Exception&) {
    // A reset is handled like a clean close.
  }
  lost(connection);
}

void Directory::lost(const std::shared_ptr<Connection>& connection) {
  Endpoint* endpoint = endpoint_of(*connection);
  if (endpoint == nullptr) return;
  drop(*endpoint);
  // The member may restart immediately, but the others are more likely to respond.
  endpoint->not_before = environment_.clock() + kReconnectDelay;
  // A further endpoint of a balancer exists only for its connection.
  if (find(endpoint->address) != endpoint) {
    std::erase_if(endpoints_, [&](const auto& each) { return each.get() == endpoint; });
  }
  connect_if_alone();
}

void Directory::set_aside(const std::shared_ptr<Connection>& connection) {
  Endpoint* endpoint = endpoint_of(*connection);
  if (endpoint == nullptr) return;
  endpoint->withdrawn = std::exchange(endpoint->connection, nullptr);
  endpoint->silent = true;
  pass_over(*connection);
  endpoint->pending_step = fmt::format("{} does not answer", endpoint->address);
  start_connecting(*endpoint);
  if (leader_ == endpoint) mark_leader_unreachable();
  connection->calls.cancel("the member does not respond");
  // The second connection closes with its last renewal, which may still be in time.
  if (const auto second = std::exchange(connection->bypass, nullptr))
    second->calls.cancel("the member does not respond");
  connect_if_alone();
}

void Directory::connect_if_alone() {
  reread_endpoints_soon();
  if (reached() == 0) {
    // Redials that found no spare connection must not slow down those that a session depends on.
    for (const auto& each : endpoints_) {
      if (!each->is_near) continue;
      each->redial_backoff.reset();
      each->next_redial = {};
    }
    urgent_ = wanted_ = true;
    connect_next();
  }
  wake();
}

void Directory::drop(Endpoint& endpoint) {
  if (leader_ == &endpoint) leader_ = nullptr;
  // Close later: the connection's own code may still be on the stack.
  tasks_.add(kj::evalLater([connection = std::move(endpoint.connection)] { connection->close(); }));
  endpoint.connection = nullptr;
}

// ------------------------------------------------------------------------------------------------

std::string Directory::connect_error() const {
  std::string all;
  for (const auto& endpoint : endpoints_) {
    if (endpoint->connection != nullptr) return {};
    const std::string& connect_error = endpoint->connecting && endpoint->connect_error.empty()
                                           ? endpoint->pending_step
                                           : endpoint->connect_error;
    // Unusable TLS files give every endpoint the same message.
    if (connect_error.empty() || connect_error == all) continue;
    if (!all.empty()) all += "; ";
    all += connect_error;
  }
  return all;
}

bool Directory::any_names_leader(std::string_view except) const {
  return std::ranges::any_of(endpoints_, [except](const auto& endpoint) {
    return endpoint->connection != nullptr && endpoint->connection->address() != except &&
           !endpoint->connection->named_leader.is_zero();
  });
}

bool Directory::has_connection() const {
  return std::any_of(endpoints_.begin(), endpoints_.end(),
                     [](const auto& endpoint) { return endpoint->connection != nullptr; });
}

std::vector<std::string> Directory::addresses() const {
  std::vector<std::string> result;
  for (const auto& endpoint : endpoints_) {
    if (!std::ranges::contains(result, endpoint->address)) result.push_back(endpoint->address);
  }
  return result;
}

std::shared_ptr<Connection> Directory::connected(const std::string& address) const {
  for (const auto& endpoint : endpoints_) {
    if (endpoint->address == address) return endpoint->connection;
  }
  return nullptr;
}

Directory::Endpoint* Directory::find(const std::string& address) {
  for (auto& endpoint : endpoints_) {
    if (endpoint->address == address) return endpoint.get();
  }
  return nullptr;
}

Directory::Endpoint* Directory::endpoint_of(const Connection& connection) {
  for (auto& endpoint : endpoints_) {
    if (endpoint->connection.get() == &connection) return endpoint.get();
  }
  return nullptr;
}

void Directory::wake() {
  auto waiters = std::exchange(waiters_, {});
  for (auto& waiter : waiters) waiter->fulfill();
  changed_();
}

// A timer counts from the start of the loop's turn, so it may fire before the clock shows `time`.
void Directory::wake_at(Instant time) {
  after(std::max(Duration(0), time - environment_.clock()),
        [this, time] { environment_.clock() < time ? wake_at(time) : wake(); });
}

void Directory::after(Duration delay, std::function<void()> work) {
  tasks_.add(
      environment_.timer.afterDelay(to_kj(delay)).then([work = std::move(work)] { work(); }));
}

void Directory::taskFailed(kj::Exception&& exception) {
  CHECK(false, "a task of the directory failed: {}", exception.getDescription().cStr());
}

}  // namespace coord::internal
