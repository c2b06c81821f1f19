// Decodes the records of records.h, and lists, from their messages.
#pragma once

#include <array>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "schema/codec.h"
#include "schema/records.h"

namespace coord {

inline std::string to_string(capnp::Data::Reader data) {
  return {reinterpret_cast<const char*>(data.begin()), data.size()};
}
inline std::string to_string(capnp::Text::Reader text) {
  return {text.cStr(), text.size()};
}

auto decode_all(auto list, auto decode_one) {
  std::vector<decltype(decode_one(list[0]))> all;
  for (const auto each : list) all.push_back(decode_one(each));
  return all;
}

std::vector<std::string> to_strings(auto list) {
  return decode_all(list, [](auto each) { return to_string(each); });
}

inline ClusterEvent to_cluster_event(schema::ClusterEvent::Reader in) {
  return {.time_ms = in.getTimeMs(),
          .kind = to_string(in.getKind()),
          .member = to_string(in.getMember()),
          .cause = to_string(in.getCause()),
          .text = to_string(in.getText()),
          .warning = in.getWarning(),
          .term = Term(in.getTerm()),
          .seen_by = to_strings(in.getSeenBy())};
}

inline Activity to_activity(schema::Activity::Reader row) {
  constexpr std::array kKinds = {"key", "prefix", "range", "lock", "election", "group"};
  const auto kind = static_cast<std::size_t>(row.getKind());
  const auto rates = row.getRates();
  return {.id = to_string(row.getId()),
          .member = to_string(row.getMember()),
          .connection = to_string(row.getConnection()),
          .user = to_string(row.getUser()),
          .host = to_string(row.getHost()),
          .address = to_string(row.getAddress()),
          .name = to_string(row.getName()),
          .pid = row.getPid(),
          .protocol = to_string(row.getProtocol()),
          .kind = kind < kKinds.size() ? kKinds[kind] : "unknown",
          .key = to_string(row.getKey()),
          .key_bytes = row.getKeyBytes(),
          .end = to_string(row.getEnd()),
          .ranges = row.getRanges(),
          .age = milliseconds(row.getAgeMs()),
          .idle = milliseconds(row.getIdleMs()),
          .watches = row.getWatches(),
          .lag = row.getLag(),
          .rates = {rates.getRequests(), rates.getReads(), rates.getWrites(), rates.getRefused(),
                    rates.getEvents(), rates.getReadBytes(), rates.getWrittenBytes()}};
}

inline SettingStatus to_setting(schema::SettingStatus::Reader given) {
  SettingStatus setting{.name = to_string(given.getName()),
                        .differs = given.getDiffers(),
                        .hidden = given.getHidden()};
  if (given.getIsSet()) setting.value = to_string(given.getValue());
  for (const auto at : given.getMembers()) {
    setting.members.push_back({to_string(at.getMember()), to_string(at.getValue()),
                               to_string(at.getSource()), to_string(at.getOwn())});
  }
  return setting;
}

inline JobRun to_job_run(schema::JobRun::Reader in) {
  return {.id = to_string(in.getId()),
          .key = to_string(in.getKey()),
          .outcome = static_cast<JobRun::Outcome>(in.getOutcome()),
          .attempts = in.getAttempts(),
          .no_retry = in.getNoRetry(),
          .started_ms = in.getStartedMs(),
          .ended_ms = in.getEndedMs(),
          .host = to_string(in.getHost()),
          .pid = in.getPid(),
          .reason = to_string(in.getReason())};
}

inline JobInfo to_job_info(schema::JobInfo::Reader in) {
  return {.name = to_string(in.getName()),
          .running = in.getRunning(),
          .failed = in.getFailed(),
          .overdue = in.getOverdue(),
          .expect_every = milliseconds(in.getExpectEveryMs()),
          .done_ms = in.getDoneMs(),
          .run_count = in.getRunCount(),
          .runs = decode_all(in.getRuns(), to_job_run),
          .undone = decode_all(in.getUndone(), to_job_run),
          .older_ids = in.getOlderIds()};
}

inline PastHold to_past_hold(schema::PastHold::Reader in) {
  const auto holder = in.getHolder();
  return {.session = LeaseId(holder.getLease()),
          .token = LockToken(holder.getToken()),
          .since_ms = holder.getSinceMs(),
          .ended_ms = in.getEndedMs(),
          .cause = to_string(in.getCause()),
          .by = to_string(in.getBy()),
          .name = to_string(holder.getName()),
          .host = to_string(holder.getHost()),
          .pid = holder.getPid(),
          .user = to_string(holder.getUser()),
          .value = to_string(in.getValue())};
}

inline MissingMember to_missing_member(schema::MissingMember::Reader member) {
  return {MemberId(member.getId()), to_string(member.getName()), decode(member.getFailure())};
}

inline void encode_certificate(const LoginCertificate& in, schema::LoginCertificate::Builder out) {
  out.setFingerprint(to_text(in.fingerprint));
  out.setIssuedMs(in.issued_ms);
  out.setExpiresMs(in.expires_ms);
  out.setIssuer(to_text(in.issuer));
}

inline ConnectedLogin to_connected_login(schema::UserLogins::Connected::Reader in) {
  const auto certificate = in.getCertificate();
  return {.user = to_string(in.getUser()),
          .identity = to_string(in.getIdentity()),
          .certificate = {to_string(certificate.getFingerprint()), certificate.getIssuedMs(),
                          certificate.getExpiresMs(), to_string(certificate.getIssuer())},
          .kept = in.getKept(),
          .connections = in.getConnections(),
          .hosts = to_strings(in.getHosts())};
}

inline UserLogins to_user_logins(schema::Maintenance::LoginsResults::Reader in) {
  const auto all = in.getLogins();
  return {.logins = decode_all(all.getLogins(), to_connected_login),
          .more = all.getMore(),
          .leaving = all.getLeaving(),
          .cut_off_ms = all.getCutOffMs(),
          .missing = decode_all(in.getMissing(), to_missing_member)};
}

inline UserInfo to_user_info(schema::UserInfo::Reader user) {
  return {to_string(user.getName()), to_strings(user.getRoles()), user.getHasPassword(),
          to_strings(user.getIdentities())};
}

// For an enum that is numbered as in coord.capnp. A newer member may send a value beyond `last`.
template <class Enum>
Enum to_enum(auto wire, Enum last, Enum otherwise = {}) {
  return std::to_underlying(wire) <= std::to_underlying(last) ? static_cast<Enum>(wire) : otherwise;
}

inline ResponseHeader to_header(schema::Header::Reader header) {
  return {.cluster = ClusterId(header.getClusterId()),
          .member = MemberId(header.getMemberId()),
          .revision = Revision(header.getRevision()),
          .epoch = header.getEpoch(),
          .term = Term(header.getTerm())};
}

inline KeyVersion to_key_version(schema::KeyVersion::Reader version) {
  return {.revision = Revision(version.getRevision()),
          .deleted = version.getDeleted(),
          .value = to_string(version.getValue()),
          .time_ms = version.getTimeMs(),
          .author = to_string(version.getAuthor()),
          .create_revision = Revision(version.getCreateRevision()),
          .version = version.getVersion(),
          .lease = LeaseId(version.getLease())};
}

inline ListEntry to_list_entry(schema::ListEntry::Reader in) {
  ListEntry entry{to_string(in.getName()), in.getKeys(), in.getBytes()};
  if (!in.getSubtree()) entry.key = to_key_version(in.getKey());
  return entry;
}

inline LockName to_lock_name(schema::LockName::Reader name) {
  return {.name = to_string(name.getName()), .election = name.getElection()};
}

inline LeaseInfo to_lease_info(schema::LeaseInfo::Reader info) {
  LeaseInfo result;
  result.id = LeaseId(info.getId());
  result.ttl = milliseconds(info.getTtlMs());
  result.remaining = milliseconds(info.getRemainingMs());
  result.session = info.getSession();
  result.name = to_string(info.getName());
  result.host = to_string(info.getHost());
  result.pid = info.getPid();
  result.attached_keys = info.getKeys();
  for (const auto lock : info.getLocks()) result.held.push_back(to_lock_name(lock));
  for (const auto lock : info.getWaitsFor()) result.waiting.push_back(to_lock_name(lock));
  result.granted_at_ms = info.getGrantedAtMs();
  result.owner = to_string(info.getOwner());
  return result;
}

inline LockHolder to_holder(schema::LockHolder::Reader holder) {
  return {.session = LeaseId(holder.getLease()),
          .token = LockToken(holder.getToken()),
          .since_ms = holder.getSinceMs(),
          .name = to_string(holder.getName()),
          .host = to_string(holder.getHost()),
          .pid = holder.getPid(),
          .take = holder.getTake(),
          .mode = to_enum(holder.getMode(), LockMode::kShared),
          .name_count = holder.getNames(),
          .delay = milliseconds(holder.getDelayMs()),
          .stopping = holder.getStopping(),
          .user = to_string(holder.getUser())};
}

inline LockInfo to_lock_info(schema::LockInfo::Reader info) {
  LockInfo result;
  result.lock = to_lock_name(info.getLock());
  result.mode = to_enum(info.getMode(), LockMode::kShared);
  result.permits = info.getPermits();
  for (const auto former : info.getDelayed()) result.delayed.push_back(to_holder(former));
  for (const auto holder : info.getHolders()) result.holders.push_back(to_holder(holder));
  for (const auto waiter : info.getWaiters()) result.waiters.push_back(to_holder(waiter));
  result.value = to_string(info.getValue());
  result.revision = Revision(info.getRevision());
  return result;
}

inline GroupInfo to_group_info(schema::GroupInfo::Reader info) {
  const auto to_worker = [](schema::GroupWorker::Reader worker) {
    return GroupInfo::Worker{.holder = to_holder(worker.getHolder()),
                             .value = to_string(worker.getValue()),
                             .leaving = worker.getLeaving(),
                             .id = to_string(worker.getId()),
                             .return_within = milliseconds(worker.getReturnWithinMs()),
                             .standby = worker.getStandby()};
  };
  const auto to_slot = [](schema::ShardInfo::Reader shard) {
    return GroupInfo::Slot{
        .session = LeaseId(shard.getLease()),
        .token = LockToken(shard.getToken()),
        .wanted = shard.getWanted(),
        .wanted_for = milliseconds(shard.getWantedMs()),
        .delay = milliseconds(shard.getDelayMs()),
        .trouble = to_enum(shard.getTrouble(), ShardTrouble::kWaiting, ShardTrouble::kFailing),
        .trouble_time = milliseconds(shard.getTroubleMs()),
        .reason = to_string(shard.getReason()),
        .worker_id = to_string(shard.getWorkerId()),
        .lent_by = LeaseId(shard.getLentBy()),
        .stopping = shard.getStopping()};
  };
  return {.name = to_string(info.getName()),
          .shard_count = info.getShardCount(),
          .worker_count = info.getWorkerCount(),
          .moving = info.getMoving(),
          .unowned = info.getUnowned(),
          .workers = decode_all(info.getWorkers(), to_worker),
          .shards = decode_all(info.getShards(), to_slot),
          .failing = info.getFailing(),
          .hung = info.getHung(),
          .waiting = info.getWaiting()};
}

inline std::optional<MemberOutage> to_outage(schema::Outage::Reader outage) {
  if (outage.getSinceMs() == 0) return std::nullopt;
  return MemberOutage{.since_ms = outage.getSinceMs(), .reason = to_string(outage.getReason())};
}

inline MemberInfo to_member_info(schema::MemberInfo::Reader info) {
  return {.id = MemberId(info.getId()),
          .name = to_string(info.getName()),
          .peer_address = to_string(info.getPeerAddress()),
          .client_address = to_string(info.getClientAddress()),
          .learner = info.getLearner(),
          .down = to_outage(info.getDown())};
}

inline MemberStatus to_member_status(schema::Header::Reader header,
                                     schema::MemberStatus::Reader status) {
  MemberStatus result;
  result.header = to_header(header);
  result.info = to_member_info(status.getInfo());
  result.role = to_enum(status.getRole(), MemberRole::kLearner);
  result.term = Term(status.getTerm());
  result.leader = MemberId(status.getLeader());
  result.commit_index = Index(status.getCommitIndex());
  result.applied_index = Index(status.getAppliedIndex());
  result.last_index = Index(status.getLastIndex());
  result.revision = Revision(status.getRevision());
  result.compact_revision = Revision(status.getCompactRevision());
  result.version = to_string(status.getVersion());
  result.feature_level = status.getLevel();
  result.feature_level_known = status.getLevelKnown();
  result.oldest_version = to_string(status.getOldestVersion());
  result.uptime = milliseconds(status.getUptimeMs());
  result.log_bytes = status.getLogBytes();
  result.state_bytes = status.getStateBytes();
  result.draining = status.getDraining();
  result.leases = status.getLeases();
  result.watches = status.getWatches();
  result.connections = status.getConnections();
  result.digest = status.getDigest();
  result.loop_stall_max = microseconds(status.getLoopStallMaxUs());
  result.disk_free_bytes = status.getDiskFreeBytes();
  result.disk_reserve_bytes = status.getDiskReserveBytes();
  for (const auto quota : status.getQuotas()) {
    result.quotas.push_back({.name = to_string(quota.getName()),
                             .prefix = to_string(quota.getPrefix()),
                             .limit = quota.getLimit(),
                             .used = quota.getUsed(),
                             .refused = quota.getRefused()});
  }
  for (const auto warning : status.getWarnings()) result.warnings.push_back(to_string(warning));
  return result;
}

inline MemberProgress to_progress(schema::MemberProgress::Reader member) {
  return {.id = MemberId(member.getId()),
          .match_index = Index(member.getMatchIndex()),
          .replication = to_enum(member.getReplication(), Replication::kSnapshot),
          .caught_up = member.getCaughtUp(),
          .recently_active = member.getRecentlyActive(),
          .obstacle = to_string(member.getObstacle()),
          .restart_risk = to_string(member.getRestartRisk()),
          .cluster_file_problem = to_string(member.getClusterFileProblem()),
          .draining = member.getDraining(),
          .down = to_outage(member.getDown())};
}

inline MembersProgress to_members_progress(schema::Membership::ProgressResults::Reader in) {
  return {.last_index = Index(in.getLastIndex()),
          .members = decode_all(in.getMembers(), to_progress),
          .header = to_header(in.getHeader()),
          .no_room = to_string(in.getNoRoom())};
}

inline KeyRange to_key_range(schema::KeyRange::Reader range) {
  std::string begin = to_string(range.getBegin());
  if (range.isPrefix()) return KeyRange::prefix(std::move(begin));
  if (range.isEnd()) return KeyRange::between(std::move(begin), to_string(range.getEnd()));
  if (range.isToEnd()) return KeyRange::from(std::move(begin));
  return KeyRange::key(std::move(begin));
}

// Leaves out the rules for a right that only a newer member knows.
inline RoleInfo to_role_info(schema::RoleInfo::Reader role) {
  RoleInfo info{.name = to_string(role.getName())};
  for (const auto rule : role.getRules()) {
    if (rule.getRight() > schema::Right::BACKUP) continue;
    const auto right = static_cast<AccessRight>(rule.getRight());
    info.rules.push_back(
        {.right = right,
         .range = has_range(right) ? to_key_range(rule.getRange()) : KeyRange::all(),
         .deny = rule.getDeny()});
  }
  return info;
}

}  // namespace coord
