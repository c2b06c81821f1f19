// The state of one connection to the API, which all of its services share, and its login.
//
// Loop thread.
#pragma once

#include <capnp/capability.h>

#include <cstdint>
#include <memory>
#include <string>
#include <string_view>

#include "schema/rpc/sync.h"
#include "schema/rpc/task.h"
#include "service/api/context.h"

namespace coord::service {

struct ApiConnection final : DirectCalls {
  explicit ApiConnection(Context& context) : api(context) {}
  ~ApiConnection() noexcept override {}

  // In services.cc.
  kj::Promise<void> send(DirectRead& call) override;
  kj::Promise<void> send(DirectWrite& call) override;
  kj::Promise<void> send(DirectTreeRead& call) override;
  // In renewals.cc.
  kj::Promise<void> send(DirectRenew& call) override;

  // Whether access control refuses this connection, if it is logged in as `user`.
  bool is_stranger(std::string_view user) const {
    return (api.gate.enabled() || peer.is_exposed) && user.empty() && !peer.member_certificate;
  }

  Context& api;
  ClientPeer peer = {};
  CallerPtr caller = {};
  Flow flow = {};
  // Held by a write that waits at the gate, so that later writes do not overtake it.
  rpc::FifoMutex admission = {};
  ClientQuotas::Slot slot = {};  // taken at the first login
  std::string anonymous_author = {};
  std::string program = {};  // these two as in Caller
  std::uint32_t pid = 0;
  std::uint64_t logins_begun = 0;
  std::uint64_t login_in_effect = 0;  // a slow login must not replace a later one
};

// The connection's caller while it is not logged in.
CallerPtr anonymous_caller(const ApiConnection& connection);
// The connection's caller, with the ACL ids that its feed has now.
CallerPtr remake_caller(const ApiConnection& connection);

// Checks the credentials, wipes them from the request, and changes the connection's caller. Fills
// in `login` of the results. A failure leaves the caller as it was.
using LoginCall = capnp::CallContext<schema::Coord::LoginParams, schema::Coord::LoginResults>;
rpc::Task<Status> log_in(ApiConnection& connection, LoginCall call);

// Copies a password or token, and wipes it from the request. One that is too long is cut, but
// stays too long.
Secret take_secret(std::string_view in_request);

std::uint64_t token_ttl_ms(const Context& api);

// Leaves the user empty if the login is no longer valid.
void encode_login(const Context& api, const Caller& caller, schema::Login::Builder out);

// The Watch service, with every watch under the rules for the caller who opened it.
schema::Watch::Client make_watch_service(std::shared_ptr<ApiConnection> connection);

}  // namespace coord::service
