// Connections, watches, and the busiest clients and keys.
#include <array>
#include <string>
#include <vector>

#include "raft/base/printable.h"
#include "schema/codec.h"
#include "service/http/routes/routes.h"
#include "service/http/routes/translate.h"

namespace coord::service::http {

namespace {

using ActivityOrder = schema::ActivityQuery::Order;
using ActivitySubject = schema::ActivityQuery::Subject;

void read_query(Arguments& arguments, schema::ActivityQuery::Builder out) {
  std::vector<std::string_view> orders = {"requests", "bytes"};
  const bool is_watches = out.getSubject() == ActivitySubject::WATCHES;
  if (out.getSubject() != ActivitySubject::TOP) {
    orders.insert(orders.end(), {is_watches ? "lag" : "watches", "age"});
    out.setProtocol(to_text(arguments.text("protocol").value_or("")));
    out.setConnection(to_text(arguments.text("connection").value_or("")));
  }
  const std::array values = {ActivityOrder::REQUESTS, ActivityOrder::BYTES,
                             is_watches ? ActivityOrder::LAG : ActivityOrder::WATCHES,
                             ActivityOrder::AGE};
  out.setOrder(values.at(arguments.choice("sort", orders).value_or(0)));
  out.setLimit(read_limit(arguments));
  out.setMember(to_text(arguments.text("member").value_or("")));
  out.setUser(to_text(arguments.text("user").value_or("")));
  out.setHost(to_text(arguments.text("host").value_or("")));
  if (out.getSubject() == ActivitySubject::CONNECTIONS) return;
  out.setPrefix(to_data(arguments.bytes("prefix").value_or("")));
}

rpc::Task<Response> list_activity(Exchange& exchange, ActivitySubject subject,
                                  std::vector<std::string_view> tables) {
  auto call = exchange.services().getMaintenance().activityRequest();
  call.initQuery().setSubject(subject);
  read_query(*exchange.arguments, call.getQuery());
  return plain_call(exchange, call, [subject, tables](auto reply, JsonWriter& json) {
    if (subject != ActivitySubject::TOP) json.number("total", reply.getTotal());
    for (unsigned i = 0; i < tables.size(); ++i) {
      write_activity(json, tables[i], decode_all(reply.getTables()[i], to_activity));
    }
    write_missing(json, reply.getMissing());
  });
}

rpc::Task<Response> list_connections(Exchange& exchange) {
  return list_activity(exchange, ActivitySubject::CONNECTIONS, {"connections"});
}

rpc::Task<Response> list_watches(Exchange& exchange) {
  return list_activity(exchange, ActivitySubject::WATCHES, {"watches"});
}

rpc::Task<Response> get_top(Exchange& exchange) {
  return list_activity(exchange, ActivitySubject::TOP, {"clients", "keys", "flows"});
}

rpc::Task<Response> close_activity(Exchange& exchange) {
  const std::string& id = exchange.captures.front();
  auto call = exchange.services().getMaintenance().closeRequest();
  call.setId(to_text(id));
  call.setWatch(exchange.request.path().starts_with("/v1/watches"));
  return plain_call(exchange, call, [id](auto reply, JsonWriter& json) {
    if (!reply.getClosed()) return problem(404, "notFound", printable(id) + " is not open");
    return Response(json.text("id", id).boolean("closed", true));
  });
}

}  // namespace

const RouteTable kActivityRoutes = {
    {Method::GET, "/v1/connections", list_connections, Route::Kind::kRescue},
    {Method::DELETE, "/v1/connections/{id}", close_activity, Route::Kind::kRescue},
    {Method::GET, "/v1/watches", list_watches, Route::Kind::kRescue},
    {Method::DELETE, "/v1/watches/{id}", close_activity, Route::Kind::kRescue},
    {Method::GET, "/v1/top", get_top, Route::Kind::kRescue},
};

}  // namespace coord::service::http
