#include "tests/service/state/auth_commands.h"

#include <utility>

namespace coord::service::commands {

namespace {

using ChangeBuilder = schema::AuthChange::Builder;

capnp::Data::Reader hash_data(const std::string& hash) {
  return {reinterpret_cast<const kj::byte*>(hash.data()), hash.size()};
}

// Does not stop at a zero byte.
capnp::Text::Reader whole_text(const std::string& text) {
  return {text.data(), text.size()};
}

template <class Fill>
CommandFill auth_change(Fill fill) {
  return [fill](schema::Command::Builder command) { fill(command.initAuth().initChange()); };
}

void fill_account(schema::AuthChange::Account::Builder account, const std::string& user,
                  const std::string& password_hash) {
  account.setUser(whole_text(user));
  account.setPassword(hash_data(password_hash));
}

void fill_grant(schema::AuthChange::Grant::Builder grant, const std::string& user,
                const std::string& role) {
  grant.setUser(user);
  grant.setRole(role);
}

void fill_role(schema::RoleInfo::Builder info, const std::string& role,
               const std::vector<RuleFill>& rules) {
  info.setName(role);
  auto list = info.initRules(static_cast<unsigned>(rules.size()));
  for (unsigned i = 0; i < list.size(); ++i) {
    list[i].setRight(static_cast<schema::Right>(rules[i].right));
    list[i].setDeny(rules[i].deny);
    rules[i].range(list[i].initRange());
  }
}

}  // namespace

CommandFill as(std::string user, CommandFill command) {
  return as(std::move(user), {}, std::move(command));
}
CommandFill as(std::string user, std::string token, CommandFill command) {
  return [user, token, command](schema::Command::Builder builder) {
    builder.setUser(user);
    builder.setTokenHash(hash_data(token));
    command(builder);
  };
}

CommandFill enable_auth() {
  return auth_change([](ChangeBuilder change) { change.setEnable(); });
}
CommandFill disable_auth() {
  return auth_change([](ChangeBuilder change) { change.setDisable(); });
}
CommandFill add_user(std::string user, std::string password_hash) {
  return auth_change([user, password_hash](ChangeBuilder change) {
    fill_account(change.initAddUser(), user, password_hash);
  });
}
CommandFill set_password(std::string user, std::string password_hash) {
  return auth_change([user, password_hash](ChangeBuilder change) {
    fill_account(change.initSetPassword(), user, password_hash);
  });
}
CommandFill remove_user(std::string user) {
  return auth_change([user](ChangeBuilder change) { change.setRemoveUser(user); });
}
CommandFill grant_role(std::string user, std::string role) {
  return auth_change(
      [user, role](ChangeBuilder change) { fill_grant(change.initGrantRole(), user, role); });
}
CommandFill revoke_role(std::string user, std::string role) {
  return auth_change(
      [user, role](ChangeBuilder change) { fill_grant(change.initRevokeRole(), user, role); });
}
CommandFill add_role(std::string role) {
  return auth_change([role](ChangeBuilder change) { change.setAddRole(whole_text(role)); });
}
CommandFill remove_role(std::string role) {
  return auth_change([role](ChangeBuilder change) { change.setRemoveRole(role); });
}

CommandFill set_rules(std::string role, std::vector<RuleFill> rules) {
  return auth_change(
      [role, rules](ChangeBuilder change) { fill_role(change.initSetRules(), role, rules); });
}
CommandFill unset_rules(std::string role, std::vector<RuleFill> rules) {
  return auth_change(
      [role, rules](ChangeBuilder change) { fill_role(change.initUnsetRules(), role, rules); });
}
CommandFill allow(std::string role, Right right, RangeFill range) {
  return set_rules(std::move(role), {{right, std::move(range), false}});
}
CommandFill deny(std::string role, Right right, RangeFill range) {
  return set_rules(std::move(role), {{right, std::move(range), true}});
}

CommandFill add_token(std::string password_hash, std::uint64_t ttl_ms) {
  return [password_hash, ttl_ms](schema::Command::Builder command) {
    auto token = command.initAuth().initAddToken();
    token.setPasswordHash(hash_data(password_hash));
    token.setTtlMs(ttl_ms);
  };
}
CommandFill renew_token(std::uint64_t ttl_ms) {
  return [ttl_ms](schema::Command::Builder command) { command.initAuth().setRenewToken(ttl_ms); };
}
CommandFill remove_token() {
  return [](schema::Command::Builder command) { command.initAuth().setRemoveToken(); };
}

}  // namespace coord::service::commands
