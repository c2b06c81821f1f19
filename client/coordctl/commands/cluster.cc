// The commands status, health, log-level, upgrade, compact and version.
#include <fmt/format.h>

#include <algorithm>
#include <asio/use_future.hpp>
#include <future>
#include <map>
#include <string>

#include "client/coordctl/commands/commands.h"
#include "client/coordctl/commands/members.h"
#include "client/coordctl/io/console.h"
#include "client/coordctl/io/text.h"
#include "raft/base/text.h"
#include "schema/records_json.h"

namespace coord::ctl {

namespace {

// The role shown for a member that did not answer.
std::string_view role_of(const Error& error) {
  return error.code == ErrorCode::kWrongCluster ? "another cluster" : "unreachable";
}

// For a member that did not answer: the fields that the other members know.
JsonWriter json_of_member(const MemberInfo& member, const Error& error,
                          const Result<MembersProgress>& progress) {
  JsonWriter object = json_object().bytes("name", member.name).number("id", member.id);
  object.text("role", role_of(error)).null("term").null("leader").null("commit_index");
  object.null("applied_index").null("revision").null("version");
  object.bytes("endpoint", member.client_address).bytes("error", error.message);
  write_outage(object, outage_of(member, progress));
  return object;
}

std::string name_of(const std::vector<MemberInfo>& members, MemberId id) {
  for (const MemberInfo& member : members) {
    if (member.id == id) return escape(member.name);
  }
  return "-";
}

TableRow row_of(const std::vector<MemberInfo>& members, const MemberStatus& status) {
  return {escape(status.info.name),
          escape(status.info.client_address),
          std::string(to_string(status.role)) + (status.draining ? ",draining" : ""),
          fmt::to_string(status.term),
          name_of(members, status.leader),
          fmt::to_string(status.commit_index),
          fmt::to_string(status.applied_index),
          fmt::to_string(status.revision),
          escape(status.version),
          escape(status.oldest_version)};
}

TableRow row_of(const MemberInfo& member, const Error& error) {
  return {display_name(member),
          escape(member.client_address),
          std::string(role_of(error)),
          "-",
          "-",
          "-",
          "-",
          "-",
          "-",
          "-"};
}

// The addresses to query: the members' advertised client addresses, plus the configured endpoints
// for members that have not advertised one yet.
std::vector<std::string> addresses_of(const std::vector<MemberInfo>& members,
                                      const std::vector<std::string>& endpoints) {
  std::vector<std::string> addresses;
  for (const MemberInfo& member : members) {
    if (!member.client_address.empty()) addresses.push_back(member.client_address);
  }
  for (const std::string& endpoint : endpoints) {
    if (std::find(addresses.begin(), addresses.end(), endpoint) == addresses.end()) {
      addresses.push_back(endpoint);
    }
  }
  return addresses;
}

// Statuses by member, and errors by address for the requests that failed.
struct StatusReplies {
  std::map<MemberId, MemberStatus> statuses;
  std::map<std::string, Error> errors;

