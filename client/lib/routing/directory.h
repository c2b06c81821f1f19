// Directory: tracks the members, their reachability and the leader, and routes requests. I/O
// thread.
//
// Endpoints are configured or discovered from members. A request that finds no connection starts
// staggered attempts, and so does the loss of the last connection. While a connection remains,
// requests use it, and others are made later: see directory_spares.cc.
//
// New connections and rejections identify the leader. While it is unknown or unconnected, requests
// go to any member, which forwards them.
//
// A learner may have no data yet, so Route::kAny uses one only if no voter is reachable. The same
// goes for a member that is draining.
//
// All members must belong to one cluster: see directory_cluster_check.cc. An address may be a
// balancer: see directory_redial.cc. A client that stays routes differently: see directory_stay.cc.
//
// Every response carries a membership version, and a newer one triggers a refresh. An idle client
// also refreshes periodically, because all of its original endpoints may eventually be replaced.
// A login file may name their successors: see directory_login_file.cc.
#pragma once

#include <kj/async.h>

#include <array>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "client/lib/routing/connection.h"
#include "client/lib/routing/environment.h"
#include "client/lib/routing/logins.h"
#include "raft/base/backoff.h"

namespace coord::internal {

// Which members can serve a request.
enum class Route : std::uint8_t {
  kLeader,  // the leader, or a member that forwards to it
  kAny,     // any member, round-robin
};

class Directory final : private kj::TaskSet::ErrorHandler {
 public:
  // `changed` is called when requests that found no connection should try again.
  Directory(Environment& environment, Logins& logins, const ClientOptions& options,
            std::function<void()> changed);
  ~Directory();

  // Returns null if there is no connection yet; `changed` is then called later.
  std::shared_ptr<Connection> pick(Route route);
  // Like pick(), but waits. Fails only with refusal().
  rpc::Task<Result<std::shared_ptr<Connection>>> wait_for(Route route);
  // Resolves when pick() is worth another call.
  kj::Promise<void> when_changed();
  // The connection that follows `previous` in the list, and is not `busy` if there is such a one.
  // Null if nothing is connected. It opens none, so a fleet's rivals cost no handshakes.
  std::shared_ptr<Connection> pick_after(const Connection& previous,
                                         const std::vector<const Connection*>& busy);
  // The least `busy` connection that is set aside for its silence. Null if another one is in use.
  std::shared_ptr<Connection> pick_silent(const std::vector<const Connection*>& busy);
  // Set while every request must fail immediately: the endpoints belong to different clusters
  // (kWrongCluster), none is usable, or none accepts the client (kUnauthenticated, kTls). The last
  // kind ends after a while, so that the caller's request makes another attempt.
  const std::optional<Error>& refusal();
  // True once only other clusters have responded for a long time, and at half of the endpoints, as
  // after a restore. Fewer may be members with a lost disk, during an outage of the others.
  bool is_replaced() const;
  // Returns a logged-in connection that the Directory does not manage: a new one, unless one is
  // given. For `pending_step`, see Dialer::dial().
  rpc::Task<Result<std::shared_ptr<Connection>>> open(
      std::string address, std::string& pending_step,
      std::shared_ptr<Connection> connection = nullptr);
  // Returns a second connection to the same address, for calls that must not wait behind batches,
  // or the given one if that takes too long. After a failed call, reset Connection::bypass.
  rpc::Task<std::shared_ptr<Connection>> bypass(std::shared_ptr<Connection> connection);
  // Handles a kUnauthenticated response. Returns true if the request should be retried: the
  // connection is then logged in again before it is picked.
  bool log_in_again(const std::shared_ptr<Connection>& connection);

