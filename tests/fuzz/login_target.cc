// Tokens, passwords and the other parameters of a login, at a member with access control on.
//
// The first byte selects the form of the rest: 't' a token, 'p' a password, otherwise a serialized
// message with the parameters of Coord.login.
#include <kj/debug.h>

#include <string>
#include <vector>

#include "tests/fuzz/capnp_input.h"
#include "tests/fuzz/targets.h"
#include "tests/service/api/cluster.h"

namespace coord::fuzz {

namespace {

using LoginRequest = capnp::Request<schema::Coord::LoginParams, schema::Coord::LoginResults>;

constexpr std::string_view kRightPassword = "the right password";

void set_password(schema::AuthChange::Account::Builder account, std::string_view password) {
  account.setUser("root");
  account.setPassword(service::bytes(password));
}

// A member with the administrator "root", who has one token.
class SecuredMember {
 public:
  SecuredMember() {
    auto anonymous = cluster_.wait(request().send());
    const auto change = [&](const auto& fill) {
      auto call = anonymous.getServices().getAuth().changeRequest();
      fill(call.initChange());
      CHECK(!cluster_.wait(call.send()).hasFailure());
    };
    change([](auto change) { set_password(change.initAddUser(), kRightPassword); });
    change([](auto change) {
      change.initGrantRole().setUser("root");
      change.getGrantRole().setRole("admin");
    });
    change([](auto change) { change.setEnable(); });
    auto login = request();
    set_password(login.initCredentials().initPassword(), kRightPassword);
    token = cluster_.wait(login.send()).getLogin().getToken();
  }

  LoginRequest request() {
    return cluster_.leader().api().client_capability({.address = "client:2"}).loginRequest();
  }

  // Whether the login gives access to keys.
  bool admits(LoginRequest login) {
    const auto response = cluster_.wait(login.send());
    if (response.hasFailure()) return false;
    auto read = response.getServices().getKv().readRequest();
    read.initReads(1)[0].initRange().setBegin(service::bytes("k"));
    const auto result = cluster_.wait(read.send());
    return !result.hasFailure() && result.getResults()[0].isRange();
  }

  std::string token;

 private:
  service::TestCluster cluster_{1};
};

void run_login(std::string_view input) {
  if (input.empty()) return;
  kj::_::Debug::setLogLevel(kj::LogSeverity::FATAL);
  SecuredMember member;
  const std::string rest(input.substr(1));
  auto login = member.request();
  if (input.front() == 't') {
    login.initCredentials().setToken(to_text(rest));
    CHECK_EQ(member.admits(kj::mv(login)), rest == member.token);
  } else if (input.front() == 'p') {
    set_password(login.initCredentials().initPassword(), rest);
    CHECK_EQ(member.admits(kj::mv(login)), rest == kRightPassword);
  } else {
    bool admitted = false;
    // A malformed message fails its call with an exception.
    read_root<schema::Coord::LoginParams>(rest, [&](auto parameters) {
      login.setClient(parameters.getClient());
      login.setCredentials(parameters.getCredentials());
      admitted = member.admits(kj::mv(login));
    });
    CHECK(!admitted || rest.find(kRightPassword) != rest.npos ||
          rest.find(member.token) != rest.npos);
  }
}

std::vector<std::string> login_seeds() {
  capnp::MallocMessageBuilder message;
  auto parameters = message.initRoot<schema::Coord::LoginParams>();
  parameters.initClient().setName("a client");
  set_password(parameters.initCredentials().initPassword(), kRightPassword);
  return {"t" + SecuredMember().token, "p" + std::string(kRightPassword),
          "m" + serialized(message)};
}

}  // namespace

const Target login_target{run_login, login_seeds};

}  // namespace coord::fuzz
