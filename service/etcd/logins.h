// The logins of one connection. Loop thread.
//
// The services know one user for each of their connections, while etcd's clients send a token with
// each call. So a client's connection has one connection to the services for each token in use.
#pragma once

#include <capnp/capability.h>
#include <kj/async.h>

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>

#include "raft/base/result.h"
#include "schema/coord.capnp.h"
#include "schema/rpc/task.h"
#include "service/etcd/shared.h"
#include "service/frontend/batcher.h"

namespace coord::service::etcd {

using frontend::Batcher;
using LoginReply = capnp::Response<schema::Coord::LoginResults>;

// The services as one user. Calls share it, and it may outlive the client's connection.
class Login final : public std::enable_shared_from_this<Login> {
 public:
  Login(Shared& shared, schema::Coord::LoginResults::Reader reply);
  ~Login() noexcept;

  schema::Services::Reader services() const { return *services_; }
  Batcher& batcher() { return batcher_; }

  // etcd's tokens live while they are used. Each call holds this task, which renews the token
  // whenever half of its TTL has passed. Only needed if expires().
  rpc::Task<void> keep_alive();
  bool expires() const { return renew_at_.has_value(); }

 private:
  static rpc::Task<void> renew(std::shared_ptr<Login> login);
  void schedule_renewal(schema::Login::Reader login);

  Shared& shared_;
  std::optional<Instant> renew_at_;  // none: there is no token, or it has ended
  milliseconds renewal_retry_{0};
  kj::Own<schema::Services::Reader> services_;  // a copy: the reply's message has 8 KiB
  Batcher batcher_;
};
using LoginPtr = std::shared_ptr<Login>;

// Must outlive the connection's calls.
class Logins final {
 public:
  // Logins that no call uses are dropped beyond kKept. Beyond kMax, a new one is refused.
  static constexpr std::size_t kKept = 16;
  static constexpr std::size_t kMax = 1024;
  // In place of a token: not even the client certificate counts. No header can have this value.
  static constexpr std::string_view kNoCredentials = "\n";

  Logins(Shared& shared, ClientPeer peer);
  ~Logins() noexcept;
  Logins(const Logins&) = delete;

  // Null if log_in() is needed.
  LoginPtr find(const std::string& token);
  // Without a token, the client certificate counts. Concurrent calls for one token share a login.
  kj::Promise<Result<LoginPtr>> log_in(const std::string& token);
  // The reply has no token if access control is off, or if none could be committed.
  rpc::Task<LoginReply> create_token(std::string_view user, std::string_view password);

  bool has_certificate() const { return !peer_.certificate_name.empty(); }

 private:
  using LoginRequest = capnp::Request<schema::Coord::LoginParams, schema::Coord::LoginResults>;
  struct Kept {
    LoginPtr login;
    std::uint64_t last_use = 0;
  };

  LoginRequest login_request(bool with_certificate);
  rpc::Task<Result<LoginPtr>> attempt(std::string token);
  Result<LoginPtr> accept(const std::string& token, schema::Coord::LoginResults::Reader reply);
  void drop_unused();

  Shared& shared_;
  ClientPeer peer_;
  std::shared_ptr<void> slot_;  // in the quotas of connections, from the first login of a user
  std::uint64_t uses_ = 0;
  // Both by token. Hashed, so that the time of a lookup says nothing about another user's token.
  std::unordered_map<std::string, Kept> logins_;
  std::unordered_map<std::string, kj::ForkedPromise<Result<LoginPtr>>> attempts_;
};

}  // namespace coord::service::etcd
