#include "client/coordctl/context.h"

#include <fmt/format.h>

#include <string>

namespace coord::ctl {

Client& Context::client(milliseconds session_ttl) {
  if (!client_) {
    client_.emplace(ClientOptions{.endpoints = globals_.endpoints,
                                  .timeout = globals_.timeout,
                                  .name = "coordctl",
                                  .session_ttl = session_ttl});
  }
  return *client_;
}

std::pair<std::string, std::string> Context::endpoints_variable() const {
  return {"COORDCTL_ENDPOINTS", fmt::format("{}", fmt::join(globals_.endpoints, ","))};
}

Json::Object json_of(const KeyValue& record) {
  return {{"key", Json::bytes(record.key)},
          {"value", Json::bytes(record.value)},
          {"create_revision", Json::number(record.create_revision)},
          {"mod_revision", Json::number(record.mod_revision)},
          {"version", Json::number(record.version)},
          {"lease", Json::number(record.lease)}};
}

}  // namespace coord::ctl
