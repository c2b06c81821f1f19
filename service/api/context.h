// The options, dependencies and components that all API handlers of one member share.
#pragma once

#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/duration_histogram.h"
#include "raft/base/prng.h"
#include "raft/core/configuration.h"
#include "raft/node/node.h"
#include "raft/node/snapshots.h"
#include "schema/coord.capnp.h"
#include "service/api/codec.h"
#include "service/api/drain.h"
#include "service/api/profile.h"
#include "service/api/validate.h"
#include "service/auth/audit_log.h"
#include "service/auth/gate.h"
#include "service/auth/login_throttle.h"
#include "service/auth/passwords.h"
#include "service/replica/applier.h"
#include "service/replica/client_quotas.h"
#include "service/replica/clock.h"
#include "service/replica/delete_finisher.h"
#include "service/replica/events/event_log.h"
#include "service/replica/events/leader_changes.h"
#include "service/replica/feature_levels.h"
#include "service/replica/forwarder.h"
#include "service/replica/leader_tracker.h"
#include "service/replica/lock_waiters.h"
#include "service/replica/prefix_quotas.h"
#include "service/replica/read_barrier.h"
#include "service/replica/request_stats.h"
#include "service/replica/scheduler.h"
#include "service/replica/succession.h"
#include "service/state/state.h"

namespace coord::service {

class ClientActivity;
class Compactor;
class LeaseKeeper;
class TreeHub;
class WatchHub;

struct ApiOptions {
  ClusterId cluster;
  MemberId self;
  RequestLimits limits;
  // For requests that specify no deadline.
  Duration default_deadline = seconds(5);
  // The longest that a request may ask for.
  Duration deadline_max = std::chrono::hours(1);
  // How long requests wait while there is no leader; see LeaderTracker.
  Duration leader_timeout = seconds(3);
  // Names of the initial members, used until they publish their records.
  std::map<MemberId, std::string> names;
  std::uint64_t seed = 0;    // for lease ids that the server chooses
  Duration slow_request{0};  // longer requests are logged; zero: none
  Duration token_ttl = std::chrono::hours(1);
  std::filesystem::path audit_log = {};  // empty: none
  PasswordCost password_cost = {};
  std::uint32_t leader_priority = 0;
  Duration election_timeout = milliseconds(500);  // the minimum
};

// The server's own statistics, for status().
struct ServerStats {
  std::string version;
  milliseconds uptime{0};
  std::uint64_t log_bytes = 0;
  std::uint64_t state_bytes = 0;
  std::uint64_t disk_free_bytes = 0;
  std::uint64_t disk_reserve_bytes = 0;
  std::uint64_t connections = 0;
  std::uint64_t watches = 0;
  microseconds loop_stall_max{0};
  std::vector<std::string> warnings = {};
  std::string restart_risk = {};  // why this member might not come back from a restart
  std::string member_list = {};   // in its cluster file; empty: it has none
  std::string cluster_file_problem = {};
  DurationHistogram log_syncs = {};
  std::uint64_t resident_bytes = 0;
};

// Since when and why a peer is out of reach.
struct Outage {
  std::uint64_t since_ms = 0;
  std::string reason = {};
};

// One of the settings that the cluster can have, as it is on this member.
struct SettingInForce {
  std::string name;
  std::string value;
  std::string source;  // as in schema::MemberSetting, and so is the next
  std::string own;
  bool has_names = false;  // of prefixes, users or hosts, which only administrators may see
};

struct SettingChange {
  std::string name;
  std::optional<std::string> value;  // nothing: unset
};

struct ApiDependencies {
  raft::Node& node;
  State& state;
  Applier& applier;
  LeaseKeeper& leases;
  WatchHub& watches;
  Compactor& compactor;
  Clock clock;
  std::function<kj::Maybe<capnp::Capability::Client>(MemberId)> peer_service;
  // Returns an error while writes must be rejected because checkpoints are behind.
  std::function<std::optional<Error>()> refuse_writes;
  std::function<ServerStats()> stats;
  // Fetches the identity of the server at a peer address. Fails with kUnreachable.
  std::function<kj::Promise<Result<raft::Identification>>(std::string address, Duration timeout)>
      identify = {};
  // For messages: why this member is not serving. Nullopt if it is.
  std::function<std::optional<std::string>()> why_not_serving = [] { return std::nullopt; };
  // For messages: why there is no leader, naming the missing members.
  std::function<std::string()> why_no_leader = {};
  // For messages: a peer's name and, if it is unreachable, the reason.
  std::function<std::string(MemberId)> describe = {};
  // The room on this member's disk; see FeatureLevels.
  std::function<const SpaceStatus&()> space_status;
  // Opens a snapshot of the current state, or of a slightly later one.
  std::function<kj::Promise<Result<std::shared_ptr<raft::Snapshot>>>(SnapshotFormat)> take_snapshot;
  // Empty unless this member cannot take the leader's snapshot. To follow the member's name.
  std::function<std::string()> why_no_snapshot = [] { return std::string(); };
  // Writes a warning to the member's log.
  std::function<void(const std::string&)> warn = [](const std::string&) {};
  // Sets the log level, unless the argument is empty, and returns the level in effect.
  std::function<Result<std::string>(std::string_view)> log_level = {};
  // For work off the loop: see Worker. If `post` is null, such work runs on the loop.
  std::function<void(std::function<void()>)> post = {};
  std::function<void(std::function<void()>)> run = {};
  // Unpredictable in coordd.
  std::function<std::uint64_t()> random = {};
  // False from when access control is enabled until a checkpoint has recorded that.
  std::function<bool()> access_control_is_durable = [] { return true; };
  // The names and peer addresses that a cluster file prescribes. Empty if none does.
  std::function<std::map<std::string, std::string>()> listed_members = {};
  // Writes an ordinary line to the member's log.
  std::function<void(const std::string&)> inform = [](const std::string&) {};
  // Asks the clients of all connections to use other members. Returns whether a request is in
  // progress or expected on one of them. Drain calls it repeatedly, from `since` on.
  std::function<bool(Instant since)> send_connections_away = [](Instant) { return false; };
  std::function<std::optional<Outage>(MemberId)> outage_of = [](MemberId) { return std::nullopt; };
  std::function<std::vector<SettingInForce>()> settings = {};
  // Validates a change as a user wrote it, and returns its normal form.
  std::function<Result<SettingChange>(const SettingChange&)> check_setting = {};
};

// Loop thread. Must outlive every capability that refers to it.
struct Context {
  Context(ApiOptions options_in, ApiDependencies deps_in);
  Context(const Context&) = delete;
  Context& operator=(const Context&) = delete;

