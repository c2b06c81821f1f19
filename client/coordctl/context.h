// Context: what every command gets, namely the global flags, the client and the output.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "client/coordctl/io/console.h"
#include "client/coordctl/process/enclosing_hold.h"
#include "coord/client.h"
#include "raft/base/error.h"

namespace coord::ctl {

struct Globals {
  std::vector<std::string> endpoints = {"127.0.0.1:4701"};
  bool endpoints_is_flag = false;
  std::string login;            // the login file whose certificate is in use
  std::string login_endpoints;  // its line, unparsed
  bool stay = false;
  milliseconds timeout{5000};
  bool json = false;
  TlsOptions tls;
  bool certificate_is_flag = false;
  bool login_is_flag = false;
  std::string user;
  bool user_is_flag = false;  // from --user, not from the environment
  std::string password_file;
  Secret password;
  Secret token;
  bool administrative = false;  // as in ClientOptions
  // The program that the command runs and its arguments, verbatim. Empty: none.
  std::vector<std::string> program;
};

class Context final {
 public:
  using Variables = std::vector<std::pair<std::string, std::string>>;
  enum class Credentials : std::uint8_t { kAny, kPassword, kToken };

  explicit Context(Globals globals) : globals_(std::move(globals)), out_(globals_.json) {}

  const Globals& globals() const { return globals_; }
  const Printer& out() const { return out_; }
  // Applies the login file, chooses between the password and the token, and reads or asks for the
  // password. Call it before client(), and before signals are blocked.
  Status load_credentials(Credentials wanted);
  bool has_password() const { return !globals_.password.empty(); }
  // Creates the client on first use; later calls ignore `session_ttl`.
  Client& client(milliseconds session_ttl = milliseconds(10'000));
  // Cancels outstanding operations; no client callback runs after this returns.
  // Ends the login whose token child_environment() gave out.
  void close_client();
  // Adds the variables with which a nested coordctl reaches the same cluster as the same user, from
  // any directory. They hold a token, never the password.
  Variables child_environment(Variables variables);
  // Without a password or token.
  ClientOptions anonymous_options() const;

  // The ChildOptions::hold that guards the command's writes. Call child_environment() first.
  std::string describe_hold(const Guard& guard) const;
  // Calls `write` with `given`. For Guard::none(), it gets the guard of the innermost enclosing
  // hold with these endpoints and this login. It is called again if that hold's release has
  // overtaken it.
  template <class T>
  Result<T> guarded(const Guard& given, const std::function<Result<T>(const Guard&)>& write) {
    std::optional<Result<T>> result;
    const Status status = with_guard(given, [&](const Guard& guard) {
      result = write(guard);
      return result->ok() ? Status() : Status(result->error());
    });
    return status ? *std::move(result) : Result<T>(status.error());
  }
  // The same for a transaction. One that only reads takes no guard from a hold.
  Result<TxnResult> guarded_txn(const Guard& given, const Txn& txn);

 private:
  Status load_login_file();
  std::optional<Guard> guard_in(const EnclosingHold& hold) const;
  Status with_guard(const Guard& given, const std::function<Status(const Guard&)>& write);

  Globals globals_;
  Printer out_;
  bool uses_login_endpoints_ = false;  // and its certificate
  ClientOptions::LoginEndpoints login_endpoints_;
  // An anonymous file for the command's ClientOptions::token_updates_file; open until the exit.
  int token_updates_ = -1;
  std::optional<Client> client_;
  Secret lent_token_;
};

// The fields that `get` and `watch` print; those after the key and the value; an object or null.
void write_key_value(JsonWriter& json, const KeyValue& record);
void write_metadata(JsonWriter& json, const KeyValue& record);
void write_item(JsonWriter& json, std::string_view name, const std::optional<KeyValue>& record);

// Names the members that a result for the whole cluster does not cover.
void note_missing(const Printer& out, const std::vector<MissingMember>& missing);

}  // namespace coord::ctl