  Error error_of(const MemberInfo& member) const {
    const auto found = errors.find(member.client_address);
    return found != errors.end()
               ? found->second
               : make_error(ErrorCode::kUnreachable, "{} has not advertised its client address yet",
                            escape(member.name));
  }
};

Error wrong_cluster_error(const std::string& address) {
  return make_error(ErrorCode::kWrongCluster, "the server at {} belongs to another cluster",
                    address);
}

StatusReplies query_statuses(Client& client, ClusterId cluster,
                             const std::vector<std::string>& addresses) {
  // In parallel, so that a member that is down does not delay the others.
  std::vector<std::future<Result<MemberStatus>>> asked;
  for (const std::string& address : addresses) {
    asked.push_back(client.async_status(address, milliseconds(0), asio::use_future));
  }
  StatusReplies answers;
  for (std::size_t i = 0; i < addresses.size(); ++i) {
    Result<MemberStatus> status = asked[i].get();
    if (status && status->header.cluster != cluster) status = wrong_cluster_error(addresses[i]);
    if (!status) {
      answers.errors.emplace(addresses[i], status.error());
      continue;
    }
    if (status->info.client_address.empty()) status->info.client_address = addresses[i];
    const MemberId id = status->info.id;
    answers.statuses.emplace(id, *std::move(status));
  }
  return answers;
}

// Scripts count the lines of `status`, so the quotas that every member has by default appear only
// when they need attention, or with --quotas.
void print_quotas(const Printer& out, const StatusReplies& answers, bool all) {
  std::vector<TableRow> rows = {{"NAME", "QUOTA", "PREFIX", "USED", "LIMIT", "REFUSED"}};
  for (const auto& [id, status] : answers.statuses) {
    for (const QuotaStatus& quota : status.quotas) {
      const bool by_default =
          quota.name == "max-connections" || quota.name.ends_with("max-watches");
      if (by_default && !all && quota.refused == 0 && quota.used < quota.limit / 2) continue;
      rows.push_back({escape(status.info.name), escape(quota.name),
                      quota.prefix.empty() ? "-" : escape(quota.prefix), fmt::to_string(quota.used),
                      fmt::to_string(quota.limit), fmt::to_string(quota.refused)});
    }
  }
  if (rows.size() == 1) return;
  std::sort(rows.begin() + 1, rows.end());
  out.line("");
  print_table(out, rows);
}

void note_upgrade(const Printer& out, const StatusReplies& answers) {
  bool is_unfinished = false;
  for (const auto& [id, status] : answers.statuses) {
    // From a lower level, the first leader rises by itself.
    if (status.feature_level + 1 == status.feature_level_known) is_unfinished = true;
    // It reports the same level as 0.9, so the members cannot tell.
    if (!status.version.starts_with("0.8.")) continue;
    out.note(fmt::format("{} runs version {}, which must not run beside this one: upgrade it",
                         display_name(status.info), escape(status.version)));
  }
  if (!is_unfinished) return;
  out.note(
      "the upgrade is not finished, so some rules are still those of the previous version: once "
      "every member runs the new one, run coordctl upgrade finish");
}

// The members whose free disk space is less than twice the reserve.
std::vector<MemberStatus> low_on_disk(const StatusReplies& answers) {
  std::vector<MemberStatus> found;
  for (const auto& [id, status] : answers.statuses) {
    if (status.disk_free_bytes < 2 * status.disk_reserve_bytes) found.push_back(status);
  }
  return found;
}

std::string space_text(const MemberStatus& status) {
  const bool is_full = status.disk_free_bytes < status.disk_reserve_bytes;
  return fmt::format("{}'s disk {}: {} are free and {} are kept in reserve",
                     escape(status.info.name), is_full ? "is full" : "is nearly full",
                     format_size(status.disk_free_bytes), format_size(status.disk_reserve_bytes));
}

// Queries only reachable members, to avoid waiting for a timeout.
std::vector<MemberStatus> low_on_disk(Context& context, const MembersResult& members,
                                      const FaultTolerance& tolerance) {
  std::vector<std::string> addresses;
  for (const MemberInfo& member : members.members) {
    const auto& missing = tolerance.missing;
    const bool answers =
        std::find(missing.begin(), missing.end(), display_name(member)) == missing.end();
    if (answers && !member.client_address.empty()) addresses.push_back(member.client_address);
  }
  return low_on_disk(query_statuses(context.client(), members.header.cluster, addresses));
}

// A member that the leader misses may still answer clients, and know the reason. One that is down
// must not delay a health check for long.
void note_warnings_of_missing(Context& context, const std::vector<MemberInfo>& members,
                              const FaultTolerance& tolerance) {
  for (const MemberInfo& member : members) {
    const std::string name = display_name(member);
    if (member.client_address.empty() || !std::ranges::contains(tolerance.missing, name)) continue;
    const auto status = context.client().status(member.client_address, milliseconds(300));
    if (!status || status->info.id != member.id) continue;
    for (const std::string& warning : status->warnings)
      context.out().note(fmt::format("{}: {}", name, warning));
  }
}

std::vector<SettingStatus> differing_settings(Client& client, const FaultTolerance& tolerance) {
  // A member that is known to be missing must not delay a health check for long.
  Result<SettingsResult> all =
      client.settings(milliseconds(tolerance.missing.empty() ? 1500 : 300));
  if (!all) return {};
  std::erase_if(all->settings, [](const SettingStatus& setting) { return !setting.differs; });
  return std::move(all->settings);
}

JsonWriter json_of_health(const HealthResult& health, const FaultTolerance& tolerance,
                          const std::vector<MemberStatus>& short_of_space,
                          const std::vector<MemberInfo>& members,
                          const Result<MembersProgress>& progress,
                          const std::vector<SettingStatus>& differing) {
  JsonWriter json = json_object().boolean("healthy", health.healthy).bytes("reason", health.reason);
  const auto write_names = [&json](std::string_view name, const auto& reasons) {
    json.array(name);
    for (const FaultTolerance::Reason& each : reasons) json.text(JsonWriter::kItem, each.member);
    json.end_array();
  };
  json.number("member", health.header.member).texts("unreachable", tolerance.missing);
  json.number("failures_borne", tolerance.failures_tolerated).array("short_of_disk_space");
  for (const MemberStatus& member : short_of_space) json.bytes(JsonWriter::kItem, member.info.name);
  json.end_array().texts("draining", tolerance.draining);
  write_names("unfit", tolerance.unfit);
  write_names("restart_at_risk", tolerance.restart_risks);
  write_names("cluster_file_differs", tolerance.file_problems);
  json.array("down");
  for (const MemberInfo& member : members) {
    const auto outage = outage_of(member, progress);
    if (!outage) continue;
    write_outage(json.object().bytes("name", member.name), outage);
    json.end_object();
  }
  json.end_array().array("settings_differ");
  for (const SettingStatus& setting : differing) json.bytes(JsonWriter::kItem, setting.name);
  return json.end_array();
}

}  // namespace

ExitCode status(Context& context, const StatusArguments& arguments) {
  const Result<MembersResult> found = context.client().members();
  if (!found) return context.out().fail(found.error());
  const std::vector<MemberInfo>& members = found->members;
  const StatusReplies answers = query_statuses(context.client(), found->header.cluster,
                                               addresses_of(members, context.globals().endpoints));
  const Result<MembersProgress> progress = query_leader(context);
  std::vector<TableRow> rows = {{"NAME", "ENDPOINT", "ROLE", "TERM", "LEADER", "COMMIT", "APPLIED",
                                 "REVISION", "VERSION", "BACK-TO"}};
  for (const MemberInfo& member : members) {
    const auto status = answers.statuses.find(member.id);
    const bool answered = status != answers.statuses.end();
    if (context.out().json() && answered) {
      context.out().object(status->second, write_status, Unset::kZero);
    } else if (context.out().json()) {
      context.out().object(json_of_member(member, answers.error_of(member), progress));
    } else {
      rows.push_back(answered ? row_of(members, status->second)
                              : row_of(member, answers.error_of(member)));
    }
  }
  if (!context.out().json()) {
    print_table(context.out(), rows);
    print_quotas(context.out(), answers, arguments.quotas);
  }
  for (const MemberInfo& member : members) {
    // The table says only "unreachable", which would hide that the member is up and refuses.
    const Error error = answers.error_of(member);
    const bool refuses = error.code == ErrorCode::kTls || exit_code_of(error) == ExitCode::kRefused;
    if (refuses && !answers.statuses.contains(member.id)) {
      context.out().note(fmt::format("{}: {}", display_name(member), error.message));
    }
  }
  for (const auto& [id, status] : answers.statuses) {
    for (const std::string& warning : status.warnings) {
      context.out().note(fmt::format("{}: {}", display_name(status.info), warning));
    }
  }
  note_outages(context.out(), members, progress);
  note_upgrade(context.out(), answers);
  const std::string trouble =
      progress ? tolerance_text(find_fault_tolerance(context, members, *progress))
               : fmt::format("the cluster is unavailable: {}", reason_without_leader(context));
  if (!trouble.empty()) context.out().note(trouble);
  for (const MemberStatus& member : low_on_disk(answers)) {
    context.out().note(space_text(member));
  }
  return ExitCode::kOk;
}

// A leader may be confirmed, and yet commit nothing. Only then is it not caught up itself.
HealthResult health_of(const MembersProgress& progress) {
  HealthResult health{.healthy = true, .header = progress.header};
  for (const MemberProgress& member : progress.members) {
    if (member.id != progress.header.member || member.caught_up) continue;
    health.healthy = false;
    health.reason =
        fmt::format("the leader {}: check the members' disks and links", escape(member.obstacle));
  }
  return health;
}

ExitCode health(Context& context, const HealthArguments& arguments) {
  const Printer& out = context.out();
  // The leader answers only after a majority has confirmed it, so an answer proves that the cluster
  // is available, even if the first member contacted is partitioned. Such a member would report
  // itself unhealthy, so a member's own health is used only if no leader answers.
  Result<MembersProgress> progress = query_leader(context);
  HealthResult health;
  if (progress) {
    health = health_of(*progress);
  } else {
    Result<HealthResult> asked = context.client().health();
    if (!asked) return out.fail(asked.error());
    health = *std::move(asked);
    // A new cluster's first start takes longer than an election.
    if (!health.healthy && health.header.term.is_zero()) {
      constexpr milliseconds kFirstStart{2000};
      progress =
          context.client().members_progress(std::min(kFirstStart, context.globals().timeout));
      if (progress) health = health_of(*progress);
    }
    // An election has just finished, or the caller may not ask the leader.
    if (!progress && health.healthy && arguments.strict)
      progress = context.client().members_progress();
  }
  const Result<MembersResult> members = progress || !health.healthy
                                            ? context.client().members()
                                            : Result<MembersResult>(progress.error());
  if (!members && health.healthy && arguments.strict) {
    Error error = members.error();
    error.message = "the cluster serves, but its members cannot be checked: " + error.message;
    return out.fail(error);
  }
  FaultTolerance tolerance;
  std::vector<MemberStatus> full;
  std::vector<SettingStatus> differing;
  const std::vector<MemberInfo> listed = members ? members->members : std::vector<MemberInfo>();
  // Fails only --strict: a script may wait for the cluster to serve, in order to delete keys.
  // Operators take this report as proof that writes commit, so a stall overrides it.
  const bool no_room = health.healthy && progress && !progress->no_room.empty();
  if (no_room) {
    health.healthy = false;
    health.reason = "puts and new locks are refused: " + progress->no_room;
    if (!out.json()) out.line(escape(health.reason));
  }
  note_outages(out, listed, progress);
  if (members && progress) {
    tolerance = find_fault_tolerance(context, members->members, *progress);
    note_warnings_of_missing(context, members->members, tolerance);
    full = low_on_disk(context, *members, tolerance);
    differing = differing_settings(context.client(), tolerance);
  }
  if (out.json()) {
    out.object(json_of_health(health, tolerance, full, listed, progress, differing));
  } else if (health.healthy) {
    out.line("healthy");
  }
  if (!health.healthy && !no_room) {
    return out.fail(ExitCode::kUnavailable, "unhealthy", "unhealthy: " + health.reason);
  }
  for (const std::string& member : tolerance.draining) out.note(member + " is draining");
  // No failure under --strict, which scripts wait for between the restarts that change a setting.
  for (const SettingStatus& setting : differing) out.note(difference_text(setting));
  std::string text = no_room ? "no new data is accepted" : "";
  const auto add = [&text](const std::string& more) {
    text += (text.empty() || more.empty() ? "" : "; ") + more;
  };
  add(tolerance_text(tolerance));
  for (const MemberStatus& member : full) add(space_text(member));
  for (const auto& [member, risk] : tolerance.restart_risks) {
    add(fmt::format("{} might not come back from a restart: {}", member, risk));
  }
  // The leader's text repeats that of the members with the same file, and adds the reason.
  for (const FaultTolerance::Reason& problem : tolerance.file_problems) {
    const auto& all = tolerance.file_problems;
    const auto fullest = std::ranges::max_element(all, {}, [&problem](const auto& other) {
      return other.text.starts_with(problem.text) ? other.text.size() : 0;
    });
    if (&*fullest == &problem) add(fmt::format("{} reports: {}", problem.member, problem.text));
  }
  const bool all_drain = progress && tolerance.draining.size() == progress->members.size();
  if (all_drain) add("all members are draining, so none is ready: use member drain NAME --undo");
  if (text.empty()) return ExitCode::kOk;
  text = "degraded: " + text;
  const char* const name = !tolerance.missing.empty()         ? "memberMissing"
                           : !full.empty() || no_room         ? "diskSpaceShort"
                           : !tolerance.unfit.empty()         ? "memberUnfit"
                           : !tolerance.restart_risks.empty() ? "restartRisk"
                           : all_drain                        ? "allDraining"
                                                              : "clusterFileDiffers";
  if (arguments.strict) return out.fail(ExitCode::kUnavailable, name, text);
  out.note(text);
  return ExitCode::kOk;
}

ExitCode log_level(Context& context, const LogLevelArguments& arguments) {
  const Printer& out = context.out();
  const Result<MembersResult> found = context.client().members();
  if (!found) return out.fail(found.error());
  std::vector<MemberInfo> members = found->members;
  if (!arguments.member.empty()) {
    const Result<MemberInfo> member = find_member(members, arguments.member);
    if (!member) return out.fail(member.error());
    members = {*member};
  }
  ExitCode code = ExitCode::kOk;
  for (MemberInfo& member : members) {
    if (member.client_address.empty()) {
      // A member that has just started may be one of the endpoints.
      const StatusReplies answers =
          query_statuses(context.client(), found->header.cluster, context.globals().endpoints);
      if (answers.statuses.contains(member.id)) member = answers.statuses.at(member.id).info;
    }
    // An empty address would select any member.
    const Result<std::string> level =
        member.client_address.empty()
            ? Result<std::string>(StatusReplies().error_of(member))
            : context.client().log_level(member.client_address, arguments.level);
    if (!level) {
      Error error = level.error();
      if (error.code == ErrorCode::kInvalidArgument) return out.usage(error.message);
      error.message = fmt::format("{}: {}", display_name(member), error.message);
      code = out.fail(error);
    } else if (out.json()) {
      out.object(json_object().bytes("name", member.name).bytes("level", *level));
    } else {
      out.line(fmt::format("{}\t{}", escape(member.name), escape(*level)));
    }
  }
  return code;
}

ExitCode upgrade_finish(Context& context) {
  const Printer& out = context.out();
  const Result<UpgradeResult> done = context.client().finish_upgrade();
  if (!done) return out.fail(done.error());
  JsonWriter json = json_object().number("feature_level", done->feature_level);
  json.bytes("oldest_version", done->oldest_version).texts("unconfirmed", done->unconfirmed);
  out.result(json,
             fmt::format("at feature level {}: the oldest version that can run this cluster is {}",
                         done->feature_level, escape(done->oldest_version)));
  for (const std::string& member : done->unconfirmed)
    out.note(escape(member) + " has not confirmed, and follows when it catches up");
  return ExitCode::kOk;
}

ExitCode compact(Context& context, Revision revision) {
  const Result<Revision> oldest = context.client().compact(revision);
  if (!oldest) return context.out().fail(oldest.error());
  context.out().result(json_object().number("compact_revision", *oldest),
                       fmt::format("compacted: the oldest revision kept is {}", *oldest));
  return ExitCode::kOk;
}

ExitCode version(Context& context) {
  context.out().result(json_object().text("version", COORD_VERSION), "coordctl " COORD_VERSION);
  return ExitCode::kOk;
}

}  // namespace coord::ctl
