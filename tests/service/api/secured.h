// A TestCluster with users, and a client that logs in.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "tests/service/api/cluster.h"
#include "tests/service/state/commands.h"

namespace coord::service {

// "ok", or the name of the error code.
using Ruling = std::string;
Ruling verdict_of(schema::Failure::Reader failure);
template <class Response>
Ruling verdict_of_call(const Response& response) {
  return response.hasFailure() ? verdict_of(response.getFailure()) : "ok";
}

// What a watch has delivered.
struct Watched {
  std::vector<std::string> keys = {};
  Ruling verdict = "ok";  // of opening it, or of its end
  std::optional<schema::WatchHandle::Client> handle = {};
};
schema::WatchSink::Client sink_for(const std::shared_ptr<Watched>& watched);

// One connection. Every user's password is "secret of " and the user's name.
class TestClient {
 public:
  TestClient(TestCluster& cluster, TestMember& member, ClientPeer peer = {.address = "client:1"});

  using CredentialsFill = std::function<void(schema::Credentials::Builder)>;
  static CredentialsFill password(const std::string& user, std::optional<std::string> text = {});
  static CredentialsFill token(const std::string& text);
  Ruling log_in(const CredentialsFill& credentials = [](schema::Credentials::Builder) {});

  Ruling change(const std::function<void(schema::AuthChange::Builder)>& fill);
  Ruling add_user(const std::string& user);
  Ruling grant(const std::string& user, const std::string& role);
  Ruling revoke(const std::string& user, const std::string& role);
  Ruling set_password(const std::string& user, const std::string& text);
  Ruling enable();

  // These give one verdict for each part, or the call's for all of them.
  std::vector<Ruling> write_all(const std::vector<commands::WriteFill>& writes);
  std::vector<Ruling> read_all(const std::vector<commands::RangeFill>& ranges, bool local = false);
  std::vector<Ruling> renew_all(const std::vector<std::uint64_t>& leases);
  Ruling write(const commands::WriteFill& fill) { return write_all({fill}).front(); }
  Ruling read(const std::string& key) { return read_all({commands::single(key)}).front(); }
  Ruling read_local(const std::string& key) {
    return read_all({commands::single(key)}, true).front();
  }
  std::shared_ptr<Watched> watch(const std::string& prefix);

  template <class Request>
  Ruling send(Request request) {
    return verdict_of_call(cluster_.wait(request.send()));
  }

  schema::Coord::Client bootstrap;
  // Of the last successful login.
  schema::Services::Reader services() const { return accepted_->getServices(); }
  schema::Login::Reader login() const { return accepted_->getLogin(); }
  Error error = {};                           // of the last failed login or change
  std::vector<std::string> unconfirmed = {};  // by the last change

 private:
  TestCluster& cluster_;
  std::optional<capnp::Response<schema::Coord::LoginResults>> accepted_;
};

// Has the users "root" (an administrator), "worker" (role "app": may read, write and lock under
// "app/") and "guest" (no roles). Access control is off until enable().
struct SecuredCluster {
  explicit SecuredCluster(std::size_t members, std::function<void(ApiOptions&)> configure = {});

  // Logged in with the password. An empty user gives no credentials.
  TestClient connect(TestMember& member, const std::string& user);
  void enable();

  TestCluster cluster;
  TestMember& leader;
  TestClient root;
};

}  // namespace coord::service
