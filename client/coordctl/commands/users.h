// Reporting that is shared by the commands on users (users.cc, logins.cc) and on roles (roles.cc).
#pragma once

#include <cstdint>
#include <string>

#include "client/coordctl/commands/commands.h"
#include "client/coordctl/context.h"

namespace coord::ctl {

// Begins the `fields` of a change.
inline JsonWriter json_done(std::string_view done) {
  return json_object().text("done", done);
}

// Prints the error, or `text` and a warning about the members that did not confirm the change. In
// JSON, prints `fields` and those members.
ExitCode report_auth_change(const Printer& out, const Result<AuthChanged>& changed,
                            JsonWriter fields, const std::string& text,
                            const char* risk = "by the old rules for up to 5s");

// Fails with the error. With `ensure`, a missing user or role is success, and is printed as such.
ExitCode fail_unless_gone(const Printer& out, const Error& error, bool ensure, JsonWriter fields);
ExitCode report_unchanged(const Printer& out, JsonWriter fields, const std::string& why);

// Reads or asks for the password that the flags select. Empty: none.
Result<Secret> new_password(const Printer& out, const AccountArguments& arguments,
                            const std::string& user);

// Fails with kUserNotFound.
Result<UserInfo> fetch_user(Client& client, const std::string& name);

// For a new user whose name has a cut-off: names the two remedies.
void note_revoked_name(const Printer& out, const std::string& user, std::uint64_t cut_off_ms);

// Fails with kRoleNotFound, and suggests a similar name.
Result<RoleInfo> find_role(Client& client, const std::string& name);

// As `role list` prints it.
std::vector<std::string> lines_of(const RoleInfo& role);

// Warns if the role denies anything, because `users` can then gain rights by losing it.
void note_lifted_denials(const Printer& out, const RoleInfo& role, const std::string& users);

}  // namespace coord::ctl
