// Logins: the client's credentials and its token. I/O thread.
//
// The password is sent once, in exchange for a token. Every other connection presents that token,
// which is renewed in the background. If a member refuses it, the password is sent again.
//
// A password login gives no token without a quorum, or while access control is off and the user
// does not exist. The next connection then sends the password again.
//
// Without TLS, a member gets no password or token before it has answered an anonymous login. So a
// client that lacks the CA of a cluster with TLS reveals nothing. This does not stop an impostor.
#pragma once

#include <kj/async.h>

#include <cstdint>
#include <functional>
#include <optional>
#include <set>
#include <string>

#include "client/lib/routing/connection.h"
#include "client/lib/routing/environment.h"
#include "coord/client.h"
#include "raft/base/backoff.h"
#include "schema/rpc/sync.h"
#include "schema/rpc/task.h"

namespace coord::internal {

class Calls;

// Refuses a key or a token in an option that messages would show.
Status check_for_misplaced_secrets(const TlsOptions& tls, std::string_view user);

class Logins final {
 public:
  // Takes the password and the token out of `options`.
  Logins(Environment& environment, ClientOptions& options);

  // Set if the credentials are incomplete, or in the wrong options.
  const std::optional<Error>& options_error() const { return options_error_; }
  const std::string& client_name() const { return client_name_; }

  // Logs a connection in, for the first time or again. Throws if the connection fails.
  rpc::Task<Status> log_in(Connection& connection);
  // Whether another login may help after a call was refused with kUnauthenticated.
  bool may_help(const Connection& connection) const;
  bool by_certificate() const { return has_certificate_ && token_.empty() && password_.empty(); }
  bool needs_password() const { return token_.empty() && !password_.empty(); }
  bool password_refused() const { return password_refusal_.has_value(); }
  // After a refusal, the earliest time for another attempt. The delay grows, so that a client with
  // a wrong password stays below the members' limit on failed logins.
  Instant retry_at() const;
  // A member that responds is checking the password.
  bool password_in_flight() const { return password_logins_ > 0; }

  // Call these around a change of any user's password. A change of the client's own invalidates the
  // token before the response arrives, and a login in between may need either password.
  void begin_password_change(const std::string& user, const Secret& password);
  void end_password_change(const std::string& user, const Secret& password, Outcome outcome);

  // Renews the token until close().
  rpc::Task<void> keep_alive(Calls& calls);
  // Client::login() and Client::logout().
  rpc::Task<Status> share_token(Calls& calls, Instant deadline, LoginResult& result);
  rpc::Task<Status> log_out(Calls& calls, Instant deadline);
  // Forgets the password, and logs the token out unless another program may be using it.
  rpc::Task<void> close(Calls& calls, Instant deadline);

 private:
  // These two return nothing if log_in() must choose the credentials again.
  rpc::Task<std::optional<Status>> try_token(Connection& connection);
  rpc::Task<std::optional<Status>> try_password(Connection& connection);
  rpc::Task<Status> send_password(Connection& connection);
  rpc::Task<Status> try_without_secret(Connection& connection);
  // Returns whether the file has a signed token that replaces the previous one.
  bool reread_password();
  // Returns false if the token's lender has no newer one.
  bool take_updated_token();
  Error other_user(const std::string& actual) const;
  void note_refusal();
  void forget_token();

  // Logs the connection in again, unless it uses the current token.
  rpc::Task<Status> present_token(Connection& connection);
  // One attempt each.
  rpc::Task<Status> renew_at(Connection& connection, Instant deadline, milliseconds& ttl);
  rpc::Task<Status> log_out_at(Connection& connection, Instant deadline, bool& ended);

  // Resolves at the next of `changes_`, or after `most`.
  kj::Promise<void> changed_within(Duration most);

  Environment& environment_;
  const std::string client_name_;
  const bool has_certificate_;
  const bool has_tls_;
  std::set<std::string> serves_plain_text_;  // the addresses whose members have shown that
  const bool limited_token_;
  const std::string password_file_;
  const std::string token_updates_file_;
  const std::function<void(const Secret&)> on_token_;
  std::string user_;  // as configured, or else the token's
  Secret password_;
  // Tried if password_ is refused: the new one while a change is in doubt, the untrimmed one, or
  // the new contents of the file.
  Secret next_password_;
  Secret password_in_file_;  // when it was last read
  std::optional<Error> options_error_;

  Secret token_;
  const Secret configured_token_ = token_;
  std::uint64_t token_number_ = 1;  // changes when token_ is forgotten
  ClusterId token_cluster_;         // zero until a member has accepted token_
  bool token_is_shared_ = false;    // the application has it too
  Instant renew_at_ = Instant::max();

  unsigned password_logins_ = 0;  // in progress
  bool got_no_token_ = false;     // the last password login succeeded without a token
  std::optional<Error> password_refusal_;
  Instant retry_at_{};
  Backoff refusal_backoff_{seconds(1), seconds(60)};

  bool closed_ = false;
  rpc::Broadcast changes_;
};

}  // namespace coord::internal
