// Leases and sessions.
#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <limits>
#include <utility>
#include <vector>

#include "raft/base/ascii.h"
#include "schema/codec.h"
#include "schema/limits.h"
#include "schema/rpc/net/socket_address.h"
#include "service/http/credentials.h"
#include "service/http/routes/routes.h"
#include "service/http/routes/translate.h"

namespace coord::service::http {

namespace {

constexpr milliseconds kSessionTtlDefault{10'000};
constexpr std::size_t kRenewedIdsMax = 256;

enum class LeaseKind { kLease, kSession };

LeaseKind lease_kind(const Exchange& exchange) {
  return exchange.request.path() == "/v1/sessions" ? LeaseKind::kSession : LeaseKind::kLease;
}

std::uint64_t read_lease_id(Exchange& exchange) {
  const auto id = parse_number(exchange.captures.front());
  if (!id) exchange.arguments->reject(exchange.captures.front(), "is not a decimal id");
  return id.value_or(0);
}

std::vector<std::uint64_t> read_ids(Arguments& arguments) {
  arguments.require("ids");
  const auto text = arguments.text("ids");
  std::vector<std::uint64_t> ids;
  for (std::size_t begin = 0; text && begin <= text->size();) {
    const std::size_t end = std::min(text->find(',', begin), text->size());
    const auto id = parse_number(std::string_view(*text).substr(begin, end - begin));
    if (!id || ids.size() == kRenewedIdsMax) {
      arguments.reject("ids",
                       fmt::format("must be 1 to {} ids, separated by commas", kRenewedIdsMax));
      break;
    }
    ids.push_back(*id);
    begin = end + 1;
  }
  return ids;
}

std::uint64_t read_ttl_ms(Arguments& arguments, LeaseKind kind) {
  const auto ttl = arguments.duration("ttl", milliseconds(limits::kLeaseTtlMsMax));
  const auto ttl_ms = arguments.number("ttl_ms");
  if (ttl && ttl_ms) arguments.reject("ttl", "excludes \"ttl_ms\"");
  if (ttl_ms) return *ttl_ms;
  if (kind == LeaseKind::kLease) arguments.require("ttl");
  return static_cast<std::uint64_t>(ttl.value_or(kSessionTtlDefault).count());
}

Instant boot_time(const Exchange& exchange) {
  return exchange.shared.endpoint.clock().boot_clock();
}

// A lease lasts its TTL from the start of its grant or renewal (P6), however long that call takes.
milliseconds left_of(milliseconds ttl, Duration took) {
  return ttl - std::min(ttl, std::chrono::ceil<milliseconds>(took));
}

// Spares a waiter the short polls by which it would notice that a grant has not reached it.
void write_queued(JsonWriter& json, const Exchange& exchange, std::uint64_t id,
                  schema::Header::Reader renewal) {
  if (exchange.shared.endpoint.only_waits(LeaseId(id), Revision(renewal.getRevision()))) {
    json.boolean("queued", true);
  }
}

rpc::Task<Response> list_leases(Exchange& exchange) {
  const LeaseKind kind = lease_kind(exchange);
  auto call = exchange.services().getLease().listRequest();
  call.setSessionsOnly(kind == LeaseKind::kSession);
  if (exchange.arguments->text("cursor") != "") {
    call.setAfter(exchange.arguments->number("cursor").value_or(0));
  }
  return plain_call(exchange, call, [kind](auto reply, JsonWriter& json) {
    const auto leases = decode_all(reply.getLeases(), to_lease_info);
    const std::uint64_t last = leases.empty() ? 0 : leases.back().id.value();
    json.objects(kind == LeaseKind::kSession ? "sessions" : "leases", leases, write_lease);
    json.boolean("more", reply.getMore()).optional_id("cursor", reply.getMore() ? last : 0);
  });
}

rpc::Task<Response> grant_lease(Exchange& exchange) {
  const LeaseKind kind = lease_kind(exchange);
  Arguments& arguments = *exchange.arguments;
  SingleWrite call(exchange);
  call.read_options();
  auto grant = call.write().initLeaseGrant();
  grant.setSession(kind == LeaseKind::kSession);
  grant.setTtlMs(read_ttl_ms(arguments, kind));
  const std::string name(client_name(exchange.request));
  const std::string host(rpc::split_port(exchange.peer.address).host);
  grant.setName(to_text(arguments.text("name").value_or(name)));
  grant.setHost(to_text(arguments.text("host").value_or(host)));
  const auto pid = arguments.number("pid", std::numeric_limits<std::uint32_t>::max());
  grant.setPid(static_cast<std::uint32_t>(pid.value_or(0)));
  if (Status status = arguments.finish(); !status.ok()) co_return status.error();
  const bool numbered = call.write().getSession() != 0;
  const Instant sent = boot_time(exchange);
  auto failure = co_await call.send(schema::WriteResult::LEASE_GRANT);
  if (failure) co_return *std::move(failure);

  const auto granted = call.result().getLeaseGrant();
  const milliseconds ttl(granted.getTtlMs());
  milliseconds left = left_of(ttl, boot_time(exchange) - sent);
  if (numbered) {  // the result may be that of an earlier copy of the request
    auto get = exchange.services().getLease().getRequest();
    get.setId(granted.getId());
    get.setWithoutKeys(true);
    const auto reply = co_await get.send();
    left = milliseconds(reply.getInfo().getRemainingMs());  // 0 after a failure
  }
  JsonWriter json;
  write_ttl(json.object(), LeaseId(granted.getId()), ttl, left);
  Response response(json, 201);
  response.add_header("Location", fmt::format("{}/{}", exchange.request.path(), granted.getId()));
  co_return response;
}

rpc::Task<Response> get_lease(Exchange& exchange) {
  auto call = exchange.services().getLease().getRequest();
  call.setId(read_lease_id(exchange));
  return plain_call(exchange, call, [](auto reply, JsonWriter& json) {
    LeaseInfo lease = to_lease_info(reply.getInfo());
    lease.keys = to_strings(reply.getKeys());
    write_lease_with_keys(json, lease);
  });
}

rpc::Task<Response> renew_lease(Exchange& exchange) {
  const std::uint64_t id = read_lease_id(exchange);
  const auto since = exchange.arguments->number("since", limits::kRevisionMax);
  if (Status status = exchange.arguments->finish(); !status.ok()) co_return status.error();
  DirectRenew call(sizeof(id));
  call.params().initIds(1).set(0, id);
  const Instant sent = boot_time(exchange);
  co_await exchange.login->send(call);
  const Duration took = boot_time(exchange) - sent;
  const auto reply = call.results();
  if (reply.hasFailure()) co_return Response(reply.getFailure(), Repetition::kSafe);
  const auto result = reply.getResults()[0];
  if (result.isFailure()) co_return Response(result.getFailure(), Repetition::kSafe);
  // Otherwise a holder that renews faithfully would lose its locks when its token expires.
  exchange.login->renew_if_due();
  JsonWriter json;
  const milliseconds ttl(result.getTtlMs());
  write_ttl(json.object(), LeaseId(id), ttl, left_of(ttl, took));
  if (since) json.boolean("lost", result.getLostAt() > *since);
  if (!since) write_queued(json, exchange, id, reply.getHeader());
  co_return json;
}

// Lists those that were renewed. For any other, renew_lease() gives the cause.
rpc::Task<Response> renew_sessions(Exchange& exchange) {
  const std::vector<std::uint64_t> ids = read_ids(*exchange.arguments);
  DirectRenew call(8 * ids.size());
  call.params().setIds(kj::arrayPtr(ids.data(), ids.size()));
  if (Status status = exchange.arguments->finish(); !status.ok()) co_return status.error();
  const Instant sent = boot_time(exchange);
  co_await exchange.login->send(call);
  const Duration took = boot_time(exchange) - sent;
  const auto reply = call.results();
  if (reply.hasFailure()) co_return Response(reply.getFailure(), Repetition::kSafe);
  JsonWriter json;
  json.object().array("renewed");
  for (unsigned i = 0; i < ids.size(); ++i) {
    const auto result = reply.getResults()[i];
    if (result.isFailure()) continue;
    exchange.login->renew_if_due();
    const milliseconds ttl(result.getTtlMs());
    write_ttl(json.object(), LeaseId(ids[i]), ttl, left_of(ttl, took));
    json.number("lost_at", std::min(result.getLostAt(), reply.getHeader().getRevision()));
    write_queued(json, exchange, ids[i], reply.getHeader());
    json.end_object();
  }
  co_return json.end_array();
}

rpc::Task<Response> revoke_lease(Exchange& exchange) {
  const std::uint64_t id = read_lease_id(exchange);
  SingleWrite call(exchange);
  call.read_options();
  call.write().setLeaseRevoke(id);
  if (exchange.arguments->flag("kill")) {
    call.write().setEnding(exchange.arguments->flag("skip_delay")
                               ? schema::LeaseEnding::KILL_AT_ONCE
                               : schema::LeaseEnding::KILL);
  }
  if (Status status = exchange.arguments->finish(); !status.ok()) co_return status.error();
  auto failure = co_await call.send(schema::WriteResult::LEASE_REVOKE);
  if (failure) co_return *std::move(failure);
  JsonWriter json;
  co_return json.object().id("id", id).boolean("revoked", true);
}

// The request's timeout applies to each step.
rpc::Task<Response> evict_user(Exchange& exchange) {
  const bool skip_delay = exchange.arguments->flag("skip_delay");
  if (Status status = exchange.arguments->finish(); !status.ok()) co_return status.error();
  std::uint64_t leases = 0;
  std::uint64_t shards = 0;
  for (auto call = exchange.services().getLease().evictRequest();;) {
    call.setUser(to_text(exchange.captures.front()));
    call.setSkipDelay(skip_delay);
    call.setDeadlineMs(exchange.deadline_ms);
    const auto reply = co_await call.send();
    if (reply.hasFailure()) co_return Response(reply.getFailure(), Repetition::kSafe);
    leases += reply.getLeases();
    shards += reply.getShards();
    if (!reply.hasCursor()) break;
    call = exchange.services().getLease().evictRequest();
    call.setCursor(reply.getCursor());
  }
  JsonWriter json;
  co_return json.object().number("leases", leases).number("shards", shards);
}

}  // namespace

const RouteTable kLeaseRoutes = {
    {Method::GET, "/v1/leases", with_timeout<list_leases>},
    {Method::POST, "/v1/leases", grant_lease},
    {Method::GET, "/v1/leases/{id}", with_timeout<get_lease>},
    {Method::DELETE, "/v1/leases/{id}", revoke_lease, Route::Kind::kRescue},
    {Method::POST, "/v1/leases/{id}/renew", with_timeout<renew_lease>, Route::Kind::kRescue},
    {Method::POST, "/v1/users/{user}/evict", evict_user},
    {Method::GET, "/v1/sessions", with_timeout<list_leases>},
    {Method::POST, "/v1/sessions", grant_lease},
    {Method::POST, "/v1/renew", with_timeout<renew_sessions>, Route::Kind::kRescue},
    {Method::GET, "/v1/sessions/{id}", with_timeout<get_lease>},
    {Method::DELETE, "/v1/sessions/{id}", revoke_lease, Route::Kind::kRescue},
    {Method::POST, "/v1/sessions/{id}/renew", with_timeout<renew_lease>, Route::Kind::kRescue},
};

}  // namespace coord::service::http
