// The JSON of the records of records.h. Each function writes fields into the open object.
#pragma once

#include <fmt/format.h>

#include <algorithm>

#include "raft/base/json_writer.h"
#include "schema/records.h"

namespace coord {

// The fields of a row depend on its table.
inline void write_activity(JsonWriter& json, std::string_view table,
                           const std::vector<Activity>& rows) {
  const auto rate = [&json](std::string_view name, float value) {
    json.literal(name, fmt::format("{:.1f}", value));
  };
  json.objects(table, rows, [&](JsonWriter&, const Activity& row) {
    if (!row.id.empty()) json.text("id", row.id).integer("age_ms", row.age.count());
    if (table != "keys") {
      json.optional_text("member", row.member).optional_text("connection", row.connection);
      json.optional_text("user", row.user).text("host", row.host);
      json.optional_text("address", row.address).optional_text("name", row.name);
      json.optional_number("pid", row.pid).optional_text("protocol", row.protocol);
    }
    if (table == "connections") {
      json.integer("idle_ms", row.idle.count()).number("watches", row.watches);
    } else if (table != "clients") {
      json.text("kind", row.kind).bytes("key", row.key).number("key_bytes", row.key_bytes);
    }
    if (table == "watches") {
      row.end.empty() ? json.null("end") : json.bytes("end", row.end);
      json.number("ranges", row.ranges).number("lag", row.lag);
    }
    json.object("rates");
    rate("requests", row.rates.requests);
    rate("reads", row.rates.reads);
    rate("writes", row.rates.writes);
    rate("refused", row.rates.refused);
    rate("events", row.rates.events);
    rate("read_bytes", row.rates.read_bytes);
    rate("written_bytes", row.rates.written_bytes);
    json.end_object();
  });
}

inline void write_user(JsonWriter& json, const UserInfo& user) {
  json.label("name", user.name).texts("roles", user.roles);
  json.boolean("has_password", user.has_password);
  if (!user.identities.empty()) json.texts("identities", user.identities);
}

inline void write_job_run(JsonWriter& json, const JobRun& run) {
  json.bytes("id", run.id).text("key", run.key).text("outcome", run.outcome_name());
  json.number("attempts", run.attempts).boolean("no_retry", run.no_retry);
  json.optional_time("started", run.started_ms).optional_time("ended", run.ended_ms);
  json.optional_label("host", run.host).optional_number("pid", run.pid);
  json.optional_label("reason", run.reason);
}

inline void write_job(JsonWriter& json, const JobInfo& job) {
  json.bytes("name", job.name).boolean("running", job.running).boolean("failed", job.failed);
  json.boolean("overdue", job.overdue).optional_time("last_done", job.done_ms);
  json.optional_number("expect_every_ms", static_cast<std::uint64_t>(job.expect_every.count()));
  json.number("run_count", job.run_count).objects("runs", job.runs, write_job_run);
  json.objects("undone", job.undone, write_job_run).number("older_ids", job.older_ids);
}

inline void write_past_hold(JsonWriter& json, const PastHold& hold) {
  json.id("session", hold.session.value()).number("token", hold.token);
  json.optional_time("since", hold.since_ms).optional_time("ended", hold.ended_ms);
  json.label("cause", hold.cause).optional_label("by", hold.by);
  json.optional_bytes("name", hold.name).optional_bytes("host", hold.host);
  json.optional_number("pid", hold.pid).optional_label("user", hold.user);
  json.optional_bytes("value", hold.value);
}

inline void write_missing_member(JsonWriter& json, const MissingMember& member) {
  json.text("name", member.name).id("id", member.id.value());
  json.text("error", to_string(member.error.code)).text("message", member.error.message);
}

inline void write_connected_login(JsonWriter& json, const ConnectedLogin& login) {
  const LoginCertificate& certificate = login.certificate;
  json.label("user", login.user).optional_text("identity", login.identity);
  json.text("fingerprint", certificate.fingerprint).text("issuer", certificate.issuer);
  json.optional_time("issued", certificate.issued_ms);
  json.optional_time("expires", certificate.expires_ms).boolean("kept", login.kept);
  json.number("connections", login.connections).texts("hosts", login.hosts);
}

inline void write_user_logins(JsonWriter& json, const UserLogins& all) {
  json.objects("logins", all.logins, write_connected_login).boolean("more", all.more);
  json.optional_time("cut_off", all.cut_off_ms);
  json.objects("missing", all.missing, write_missing_member);
}

inline void write_cluster_event(JsonWriter& json, const ClusterEvent& event) {
  json.optional_time("time", event.time_ms).label("kind", event.kind);
  json.optional_label("member", event.member).optional_label("cause", event.cause);
  json.optional_number("term", event.term.value()).boolean("warning", event.warning);
  json.label("text", event.text).array("seen_by");
  for (const std::string& name : event.seen_by) json.label(JsonWriter::kItem, name);
  json.end_array();
}

inline void write_setting(JsonWriter& json, const SettingStatus& setting) {
  // An empty value is not a missing one.
  const auto write_value = [&](std::string_view name, const std::optional<std::string>& value) {
    value && !setting.hidden ? json.label(name, *value) : json.null(name);
  };
  json.label("name", setting.name);
  write_value("cluster", setting.value);
  json.boolean("differs", setting.differs).array("members");
  for (const SettingStatus::AtMember& at : setting.members) {
    json.object().label("name", at.member);
    write_value("value", at.value);
    write_value("own", at.own);
    json.label("source", at.source).end_object();
  }
  json.end_array();
}

inline void write_key_version(JsonWriter& json, const KeyVersion& version) {
  json.number("revision", version.revision).optional_time("time", version.time_ms);
  json.optional_label("author", version.author).boolean("deleted", version.deleted);
  if (version.deleted) return;
  json.bytes("value", version.value).number("create_revision", version.create_revision);
  json.number("version", version.version).id("lease", version.lease.value());
}

inline void write_list_sums(JsonWriter& json, const ListEntry& entry) {
  json.bytes("key", entry.name).boolean("prefix", !entry.key);
  json.number("keys", entry.keys).number("bytes", entry.bytes);
}

inline void write_list_entry(JsonWriter& json, const ListEntry& entry) {
  write_list_sums(json, entry);
  if (!entry.key) return;
  const KeyVersion& key = *entry.key;
  json.number("size", entry.bytes - entry.name.size());
  json.number("create_revision", key.create_revision).number("mod_revision", key.revision);
  json.number("version", key.version).id("lease", key.lease.value());
  json.optional_time("time", key.time_ms).optional_label("author", key.author);
}

// The result of a grant or a renewal, and the first fields of a lease.
inline void write_ttl(JsonWriter& json, LeaseId id, milliseconds ttl, milliseconds remaining) {
  json.id("id", id.value()).integer("ttl_ms", ttl.count());
  json.integer("remaining_ms", remaining.count());
}

inline void write_lock_name(JsonWriter& json, const LockName& lock) {
  json.bytes("name", lock.name).boolean("election", lock.election);
}

inline void write_lease(JsonWriter& json, const LeaseInfo& lease) {
  write_ttl(json, lease.id, lease.ttl, lease.remaining);
  json.boolean("session", lease.session).bytes("name", lease.name).bytes("host", lease.host);
  json.number("pid", lease.pid).number("attached_keys", lease.attached_keys);
  json.objects("held", lease.held, write_lock_name);
  json.objects("waiting", lease.waiting, write_lock_name);
  json.optional_time("granted", lease.granted_at_ms).optional_label("owner", lease.owner);
}

inline void write_lease_with_keys(JsonWriter& json, const LeaseInfo& lease) {
  write_lease(json, lease);
  json.array("keys");
  for (const std::string& key : lease.keys) json.bytes(JsonWriter::kItem, key);
  json.end_array();
}

// The response to a waiter must contain no token but its own. Scripts, such as the example's,
// search it for "token", and would take a holder's for a grant.
enum class Tokens { kIncluded, kOmitted };

inline void write_holder(JsonWriter& json, const LockHolder& holder, Tokens tokens) {
  json.id("session", holder.session.value());
  if (tokens == Tokens::kIncluded) json.number("token", holder.token);
  json.optional_time("since", holder.since_ms).bytes("host", holder.host);
  json.number("pid", holder.pid).bytes("name", holder.name);
  json.text("mode", to_string(holder.mode)).number("take", holder.take);
  json.number("name_count", holder.name_count).integer("delay_ms", holder.delay.count());
  json.optional_label("user", holder.user).boolean("stopping", holder.stopping);
}

inline void write_claims(JsonWriter& json, const LockInfo& lock, Tokens tokens) {
  const auto write = [tokens](JsonWriter& out, const LockHolder& holder) {
    write_holder(out, holder, tokens);
  };
  json.objects("holders", lock.holders, write).objects("waiters", lock.waiters, write);
  json.objects("delayed", lock.delayed, write);
}

inline void write_lock(JsonWriter& json, const LockInfo& lock) {
  json.bytes("name", lock.lock.name);
  if (lock.lock.election) {
    json.bytes("value", lock.value);
  } else {
    json.text("mode", to_string(lock.mode)).number("permits", lock.permits);
  }
  write_claims(json, lock, Tokens::kIncluded);
  json.number("revision", lock.revision);
}

inline void write_group_counts(JsonWriter& json, const GroupInfo& group) {
  json.bytes("name", group.name).number("shard_count", group.shard_count);
  json.number("worker_count", group.worker_count);
  json.number("moving", group.moving).number("unowned", group.unowned);
  json.number("failing", group.failing).number("hung", group.hung).number("waiting", group.waiting);
}

inline void write_group_worker(JsonWriter& json, const GroupInfo::Worker& worker) {
  const LockHolder& holder = worker.holder;
  json.id("session", holder.session.value()).bytes("value", worker.value);
  json.boolean("leaving", worker.leaving).bytes("name", holder.name).bytes("host", holder.host);
  json.number("pid", holder.pid).optional_label("user", holder.user);
  json.integer("delay_ms", holder.delay.count()).optional_bytes("id", worker.id);
  json.integer("return_within_ms", worker.return_within.count()).boolean("standby", worker.standby);
}

// If `group` is one page, its shards are numbered from `first_shard`.
inline void write_group(JsonWriter& json, const GroupInfo& group, std::uint32_t first_shard = 0) {
  write_group_counts(json, group);
  json.objects("workers", group.workers, write_group_worker);
  std::uint64_t number = first_shard;
  json.objects("shards", group.shards, [&](JsonWriter&, const GroupInfo::Slot& shard) {
    json.number("number", number++).optional_id("session", shard.session.value());
    json.optional_number("token", shard.token.value()).boolean("wanted", shard.wanted);
    json.integer("wanted_ms", shard.wanted_for.count()).integer("delay_ms", shard.delay.count());
    json.optional_text("trouble",
                       shard.trouble == ShardTrouble::kNone ? "" : to_string(shard.trouble));
    json.integer("trouble_ms", shard.trouble_time.count()).optional_bytes("reason", shard.reason);
    json.optional_bytes("worker_id", shard.worker_id).optional_id("lent_by", shard.lent_by.value());
    json.boolean("stopping", shard.stopping);
  });
}

inline std::string_view role_of(MemberId leader, const MemberInfo& member) {
  if (member.learner) return "learner";
  return member.id == leader ? "leader" : "voter";
}

inline const MemberProgress* progress_of(const MembersProgress& all, MemberId id) {
  const auto found = std::find_if(all.members.begin(), all.members.end(),
                                  [&](const MemberProgress& member) { return member.id == id; });
  return found == all.members.end() ? nullptr : &*found;
}

// A leader knows nothing of the log of a member that has never answered it.
inline std::optional<std::uint64_t> entries_behind(Index last, const MemberProgress& progress) {
  if (!progress.recently_active && progress.match_index.is_zero()) return std::nullopt;
  return last.value() - std::min(last.value(), progress.match_index.value());
}

inline void write_outage(JsonWriter& json, const std::optional<MemberOutage>& outage) {
  if (outage)
    json.optional_time("down_since", outage->since_ms).label("down_reason", outage->reason);
}

// `all` is the leader's view, or null.
inline void write_member(JsonWriter& json, const MemberInfo& member, MemberId leader,
                         const MembersProgress* all) {
  json.label("name", member.name).id("id", member.id.value()).text("role", role_of(leader, member));
  json.label("peer", member.peer_address).label("endpoint", member.client_address);
  const MemberProgress* const progress = all != nullptr ? progress_of(*all, member.id) : nullptr;
  if (progress == nullptr) return write_outage(json, member.down);
  json.boolean("active", progress->recently_active);
  json.text("replication", to_string(progress->replication));
  json.number("match_index", progress->match_index);
  if (const auto lag = entries_behind(all->last_index, *progress)) json.number("behind", *lag);
  json.boolean("caught_up", progress->caught_up).boolean("draining", progress->draining);
  if (!progress->obstacle.empty()) json.label("obstacle", progress->obstacle);
  write_outage(json, progress->down);
}

// How a status shows that it has no leader, oldest version or quota prefix. HTTP writes null, and
// coordctl 0 or "". Scripts depend on both.
enum class Unset { kNull, kZero };

inline void write_quotas(JsonWriter& json, const std::vector<QuotaStatus>& quotas, Unset unset) {
  json.objects("quotas", quotas, [&](JsonWriter&, const QuotaStatus& quota) {
    // Not "name": scripts that match text would take it for the member's.
    json.label("setting", quota.name);
    unset == Unset::kNull ? json.optional_bytes("prefix", quota.prefix)
                          : json.bytes("prefix", quota.prefix);
    json.number("limit", quota.limit).number("used", quota.used).number("refused", quota.refused);
  });
}

inline void write_status(JsonWriter& json, const MemberStatus& status, Unset unset) {
  json.label("name", status.info.name).id("id", status.info.id.value());
  json.id("cluster", status.header.cluster.value()).number("epoch", status.header.epoch);
  json.text("role", to_string(status.role)).number("term", status.term);
  unset == Unset::kNull ? json.optional_id("leader", status.leader.value())
                        : json.id("leader", status.leader.value());
  json.number("commit_index", status.commit_index).number("applied_index", status.applied_index);
  json.number("last_index", status.last_index).number("revision", status.revision);
  json.number("compact_revision", status.compact_revision).label("version", status.version);
  json.number("feature_level", status.feature_level);
  json.number("feature_level_known", status.feature_level_known);
  unset == Unset::kNull ? json.optional_label("oldest_version", status.oldest_version)
                        : json.label("oldest_version", status.oldest_version);
  json.label("endpoint", status.info.client_address).label("peer", status.info.peer_address);
  json.integer("uptime_ms", status.uptime.count()).number("log_bytes", status.log_bytes);
  json.number("state_bytes", status.state_bytes).number("leases", status.leases);
  json.number("watches", status.watches).number("connections", status.connections);
  json.integer("loop_stall_max_us", status.loop_stall_max.count());
  json.number("disk_free_bytes", status.disk_free_bytes);
  json.number("disk_reserve_bytes", status.disk_reserve_bytes).boolean("draining", status.draining);
  write_quotas(json, status.quotas, unset);
  json.array("warnings");
  for (const std::string& warning : status.warnings) json.label(JsonWriter::kItem, warning);
  json.end_array();
}

inline void write_rule(JsonWriter& json, const AccessRule& rule) {
  json.text("right", to_string(rule.right)).boolean("deny", rule.deny);
  if (!has_range(rule.right)) return;
  const KeyRange::Kind kind = rule.range.kind();
  const bool bounds = kind == KeyRange::Kind::kBetween || kind == KeyRange::Kind::kFrom;
  json.bytes(bounds ? "from" : "key", rule.range.begin());
  if (kind == KeyRange::Kind::kPrefix) json.boolean("prefix", true);
  if (kind == KeyRange::Kind::kBetween) json.bytes("end", rule.range.end());
}

inline void write_role(JsonWriter& json, const RoleInfo& role) {
  json.label("name", role.name).objects("rules", role.rules, write_rule);
}

}  // namespace coord
