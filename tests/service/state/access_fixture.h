// A state with access control on: the administrator root, and the users ann and bob. Each of the
// two has the password hash "hash of NAME" and a role of the same name, without rules.
#pragma once

#include <gtest/gtest.h>

#include <optional>
#include <string>
#include <vector>

#include "service/state/access/access_control.h"
#include "tests/service/state/auth_commands.h"
#include "tests/service/state/machine.h"

namespace coord::service {

class AccessFixture : public ::testing::Test {
 protected:
  AccessFixture() {
    m_.apply(commands::raise_level(kAccessControlLevel));
    administer({commands::add_user("root"), commands::grant_role("root", "admin"),
                commands::enable_auth()});
    for (const std::string name : {"ann", "bob"}) {
      administer({commands::add_user(name, "hash of " + name), commands::add_role(name),
                  commands::grant_role(name, name)});
    }
  }

  // "ok", or the error's code.
  static std::string code(const Status& status) {
    return status.ok() ? "ok" : std::string(to_string(status.error().code));
  }
  static std::string code(const WriteResult& result) {
    return result.failed() ? code(Status(expect<Error>(result))) : "ok";
  }
  std::string run(const commands::CommandFill& command) {
    const CommandResults results = m_.apply(command);
    return results.failure ? code(Status(*results.failure)) : "ok";
  }
  std::string by_root(const commands::CommandFill& command) {
    return run(commands::as("root", command));
  }
  void administer(const std::vector<commands::CommandFill>& changes) {
    for (const auto& change : changes) ASSERT_EQ(by_root(change), "ok");
  }
  WriteResult write_as(const std::string& user, const commands::WriteFill& write,
                       const std::string& token = {}) {
    return m_.apply(commands::as(user, token, commands::writes({write}))).writes.at(0);
  }
  std::string log_in(const std::string& user, const std::string& token, std::uint64_t ttl_ms) {
    return run(commands::as(user, token, commands::add_token("hash of " + user, ttl_ms)));
  }
  const AccessControl& access() { return m_.state().access(); }

  Machine m_;
};

}  // namespace coord::service
