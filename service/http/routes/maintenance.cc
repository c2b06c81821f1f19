// Compaction, backups, the log level, health and metrics.
#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <utility>

#include "schema/codec.h"
#include "service/frontend/retry.h"
#include "service/http/routes/routes.h"
#include "service/http/routes/translate.h"
#include "service/http/wire/syntax.h"

namespace coord::service::http {

namespace {

constexpr std::string_view kMetricsType = "text/plain; version=0.0.4; charset=utf-8";
constexpr milliseconds kSnapshotPollInterval{50};
constexpr std::uint32_t kRecordBackupDeadlineMs = 2000;

// Sends the file and its label once its size is known. A failure after that cuts the
// response short.
rpc::Task<Response> send_snapshot(Exchange& exchange, schema::SnapshotReader::Client reader,
                                  std::string label, bool counts_as_backup) {
  const auto renewing = exchange.login->keep_alive();
  std::uint64_t offset = 0;
  for (frontend::Retry retry(exchange.shared, kSnapshotPollInterval);;) {
    auto call = reader.readRequest();
    call.setOffset(offset);
    const auto reply = co_await call.send();
    if (reply.hasFailure()) co_return reply.getFailure();
    if (reply.getSize() == 0) {
      co_await retry.pause();
      continue;
    }
    if (reply.getData().size() == 0) {
      co_return make_error(ErrorCode::kIo, "the snapshot ends at byte {}", offset);
    }
    if (offset == 0) {
      Response head(kBytesType, "");
      head.add_header("Content-Disposition", "attachment; filename=\"coord.backup\"");
      co_await exchange.begin(std::move(head), reply.getSize() + label.size());
    }
    co_await exchange.send(std::string(view(reply.getData())));
    offset += reply.getData().size();
    if (offset >= reply.getSize() || exchange.request.method() == Method::HEAD) break;
    co_await exchange.yield();
  }
  // Before the last bytes, because the client then disconnects. The backup is good even if this
  // fails.
  if (counts_as_backup) {
    auto record = exchange.services().getMaintenance().recordBackupRequest();
    record.setDeadlineMs(kRecordBackupDeadlineMs);
    co_await record.send();
  }
  co_await exchange.send(std::move(label));
  co_await exchange.end();
  co_return Response();
}

// Returns the names of the checks to leave out. Probes that were written for etcd send its names
// and its `serializable`, so an unknown name is no error.
std::string read_exclusions(Arguments& arguments) {
  std::string excluded = arguments.text("exclude").value_or("");
  if (arguments.flag("serializable") || lists(excluded, "linearizable_read")) {
    excluded += ",leader,read";
  }
  return excluded;
}

Response health_response(const std::vector<Check>& checks, bool verbose) {
  const bool healthy =
      std::ranges::all_of(checks, [](const Check& check) { return check.status.ok(); });
  std::string text;
  if (verbose || !healthy) {
    for (const Check& check : checks) {
      std::string line = check.status.ok() ? fmt::format("[+] {} ok", check.name)
                                           : fmt::format("[-] {} failed: {}", check.name,
                                                         check.status.error().message);
      std::ranges::replace(line, '\n', ' ');
      text += line + '\n';
    }
  }
  Response response(kTextType, text + (healthy ? "ok\n" : "not ready\n"), healthy ? 200 : 503);
  if (!healthy) response.add_header("Retry-After", 1);
  return response;
}

rpc::Task<Response> compact_history(Exchange& exchange) {
  auto call = exchange.services().getMaintenance().compactRequest();
  exchange.arguments->require("revision");
  call.setRevision(exchange.arguments->positive("revision").value_or(0));
  return plain_call(exchange, call, [](auto reply, JsonWriter& json) {
    json.number("compact_revision", reply.getCompactRevision());
  });
}

rpc::Task<Response> get_snapshot(Exchange& exchange) {
  auto call = exchange.services().getMaintenance().snapshotRequest();
  const bool local = exchange.arguments->flag("local");
  call.setLocal(local);
  call.setDeadlineMs(exchange.deadline_ms);
  if (Status status = exchange.arguments->finish(); !status.ok()) co_return status.error();
  const auto reply = co_await call.send();
  if (reply.hasFailure()) co_return reply.getFailure();
  const ClusterId cluster(reply.getHeader().getClusterId());
  std::string label = exchange.shared.dependencies.backup_label(cluster);
  Response response = co_await send_snapshot(exchange, reply.getSnapshot(), std::move(label),
                                             !local && exchange.request.method() != Method::HEAD);
  co_return response;
}

rpc::Task<Response> serve_log_level(Exchange& exchange) {
  Arguments& arguments = *exchange.arguments;
  auto call = exchange.services().getMaintenance().logLevelRequest();
  if (exchange.request.method() == Method::PUT) {
    arguments.require("level");
    const auto level = arguments.text("level");
    if (level == "") arguments.reject("level", "must not be empty");
    call.setLevel(to_text(level.value_or("")));
  }
  return plain_call(exchange, call, [](auto reply, JsonWriter& json) {
    json.text("level", view(reply.getLevel()));
  });
}

rpc::Task<Response> finish_upgrade(Exchange& exchange) {
  auto call = exchange.services().getMaintenance().upgradeRequest();
  call.setStep(schema::UpgradeStep::FINISH);
  return plain_call(exchange, call, [](auto reply, JsonWriter& json) {
    json.number("feature_level", std::uint64_t{reply.getLevel()});
    json.text("oldest_version", view(reply.getOldestVersion()));
    json.texts("unconfirmed", to_strings(reply.getUnconfirmed()));
  });
}

rpc::Task<Response> get_liveness(Exchange& exchange) {
  const bool verbose = exchange.arguments->flag("verbose");
  read_exclusions(*exchange.arguments);
  if (Status status = exchange.arguments->finish(); !status.ok()) co_return status.error();
  // Responding at all shows liveness.
  std::vector<Check> checks(1);
  checks.front().name = "event-loop";
  co_return health_response(checks, verbose);
}

rpc::Task<Response> get_readiness(Exchange& exchange) {
  const bool verbose = exchange.arguments->flag("verbose");
  const std::string excluded = read_exclusions(*exchange.arguments);
  if (Status status = exchange.arguments->finish(); !status.ok()) co_return status.error();
  std::vector<Check> checks = co_await exchange.shared.dependencies.readiness();
  std::erase_if(checks, [&excluded](const Check& check) { return lists(excluded, check.name); });
  co_return health_response(checks, verbose);
}

rpc::Task<Response> get_metrics(Exchange& exchange) {
  if (Status status = exchange.arguments->finish(); !status.ok()) co_return status.error();
  const auto& metrics = exchange.shared.dependencies.metrics;
  if (exchange.routes == Routes::kMonitoring) {
    co_return Response(kMetricsType, metrics([](std::string_view) { return true; }));
  }
  // Metrics need the right to read the status, and name only the prefixes in the caller's status.
  const auto reply = co_await exchange.services().getCluster().statusRequest().send();
  if (reply.hasFailure()) co_return reply.getFailure();
  std::set<std::string_view> shown;
  for (const auto quota : reply.getStatus().getQuotas()) shown.insert(view(quota.getPrefix()));
  co_return Response(kMetricsType,
                     metrics([&shown](std::string_view prefix) { return shown.contains(prefix); }));
}

}  // namespace

const RouteTable kMaintenanceRoutes = {
    {Method::POST, "/v1/compact", compact_history},
    {Method::GET, "/v1/snapshot", get_snapshot},
    {Method::POST, "/v1/snapshot", get_snapshot, Route::Kind::kForm},
    {Method::POST, "/v1/upgrade/finish", finish_upgrade},
    {Method::GET, "/v1/log-level", serve_log_level},
    {Method::PUT, "/v1/log-level", serve_log_level},
    {Method::GET, "/livez", get_liveness, Route::Kind::kHealth},
    {Method::GET, "/readyz", get_readiness, Route::Kind::kHealth},
    {Method::GET, "/metrics", get_metrics, Route::Kind::kMetrics},
};

}  // namespace coord::service::http