  // Drops a connection that has failed.
  void lost(const std::shared_ptr<Connection>& connection);
  // Inspects a response header. Followers forward silently, so a different member id or a newer
  // term triggers a leader lookup. A newer membership version triggers a refresh.
  void answered(Connection& connection, schema::Header::Reader header);
  // Handles a "not the leader" response. `hint` is the leader's address, or empty. Returns true if
  // there is another member to try immediately.
  bool not_leader(const std::shared_ptr<Connection>& connection, const std::string& hint);
  // Probes a slow member, and sets the connection aside if no data at all arrives. For
  // Route::kLeader, also asks the other members whether there is a new leader.
  void suspect(const std::shared_ptr<Connection>& connection, Route route);
  // Repeats suspect() until it is dropped.
  rpc::Task<void> keep_suspecting(std::shared_ptr<Connection> connection, Route route);
  // Connects to more endpoints, because the connected members cannot serve a request right now.
  void connect_to_others();
  // Of the open sessions; zero if there is none. A client with a session keeps spare connections.
  void set_shortest_ttl(Duration ttl) { shortest_ttl_ = ttl; }
  // Hold the result during the renewal of a lease that is no session.
  std::shared_ptr<char> track_renewal() const { return renewals_; }

  bool logs_in_by_certificate() const { return logins_.by_certificate(); }
  bool stays() const { return stay_; }
  // A client that stays then prefers its other members, until this one has recovered.
  void pass_over(Connection& connection);
  // True if a client that stays should move a watch away from this connection.
  bool prefers_another(const Connection& connection) const;

  bool knows_leader() const { return stay_ ? any_names_leader() : leader_ != nullptr; }
  bool any_names_leader(std::string_view except = {}) const;  // of the connected members
  // A message that explains why nothing is connected; empty if something is.
  std::string connect_error() const;
  // That message as an error: kUnreachable, unless members respond but refuse the client.
  Error why_unconnected() const;
  bool has_connection() const;
  bool ever_connected() const { return !cluster_.is_zero(); }
  // All configured and discovered addresses, reachable or not.
  std::vector<std::string> addresses() const;
  // The logged-in connection to that address, or null.
  std::shared_ptr<Connection> connected(const std::string& address) const;
  // Fails with kWrongCluster if the member is not in this client's cluster.
  Status check_cluster(const Connection& connection) const;

  void close();

 private:
  // Interval of the periodic membership refresh.
  static constexpr Duration kMembersInterval = seconds(10);
  // Long, because a busy member has wasted its work on a handshake that is given up.
  static constexpr Duration kConnectTimeout = seconds(8);
  // The shortest time between two readings of the login file's addresses.
  static constexpr Duration kRereadInterval = seconds(1);
  // An attempt to connect that has taken this long is slow.
  static constexpr Duration kRedialAfter = milliseconds(500);
  // How long after its first login a client that stays waits for the first address in its order.
  static constexpr Duration kFirstPlaceWait = milliseconds(200);
  // Of three voters, a majority is then still connected after one failure: see reach_majority().
  static constexpr std::size_t kMembersWanted = 3;

  // One round of asking each address of a name for its cluster.
  struct NameCheck {
    std::size_t pending = 0;
    std::size_t answered = 0;
    std::map<ClusterId, std::string> clusters = {};  // with an address of each
  };

  struct Endpoint {
    std::string address;
    MemberId member;        // the one that is expected at this address
    std::size_t place = 0;  // of the address, in the order of a client that stays
    bool configured = false;
    bool in_login_file = false;     // when that was last reread
    std::uint64_t tls_version = 0;  // of the last new connection: see Dialer::tls_version()
    bool connecting = false;
    Instant connecting_since{};
    std::shared_ptr<Connection> connection;
    // The former `connection`, which the current attempt uses instead of a new one.
    std::shared_ptr<Connection> withdrawn;
    bool silent = false;  // `withdrawn` waits for any response, not for another login
    // The ordinary attempt, and two redials.
    std::array<kj::Canceler, 3> attempts;
    unsigned failures = 0;
    ErrorCode failure = ErrorCode::kUnreachable;  // of the last attempt, if it failed
    ErrorCause cause = ErrorCause::kUnstated;     // of that failure
    Backoff backoff{milliseconds(20), milliseconds(500)};
    Instant not_before{};       // end of the backoff after a failure
    std::string connect_error;  // why the last attempt failed
    std::string pending_step;   // pending step of the current attempt: see Dialer::dial()
    // A member of our cluster has responded at this address at some time.
    bool belongs = false;
    // The last attempt reached a member of another cluster.
    bool foreign = false;
    ClusterId cluster;  // of the last member that it reached
    // The latest check of a name with several addresses.
    std::shared_ptr<NameCheck> name_check = std::make_shared<NameCheck>();
    std::string split;  // the message if they belong to different clusters
    // The address is malformed or is not a client port.
    bool unusable = false;
    // Counts the successful attempts, so that one that a redial has overtaken can be ignored.
    unsigned successes = 0;
    bool is_near = false;  // the last new connection was made quickly
    Instant next_redial{};
    Backoff redial_backoff{milliseconds(100), seconds(2)};
    // Between attempts in the background that cost a handshake and gave no spare connection.
    Instant next_spare{};
    Backoff spare_backoff{seconds(1), seconds(120)};

