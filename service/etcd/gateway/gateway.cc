#include "service/etcd/gateway/gateway.h"

#include <fmt/format.h>

#include <algorithm>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "service/etcd/call.h"
#include "service/etcd/gateway/gateway_call.h"
#include "service/http/exchange.h"
#include "service/http/wire/syntax.h"

namespace coord::service::etcd {

namespace {

// Returns what follows the version, if the path starts with one.
std::optional<std::string_view> without_api_version(std::string_view path) {
  for (const std::string_view prefix : {"/v3/", "/v3beta/", "/v3alpha/"}) {
    if (path.starts_with(prefix)) return path.substr(prefix.size() - 1);
  }
  return std::nullopt;
}

const Method* find_gateway_method(std::string_view path) {
  // The first versions of etcd had these under /kv.
  if (path == "/kv/lease/revoke" || path == "/kv/lease/timetolive" || path == "/kv/lease/leases") {
    path.remove_prefix(std::string_view("/kv").size());
  }
  const auto methods = all_methods();
  const auto found = std::ranges::find(methods, path, &Method::gateway_path);
  return found == methods.end() ? nullptr : &*found;
}

http::Response plain_refusal(unsigned status, std::string_view allowed_method = {}) {
  http::Response response(http::kTextType, fmt::format("{}\n", http::title_of(status)), status);
  if (!allowed_method.empty()) response.add_header("Allow", allowed_method);
  return response;
}

http::Response version_response(const Version& version) {
  JsonWriter json;
  json.object().text("etcdserver", version.server).text("etcdcluster", version.cluster);
  if (version.has_new_fields) json.text("storage", version.cluster);
  return {http::kJsonType, json.end_object().take()};
}

http::Response unhealthy_response(std::string_view reason) {
  JsonWriter json;
  json.object().text("health", "false").text("reason", reason).end_object();
  return {http::kTextType, json.take() + '\n', 503};
}

http::Response check_response(std::string_view name, std::string_view problem, bool verbose) {
  if (problem.empty()) {
    return {http::kTextType, verbose ? fmt::format("[+]{} ok\nok\n", name) : "ok\n"};
  }
  return {http::kTextType, fmt::format("[-]{} failed: {}\n\n", name, problem), 503};
}

// etcd serves each check of /livez and /readyz at a path of its own.
bool is_single_check(std::string_view path) {
  return path == "/livez/serializable_read" || path == "/readyz/serializable_read" ||
         path == "/readyz/linearizable_read" || path == "/readyz/data_corruption" ||
         path == "/readyz/non_learner";
}

class Gateway final : public http::Extension {
 public:
  Gateway(Shared& shared, ClientPeer peer, RaisedAlarms alarms)
      : shared_(shared), logins_(shared, std::move(peer)), alarms_(std::move(alarms)) {}

  bool claims(const http::Exchange& exchange) const override {
    const std::string_view path = exchange.request.path();
    return path == "/version" || path == "/health" || is_single_check(path) ||
           (exchange.routes == http::Routes::kAll && exchange.shared.options.serves_api &&
            without_api_version(path));
  }

  rpc::Task<http::Response> serve(http::Exchange& exchange) override {
    const auto path = without_api_version(exchange.request.path());
    return path ? serve_method(exchange, find_gateway_method(*path)) : serve_probe(exchange);
  }

 private:
  rpc::Task<http::Response> serve_method(http::Exchange& exchange, const Method* method) {
    if (method == nullptr) co_return plain_refusal(404);
    if (exchange.request.method() != http::Method::POST) co_return plain_refusal(405, "POST");
    exchange.peer.set_protocol("etcd-gateway");
    GatewayCall call(shared_, logins_, *method, exchange);
    http::Response response = co_await call.run();
    co_return response;
  }

  rpc::Task<http::Response> serve_probe(http::Exchange& exchange) {
    using enum kj::HttpMethod;
    const http::Request& request = exchange.request;
    // HAProxy checks with OPTIONS by default.
    if (request.method() != GET && request.method() != HEAD && request.method() != OPTIONS) {
      co_return plain_refusal(405, "GET");
    }
    if (request.path() == "/version") co_return version_response(shared_.options.version);

    // As in etcd, unknown and malformed parameters are ignored.
    http::Arguments arguments(request.query(), "exclude");
    if (is_single_check(request.path())) {
      const std::string_view name = request.path().substr(request.path().rfind('/') + 1);
      const std::string problem = co_await problem_of(name, exchange);
      co_return check_response(name, problem, arguments.flag("verbose"));
    }
    const std::string excluded = arguments.text("exclude").value_or("");
    for (const schema::Alarm::Kind kind : alarms_()) {
      const std::string name = kind == schema::Alarm::Kind::NO_SPACE ? "NOSPACE" : "CORRUPT";
      if (!http::lists(excluded, name)) co_return unhealthy_response("ALARM " + name);
    }
    // A liveness probe sets this, so that the loss of the quorum restarts no member.
    if (!arguments.flag("serializable")) {
      if (!shared_.endpoint.has_leader()) co_return unhealthy_response("RAFT NO LEADER");
      const std::vector<http::Check> checks = co_await exchange.shared.dependencies.readiness();
      for (const http::Check& check : checks) {
        if (!check.status.ok()) co_return unhealthy_response(check.status.error().message);
      }
    }
    co_return http::Response(http::kTextType, R"({"health":"true","reason":""})");
  }

  // Empty if the check passes. A member that answers can serve a serializable read.
  rpc::Task<std::string> problem_of(std::string_view name, http::Exchange& exchange) {
    if (name == "data_corruption" &&
        std::ranges::contains(alarms_(), schema::Alarm::Kind::CORRUPT)) {
      co_return "alarm activated: CORRUPT";
    }
    if (name == "non_learner" && shared_.options.is_learner()) co_return "this member is a learner";
    if (name == "linearizable_read") {
      const std::vector<http::Check> checks = co_await exchange.shared.dependencies.readiness();
      for (const http::Check& check : checks) {
        if (!check.status.ok()) co_return check.status.error().message;
      }
    }
    co_return "";
  }

  Shared& shared_;
  Logins logins_;
  const RaisedAlarms alarms_;
};

}  // namespace

std::unique_ptr<http::Extension> make_gateway(Shared& shared, ClientPeer peer,
                                              RaisedAlarms alarms) {
  return std::make_unique<Gateway>(shared, std::move(peer), std::move(alarms));
}

}  // namespace coord::service::etcd
