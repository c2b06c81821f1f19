// Maintenance.activity and Maintenance.close: the member that a client calls asks the others.
#include <fmt/format.h>

#include <algorithm>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/ascii.h"
#include "raft/base/printable.h"
#include "schema/rpc/net/socket_address.h"
#include "service/api/activity/client_activity.h"
#include "service/api/activity/report.h"
#include "service/api/ask_members.h"

namespace coord::service {

namespace {

using ActivityResults = schema::Maintenance::ActivityResults;
using ActivitySubject = schema::ActivityQuery::Subject;

constexpr std::uint32_t kActivityRowsMax = 1000;
// How long a silent member delays the answer. A busy one needs time to scan a million watches.
constexpr seconds kActivityTimeout{1};
constexpr seconds kWatchScanTimeout{3};

// By name or, failing that, by id.
Result<MemberId> member_called(const Context& api, std::string_view name) {
  const std::vector<MemberId> all = members_to_ask(api, {});
  auto found = std::ranges::find(all, name, [&](MemberId id) { return api.name_of(id); });
  if (found == all.end()) found = std::ranges::find(all, MemberId(parse_number(name).value_or(0)));
  if (found != all.end()) return *found;
  return make_error(ErrorCode::kMemberNotFound, "there is no member {}", printable(name));
}

// Clients of ZooKeeper may share a user, and keep the names of their nodes from each other by ACLs.
bool names_hidden_node(const Gate& gate, const Caller& caller, capnp::Data::Reader key) {
  return gate.hides_nodes(caller, {.begin = view(key)});
}

Status check_query(Context& api, schema::ActivityQuery::Reader query, const Caller& caller) {
  if (query.getSubject() > ActivitySubject::TOP ||
      query.getOrder() > schema::ActivityQuery::Order::AGE) {
    return make_error(ErrorCode::kUnsupported, "this member does not know that subject or order");
  }
  if (query.getLimit() > kActivityRowsMax) {
    return make_error(ErrorCode::kInvalidArgument,
                      "the limit may be at most {}: use a filter to see other rows",
                      kActivityRowsMax);
  }
  const std::string host(view(query.getHost()));
  if (!host.empty() && !rpc::numeric_address({.host = host})) {
    return make_error(ErrorCode::kInvalidArgument,
                      "the host {} is not an IP address, such as 10.0.0.7 or ::1", printable(host));
  }
  if (names_hidden_node(api.gate, caller, query.getPrefix())) return nodes_are_hidden(caller.user);
  if (query.getUser().size() == 0 || view(query.getUser()) == caller.user) return Status::success();
  return api.gate.record(caller, "Maintenance.activity", api.gate.may_administer(caller));
}

rpc::Task<Status> gather_activity(Context& api, Flow& flow, ActivityCall call, CallerPtr caller) {
  const Instant deadline = api.deadline(call.getParams().getDeadlineMs());
  const auto query = call.getParams().getQuery();
  if (Status status = check_query(api, query, *caller); !status.ok()) co_return status;
  const bool is_restricted = api.gate.restricts(*caller);
  const bool is_top = query.getSubject() == ActivitySubject::TOP;
  const std::uint32_t limit = query.getLimit() != 0 ? query.getLimit() : is_top ? 10 : 100;
  Result<MemberId> only = MemberId();
  if (query.getMember().size() != 0) only = member_called(api, view(query.getMember()));
  if (!only) co_return only.error();

  // One at a time for each connection, which bounds the memory of the answers.
  const rpc::FifoMutex::Guard guard =
      co_await flow.reads[static_cast<std::size_t>(Lane::kListings)].lock();
  const Duration timeout = std::min<Duration>(
      query.getSubject() == ActivitySubject::WATCHES ? kWatchScanTimeout : kActivityTimeout,
      deadline - api.deps.clock.now());
  const auto answers =
      co_await ask_members<ActivityResults>(api, {*only, timeout}, [&](auto& member) {
        auto request = member.activityRequest();
        request.setQuery(query);
        // A sum over the members also needs the rows that are not at the top of each.
        request.getQuery().setLimit(is_top ? std::min(2 * limit + 50, kActivityRowsMax) : limit);
        if (is_restricted) request.getQuery().setUser(to_text(caller->user));
        return request;
      });
  if (!only->is_zero() && answers[0].response == nullptr) co_return answers[0].error;

  auto out = call.getResults();
  auto tables = out.initTables(is_top ? unsigned{ClientActivity::kTables} : 1);
  for (unsigned i = 0; i < tables.size(); ++i) {
    std::vector<schema::Activity::Reader> rows;
    for (const auto& answer : answers) {
      if (answer.response == nullptr) continue;
      for (const auto row : answer.response->getTables()[i]) {
        if (!names_hidden_node(api.gate, *caller, row.getKey())) rows.push_back(row);
      }
      out.setTotal(out.getTotal() + answer.response->getTotal());
    }
    merge_activity(rows, {.index = i, .limit = limit, .sum = is_top}, tables);
  }
  encode_missing(answers, out);
  co_return Status::success();
}

bool close_locally(Context& api, std::uint64_t number,
                   schema::Maintenance::CloseParams::Reader asked) {
  number -= api.activity->id_offset();
  if (asked.getWatch()) {
    // Clients resume a watch after any error but a few, of which this one fits.
    return api.watches.close(
        number, make_error(ErrorCode::kPermissionDenied, "an administrator has closed this watch"));
  }
  const auto found = api.activity->links().find(number);
  if (found == api.activity->links().end()) return false;
  found->second->close->fulfill();
  return true;
}

rpc::Task<Status> close_activity(Context& api, CloseCall call, CallerPtr caller) {
  const auto asked = call.getParams();
  const std::string_view id = view(asked.getId());
  const std::string_view mark = asked.getWatch() ? kWatchIdMark : kConnectionIdMark;
  const std::string_view what = asked.getWatch() ? "watch" : "connection";
  const std::size_t split = id.rfind(mark);
  const auto number =
      split == id.npos ? std::nullopt : parse_number(id.substr(split + mark.size()));
  if (const std::size_t dot = id.find('.', id.rfind(kConnectionIdMark));
      !number && dot != id.npos) {
    co_return make_error(ErrorCode::kInvalidArgument,
                         "a watch of a node cannot be closed by itself; its connection is {}",
                         printable(id.substr(0, dot)));
  }
  if (!number) {
    co_return make_error(ErrorCode::kInvalidArgument, "{} is not the id of a {}, such as n1{}123",
                         printable(id), what, mark);
  }
  if (caller->kind == Caller::Kind::kMember) {
    const bool closed = close_locally(api, *number, asked);
    if (closed)
      api.deps.process.inform(fmt::format("closed the {} {} on request", what, printable(id)));
    call.getResults().setClosed(closed);
    co_return Status::success();
  }
  const Result<MemberId> owner = member_called(api, id.substr(0, split));
  if (!owner) co_return owner.error();
  const bool is_sent = api.deps.peers.service_of(*owner) != nullptr;
  const auto answers =
      co_await ask_members<schema::Maintenance::CloseResults>(api, {*owner}, [&](auto& member) {
        auto request = member.closeRequest();
        request.setId(asked.getId());
        request.setWatch(asked.getWatch());
        return request;
      });
  if (answers[0].response == nullptr) co_return in_doubt(answers[0].error, is_sent);
  call.getResults().setClosed(answers[0].response->getClosed());
  co_return Status::success();
}

}  // namespace

rpc::Task<void> serve_activity(Context& api, Flow& flow, ActivityCall call, CallerPtr caller) {
  auto serving = caller->kind == Caller::Kind::kMember ? report_activity(api, call)
                                                       : gather_activity(api, flow, call, caller);
  const Status status = co_await std::move(serving);
  if (!status.ok()) co_return refuse(api, call, status.error());
  api.fill(call.getResults().initHeader());
}

rpc::Task<void> serve_close(Context& api, Flow&, CloseCall call, CallerPtr caller) {
  const Status status = co_await close_activity(api, call, caller);
  if (!status.ok()) co_return refuse(api, call, status.error());
  api.fill(call.getResults().initHeader());
}

}  // namespace coord::service