  // Converts a request's timeout to a deadline. 0 selects the default.
  Instant deadline(std::uint32_t ms) const;
  // Converts a deadline to a request's timeout, which is at least 1.
  std::uint32_t remaining_ms(Instant deadline) const;

  void fill(schema::Header::Builder header) const;
  // Encodes the error, adding the leader's address if another member is known to lead.
  void fail(Error error, schema::Failure::Builder failure) const;
  Error not_leader() const;
  // The quotas that are on.
  std::vector<QuotaUsage> quotas() const;
  // A member's published record, or else its id and initial name.
  MemberRecord member(MemberId id) const;
  // A member's name, or its id if the name is unknown.
  std::string name_of(MemberId id) const;

  // Must be called for every fact that the node reports.
  void on_fact(const raft::Fact& fact);

  ApiOptions options;
  ApiDependencies deps;
  RequestValidator validator;
  RequestLimits limits_of_etcd;
  RequestValidator etcd_validator;  // see ProtocolProfile::etcd
  // The tree's front end limits its packets; a call of them must only fit in a log entry.
  const RequestLimits limits_of_tree{.request_bytes_max = limits::kConfigurableRequestBytesMax};
  RequestValidator tree_validator{limits_of_tree};
  EventLog events;
  LeaderChanges leader_changes;
  LeaderTracker leader;
  Forwarder forwarder;
  ReadBarrier barrier;
  Scheduler scheduler;
  LockWaiters locks;
  Succession succession;
  FeatureLevels levels;
  DeleteFinisher finisher;
  ClientQuotas client_quotas;
  PrefixQuotas prefix_quotas;
  mutable RequestStats requests;
  std::shared_ptr<ClientActivity> activity = {};
  AuditLog audit;
  Gate gate;
  LoginThrottle throttle;
  Passwords passwords;
  Prng random;
  Drain drain{*this};
  std::shared_ptr<TreeHub> tree = {};
  // The reserved places that this member has granted as the leader of a term: see claim_place().
  std::map<std::pair<Term, MemberId>, Incarnation> claims;
  std::size_t probes = 0;     // in flight
  std::size_t snapshots = 0;  // open for reading by clients
  // Cap'n Proto drops a closed connection's calls only in later turns. Last, so that those are
  // cancelled before what they use is destroyed.
  kj::Canceler calls;
};

}  // namespace coord::service
