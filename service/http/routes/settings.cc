// The settings of the cluster.
#include "schema/codec.h"
#include "service/http/routes/routes.h"
#include "service/http/routes/translate.h"

namespace coord::service::http {

namespace {

rpc::Task<Response> list_settings(Exchange& exchange) {
  auto call = exchange.services().getMaintenance().settingsRequest();
  return plain_call(exchange, call, [](auto reply, JsonWriter& json) {
    json.objects("settings", decode_all(reply.getSettings(), to_setting), write_setting);
    write_missing(json, reply.getMissing());
  });
}

rpc::Task<Response> change_setting(Exchange& exchange) {
  const bool sets = exchange.request.method() == Method::PUT;
  auto call = exchange.services().getMaintenance().changeSettingRequest();
  call.setName(to_text(exchange.captures.front()));
  call.setUnset(!sets);
  if (sets) {
    exchange.arguments->require("value");
    call.setValue(to_text(exchange.arguments->text("value").value_or("")));
  }
  const auto expected = exchange.arguments->text("if_value");
  if (exchange.arguments->flag("if_unset")) {
    if (expected) exchange.arguments->reject("if_unset", "excludes \"if_value\"");
    call.initExpected();
  } else if (expected) {
    call.initExpected().setIsSet(true);
    call.getExpected().setValue(to_text(*expected));
  }
  return plain_call(exchange, call, [sets](auto reply, JsonWriter& json) {
    json.text("name", view(reply.getName()));
    sets ? json.text("value", view(reply.getValue())) : json.null("value");
    json.texts("unconfirmed", to_strings(reply.getUnconfirmed()));
  });
}

}  // namespace

const RouteTable kSettingRoutes = {
    {Method::GET, "/v1/config", list_settings, Route::Kind::kRescue},
    {Method::PUT, "/v1/config/{setting}", change_setting, Route::Kind::kRescue},
    {Method::DELETE, "/v1/config/{setting}", change_setting, Route::Kind::kRescue},
};

}  // namespace coord::service::http
