// Members, their status, leadership, and the events of the cluster.
#include <fmt/format.h>

#include <optional>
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
rpc::Task<Result<std::optional<MembersProgress>>> fetch_progress(const Exchange& exchange,
                                                                 const MemberList& list,
                                                                 std::optional<bool> wanted) {
  std::optional<MembersProgress> progress;
  if (!wanted.value_or(list.getLeader() != 0)) co_return std::move(progress);
  auto call = exchange.services().getMembership().progressRequest();
  call.setDeadlineMs(wanted || exchange.deadline_ms != 0 ? exchange.deadline_ms
                                                         : kOptionalProgressDeadlineMs);
  auto reply = co_await call.send();
  if (reply.hasFailure() && wanted) co_return decode(reply.getFailure());
  if (!reply.hasFailure()) progress = to_members_progress(reply);
  co_return std::move(progress);
}

// A leader that has just been confirmed by a majority is more current than this member's view.
MemberId leader_of(const MemberList& list, const std::optional<MembersProgress>& progress) {
  return progress ? progress->header.member : MemberId(list.getLeader());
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
  JsonWriter json;
  write_status(json.object(), to_member_status(header, status), Unset::kNull);
  if (load == Load::kIncluded && status.hasLoad()) write_load(json, status.getLoad());
  return json;
}

rpc::Task<Response> list_members(Exchange& exchange) {
  const auto wanted = exchange.arguments->boolean("progress");
  const auto list = co_await fetch_members(exchange);
  if (!list) co_return list.error();
  const auto progress = co_await fetch_progress(exchange, *list, wanted);
  if (!progress) co_return progress.error();

  const auto header = list->getHeader();
  const MemberId leader = leader_of(*list, *progress);
  JsonWriter json;
  json.object().id("cluster", header.getClusterId()).id("member", header.getMemberId());
  // Beyond a quota on connections too, a client should prefer any other member.
  json.boolean("draining", header.getDraining() || exchange.is_beyond_quota);
  if (*progress && !(*progress)->no_room.empty()) json.text("no_room", (*progress)->no_room);
  json.optional_id("leader", leader.value()).number("term", header.getTerm()).array("members");
  for (const auto member : list->getMembers()) {
    write_member(json.object(), to_member_info(member), leader, *progress ? &**progress : nullptr);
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
  write_member(json.object(), to_member_info(*member), leader_of(*list, *progress),
               *progress ? &**progress : nullptr);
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