    bool may_connect(Instant now) const {
      return connection == nullptr && !connecting && not_before <= now;
    }
  };

  std::shared_ptr<Connection> pick_voter();
  std::shared_ptr<Connection> pick_leader();
  std::shared_ptr<Connection> pick_any();

  // Connecting.
  void connect_next();
  Endpoint* next_candidate();
  void start_connecting(Endpoint& endpoint);
  rpc::Task<void> connect_to(Endpoint& endpoint);
  void connected(Endpoint& endpoint, std::shared_ptr<Connection> connection);
  void failed(Endpoint& endpoint, Error error);
  void drop(Endpoint& endpoint);
  // Stops using a connection until its member responds. Its calls fail as if it had been lost, but
  // it stays open: the member may only be overloaded, and a new handshake would add to that.
  void set_aside(const std::shared_ptr<Connection>& connection);
  void connect_if_alone();
  rpc::Task<void> watch_connection(std::shared_ptr<Connection> connection);

  // Connections that no request waits for (directory_spares.cc).
  std::size_t voters() const;
  // The number of different members that are connected, and no last resort.
  std::size_t reached() const;
  Endpoint* connected_to(MemberId member);
  void reach_majority(const Connection& stuck);
  void keep_spares();
  bool connect_spare(Endpoint& endpoint);
  void move_to_leader();

  // A client that stays (directory_stay.cc).
  void draw_order();
  std::pair<std::size_t, std::uint64_t> rank(const Endpoint& endpoint) const;
  // Null if nothing is connected.
  std::shared_ptr<Connection> preferred() const;
  // True if a connected member is neither passed over nor draining.
  bool is_served() const;
  std::shared_ptr<Connection> pick_in_order();
  void restore_order();
  rpc::Task<void> check_recovery(std::shared_ptr<Connection> connection);

  // Further connections to one address (directory_redial.cc).
  bool may_be_balancer(const Endpoint& endpoint) const;
  void redial_slow_endpoints();
  rpc::Task<void> redial(Endpoint& endpoint);
  rpc::Task<void> open_bypass(std::shared_ptr<Connection> connection);
  // Returns null on failure, which only the ordinary attempts report.
  rpc::Task<std::shared_ptr<Connection>> open_another(std::string address);

  // Changes of the login file (directory_login_file.cc).
  void reread_endpoints_soon();
  void reread_endpoints();
  // Ends the backoff at the endpoints that have refused a certificate that is now replaced.
  void take_new_certificate();

  // Refused logins (directory_logins.cc).
  Instant retry_time(const Error& error) const;
  void check_rejection();

  // Cluster check (directory_cluster_check.cc).
  Status admit(Endpoint& endpoint, const Connection& connection);
  bool should_switch_cluster(const Endpoint& endpoint,
                             const Connection::LoginInfo& login_info) const;
  void forget_cluster();
  Duration name_wait() const;
  bool cluster_check_passed();
  bool majority_in_cluster() const;
  // True for a configured endpoint of another cluster, unless it is a member that lost its disk.
  bool disputes(const Endpoint& endpoint) const;
  // True while a new client waits for the endpoints that may give a cluster its majority.
  bool awaits_votes() const;
  void check_name(const std::string& name, const std::vector<std::string>& addresses);
  rpc::Task<void> check_address(std::string name, std::string address);
  void check_endpoints();
  bool connect_unchecked();
  void update_refusal();

