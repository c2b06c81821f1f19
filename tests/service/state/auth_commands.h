// The commands of access control, in the language of commands.h:
// as("root", allow("app", Right::kWrite, prefix("app/"))), as("ann", writes({put("a", "1")})), ...
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "service/state/access/rules.h"
#include "tests/service/state/commands.h"

namespace coord::service::commands {

// The command's user, and the hash of the user's token. No token: as with a client certificate.
CommandFill as(std::string user, CommandFill command);
CommandFill as(std::string user, std::string token, CommandFill command);

CommandFill enable_auth();
CommandFill disable_auth();
CommandFill add_user(std::string user, std::string password_hash = {});
CommandFill set_password(std::string user, std::string password_hash);
CommandFill remove_user(std::string user);
CommandFill grant_role(std::string user, std::string role);
CommandFill revoke_role(std::string user, std::string role);
CommandFill add_role(std::string role);
CommandFill remove_role(std::string role);

struct RuleFill {
  Right right = Right::kRead;
  RangeFill range = prefix("");
  bool deny = false;
};
CommandFill set_rules(std::string role, std::vector<RuleFill> rules);
CommandFill unset_rules(std::string role, std::vector<RuleFill> rules);
CommandFill allow(std::string role, Right right, RangeFill range = prefix(""));
CommandFill deny(std::string role, Right right, RangeFill range = prefix(""));

CommandFill add_token(std::string password_hash, std::uint64_t ttl_ms);
CommandFill renew_token(std::uint64_t ttl_ms);
CommandFill remove_token();

}  // namespace coord::service::commands
