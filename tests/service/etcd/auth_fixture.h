// etcd's clients on a cluster with users: see SecuredCluster.
#pragma once

#include <string>
#include <string_view>

#include "tests/service/api/secured.h"
#include "tests/service/etcd/fixture.h"

namespace coord::service::etcd {

// Calls a unary method. Returns its error, or else its response as text, without the header.
template <class Request, class Response = pb::Done>
std::string answer_of(TestClient& client, std::string_view path, const std::string& request) {
  auto [response, status] = client.try_call<Response>(path, parse<Request>(request));
  response.clear_header();
  response.DiscardUnknownFields();
  return status.ok() ? response.ShortDebugString() : status.message;
}

template <class Request, class Response = pb::Done>
std::string auth_answer(TestClient& client, const std::string& method, const std::string& request) {
  return answer_of<Request, Response>(client, "/etcdserverpb.Auth/" + method, request);
}

// Empty if the put succeeds.
inline std::string put_error(TestClient& client, const std::string& key) {
  return answer_of<pb::PutRequest>(client, "/etcdserverpb.KV/Put", "key: '" + key + "'");
}

// Gives the client a new token.
inline void authenticate_as(TestClient& client, const std::string& user) {
  pb::PasswordRequest request;
  request.set_name(user);
  request.set_password("secret of " + user);
  client.token = client.call<pb::TokenResponse>("/etcdserverpb.Auth/Authenticate", request).token();
  EXPECT_NE(client.token, "");
}

}  // namespace coord::service::etcd