  // Discovery of members and the leader (directory_discovery.cc).
  struct ClusterView {
    std::vector<MemberInfo> members;
    Index members_version;
    MemberId leader;
    Term term;
  };
  void update_view(const ClusterView& view);
  void update_members(const ClusterView& view);
  // False for endpoints that the user gave, which may be aliases, and for those in use.
  bool may_forget(const Endpoint& endpoint) const;
  bool is_last_resort(const Endpoint& endpoint) const;
  // True if some unconnected voter has neither failed nor been slow to connect.
  bool is_voter_pending() const;
  void wait_for_voter();
  void refresh_members();
  void refresh_periodically();
  // The endpoint of `elected_`, or null.
  Endpoint* elected_endpoint();
  void set_leader(Endpoint* endpoint);
  // Uses members that forward, until the leader is connected or replaced.
  void mark_leader_unreachable();
  void look_for_leader();
  rpc::Task<void> probe(std::shared_ptr<Connection> connection, Duration silence_max);
  rpc::Task<void> query_members(std::shared_ptr<Connection> connection,
                                std::shared_ptr<Connection> suspected);

  Endpoint* find(const std::string& address);
  Endpoint* endpoint_of(const Connection& connection);
  void wake();
  void wake_at(Instant time);
  void after(Duration delay, std::function<void()> work);
  void taskFailed(kj::Exception&& exception) override;

  Environment& environment_;
  Logins& logins_;
  Dialer dialer_;
  std::function<void()> changed_;
  const milliseconds timeout_;
  const std::string login_file_;  // empty unless the endpoints came from one
  Instant next_reread_;
  const bool stay_;               // leader_ is then always null
  std::uint64_t order_seed_ = 0;  // see rank()
  std::uint64_t passes_ = 1;      // the highest Connection::passed_over
  std::vector<std::unique_ptr<Endpoint>> endpoints_;
  Endpoint* leader_ = nullptr;
  ClusterId cluster_;                       // the only cluster used; zero until the first login
  Instant first_login_at_{};                // time of that login
  bool check_started_ = false;              // the check of the configured endpoints has started
  bool check_passed_ = false;               // that check has passed: requests may be sent
  std::optional<Error> refusal_;            // see refusal()
  std::vector<MemberInfo> members_;         // the newest known membership
  Index members_version_;                   // version of members_
  Index members_version_seen_;              // newest version seen in a header
  Instant foreign_since_ = Instant::max();  // only other clusters have responded since then
  // Set if refusal_ is temporary. Nothing connects until a request comes after this
  // time.
  std::optional<Instant> rejected_until_;
  // The leader is known but not connected, so lookups are of no use until the term changes.
  bool leader_unreachable_ = false;
  unsigned forwarded_ = 0;  // counts the picks in that state
  Duration shortest_ttl_{0};
  const std::shared_ptr<char> renewals_ = std::make_shared<char>();
  bool refreshing_ = false;         // a membership refresh is in progress
  Term term_;                       // newest term seen; leaders of older terms are ignored
  MemberId elected_;                // the leader of term_
  bool wanted_ = false;             // a request is waiting for a connection
  bool racing_ = false;             // a timer will start the next attempt
  bool urgent_ = false;             // no voter is left: do not wait for kStagger
  bool asking_ = false;             // a leader lookup is in progress
  bool waiting_for_voter_ = false;  // a timer will wake the waiters
  bool closed_ = false;
  // Round-robin positions in endpoints_. They are separate because connection attempts would
  // otherwise move the next pick back to the member that has just rejected a request.
  std::size_t next_pick_ = 0;
  std::size_t next_connect_ = 0;
  // Between attempts to reach configured endpoints that have not been seen in our cluster.
  Backoff check_backoff_{milliseconds(250), seconds(10)};
  // Between leader lookups. It grows until a leader is connected.
  Backoff lookup_backoff_{milliseconds(20), milliseconds(200)};
  // Between membership refreshes: the members that know the new version may stay unreachable.
  Backoff refresh_backoff_{milliseconds(50), kMembersInterval};
  std::vector<kj::Own<kj::PromiseFulfiller<void>>> waiters_;
  kj::TaskSet tasks_;
};

}  // namespace coord::internal
