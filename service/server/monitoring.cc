#include "service/server/monitoring.h"

#include "service/settings/initial_cluster.h"

#include <spdlog/spdlog.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "schema/identity.h"
#include "schema/rpc/threads/io_threads.h"
#include "service/api/admin/target_configuration.h"
#include "service/api/users/certificate_logins.h"
#include "service/auth/issuers.h"
#include "service/auth/sasl/sasl.h"
#include "service/etcd/grpc/server.h"
#include "service/metrics/exposition.h"
#include "service/metrics/process.h"
#include "service/server/etcd_metrics.h"
#include "service/server/log/logging.h"
#include "service/server/zookeeper_monitoring.h"
#include "service/settings/config.h"
#include "service/state/access/access_control.h"
#include "service/state/groups/groups.h"
#include "service/state/locks/jobs.h"

namespace coord::service {

namespace {

using metrics::Exposition;

// Below one second, which is how long Kubernetes waits for a probe by default.
constexpr milliseconds kReadinessTimeout{900};
// Loop turns of at least this length are logged.
constexpr milliseconds kStallToReport{100};

// Exported from the start, because increase() misses the first event of a series that is new.
constexpr std::array kErrorsAlwaysExported = {
    ErrorCode::kInternal,         ErrorCode::kNoQuorum,       ErrorCode::kDeadlineExceeded,
    ErrorCode::kOverloaded,       ErrorCode::kStorageFull,    ErrorCode::kQuotaExceeded,
    ErrorCode::kPermissionDenied, ErrorCode::kUnauthenticated};
constexpr std::array kStatusesAlwaysExported = {200U, 429U, 500U, 503U, 504U};

std::uint64_t entries_between(Index behind, Index ahead) {
  return behind < ahead ? ahead - behind : 0;
}

void add_identity(Exposition& out, const Identity& identity, const State& state) {
  out.gauge("coord_build_info", "The version of coordd. Always 1.", 1,
            {{"version", version_text()}});
  out.gauge("coord_member_info", "The identity of this member. Always 1.", 1,
            {{"name", identity.name},
             {"member_id", std::to_string(identity.member.value())},
             {"cluster_id", std::to_string(identity.cluster.value())}});
  out.gauge("coord_feature_level", "The feature level in force.", state.level());
  out.gauge("coord_feature_level_supported", "The highest feature level of this build.",
            kFeatureLevel);
}

void add_consensus(Exposition& out, const raft::CoreStatus& core, const raft::NodeCounts& counts) {
  out.gauge("coord_is_leader", "1 if this member leads.", core.role == raft::RoleName::kLeader);
  out.gauge("coord_has_leader", "1 if this member knows a leader.", !core.leader.is_zero());
  out.gauge("coord_is_learner", "1 if this member is a learner.",
            is_learner(core.configuration, core.self));
  out.gauge("coord_voters", "Voters in the configuration.", core.configuration.voters.size());
  out.gauge("coord_learners", "Learners in the configuration.", core.configuration.learners.size());
  out.gauge("coord_term", "The current Raft term.", core.term.value());
  out.counter("coord_leader_changes_total", "Terms whose leader became known to this member.",
              counts.leader_changes);
  out.counter("coord_campaigns_total", "Times that this member was a candidate.", counts.campaigns);

  out.gauge("coord_last_index", "The last entry of the log.", core.last.index.value());
  out.gauge("coord_commit_index", "The last entry known to be committed.", core.commit.value());
  out.gauge("coord_applied_index", "The last entry applied to the state.", core.applied.value());
  out.gauge("coord_commit_lag_entries", "Entries in the log that are not known to be committed.",
            entries_between(core.commit, core.last.index));
  out.gauge("coord_apply_lag_entries", "Committed entries that are not applied yet.",
            entries_between(core.applied, core.commit));

  out.counter("coord_snapshots_needed_total",
              "Times that a peer of this leader fell behind the log and needed a snapshot.",
              counts.snapshots_needed);
  out.counter("coord_snapshots_installed_total", "Snapshots installed from a leader.",
              counts.snapshots_installed);
  for (const auto& [direction, failures] : {std::pair("send", counts.snapshot_send_failures),
                                            {"receive", counts.snapshot_receive_failures}}) {
    out.counter("coord_snapshot_failures_total", "Failed snapshot transfers.", failures,
                {{"direction", direction}});
  }
}

void add_peers(Exposition& out, const raft::CoreStatus& core, const raft::Transport& transport,
               const Context& api) {
  for (const MemberId peer : core.configuration.members()) {
    if (peer == core.self) continue;
    // A rebuilt member keeps its name and gets a new id.
    const std::string name = api.name_of(peer);
    const std::string id = std::to_string(peer.value());
    const metrics::Labels labels = {{"peer", name}, {"peer_id", id}};
    out.gauge("coord_peer_reachable", "1 if this member is connected to the peer.",
              transport.connected(peer), labels);
    const auto progress = core.peers.find(peer);
    if (progress == core.peers.end()) continue;
    if (progress->second.recently_active || !progress->second.match.is_zero()) {
      out.gauge("coord_peer_lag_entries",
                "Entries of the leader that the peer has not acknowledged. Only on the leader, and "
                "absent for a peer that has been down since its election.",
                entries_between(progress->second.match, core.last.index), labels);
    }
    out.gauge("coord_peer_receiving_snapshot",
              "1 if the peer is being sent a snapshot. Only on the leader.",
              progress->second.snapshot, labels);
  }
}

void add_requests(Exposition& out, const RequestStats& requests) {
  for (std::size_t i = 0; i < kOperations; ++i) {
    const auto operation = static_cast<Operation>(i);
    out.histogram("coord_request_duration_seconds",
                  "Latency of the operations that clients sent to this member, failed ones too.",
                  requests.latency(operation), {{"operation", to_string(operation)}});
  }
  std::map<ErrorCode, std::uint64_t> errors = requests.errors();
  for (const ErrorCode code : kErrorsAlwaysExported) errors.try_emplace(code, 0);
  for (const auto& [code, count] : errors) {
    out.counter("coord_request_errors_total", "Requests that this member refused or that failed.",
                count, {{"code", to_string(code)}});
  }
  out.counter("coord_slow_requests_total", "Requests that took at least slow-request-ms.",
              requests.slow_requests());
}

void add_queues(Exposition& out, const Context& api, const frontend::RequestQueue& large) {
  const auto add = [&out](ErrorCause queue, std::size_t length) {
    out.gauge("coord_queue_length", "Requests that wait inside this member.", length,
              {{"queue", overload_name(queue)}});
  };
  out.gauge("coord_write_window_bytes", "Bytes of writes that this member admits at a time.",
            api.scheduler.window().bytes_max());
  add(ErrorCause::kLeader, api.leader.waiting());
  add(ErrorCause::kWrites, api.scheduler.window().waiting());
  add(ErrorCause::kProposals, api.deps.applier.pending());
  add(ErrorCause::kBulkWrites, api.scheduler.bulk_waiting());
  add(ErrorCause::kReadBarrier, api.barrier.waiting());
  for (std::size_t i = 0; i < kLanes; ++i) add(kLaneCauses[i], api.scheduler.waiting(Lane(i)));
  add(ErrorCause::kLargeRequests, large.waiting());
  add(ErrorCause::kLocks, api.locks.waiting());
  for (const auto& [cause, counts] : api.requests.causes()) {
    out.counter("coord_overloaded_total", "Requests that failed with overloaded.", counts.refused,
                {{"cause", overload_name(cause)}});
  }
  for (const auto& [cause, counts] : api.requests.causes()) {
    out.counter("coord_queue_timeouts_total",
                "Requests that timed out or were given up in a queue.", counts.timed_out,
                {{"queue", overload_name(cause)}});
  }
}

// Three series for each of thousands of quotas would block the loop. Alerts need only the fullest.
std::vector<QuotaUsage> scraped_quotas(std::vector<QuotaUsage> all) {
  constexpr std::size_t kAllScrapedMax = 1000;
  constexpr std::size_t kFullestScraped = 100;
  if (all.size() <= kAllScrapedMax) return all;
  std::vector<ListedQuota> ranked;
  for (const QuotaUsage& quota : all) ranked.push_back({&quota, quota.used});
  std::ranges::partial_sort(ranked, ranked.begin() + kFullestScraped, std::greater(),
                            &ListedQuota::fullness);
  ranked.erase(ranked.begin() + kFullestScraped, ranked.end());
  std::ranges::sort(ranked, {}, &ListedQuota::shown);  // the order of `all`
  std::vector<QuotaUsage> fullest;
  for (const ListedQuota& quota : ranked) fullest.push_back(*quota.shown);
  return fullest;
}

// A prefix that the reader may not see gets a number, so that alerts on its quota still fire.
void add_quotas(Exposition& out, const std::vector<QuotaUsage>& quotas,
                const http::PrefixFilter& may_see) {
  std::size_t hidden = 0;
  for (const QuotaUsage& quota : quotas) {
    const std::string prefix =
        may_see(quota.prefix) ? quota.prefix : fmt::format("(hidden {})", ++hidden);
    const metrics::Labels labels = {{"quota", quota.name}, {"prefix", prefix}};
    out.gauge("coord_quota_limit", "The quota, in the unit of its setting.", quota.limit, labels);
    out.gauge("coord_quota_used", "Use of the quota; if it is per client, by the busiest one.",
              quota.used, labels);
    out.counter("coord_quota_refusals_total", "Requests that the quota refused.", quota.refused,
                labels);
  }
}

void add_connections(Exposition& out, const ClientPort::Stats& port) {
  for (const auto& [protocol, open] : port.by_protocol) {
    out.gauge("coord_client_connections", "Open connections of the client port.", open,
              {{"protocol", protocol}});
  }
  out.gauge("coord_client_connections_encrypted",
            "Open connections of the client port that use TLS.", port.encrypted_connections);
  out.counter("coord_client_connections_accepted_total",
              "Connections that the client port accepted.", port.totals.accepted);
  out.counter("coord_client_connections_refused_total",
              "Connections that were closed because the client port was at its limit.",
              port.totals.refused);
  out.counter("coord_tls_handshakes_total", "Completed TLS handshakes on the client port.",
              port.totals.tls_handshakes);
  out.counter("coord_tls_handshake_failures_total", "Failed TLS handshakes on the client port.",
              port.totals.tls_failures);
}

void add_threads(Exposition& out, const rpc::IoThreads& threads) {
  for (const auto& thread : threads.all()) {
    const metrics::Labels labels = {{"thread", thread->name()}};
    out.counter("coord_io_thread_busy_seconds_total", "Processor time of an I/O thread.",
                thread->busy(), labels);
    out.gauge("coord_io_thread_connections", "Client connections that an I/O thread owns.",
              thread->connections(), labels);
  }
}

void add_http(Exposition& out, std::map<unsigned, std::uint64_t> responses) {
  for (const unsigned code : kStatusesAlwaysExported) responses.try_emplace(code, 0);
  for (const auto& [code, count] : responses) {
    out.counter("coord_http_responses_total",
                "HTTP responses, those to scrapes and probes included.", count,
                {{"code", std::to_string(code)}});
  }
}

void add_client_memory(Exposition& out, const frontend::MemoryBudget& memory) {
  out.gauge("coord_client_memory_bytes", "Memory held for the clients of all protocols.",
            memory.bytes());
  out.gauge("coord_client_memory_limit_bytes", "The setting client-memory.", memory.bytes_max());
  out.counter("coord_client_evictions_total",
              "Connections and gRPC calls that were ended to free memory.", memory.evictions());
}

void add_grpc(Exposition& out, etcd::Server::Stats grpc) {
  grpc.ended.try_emplace({"", etcd::Code::kUnimplemented}, 0);
  for (const auto& [kind, count] : grpc.ended) {
    const auto& [path, code] = kind;
    out.counter(
        "coord_grpc_calls_total", "gRPC calls of etcd clients that have ended.", count,
        {{"method", path.empty() ? "unknown" : path.substr(1)}, {"code", etcd::name_of(code)}});
  }
  out.gauge("coord_grpc_calls_open", "gRPC calls in progress, streams included.", grpc.calls);
  for (const auto& [direction, bytes] :
       {std::pair("receive", grpc.request_bytes), {"send", grpc.response_bytes}}) {
    out.gauge("coord_grpc_buffered_bytes", "Messages that gRPC calls hold.", bytes,
              {{"direction", direction}});
  }
}

void add_security(Exposition& out, const Context& api, const MemberTls& tls) {
  for (const MemberTls::InUse& used : tls.certificates()) {
    out.gauge("coord_tls_expiry_timestamp_seconds",
              "When a certificate in use expires; of its chain, the first; of a CA file, the last.",
              used.certificate.not_after.time_since_epoch(), {{"certificate", used.use}});
    out.gauge("coord_tls_lifetime_seconds", "For how long that certificate was issued.",
              used.certificate.not_after - used.certificate.not_before,
              {{"certificate", used.use}});
  }
  if (const auto expiry_ms = api.certificate_logins->first_expiry_ms()) {
    out.gauge("coord_login_expiry_timestamp_seconds",
              "When the first certificate expires by whose common name a client is logged in.",
              *expiry_ms / 1000);
  }
  out.gauge("coord_access_control_enabled", "1 if access control is on.", api.gate.enabled());
  const Gate::Stats& gate = api.gate.stats();
  for (const auto& [result, count] : {std::pair("succeeded", gate.logins),
                                      {"failed", gate.failed_logins},
                                      {"throttled", gate.throttled_logins}}) {
    out.counter("coord_logins_total", "Logins at this member.", count, {{"result", result}});
  }
  out.counter("coord_audit_records_dropped_total",
              "Audit records lost to a full queue or a failed write.", api.audit.dropped());
}

// Limited, because each is a series of its own. `coord_shards_troubled` counts all.
void add_troubled_shards(Exposition& out, const State& state) {
  constexpr std::size_t kSeriesMax = 1000;
  constexpr std::size_t kSeriesPerGroupMax = 100;
  std::size_t series = 0;
  for (const GroupRecord* group : state.groups().list({}, {}, SIZE_MAX)) {
    const std::size_t end = std::min(kSeriesMax, series + kSeriesPerGroupMax);
    for (std::uint32_t number = 0; number < group->shard_count && series < end; ++number) {
      const schema::ShardTrouble trouble = group->trouble(number, state.clock_ms()).trouble;
      if (trouble == schema::ShardTrouble::NONE) continue;
      out.gauge("coord_shard_trouble", "1 for a shard that fails, hangs or waits for its worker.",
                1,
                {{"group", group->name},
                 {"shard", std::to_string(number)},
                 {"trouble", kShardTroubleNames.at(static_cast<std::size_t>(trouble))}});
      ++series;
    }
  }
}

void add_groups(Exposition& out, const State& state) {
  const GroupCounts counts = state.groups().counts();
  out.gauge("coord_groups", "Groups that have a worker or a delay.", counts.groups);
  out.gauge("coord_group_workers", "Workers of all groups.", counts.workers);
  out.gauge("coord_shards", "Shards of all groups.", counts.shards);
  out.gauge("coord_shards_moving", "Shards that are wanted back from their owner.", counts.moving);
  out.gauge("coord_shards_unowned", "Shards without an owner.", counts.unowned);
  for (const auto& [trouble, count] :
       {std::pair("failing", counts.failing), {"hung", counts.hung}, {"waiting", counts.waiting}}) {
    out.gauge("coord_shards_troubled", "Shards that fail, hang or wait for their worker.", count,
              {{"trouble", trouble}});
  }
  if (counts.failing + counts.hung + counts.waiting > 0) add_troubled_shards(out, state);
  const std::uint64_t now_ms = state.clock_ms();
  out.gauge("coord_shard_handover_max_seconds",
            "The longest time for which a shard has been wanted back and not released.",
            (now_ms - std::min(counts.oldest_wanted_at_ms.value_or(now_ms), now_ms)) / 1000);
}

// The label is not `job`, which Prometheus sets itself.
void add_jobs(Exposition& out, const Jobs& jobs, JobTime now) {
  constexpr std::size_t kSeriesMax = 500;  // for each trouble
  std::vector<const std::string*> failed;
  std::vector<const std::string*> overdue;
  for (const auto& [name, job] : jobs.all()) {
    if (job.failed()) failed.push_back(&name);
    if (job.overdue(now)) overdue.push_back(&name);
  }
  out.gauge("coord_jobs", "Jobs that the cluster remembers.", jobs.all().size());
  const auto troubles = {std::pair("failed", &failed), std::pair("overdue", &overdue)};
  for (const auto& [trouble, names] : troubles) {
    out.gauge("coord_jobs_troubled", "Jobs that have failed or are overdue.", names->size(),
              {{"trouble", trouble}});
  }
  for (const auto& [trouble, names] : troubles) {
    for (std::size_t i = 0; i < std::min(names->size(), kSeriesMax); ++i) {
      out.gauge("coord_job_trouble", "1 for a job that has failed or is overdue.", 1,
                {{"name", *(*names)[i]}, {"trouble", trouble}});
    }
  }
  // Not a kind of trouble, on which alerts fire: many jobs never repeat a run after a later one.
  std::size_t series = 0;
  for (const auto& [name, job] : jobs.all()) {
    if (job.recent.undone == 0 || ++series > kSeriesMax) continue;
    out.gauge("coord_job_undone_runs", "A job's recent runs that are neither done nor running.",
              job.recent.undone, {{"name", name}});
  }
}

// Unlike an expiry, a request has an author.
bool was_ended_on_request(const State& state, const std::string& election) {
  const std::string key = std::string(kElectionMirrorPrefix) + election;
  const std::vector<KeyVersion> last = state.history({.key = key, .limit = 1})->items;
  return !last.empty() && last.front().deleted && !last.front().author.empty();
}

// The state has no record of an election without a leader. So scrapes remember those that they have
// seen with one, until they are finished, or for a time after which they are taken to be retired.
void add_leaderless_elections(Exposition& out, const State& state,
                              std::map<std::string, Instant>& led_at, Instant now) {
  constexpr std::size_t kElectionsMax = 500;
  constexpr std::chrono::hours kRetiredAfter{1};
  const KeyVisitor note = [&](std::string_view key, const KeyRecord&) {
    std::string name(key.substr(kElectionMirrorPrefix.size()));
    if (led_at.size() < kElectionsMax || led_at.contains(name)) led_at[std::move(name)] = now;
    return true;
  };
  (void)state.range({.range = {KeyRange::Kind::kPrefix, kElectionMirrorPrefix},
                     .scan_max = 2 * kElectionsMax,
                     .visit = &note});
  std::erase_if(led_at, [&](const auto& one) {
    const auto& [name, seen] = one;
    return seen != now && (now - seen > kRetiredAfter || was_ended_on_request(state, name));
  });
  for (auto& [name, seen] : led_at) {
    if (seen == now) continue;
    const auto election = state.lock_without_waiters({.election = true, .name = name});
    if (election && !election->holders.empty()) {
      seen = now;  // the scan stopped before it
    } else {
      out.gauge("coord_election_leaderless",
                "1 for an election whose leader expired in the last hour without a successor.", 1,
                {{"name", name}});
    }
  }
}

void add_state(Exposition& out, const State& state, KeyCounter& keys) {
  if (const auto count = keys.count()) {
    out.gauge("coord_keys", "Keys, without the reserved ones. Absent while they are being counted.",
              *count);
  }
  out.gauge("coord_revision", "The current revision.", state.revision().value());
  out.gauge("coord_compact_revision", "The oldest revision that can be read; 0: all.",
            state.compacted().value());
  out.gauge("coord_leases", "Leases, sessions included.", state.lease_count());
  const LockCounts locks = state.lock_counts();
  out.gauge("coord_locks", "Locks that are held.", locks.locks);
  out.gauge("coord_lock_waiters", "Leases that are queued for a lock.", locks.lock_waiters);
  out.gauge("coord_elections", "Elections that have a leader.", locks.elections);
  out.gauge("coord_election_waiters", "Candidates that are queued in an election.",
            locks.election_waiters);
  add_groups(out, state);
  out.gauge("coord_history_bytes", "Size of the changes that are not compacted.",
            state.history_bytes());
  out.gauge("coord_backup_last_success_timestamp_seconds",
            "When the cluster's last backup was completed; 0: never.",
            state.last_backup_ms() / 1000);
}

void add_watches(Exposition& out, const WatchHub::Stats& watches) {
  out.gauge("coord_watches", "Watches that this member serves.", watches.watches);
  out.gauge("coord_watches_behind", "Watches that are listing keys or reading history.",
            watches.behind);
  out.gauge("coord_watch_lag_max_revisions", "Revisions by which the slowest watch lags.",
            watches.lag_max);
}

void add_storage(Exposition& out, const raft::WriterLog& log, const Store& store) {
  out.histogram("coord_log_sync_duration_seconds", "Time to write and sync a group of entries.",
                log.sync_durations());
  out.gauge("coord_log_bytes", "Size of the log on disk.", log.stats().disk_bytes);
  const Store::Stats stats = store.stats();
  out.histogram("coord_checkpoint_duration_seconds", "Time to write a checkpoint of the state.",
                store.checkpoint_durations());
  out.gauge("coord_checkpoint_pending_bytes", "Changes in memory for the next checkpoint.",
            stats.overlay_bytes);
  out.gauge("coord_state_bytes", "Size of the state's files.", stats.disk.file_bytes);
  out.gauge("coord_state_free_bytes", "Reusable space in the state file.", stats.disk.free_bytes);
}

void add_disk(Exposition& out, const DiskSpace& space) {
  out.gauge("coord_disk_size_bytes", "Size of the data directory's file system.",
            space.usage().total);
  out.gauge("coord_disk_free_bytes", "Free space in that file system and in the state file.",
            space.usage().free());
  out.gauge("coord_disk_reserve_bytes",
            "Below this much free space, history is compacted and then new data is refused.",
            space.reserve());
  out.gauge("coord_disk_full", "1 if this member's disk has no room for new data.",
            space.level() >= DiskLevel::kFull);
}

}  // namespace

std::string Monitoring::metrics(const http::PrefixFilter& may_see) {
  const raft::CoreStatus core = deps_.node.status();
  const Context& api = deps_.api;
  Exposition out;
  add_identity(out, deps_.membership.identity(), deps_.state);
  add_consensus(out, core, deps_.node.counts());
  out.gauge("coord_draining", "1 if this member is draining or stopping.",
            deps_.api.drain.is_draining());
  out.gauge("coord_unfit", "1 if this member is unfit to lead, and a majority is not.",
            api.fitness.ailment() != Ailment::kNone);
  out.gauge("coord_commits_stalled", "1 if there is a leader, but its entries do not commit.",
            !api.fitness.check_commits().ok());
  out.gauge("coord_clock_wrong", "1 if a majority contradicts this machine's clock.",
            deps_.clock_skew() != milliseconds(0));
  out.counter("coord_log_lines_dropped_total",
              "Log lines that were dropped because standard error was not read in time.",
              dropped_log_lines());
  add_peers(out, core, deps_.transport, deps_.api);
  add_requests(out, api.requests);
  add_queues(out, api, deps_.client_memory.requests());
  add_quotas(out, scraped_quotas(api.quotas()), may_see);
  add_connections(out, deps_.clients.stats());
  add_http(out, deps_.http.stats().responses);
  add_client_memory(out, deps_.client_memory);
  add_grpc(out, deps_.etcd.stats());
  add_zookeeper_metrics(out, deps_);
  add_security(out, api, deps_.tls);
  add_state(out, deps_.state, deps_.keys);
  for (const auto& [cause, count] : api.lost_holds.counts()) {
    out.counter("coord_holds_lost_total",
                "Times that a lease lost locks, leaderships, shards or keys.", count,
                {{"cause", cause}});
  }
  add_leaderless_elections(out, deps_.state, elections_, deps_.clock.now());
  add_jobs(out, deps_.state.jobs(), {api.deps.clock.wall_ms(), deps_.state.clock_ms()});
  out.gauge("coord_archive_complete_timestamp_seconds",
            "Up to when an archive that reads from this member has every write; 0: none has.",
            api.archived_ms / 1000);
  out.gauge("coord_archive_gap_timestamp_seconds",
            "When an archive last reported a new gap, or damage, to this member; 0: none has.",
            api.archive_gap_ms / 1000);
  add_watches(out, deps_.api.watches.stats());
  add_storage(out, deps_.log, deps_.store);
  out.counter("coord_scrub_passes_total", "Scrubs of the whole state that found no damage.",
              deps_.scrubber.passes());
  out.gauge("coord_scrub_damage", "1 if the scrub has found a damaged record.",
            !deps_.scrubber.warning().empty());
  add_disk(out, deps_.space);
  if (deps_.turn_durations) {
    out.histogram("coord_event_loop_turn_duration_seconds",
                  "Time that the event loop worked between two waits.", deps_.turn_durations());
  }
  if (api.deps.threads != nullptr) add_threads(out, *api.deps.threads);
  if (deps_.wants_etcd_metrics()) add_etcd_metrics(out, deps_);
  metrics::add_process_metrics(out);
  return out.text();
}

// A full disk is not checked: such a member still serves reads, and the deletes that free space.
rpc::Task<std::vector<http::Check>> Monitoring::readiness() {
  // Without a leader, answer at once instead of waiting for an election.
  const Result<Index> read = co_await deps_.api.read_index(
      deps_.node.leader().is_zero() ? Duration(0) : kReadinessTimeout);

  std::vector<http::Check> checks;
  const auto add = [&checks](const char* name, const std::optional<std::string>& problem) {
    checks.push_back({.name = name, .status = Status::success()});
    if (problem) checks.back().status = make_error(ErrorCode::kNoQuorum, "{}", *problem);
  };
  add("member", deps_.membership.why_not_serving());
  // A rollout must not stop the next voter yet. A learner that is to stay one may serve clients.
  if (deps_.membership.is_meant_to_vote() &&
      !deps_.api.deps.peers.lists_learner(deps_.membership.identity().name)) {
    const raft::CoreStatus core = deps_.node.status();
    const auto& voters =
        core.configuration.is_joint() ? core.configuration.outgoing : core.configuration.voters;
    add("voter", std::ranges::contains(voters, core.self)
                     ? std::nullopt
                     : std::optional<std::string>("this member does not vote yet"));
  }
  add("leader", deps_.node.leader().is_zero() ? std::optional(deps_.api.deps.peers.why_no_leader())
                                              : std::nullopt);
  checks.push_back(
      {.name = "read", .status = read.ok() ? Status::success() : Status(read.error())});
  if (const Status open = deps_.api.gate.check_open(); !open.ok()) {
    checks.push_back({.name = "first-admin", .status = open});
  } else if (deps_.clients.has_exposed_clients() && !deps_.api.gate.enabled()) {
    add("access-control", std::string(kShutOutText));
  }
  // A long stall counts even if no other member is better off.
  const FitnessMonitor& fitness = deps_.api.fitness;
  if (fitness.is_unfit() || fitness.stall() >= deps_.api.options.leader_timeout) {
    add("fit", fitness.describe(std::max(fitness.ailment(), Ailment::kStall)));
  }
  // If the peer certificates of all members expire together, the cluster still serves.
  const std::string expired = deps_.tls.expired(
      deps_.clock.wall_ms(), fitness.ailment() == Ailment::kExpired ? "" : "client");
  if (!expired.empty()) add("certificate", expired);
  const Drain& drain = deps_.api.drain;
  const bool stopping = drain.is_stopping();
  add("drain", drain.was_requested() && !stopping
                   ? std::optional<std::string>("this member is draining")
                   : std::nullopt);
  checks.push_back(
      {.name = "shutdown", .status = stopping ? Status(shutting_down()) : Status::success()});
  co_return checks;
}

std::uint64_t Monitoring::uptime_ms() const {
  return static_cast<std::uint64_t>((deps_.clock.now() - started_) / milliseconds(1));
}

void Monitoring::report(schema::MemberStatus::Builder out) const {
  out.setUptimeMs(uptime_ms());
  out.setLogBytes(deps_.log.stats().disk_bytes);
  out.setStateBytes(deps_.store.stats().disk.file_bytes);
  out.setDiskFreeBytes(deps_.space.usage().free());
  out.setDiskReserveBytes(deps_.space.reserve());
  out.setConnections(deps_.clients.stats().connections);
  out.setWatches(deps_.api.watches.stats().watches + deps_.api.endpoint.tree_counts().watches);
  out.setLoopStallMaxUs(static_cast<std::uint64_t>(stalls_.longest() / microseconds(1)));
  const DurationHistogram durations = deps_.log.sync_durations();
  auto syncs = out.getLoad().getLogSyncs();
  for (unsigned i = 0; i < syncs.size(); ++i) syncs.set(i, durations.buckets[i]);
  out.getLoad().setResidentBytes(metrics::resident_bytes().value_or(0));
}

void Monitoring::report(schema::MemberCondition::Builder out) const {
  out.setUptimeMs(uptime_ms());
  const std::vector<std::string> rejections = deps_.tls.rejections();
  std::string risk = deps_.tls.expired(deps_.clock.wall_ms());
  out.setExpired(!risk.empty());
  if (risk.empty()) risk = deps_.scrubber.warning();
  if (risk.empty()) risk = rejections.empty() ? deps_.tls_trial.failure() : rejections.front();
  if (risk.empty()) risk = deps_.api.issuers->failure();
  if (risk.empty()) risk = deps_.api.sasl->failure();
  out.setRestartRisk(to_text(risk));
  const std::vector<std::uint64_t>& keys = deps_.api.issuers->names_of_file_keys();
  out.setSigningKeys(kj::arrayPtr(keys.data(), keys.size()));
  if (deps_.roster == nullptr) return;
  const std::string listed = encode_list(deps_.roster->file());
  out.setMemberList(to_text(listed));
  out.setClusterFileProblem(to_text(deps_.roster->problem()));
}

std::vector<std::string> Monitoring::warnings() const {
  std::vector<std::string> all = deps_.tls.warnings(deps_.state.access().enabled());
  for (const std::string& warning : deps_.api.issuers->warnings()) all.push_back(warning);
  if (!deps_.api.sasl->failure().empty()) all.push_back(deps_.api.sasl->failure());
  for (const auto& [member, report] : deps_.api.peer_table.members()) {
    if (!std::ranges::includes(deps_.api.issuers->names_of_file_keys(), report.signing_keys))
      all.push_back(deps_.api.name_of(member) + " has keys in jwt-issuers that this member lacks");
  }
  all.push_back(deps_.scrubber.warning());
  all.push_back(deps_.tls_trial.failure());
  if (const std::string why = deps_.api.deps.disk.why_no_snapshot(); !why.empty()) {
    all.push_back("this member " + why);
  }
  if (deps_.roster != nullptr) all.push_back(deps_.roster->problem());
  std::erase(all, std::string());
  return all;
}

void Monitoring::record_turn(Duration longest) {
  stalls_.record(deps_.clock.now(), longest);
  if (longest >= kStallToReport) {
    spdlog::warn("event loop blocked for {} ms",
                 std::chrono::duration_cast<milliseconds>(longest).count());
  }
}

}  // namespace coord::service
