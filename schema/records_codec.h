// Decodes the records of records.h, and lists, from their messages.
#pragma once

#include <array>
#include <string>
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

}  // namespace coord
