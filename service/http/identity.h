// The login of one connection. Loop thread.
//
// The services know one user for each connection, while HTTP sends credentials with each request,
// and a proxy sends the requests of many users over one connection. So the connection logs in again
// whenever the credentials differ from the previous request's.
#pragma once

#include <kj/timer.h>

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>

#include "raft/base/result.h"
#include "schema/coord.capnp.h"
#include "schema/rpc/task.h"
#include "service/http/wire/request.h"

namespace coord::service::http {

// The User-Agent's first product, or "console" for a request of a page in a browser.
std::string_view client_name(const Request& request);

class Identity final {
 public:
  using LoginReply = capnp::Response<schema::Coord::LoginResults>;

  // `connect` is called at the first login.
  Identity(std::function<schema::Coord::Client()> connect, kj::Timer& timer);
  ~Identity() noexcept;

  // Whether services() may serve this request without log_in().
  bool is_current(const Request& request) const;
  // Logs in with the request's Authorization header or, without one, with the client certificate.
  rpc::Task<Status> log_in(const Request& request);
  // Valid after a successful log_in(), until the next one.
  schema::Services::Reader services() const { return *services_; }

  // Logs in for a token that belongs to the client. The next request logs in again.
  rpc::Task<LoginReply> create_token(const Request& request, std::string user,
                                     std::string password);
  // Makes the next request log in again, because its credentials may no longer be valid.
  void invalidate() { current_ = false; }

  // A Basic login creates a token that only this connection knows. A request that waits for long
  // must call keep_alive() now and then. Each connection must call release() when it ends.
  rpc::Task<void> keep_alive();
  rpc::Task<void> release();
  // How long a request may wait before its next keep_alive(), at most `limit`.
  kj::Duration wait_allowed(kj::Duration limit) const;

 private:
  using LoginRequest = capnp::Request<schema::Coord::LoginParams, schema::Coord::LoginResults>;

  LoginRequest login_request(const Request& request);
  bool has_authorization_of(const Request& request) const;
  bool renewal_due() const;
  void schedule_renewal(std::uint64_t ttl_ms);

  const std::function<schema::Coord::Client()> connect_;
  kj::Timer& timer_;
  std::optional<schema::Coord::Client> coord_;
  kj::Own<schema::Services::Reader> services_;  // a copy: the reply's message has 8 KiB
  bool current_ = false;                        // the services' user is that of authorization_
  std::optional<std::string> authorization_;
  std::string name_;
  std::string own_token_;  // from a Basic login; if set, the services use it
  kj::TimePoint renew_at_ = kj::origin<kj::TimePoint>();
};

}  // namespace coord::service::http
