// One member's service: builds and owns the components that all API handlers share. coordd, the
// simulation and the tests differ only in the host that they give it.
#pragma once

#include <cstddef>
#include <cstdint>
#include <filesystem>
#include <functional>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/prng.h"
#include "raft/node/node.h"
#include "schema/coord.capnp.h"
#include "service/admission/client_quotas.h"
#include "service/admission/prefix_quotas.h"
#include "service/admission/request_stats.h"
#include "service/admission/scheduler.h"
#include "service/api/codec.h"
#include "service/api/direct_endpoint.h"
#include "service/api/drain.h"
#include "service/api/host.h"
#include "service/api/locks/hold_history.h"
#include "service/api/relay.h"
#include "service/api/validate.h"
#include "service/auth/audit_log.h"
#include "service/auth/gate.h"
#include "service/auth/login_throttle.h"
#include "service/auth/passwords.h"
#include "service/auth/sasl/options.h"
#include "service/health/events/event_log.h"
#include "service/health/events/leader_changes.h"
#include "service/health/fitness_monitor.h"
#include "service/health/level_gate.h"
#include "service/health/succession.h"
#include "service/replica/applier.h"
#include "service/replica/clock.h"
#include "service/replica/forwarder.h"
#include "service/replica/leader_tracker.h"
#include "service/replica/read_barrier.h"
#include "service/state/state.h"
#include "service/upkeep/compactor.h"
#include "service/upkeep/delete_finisher.h"
#include "service/upkeep/lease_keeper.h"
#include "service/upkeep/lock_waiters.h"
#include "service/upkeep/lost_holds.h"
#include "service/watch/watch_hub.h"

namespace coord::rpc {
class IoThreads;
}

namespace coord::service {

class CertificateLogins;
class ClientActivity;
class Prefetcher;
class Sasl;
class TreeHub;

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
  CompactorOptions history = {};
  std::string version = {};
  std::vector<std::string> jwt_issuers = {};  // these two as for Issuers
  std::string jwt_audience = {};
  SaslOptions sasl = {};
};

struct ApiDependencies {
  raft::Node& node;
  State& state;
  Applier& applier;
  HostPeers& peers;
  HostDisk& disk;
  HostProcess& process;
  Clock clock;
  // For work off the loop: see Worker. If `post` is null, such work runs on the loop.
  std::function<void(std::function<void()>)> post;
  std::function<void(std::function<void()>)> run;
  // Unpredictable in coordd.
  std::function<std::uint64_t()> random;
  // Corrects `clock`, unless it is null.
  PeerClocks* peer_clocks = nullptr;
  rpc::IoThreads* threads = nullptr;  // null: the loop owns all sockets
};

// Loop thread. Must outlive every capability that refers to it.
struct Context {
  Context(ApiOptions options_in, ApiDependencies deps_in);
  Context(const Context&) = delete;
  Context& operator=(const Context&) = delete;

  // The bootstrap capabilities of one connection. In services.cc and peer_calls.cc.
  schema::Coord::Client client_capability(ClientPeer peer);
  schema::Forward::Client peer_capability();

  // Applies to the next request of every connection. Only the configurable limits may change.
  void set_limits(const RequestLimits& limits);
  // Stores this member's record in the state, through the leader, unless it is already there.
  // Resolves after one attempt. In peer_calls.cc.
  kj::Promise<Status> publish_self(MemberRecord record);
  // Runs a read barrier. Resolves with the read index once this member has applied everything
  // committed before the call. Errors as for ReadBarrier::wait().
  rpc::Task<Result<Index>> read_index(Duration timeout);
  // Sends the calls that this turn has gathered for the leader.
  void flush_relays();
  bool relays_need_flush() const {
    return write_relay.needs_flush() || renewal_relay.needs_flush();
  }
  // Fails all pending and future requests with kShuttingDown.
  void shut_down();

  // Converts a request's timeout to a deadline. 0 selects the default.
  Instant deadline(std::uint32_t ms) const;
  // Converts a deadline to a request's timeout, which is at least 1.
  std::uint32_t remaining_ms(Instant deadline) const;

