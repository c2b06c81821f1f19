// The logins of one client connection, and the renewal of their tokens. Loop thread.
//
// The services know one user for each of their connections. A front end's clients send credentials
// with each request, and a proxy sends the requests of many users over one connection. So each
// request looks its login up by its credentials, and logs in if there is none.
#pragma once

#include <capnp/capability.h>
#include <kj/async.h>
#include <kj/debug.h>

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
#include "service/frontend/batcher.h"
#include "service/frontend/context.h"

namespace coord::frontend {

using LoginReply = capnp::Response<schema::Coord::LoginResults>;

// A LoginPolicy::parse for credentials that are a token. Never fails.
Status set_token(std::string_view token, schema::Credentials::Builder out);

// kHolder logs in even beyond a quota on connections, so that a holder can renew and release: see
// ClientInfo.renewing in schema/coord.capnp.
enum class LoginFor : std::uint8_t { kAnyCall, kHolder };

struct LoginPolicy {
  service::ProtocolProfile profile;
  std::string_view client_name;  // for requests that give none
  // Translates credentials as the client sent them. Those that it cannot read count as an invalid
  // token, and if the services refuse that token, the client gets this function's error.
  Status (*parse)(std::string_view credentials, schema::Credentials::Builder out);
  // Requests overlap, so each login has its own connection to the services, and `parse` must yield
  // tokens only. Otherwise there is one login at a time, which the next one ends.
  bool concurrent = false;
  // A client's token lives while it is used. Otherwise the client must renew it.
  bool renews_client_tokens = false;
};

// The services as one user. Requests share it, and it may outlive the client's connection.
class Login final : public std::enable_shared_from_this<Login> {
 public:
  // `own_token`: the one that a login with a password created, which the client does not know.
  Login(Context& context, const LoginPolicy& policy, schema::Coord::LoginResults::Reader reply,
        std::string_view own_token, const service::ClientPeer& peer,
        std::shared_ptr<service::DirectCalls> direct);
  ~Login() noexcept;

  schema::Services::Reader services() const { return *services_; }
  // As DirectCalls::send. The login must outlive the promise.
  template <class Call>
  kj::Promise<void> send(Call& call) {
    return direct_->send(call);
  }
  Batcher& batcher() { return batcher_; }
  // Both as of the login. The second: access control is on, so the services refuse this client.
  bool has_user() const { return has_user_; }
  bool needs_user() const { return needs_user_; }

  // Renews the token whenever half of its TTL has passed. A request holds this task if it may wait
  // for long, or if using the token must extend it. Only needed if expires().
  rpc::Task<void> keep_alive();
  bool expires() const { return renews_by_use_ && renew_at_.has_value(); }
  // Starts one renewal if half of the TTL has passed, also of a token that use does not extend.
  void renew_if_due();
  // Makes the next request log in again, because the credentials may no longer be valid.
  void invalidate() { stale_at_ = Instant::min(); }

 private:
  friend class Logins;

  static rpc::Task<void> renew(std::shared_ptr<Login> login);
  void schedule_renewal(schema::Login::Reader login);
  bool has_own_token() const { return !own_token_.view().empty(); }
  bool is_stale() const { return stale_at_ && context_.now() >= *stale_at_; }

  Context& context_;
  const service::Secret own_token_;
  const bool renews_by_use_;
  const bool has_user_;
  const bool needs_user_;
  std::optional<Instant> renew_at_;  // none: there is no token to renew, or it has ended
  std::optional<Instant> stale_at_;  // from then on, new requests log in again
  milliseconds renewal_retry_{0};
  kj::Own<schema::Services::Reader> services_;  // a copy: the reply's message has 8 KiB
  const std::shared_ptr<service::DirectCalls> direct_;
  Batcher batcher_;
};
using LoginPtr = std::shared_ptr<Login>;

// Must outlive the connection's requests.
class Logins {
 public:
  // Logins that no request uses are dropped beyond kKept. Beyond kMax, a new one is refused.
  static constexpr std::size_t kKept = 16;
  static constexpr std::size_t kMax = 1024;
  // Credentials with which a concurrent login ignores even the client certificate. No header can
  // have this value.
  static constexpr std::string_view kNoCredentials = "\n";

  Logins(Context& context, const LoginPolicy& policy, service::ClientPeer peer);
  ~Logins() noexcept;
  Logins(const Logins&) = delete;

  // Null if log_in() is needed.
  LoginPtr find(std::string_view credentials, std::string_view client_name = {});
  // With empty credentials, the client certificate counts. Concurrent calls with the same
  // credentials share one attempt.
  kj::Promise<Result<LoginPtr>> log_in(std::string_view credentials,
                                       LoginFor purpose = LoginFor::kAnyCall,
                                       std::string_view client_name = {});
  // Logs in for a token that belongs to the client. The reply has none if access control is off, or
  // if none could be committed. The arguments are copied before this returns.
  rpc::Task<LoginReply> create_token(std::string_view user, std::string_view password,
                                     LoginFor purpose, std::string_view client_name = {});
  // Ends all logins and revokes their own tokens. A connection that accepts passwords must call
  // this when it ends.
  rpc::Task<void> release();

  bool has_certificate() const { return !peer_.certificate_name.empty(); }

 private:
  using LoginRequest = capnp::Request<schema::Coord::LoginParams, schema::Coord::LoginResults>;
  struct Kept {
    LoginPtr login;
    std::string client_name;
    std::uint64_t last_use = 0;
  };
  // Hashes credentials, or compares them in constant time: behind a proxy, those in the table are
  // other users'.
  struct ByCredentials {
    using is_transparent = void;
    std::size_t operator()(std::string_view text) const;
    bool operator()(std::string_view a, std::string_view b) const;
  };
  struct Key {
    operator std::string_view() const { return credentials.view(); }
    service::Secret credentials;
  };
  template <class Value>
  using Table = std::unordered_map<Key, Value, ByCredentials, ByCredentials>;

  Kept* look_up(std::string_view credentials);
  LoginRequest login_request(LoginFor purpose, std::string_view client_name, bool with_certificate,
                             std::shared_ptr<service::DirectCalls>* direct = nullptr);
  rpc::Task<Result<LoginPtr>> attempt(service::Secret credentials, LoginFor purpose,
                                      std::string client_name);
  rpc::Task<Result<LoginPtr>> send_login(std::string_view credentials, LoginFor purpose,
                                         std::string_view client_name);
  void drop_unused();

  Context& context_;
  const LoginPolicy& policy_;
  service::ClientPeer peer_;
  std::optional<schema::Coord::Client> connection_;  // unless logins are concurrent
  std::shared_ptr<service::DirectCalls> direct_;     // of that connection
  // If they are: their shared place in the connection quotas, from the first login of a user.
  std::shared_ptr<void> slot_;
  std::uint64_t uses_ = 0;
  Table<Kept> logins_;
  Table<kj::ForkedPromise<Result<LoginPtr>>> attempts_;
};

}  // namespace coord::frontend
