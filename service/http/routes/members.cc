// Members, their status, leadership, and the events of the cluster.
#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <utility>

#include "raft/base/ascii.h"
#include "raft/base/printable.h"
#include "raft/base/text.h"
#include "schema/codec.h"
#include "service/frontend/zoned_time.h"
#include "service/http/routes/routes.h"
#include "service/http/routes/translate.h"

namespace coord::service::http {

namespace {

// How long a member list waits for the leader's view, unless that was asked for.
constexpr std::uint32_t kOptionalProgressDeadlineMs = 1000;

using MemberList = capnp::Response<schema::Cluster::MembersResults>;
using ProgressReply = capnp::Response<schema::Membership::ProgressResults>;
using ChangeCall =
    capnp::Request<schema::Membership::ChangeParams, schema::Membership::ChangeResults>;

// Finishes the arguments, and returns the members that this one knows.
rpc::Task<Result<MemberList>> fetch_members(Exchange& exchange) {
  if (Status status = exchange.arguments->finish(); !status.ok()) co_return status.error();
  auto reply = co_await exchange.services().getCluster().membersRequest(message_size(0)).send();
  if (reply.hasFailure()) co_return decode(reply.getFailure());
  co_return kj::mv(reply);
}

// By name or, failing that, by id.
Result<schema::MemberInfo::Reader> find_member(const Result<MemberList>& list,
                                               std::string_view name) {
  if (!list) return list.error();
  for (const auto member : list->getMembers()) {
    if (view(member.getName()) == name) return member;
  }
  for (const auto member : list->getMembers()) {
    if (parse_number(name) == member.getId()) return member;
  }
  return make_error(ErrorCode::kMemberNotFound, "there is no member {}", printable(name));
}

// Null if `wanted` is false, or if it is unset and no leader answers.
rpc::Task<Result<std::optional<ProgressReply>>> fetch_progress(const Exchange& exchange,
                                                               const MemberList& list,
                                                               std::optional<bool> wanted) {
  std::optional<ProgressReply> progress;
  if (!wanted.value_or(list.getLeader() != 0)) co_return std::move(progress);
  auto call = exchange.services().getMembership().progressRequest();
  call.setDeadlineMs(wanted || exchange.deadline_ms != 0 ? exchange.deadline_ms
                                                         : kOptionalProgressDeadlineMs);
  auto reply = co_await call.send();
  if (reply.hasFailure() && wanted) co_return decode(reply.getFailure());
  if (!reply.hasFailure()) progress.emplace(kj::mv(reply));
  co_return std::move(progress);
}

// The name of an enumerant. A newer member may send an unknown one.
template <class Enum, std::size_t kSize>
const char* name_of(Enum value, const std::array<const char*, kSize>& names) {
  return static_cast<std::size_t>(value) < kSize ? names[static_cast<std::size_t>(value)]
                                                 : "unknown";
}

void write_member(JsonWriter& json, schema::MemberInfo::Reader member, std::uint64_t leader,
                  const std::optional<ProgressReply>& progress) {
  json.text("name", view(member.getName())).id("id", member.getId());
  json.text("role", member.getLearner()        ? "learner"
                    : member.getId() == leader ? "leader"
                                               : "voter");
  json.text("peer", view(member.getPeerAddress()));
  json.text("endpoint", view(member.getClientAddress()));
  const auto write_outage = [&json](auto of) {
    if (!of.hasDown()) return;
    json.optional_time("down_since", of.getDown().getSinceMs());
    json.text("down_reason", view(of.getDown().getReason()));
  };
  if (!progress) return write_outage(member);
  const std::uint64_t last = progress->getLastIndex();
  for (const auto each : progress->getMembers()) {
    if (each.getId() != member.getId()) continue;
    json.boolean("active", each.getRecentlyActive());
    json.text("replication",
              name_of(each.getReplication(), std::array{"probe", "replicate", "snapshot"}));
    json.number("match_index", each.getMatchIndex());
    // A leader knows nothing of the log of a member that has never answered it.
    if (each.getRecentlyActive() || each.getMatchIndex() != 0) {
      json.number("behind", last - std::min(last, each.getMatchIndex()));
    }
    write_outage(each);
    json.boolean("caught_up", each.getCaughtUp());
    json.boolean("draining", each.getDraining());
    if (each.getObstacle().size() > 0) json.text("obstacle", view(each.getObstacle()));
  }
}

// A leader that has just been confirmed by a majority is more current than this member's view.
std::uint64_t leader_of(const MemberList& list, const std::optional<ProgressReply>& progress) {
  return progress ? progress->getHeader().getMemberId() : list.getLeader();
}

rpc::Task<Response> send_change(Exchange& exchange, ChangeCall& call, std::string_view done,
                                std::string_view member) {
  const bool adds = call.getChange().isAddLearner();
  const std::string name(member);
  return plain_call(exchange, call, [adds, done, name](auto reply, JsonWriter& json) {
    json.text("done", done).text("name", name).id("id", reply.getMember());
    Response response(json, adds ? 201 : 200);
    if (adds) response.add_header("Location", fmt::format("/v1/members/{}", reply.getMember()));
    return response;
  });
}

// Makes a change that needs nothing but the id of the member in the path.
rpc::Task<Response> change_member(
    Exchange& exchange, std::string_view done,
    std::function<void(schema::MemberChange::Builder, std::uint64_t)> describe) {
  const auto list = co_await fetch_members(exchange);
  const auto member = find_member(list, exchange.captures.front());
  if (!member) co_return member.error();
  auto call = exchange.services().getMembership().changeRequest();
  describe(call.initChange(), member->getId());
  Response response = co_await send_change(exchange, call, done, view(member->getName()));
  co_return response;
}

Response leader_response(const MemberList& list, std::uint64_t leader, std::uint64_t term) {
  std::string_view name;
  for (const auto member : list.getMembers()) {
    if (member.getId() == leader) name = view(member.getName());
  }
  JsonWriter json;
  return json.object().text("name", name).id("id", leader).number("term", term);
}

void write_quota(JsonWriter& json, schema::QuotaStatus::Reader quota) {
  const std::string_view prefix = view(quota.getPrefix());
  json.text("setting", view(quota.getName()));
  prefix.empty() ? json.null("prefix") : json.bytes("prefix", prefix);
  json.number("limit", quota.getLimit()).number("used", quota.getUsed());
  json.number("refused", quota.getRefused());
}

constexpr std::uint64_t kEventsLimitMax = 1000;

void write_load(JsonWriter& json, schema::MemberLoad::Reader load) {
  const auto write_list = [&json](std::string_view name, capnp::List<std::uint64_t>::Reader list) {
    json.array(name);
    for (const std::uint64_t number : list) json.number(JsonWriter::kItem, number);
    json.end_array();
  };
  json.object("load");
  write_list("bounds_us", load.getBoundsUs());
  write_list("requests", load.getRequests());
  write_list("log_syncs", load.getLogSyncs());
  json.number("failed_requests", load.getFailedRequests());
  json.number("resident_bytes", load.getResidentBytes()).end_object();
}

enum class Load { kOmitted, kIncluded };

Response status_response(schema::Header::Reader header, schema::MemberStatus::Reader status,
                         Load load = Load::kOmitted) {
  constexpr std::array kRoles = {"follower", "precandidate", "candidate", "leader", "learner"};
  const auto info = status.getInfo();
  JsonWriter json;
  json.object().text("name", view(info.getName())).id("id", info.getId());
  json.id("cluster", header.getClusterId()).number("epoch", header.getEpoch());
  json.text("role", name_of(status.getRole(), kRoles)).number("term", status.getTerm());
  json.optional_id("leader", status.getLeader());
  json.number("commit_index", status.getCommitIndex());
  json.number("applied_index", status.getAppliedIndex());
  json.number("last_index", status.getLastIndex()).number("revision", status.getRevision());
  json.number("compact_revision", status.getCompactRevision());
  json.text("version", view(status.getVersion()));
  json.number("feature_level", std::uint64_t{status.getLevel()});
  json.number("feature_level_known", std::uint64_t{status.getLevelKnown()});
  json.optional_text("oldest_version", view(status.getOldestVersion()));
  json.text("endpoint", view(info.getClientAddress())).text("peer", view(info.getPeerAddress()));
  json.number("uptime_ms", status.getUptimeMs()).number("log_bytes", status.getLogBytes());
  json.number("state_bytes", status.getStateBytes()).number("leases", status.getLeases());
  json.number("watches", status.getWatches()).number("connections", status.getConnections());
  json.number("loop_stall_max_us", status.getLoopStallMaxUs());
  json.number("disk_free_bytes", status.getDiskFreeBytes());
  json.number("disk_reserve_bytes", status.getDiskReserveBytes());
  json.boolean("draining", status.getDraining());
  if (load == Load::kIncluded && status.hasLoad()) write_load(json, status.getLoad());
  json.objects("quotas", status.getQuotas(), write_quota);
  return json.texts("warnings", to_strings(status.getWarnings()));
}

rpc::Task<Response> list_members(Exchange& exchange) {
  const auto wanted = exchange.arguments->boolean("progress");
  const auto list = co_await fetch_members(exchange);
  if (!list) co_return list.error();
  const auto progress = co_await fetch_progress(exchange, *list, wanted);
  if (!progress) co_return progress.error();

  const auto header = list->getHeader();
  const std::uint64_t leader = leader_of(*list, *progress);
  JsonWriter json;
  json.object().id("cluster", header.getClusterId()).id("member", header.getMemberId());
  // Beyond a quota on connections too, a client should prefer any other member.
  json.boolean("draining", header.getDraining() || exchange.is_beyond_quota);
  if (*progress && (*progress)->hasNoRoom()) json.text("no_room", view((*progress)->getNoRoom()));
  json.optional_id("leader", leader).number("term", header.getTerm()).array("members");
  for (const auto member : list->getMembers()) {
    write_member(json.object(), member, leader, *progress);
    json.end_object();
  }
  co_return json.end_array();
}

rpc::Task<Response> get_member(Exchange& exchange) {
  const auto wanted = exchange.arguments->boolean("progress");
  const auto list = co_await fetch_members(exchange);
  const auto member = find_member(list, exchange.captures.front());
  if (!member) co_return member.error();
  const auto progress = co_await fetch_progress(exchange, *list, wanted);
  if (!progress) co_return progress.error();
  JsonWriter json;
  write_member(json.object(), *member, leader_of(*list, *progress), *progress);
  co_return json;
}

rpc::Task<Response> add_member(Exchange& exchange) {
  Arguments& arguments = *exchange.arguments;
  arguments.require("name");
  arguments.require("peer");
  const std::string name = arguments.text("name").value_or("");
  auto call = exchange.services().getMembership().changeRequest();
  auto learner = call.initChange().initAddLearner();
  learner.setName(to_text(name));
  learner.setPeerAddress(to_text(arguments.text("peer").value_or("")));
  return send_change(exchange, call, "added", name);
}

rpc::Task<Response> update_member(Exchange& exchange) {
  exchange.arguments->require("peer");
  const std::string peer = exchange.arguments->text("peer").value_or("");
  return change_member(exchange, "updated", [peer](auto change, std::uint64_t id) {
    auto address = change.initUpdateAddress();
    address.setId(id);
    address.setPeerAddress(to_text(peer));
  });
}

rpc::Task<Response> remove_member(Exchange& exchange) {
  return change_member(exchange, "removed",
                       [](auto change, std::uint64_t id) { change.setRemove(id); });
}

rpc::Task<Response> promote_member(Exchange& exchange) {
  return change_member(exchange, "promoted",
                       [](auto change, std::uint64_t id) { change.setPromote(id); });
}

rpc::Task<Response> replace_member(Exchange& exchange) {
  exchange.arguments->require("with");
  const std::string with = exchange.arguments->text("with").value_or("");
  const auto list = co_await fetch_members(exchange);
  const auto old = find_member(list, exchange.captures.front());
  if (!old) co_return old.error();
  const auto learner = find_member(list, with);
  if (!learner) co_return learner.error();
  auto call = exchange.services().getMembership().changeRequest();
  auto replacement = call.initChange().initReplace();
  replacement.setOld(old->getId());
  replacement.setNew(learner->getId());
  Response response = co_await send_change(exchange, call, "replaced", view(learner->getName()));
  co_return response;
}

rpc::Task<Response> drain_member(Exchange& exchange) {
  exchange.connection.in_use_until = exchange.timer().now();  // or the drain would wait for it
  const auto list = co_await fetch_members(exchange);
  const auto member = find_member(list, exchange.captures.front());
  if (!member) co_return member.error();
  const bool undo = exchange.request.method() == Method::DELETE;
  auto call = exchange.services().getMaintenance().drainRequest();
  call.setMember(member->getId());
  call.setUndo(undo);
  call.setDeadlineMs(exchange.deadline_ms);
  const auto reply = co_await call.send();
  if (reply.hasFailure()) co_return reply.getFailure();
  JsonWriter json;
  json.object().text("done", undo ? "undrained" : "drained").text("name", view(member->getName()));
  co_return json.id("id", member->getId()).boolean("leads", reply.getLeads());
}

rpc::Task<Response> get_leader(Exchange& exchange) {
  const auto list = co_await fetch_members(exchange);
  if (!list) co_return list.error();
  if (list->getLeader() == 0) {
    co_return make_error(ErrorCode::kNoQuorum, "this member knows no leader");
  }
  co_return leader_response(*list, list->getLeader(), list->getHeader().getTerm());
}

rpc::Task<Response> transfer_leadership(Exchange& exchange) {
  const auto to = exchange.arguments->text("to");
  const auto list = co_await fetch_members(exchange);
  if (!list) co_return list.error();
  auto call = exchange.services().getMembership().transferRequest();
  call.setDeadlineMs(exchange.deadline_ms);
  if (to) {
    const auto target = find_member(list, *to);
    if (!target) co_return target.error();
    call.setTarget(target->getId());
  }
  const auto reply = co_await call.send();
  if (reply.hasFailure()) co_return reply.getFailure();
  co_return leader_response(*list, reply.getLeader(), reply.getHeader().getTerm());
}

rpc::Task<Response> get_status(Exchange& exchange) {
  auto call = exchange.services().getCluster().statusRequest();
  return plain_call(exchange, call, [](auto reply, JsonWriter&) {
    return status_response(reply.getHeader(), reply.getStatus());
  });
}

rpc::Task<Response> get_member_status(Exchange& exchange) {
  const Load load = exchange.arguments->flag("load") ? Load::kIncluded : Load::kOmitted;
  const auto list = co_await fetch_members(exchange);
  const auto member = find_member(list, exchange.captures.front());
  if (!member) co_return member.error();
  auto call = exchange.services().getCluster().statusOfRequest();
  call.setMember(member->getId());
  call.setDeadlineMs(exchange.deadline_ms);
  const auto reply = co_await call.send();
  if (reply.hasFailure()) co_return reply.getFailure();
  co_return status_response(reply.getHeader(), reply.getStatus(), load);
}

rpc::Task<Response> list_events(Exchange& exchange) {
  Arguments& arguments = *exchange.arguments;
  auto call = exchange.services().getCluster().eventsRequest();
  if (const auto since = arguments.text("since")) {
    const auto ago = parse_duration(*since);
    const auto point = parse_zoned_time(*since);
    if (ago || point) {
      call.setSinceMs(point ? *point : static_cast<std::uint64_t>(ago->count()));
      call.setAgo(!point);
    } else {
      arguments.reject(
          "since", "must be a time such as 2026-01-31T12:00:00Z, or a duration ago such as 10m");
    }
  }
  call.setLimit(static_cast<std::uint32_t>(arguments.number("limit", kEventsLimitMax).value_or(0)));
  return plain_call(exchange, call, [](auto reply, JsonWriter& json) {
    json.objects("events", decode_all(reply.getEvents(), to_cluster_event), write_cluster_event);
    write_missing(json.boolean("more", reply.getMore()), reply.getMissing());
  });
}

}  // namespace

const RouteTable kMemberRoutes = {
    {Method::GET, "/v1/members", list_members},
    {Method::POST, "/v1/members", add_member},
    {Method::GET, "/v1/members/{member}", get_member},
    {Method::PATCH, "/v1/members/{member}", update_member},
    {Method::DELETE, "/v1/members/{member}", remove_member},
    {Method::POST, "/v1/members/{member}/promote", promote_member},
    {Method::POST, "/v1/members/{member}/replace", replace_member},
    {Method::POST, "/v1/members/{member}/drain", drain_member},
    {Method::DELETE, "/v1/members/{member}/drain", drain_member},
    {Method::GET, "/v1/members/{member}/status", get_member_status},
    {Method::GET, "/v1/leader", get_leader},
    {Method::POST, "/v1/leader", transfer_leadership},
    {Method::GET, "/v1/status", get_status},
    {Method::GET, "/v1/events", list_events, Route::Kind::kRescue},
};

}  // namespace coord::service::http