  void fill(schema::Header::Builder header) const;
  // Encodes the error, adding the leader's address if another member is known to lead.
  void fail(Error error, schema::Failure::Builder failure) const;
  Error not_leader() const;
  // The quotas that are on: see append_fullest(). Null: of all clients.
  std::vector<QuotaUsage> quotas(const QuotaScope* scope = nullptr) const;
  // A member's published record, or else its id and initial name.
  MemberRecord member(MemberId id) const;
  // A member's name, or its id if the name is unknown.
  std::string name_of(MemberId id) const;

  // For ServiceObserver.
  void on_fact(const raft::Fact& fact);
  void on_reloaded();
  // The service's part of ApplierHost.
  std::size_t prepare(std::span<const raft::Entry> entries);
  bool fetch(const Bytes& command);
  void on_proposal(const Bytes& command);
  void after_apply();

  // Destroyed from last to first, so a component may hold on to those before it.
  ApiOptions options;
  ApiDependencies deps;
  StateLeaseSource lease_source{deps.state};
  LeaseKeeper leases;
  StateWatchSource watch_source{deps.state};
  WatchHub watches;
  Compactor compactor;
  RequestValidator validator;
  RequestLimits limits_of_etcd;
  RequestValidator etcd_validator;  // see ProtocolProfile::etcd
  // The tree's front end limits its packets; a call of them must only fit in a log entry.
  const RequestLimits limits_of_tree{.request_bytes_max = limits::kConfigurableRequestBytesMax};
  RequestValidator tree_validator{limits_of_tree};
  EventLog events;
  LeaderChanges leader_changes;
  LostHolds lost_holds;
  HoldHistory hold_history{deps.state, lost_holds};
  LeaderTracker leader;
  Forwarder forwarder;
  WriteRelay write_relay{*this};
  RenewalRelay renewal_relay{*this};
  ReadBarrier barrier;
  mutable RequestStats requests;
  Scheduler scheduler;
  LockWaiters locks;
  PeerTable peer_table;
  ClusterSpace space;
  Succession succession;
  LevelGate levels;
  DeleteFinisher finisher;
  ClientQuotas client_quotas;
  PrefixQuotas prefix_quotas;
  std::shared_ptr<ClientActivity> activity = {};
  AuditLog audit;
  std::shared_ptr<Issuers> issuers;
  Gate gate;
  std::shared_ptr<CertificateLogins> certificate_logins = {};
  LoginThrottle throttle;
  Passwords passwords;
  std::shared_ptr<Sasl> sasl;
  Prng random;
  Drain drain{*this};
  FitnessMonitor fitness;
  std::shared_ptr<TreeHub> tree = {};
  DirectEndpoint endpoint{*this};  // for the front ends
  // Each is in the middle of its own command.
  std::shared_ptr<Prefetcher> before_applying;
  std::shared_ptr<Prefetcher> before_proposing;
  // The reserved places that this member has granted as the leader of a term: see claim_place().
  std::map<std::pair<Term, MemberId>, Incarnation> claims;
  raft::LogId last_setting;   // the last change of a setting that this member has proposed
  std::size_t probes = 0;     // in flight
  std::size_t snapshots = 0;  // open for reading by clients
  Instant renewal_tick;       // when the gathered renewals pass the gate; past if there are none
  // Held while the leader fetches the keys that it needs to validate a call.
  rpc::FifoMutex validating;
  // Held while an archive's entries are read from the disk, which delays the log's writes.
  rpc::FifoMutex reading_log;
  std::uint64_t archived_ms = 0;     // the newest `storedMs` of Maintenance.readLog
  std::uint64_t archive_gap_ms = 0;  // when an archive last reported that it lacks entries
  Instant archive_expected_until;    // an archive has read from this member, and may return
  // Cap'n Proto drops a closed connection's calls only in later turns. Last, so that those are
  // cancelled before what they use is destroyed.
  kj::Canceler calls;
};

}  // namespace coord::service
