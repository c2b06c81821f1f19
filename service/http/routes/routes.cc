#include "service/http/routes/routes.h"

#include <fmt/format.h>

#include <algorithm>
#include <set>
#include <utility>
#include <vector>

#include "raft/base/ascii.h"
#include "raft/base/limits.h"
#include "raft/base/printable.h"
#include "service/http/credentials.h"
#include "service/http/wire/origin.h"
#include "service/http/wire/syntax.h"

namespace coord::service::http {

namespace {

using frontend::LoginFor;
using RouteKind = Route::Kind;

// A condition that is ignored would make a write unconditional.
bool has_unusable_condition(const Request& request, const Route& route) {
  return route.method != Method::GET && route.path != "/v1/kv/{key}" &&
         (request.header(Header::kIfMatch) || request.header(Header::kIfNoneMatch));
}

constexpr std::size_t kLoginBodyBytesMax = 24 * limits::kKiB;  // a signed token in base64
// More than the JSON of any one operation of a transaction has.
constexpr std::size_t kValuesPerOperation = 16;

// Appends the variable parts of the path to `captures`, also if it does not match in the end.
bool matches(std::string_view pattern, std::string_view path,
             std::vector<std::string_view>& captures) {
  while (!pattern.empty()) {
    if (pattern == "/{key}" || pattern == "/{name}") {
      captures.push_back(path.substr(path.empty() ? 0 : 1));
      return path.empty() || path.front() == '/';
    }
    if (!path.starts_with('/')) return false;
    const std::string_view wanted = pattern.substr(0, pattern.find('/', 1));
    const std::string_view segment = path.substr(0, path.find('/', 1));
    if (wanted.starts_with("/{") && segment.size() > 1) {
      captures.push_back(segment.substr(1));
    } else if (wanted != segment) {
      return false;
    }
    pattern.remove_prefix(wanted.size());
    path.remove_prefix(segment.size());
  }
  return path.empty();
}

bool is_served(const Route& route, Routes routes) {
  return routes == Routes::kAll || route.kind == RouteKind::kHealth ||
         route.kind == RouteKind::kMetrics;
}

const Route* find_route(const Exchange& exchange, std::vector<std::string_view>& captures) {
  const Request& request = exchange.request;
  // HAProxy checks health with OPTIONS, by default of "/".
  const bool is_check = request.method() == Method::OPTIONS;
  const Method method =
      is_check || request.method() == Method::HEAD ? Method::GET : request.method();
  const std::string_view path = is_check && request.path() == "/" ? "/readyz" : request.path();
  for (const Route& route : all_routes()) {
    if (route.method != method || !is_served(route, exchange.routes)) continue;
    if (is_check && route.kind != RouteKind::kHealth) continue;
    captures.clear();
    if (matches(route.path, path, captures)) return &route;
  }
  return nullptr;
}

Response no_route(const Exchange& exchange) {
  const std::string_view path = exchange.request.path();
  std::set<std::string> methods;
  std::vector<std::string_view> captures;
  for (const Route& route : all_routes()) {
    if (!is_served(route, exchange.routes) || !matches(route.path, path, captures)) continue;
    methods.insert(kj::str(route.method).cStr());
    if (route.method == Method::GET) methods.insert("HEAD");
    if (route.kind == RouteKind::kHealth || path == "/") methods.insert("OPTIONS");
  }
  if (methods.empty()) {
    return problem(404, "unknownRoute",
                   fmt::format("there is no route {}: {}", printable(path),
                               exchange.routes == Routes::kAll
                                   ? "/v1/openapi.json lists them"
                                   : "this port serves /livez, /readyz and /metrics"));
  }
  const std::string allowed = fmt::format("{}", fmt::join(methods, ", "));
  Response response = problem(405, "methodNotAllowed", "this route allows " + allowed);
  response.add_header("Allow", allowed);
  return response;
}

enum class Hosts { kKnown, kAny };

// Probes and scrapers use any name, such as the machine's or a service's. The check of the Host
// keeps out pages whose name was rebound to this member, so for the metrics it applies to browsers.
Hosts hosts_of(const Route* route, const Exchange& exchange) {
  const Request& request = exchange.request;
  if (exchange.shared.options.programs_use_any_host && !may_be_browser(request)) return Hosts::kAny;
  if (route == nullptr) return Hosts::kKnown;
  if (route->kind == RouteKind::kHealth) return Hosts::kAny;
  return route->kind == RouteKind::kMetrics && !looks_like_browser(request) ? Hosts::kAny
                                                                            : Hosts::kKnown;
}

Status check_name(const Exchange& exchange, Hosts hosts) {
  const std::vector<std::string>& only = exchange.shared.options.plain_hosts;
  if (!only.empty() && !exchange.peer.encrypted && exchange.routes != Routes::kMonitoring) {
    if (Status status = check_listed_host(exchange.request.host(), only); !status.ok())
      return status;
  }
  if (hosts == Hosts::kKnown && exchange.routes != Routes::kMonitoring) {
    Status status = check_host(exchange.request.host(), exchange.shared.options.hosts);
    if (const auto& more = exchange.shared.dependencies.certificate_hosts; !status.ok() && more) {
      status = check_host(exchange.request.host(), more());
    }
    if (!status.ok()) return status;
  }
  return Status::success();
}

std::optional<Response> refuse_sender(const Exchange& exchange, Hosts hosts) {
  if (Status status = check_name(exchange, hosts); !status.ok()) {
    Response response = status.error();
    // The code alone would make a holder believe that it has lost the right to its session.
    response.add_header("Coord-Refusal", "host");
    return response;
  }
  const Status status =
      check_origin(exchange.request, exchange.peer.encrypted, exchange.shared.options.hosts);
  return status.ok() ? std::nullopt : std::optional<Response>(status.error());
}

// Behind a balancer, no earlier response shows the client which cluster a request will reach.
Status check_cluster(const Exchange& exchange) {
  const auto header = exchange.request.header(Header::kCoordCluster);
  if (!header) return Status::success();
  const auto wanted = parse_number(*header);
  if (!wanted) return make_error(ErrorCode::kInvalidArgument, "Coord-Cluster must be a decimal id");
  const ClusterId own = exchange.shared.dependencies.cluster();
  if (own.is_zero()) {
    return make_error(ErrorCode::kNoQuorum, "this member has not joined a cluster yet");
  }
  if (*wanted == own.value()) return Status::success();
  return make_error(ErrorCode::kWrongCluster,
                    "this member belongs to cluster {}, but the request is for cluster {}",
                    own.value(), *wanted);
}

bool needs_login(const Route& route, Routes routes) {
  return route.kind == RouteKind::kApi || route.kind == RouteKind::kValue ||
         route.kind == RouteKind::kForm || route.kind == RouteKind::kRescue ||
         (route.kind == RouteKind::kMetrics && routes == Routes::kAll);
}

std::size_t body_bytes_max(const Route& route, const RequestLimits& limits) {
  if (route.method == Method::GET) return 0;
  if (route.kind == RouteKind::kValue) return limits.value_bytes_max;
  if (route.kind == RouteKind::kLogin) return kLoginBodyBytesMax;
  // Base64 and escapes make JSON larger than the request that it stands for.
  return 2 * limits.request_bytes_max;
}

void read_arguments(Exchange& exchange, const Route& route) {
  const std::string_view repeatable = route.kind == RouteKind::kHealth ? "exclude" : "";
  Arguments& arguments = exchange.arguments.emplace(exchange.request.query(), repeatable);
  if (route.kind != RouteKind::kValue) {
    const std::size_t operations = exchange.limits().transaction_operations_max;
    // A name in base64 takes two values.
    const std::size_t for_locks = 2 * limits::kLockNamesMax + kValuesPerOperation;
    arguments.add_body(exchange.body, std::max((operations + 1) * kValuesPerOperation, for_locks));
  }
  if (const auto timeout = arguments.duration("timeout", kWaitMax)) {
    exchange.deadline_ms = static_cast<std::uint32_t>(std::max(*timeout, milliseconds(1)).count());
  }
}

}  // namespace

std::span<const Route> all_routes() {
  static const std::vector<Route> all = [] {
    std::vector<Route> routes;
    // The first match wins, so the most frequent requests come first.
    for (const RouteTable& table :
         {kReadRoutes, kWriteRoutes, kTxnRoutes, kLeaseRoutes, kLockRoutes, kJobRoutes,
          kGroupRoutes, kMemberRoutes, kActivityRoutes, kMaintenanceRoutes, kSettingRoutes,
          kUserRoutes, kFileRoutes}) {
      for (const Route& route : table) routes.push_back(route);
    }
    return routes;
  }();
  return all;
}

rpc::Task<Response> run_with_timeout(Exchange& exchange, Handler* handler) {
  kj::Promise<Response> handling = handler(exchange);
  if (const std::uint32_t ms = exchange.deadline_ms; ms != 0) {
    Error late = make_error(ErrorCode::kDeadlineExceeded, "there was no answer within {} ms", ms);
    if (exchange.request.method() == Method::POST) late.outcome = Outcome::kUnknown;
    handling =
        handling.exclusiveJoin(exchange.timer().afterDelay(ms * kj::MILLISECONDS).then([late] {
          return Response(late, Repetition::kSafe);
        }));
  }
  Response response = co_await kj::mv(handling);
  co_return response;
}

rpc::Task<Response> dispatch(Exchange& exchange) {
  std::vector<std::string_view> captures;
  const Route* route = find_route(exchange, captures);
  const Hosts hosts = hosts_of(route, exchange);
  if (auto refusal = refuse_sender(exchange, hosts)) co_return *std::move(refusal);
  if (!exchange.shared.options.serves_api &&
      (route == nullptr || !is_served(*route, Routes::kMonitoring))) {
    co_return problem(404, "unknownRoute",
                      "this member serves only health checks and metrics over HTTP: see "
                      "--http-api, or etcd's --enable-grpc-gateway");
  }
  if (Status status = check_cluster(exchange); !status.ok()) co_return status.error();
  if (route == nullptr) co_return no_route(exchange);
  if (has_unusable_condition(exchange.request, *route)) {
    co_return bad_request("If-Match and If-None-Match apply only to /v1/kv");
  }
  for (const std::string_view capture : captures) {
    auto bytes = percent_decode(capture, Plus::kLiteral);
    if (!bytes) {
      co_return bad_request("the path has a % without two hexadecimal digits: write % as %25");
    }
    exchange.captures.push_back(*std::move(bytes));
  }

  std::string from_form;
  if (route->kind == RouteKind::kForm && exchange.request.has_body()) {
    auto refusal = co_await exchange.read_body(kLoginBodyBytesMax);
    if (refusal) co_return *std::move(refusal);
    auto given = credentials_of_form(std::exchange(exchange.body, {}));
    if (!given) co_return given.error();
    from_form = *std::move(given);
  }
  if (needs_login(*route, exchange.routes)) {
    const std::string_view credentials =
        from_form.empty() ? credentials_of(exchange.request) : std::string_view(from_form);
    const std::string_view name = client_name(exchange.request);
    exchange.login = exchange.logins.find(credentials, name);
    if (!exchange.login) {
      auto login = co_await exchange.logins.log_in(credentials, LoginFor::kAnyCall, name);
      // A connection beyond a quota must not stay open.
      const bool overloaded = !login && login.error().code == ErrorCode::kOverloaded;
      if (overloaded) exchange.close_afterwards();
      // A client that knows its cluster may hold locks, and lists the members before it renews.
      const bool greets = route->method == Method::GET && route->path == "/v1/members" &&
                          exchange.request.header(Header::kCoordCluster);
      if (overloaded && (route->kind == RouteKind::kRescue || greets)) {
        exchange.is_beyond_quota = true;
        login = co_await exchange.logins.log_in(credentials, LoginFor::kHolder, name);
      }
      if (!login) co_return login.error();
      exchange.login = *std::move(login);
    }
  }
  if (!exchange.is_body_read()) {
    const std::size_t bytes_max = body_bytes_max(*route, exchange.limits());
    auto refusal = co_await exchange.read_body(bytes_max);
    if (refusal && refusal->status == 413 && route->kind == RouteKind::kValue) {
      co_return make_error(ErrorCode::kValueTooLarge, "a value may have at most {} bytes",
                           bytes_max);
    }
    if (refusal) co_return *std::move(refusal);
  }
  read_arguments(exchange, *route);
  Response response = co_await route->handler(exchange);
  co_return response;
}

rpc::Task<Response> dispatch(Exchange& exchange, Extension& extension) {
  // Its clients may use any name, such as a load balancer's. A browser sends an Origin with every
  // request but a GET or HEAD, so an extension must not answer those with anything private.
  const Hosts hosts = exchange.request.header(Header::kOrigin) ? Hosts::kKnown : Hosts::kAny;
  if (auto refusal = refuse_sender(exchange, hosts)) co_return *std::move(refusal);
  Response response = co_await extension.serve(exchange);
  co_return response;
}

}  // namespace coord::service::http
