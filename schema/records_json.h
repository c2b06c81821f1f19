// The JSON of the records of records.h. Each function writes fields into the open object.
#pragma once

#include <fmt/format.h>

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

}  // namespace coord
