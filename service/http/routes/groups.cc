// Groups.
#include <algorithm>
#include <limits>
#include <string>
#include <string_view>
#include <utility>

#include "raft/base/ascii.h"
#include "schema/codec.h"
#include "schema/limits.h"
#include "schema/model.h"
#include "service/http/routes/routes.h"
#include "service/http/routes/translate.h"

namespace coord::service::http {

namespace {

void write_owned_shard(JsonWriter& json, schema::Shard::Reader shard) {
  json.number("number", shard.getNumber()).number("token", shard.getToken());
  json.boolean("wanted", shard.getWanted());
}

std::uint64_t read_worker(Arguments& arguments) {
  arguments.require("session");
  return arguments.positive("session").value_or(0);
}

// The service checks the limit, so that all protocols report it alike.
std::uint32_t read_shard_number(Arguments& arguments, std::string_view name) {
  arguments.require(name);
  const auto number = arguments.number(name, std::numeric_limits<std::uint32_t>::max());
  return static_cast<std::uint32_t>(number.value_or(0));
}

schema::GroupWrite::Join::Builder read_id(Arguments& arguments, schema::GroupWrite::Builder write) {
  const auto within = arguments.duration("return_within", milliseconds(limits::kReturnWithinMsMax));
  const auto within_ms = static_cast<std::uint32_t>(within.value_or(milliseconds(0)).count());
  if (within_ms != 0) arguments.require("id");
  const auto id = arguments.bytes("id");
  if (!id) return write.initJoin();
  auto with_id = write.initJoinWithId();
  with_id.setId(to_data(*id));
  with_id.setReturnWithinMs(within_ms);
  return with_id.initJoin();
}

void read_join(Arguments& arguments, schema::GroupWrite::Builder write) {
  write.setLease(read_worker(arguments));
  auto join = read_id(arguments, write);
  join.setShards(read_shard_number(arguments, "shards"));
  join.setValue(to_data(arguments.bytes("value").value_or("")));
  const auto delay = arguments.duration("delay", milliseconds(limits::kLockDelayMsMax));
  join.setDelayMs(static_cast<std::uint32_t>(delay.value_or(milliseconds(0)).count()));
}

// One string, because a body may have fewer JSON values than a worker has shards.
bool parse_released(std::string_view text, schema::GroupWrite::Builder write) {
  const std::size_t count = static_cast<std::size_t>(std::ranges::count(text, ',')) + 1;
  if (count > limits::kGroupShardsMax) return false;
  for (auto shard : write.initRelease(list_size(count))) {
    std::string_view pair = take_until(text, ',');
    const auto number = parse_number(take_until(pair, ':'));
    shard.setToken(parse_number(pair).value_or(0));
    if (!number || *number >= limits::kGroupShardsMax || shard.getToken() == 0) return false;
    shard.setNumber(static_cast<std::uint32_t>(*number));
  }
  return true;
}

void read_mark(Arguments& arguments, schema::GroupWrite::Mark::Builder mark) {
  const auto trouble =
      arguments.choice("mark", {kShardTroubleNames.begin(), kShardTroubleNames.end() - 1});
  mark.setTrouble(static_cast<schema::ShardTrouble>(trouble.value_or(0)));
  mark.setNumber(read_shard_number(arguments, "shard"));
  arguments.require("token");
  mark.setToken(arguments.positive("token").value_or(0));
  mark.setReason(to_data(arguments.bytes("reason").value_or("")));
}

void read_release_or_mark(Arguments& arguments, schema::GroupWrite::Builder write) {
  write.setLease(read_worker(arguments));
  if (arguments.has("mark")) return read_mark(arguments, write.initMark());
  arguments.require("release");
  if (const auto text = arguments.text("release"); text && !parse_released(*text, write)) {
    arguments.reject("release", fmt::format("must be 1 to {} of NUMBER:TOKEN, separated by commas",
                                            limits::kGroupShardsMax));
  }
}

void read_leave_or_break(Arguments& arguments, schema::GroupWrite::Builder write) {
  if (!arguments.flag("break")) {
    write.setLease(read_worker(arguments));
    return write.setLeave();
  }
  auto hold = write.initBreakShard();
  hold.setNumber(read_shard_number(arguments, "shard"));
  hold.setSkipDelay(arguments.flag("skip_delay"));
  if (!hold.getSkipDelay()) arguments.require("token");
  hold.setToken(arguments.positive("token").value_or(0));
}

template <void kRead(Arguments&, schema::GroupWrite::Builder)>
rpc::Task<Response> change_group(Exchange& exchange) {
  SingleWrite call(exchange, exchange.body.size());
  call.read_options();
  auto write = call.write().initGroup();
  write.setName(to_data(read_subject(exchange, "name")));
  kRead(*exchange.arguments, write);
  Response response = co_await send_for_revision(exchange, call, schema::WriteResult::GROUP);
  co_return response;
}

rpc::Task<Response> await_assignment(Exchange& exchange) {
  Arguments& arguments = *exchange.arguments;
  const std::string name = read_subject(exchange, "name");
  auto call = exchange.services().getGroup().awaitRequest(message_size(name.size()));
  call.setName(to_data(name));
  call.setLease(read_worker(arguments));
  const std::uint64_t version = arguments.number("version").value_or(0);
  const milliseconds wait = arguments.duration("wait", kWaitMax).value_or(milliseconds(0));
  if (wait.count() > 0) call.setVersion(version);
  call.setDeadlineMs(static_cast<std::uint32_t>(wait.count()));
  if (Status status = arguments.finish(); !status.ok()) co_return status.error();

  const auto renewing = exchange.login->keep_alive();
  auto gone = exchange.connection.when_input_ends().then([] {
    return Response(make_error(ErrorCode::kCancelled, "the client has closed the connection"));
  });
  auto answered = call.send().then([](capnp::Response<schema::Group::AwaitResults>&& reply) {
    if (reply.hasFailure()) return Response(reply.getFailure());
    const auto assignment = reply.getAssignment();
    const std::uint64_t revision = reply.getHeader().getRevision();
    JsonWriter json;
    json.object().boolean("joined", assignment.getJoined()).id("version", assignment.getVersion());
    json.objects("shards", assignment.getShards(), write_owned_shard);
    return at_revision(json.number("revision", revision), revision);
  });
  Response response = co_await answered.exclusiveJoin(kj::mv(gone));
  co_return response;
}

rpc::Task<Response> get_group(Exchange& exchange) {
  if (exchange.arguments->has("session")) return await_assignment(exchange);
  auto call = exchange.services().getGroup().showRequest();
  call.setName(to_data(read_subject(exchange, "name")));
  call.setLimit(read_limit(*exchange.arguments));
  call.setCursor(to_data(read_cursor(*exchange.arguments)));
  return plain_call(exchange, call, [](auto reply, JsonWriter& json) {
    write_group(json, to_group_info(reply.getInfo()), reply.getInfo().getFirstShard());
    write_cursor(json, view(reply.getCursor()));
    return at_revision(json, reply.getHeader().getRevision());
  });
}

rpc::Task<Response> list_groups(Exchange& exchange) {
  auto call = exchange.services().getGroup().listRequest();
  call.setPrefix(to_data(exchange.arguments->bytes("prefix").value_or("")));
  call.setCursor(to_data(read_cursor(*exchange.arguments)));
  return plain_call(exchange, call, [](auto reply, JsonWriter& json) {
    json.objects("groups", decode_all(reply.getGroups(), to_group_info), write_group_counts);
    write_cursor(json, view(reply.getCursor()));
    return at_revision(json, reply.getHeader().getRevision());
  });
}

}  // namespace

const RouteTable kGroupRoutes = {
    {Method::GET, "/v1/groups", with_timeout<list_groups>},
    {Method::GET, "/v1/groups/{name}", with_timeout<get_group>},
    {Method::POST, "/v1/groups/{name}", change_group<read_join>},
    {Method::PUT, "/v1/groups/{name}", change_group<read_release_or_mark>, Route::Kind::kRescue},
    {Method::DELETE, "/v1/groups/{name}", change_group<read_leave_or_break>, Route::Kind::kRescue},
};

}  // namespace coord::service::http
