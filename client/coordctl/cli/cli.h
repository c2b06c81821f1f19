// Helpers for declaring commands and flags with CLI11, shared by main.cc and the cli_*.cc files.
#pragma once

#include <CLI/CLI.hpp>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "client/coordctl/context.h"
#include "client/coordctl/io/text.h"
#include "raft/base/strong.h"

namespace coord::ctl {

// The command that parsing selected, bound to its arguments.
using Action = std::function<ExitCode(Context&)>;

// Binds `command` to `run`. Returns the arguments for the options to fill in; they live as long as
// the parser.
template <class Arguments>
std::shared_ptr<Arguments> bind_arguments(CLI::App& command, Action& action,
                                          ExitCode (*run)(Context&, const Arguments&)) {
  auto arguments = std::make_shared<Arguments>();
  command.callback([&action, run, arguments] {
    action = [run, arguments](Context& context) { return run(context, *arguments); };
  });
  return arguments;
}

// The same for a command with a single argument.
template <class Argument>
std::shared_ptr<Argument> bind_argument(CLI::App& command, Action& action,
                                        ExitCode (*run)(Context&, Argument)) {
  auto argument = std::make_shared<Argument>();
  command.callback([&action, run, argument] {
    action = [run, argument](Context& context) { return run(context, *argument); };
  });
  return argument;
}

// An option that takes a duration with a unit, as in 10s.
CLI::Option* add_duration(CLI::App& command, const std::string& name, milliseconds& target,
                          const std::string& help);
CLI::Option* add_duration(CLI::App& command, const std::string& name,
                          std::optional<milliseconds>& target, const std::string& help);

// The flags of a command that acquires a lock: --wait and --try, and --delay.
void add_wait(CLI::App& command, std::optional<milliseconds>& wait);
void add_delay(CLI::App& command, milliseconds& delay);
void add_grace(CLI::App& command, milliseconds& grace);
void add_unguarded(CLI::App& command, bool& unguarded);

// An option that takes a time, or a duration ago. The help gets examples.
CLI::Option* add_time(CLI::App& command, const std::string& name,
                      std::function<void(PointInTime)> take, const std::string& help);

// Parses `text` as a number. Throws CLI::ValidationError if it is not one, or is below `least`.
std::uint64_t parse_option_number(const std::string& name, const std::string& text,
                                  std::uint64_t least);

CLI::Option* add_number(CLI::App& command, const std::string& name, std::uint64_t least,
                        std::function<void(std::uint64_t)> take, const std::string& help);

template <class Tag>
CLI::Option* add_number(CLI::App& command, const std::string& name, Strong<Tag>& target,
                        const std::string& help) {
  return add_number(
      command, name, 0, [&target](std::uint64_t number) { target = Strong<Tag>(number); }, help);
}

// Declares that the command runs a program, for --help and ArgumentSorter. The program and its
// arguments are stored in Globals::program before the callbacks of commands run.
void add_program(CLI::App& command, const std::string& help);

CLI::Option* add_count(CLI::App& command, std::uint64_t& target, const std::string& help);

// An option that may be given several times. `take` gets the values in command-line order.
CLI::Option* add_repeatable(CLI::App& command, const std::string& name, const std::string& type,
                            const std::function<void(const std::string&)>& take,
                            const std::string& help);

// A check for CLI::Option::check(). An unset variable in a script must not select a default.
std::string not_empty(const std::string& text);
// The same for a user name: refuses NAME:PASSWORD without repeating it.
std::string no_password_in(const std::string& name);

// cli_kv.cc: put, get, history, del, cas, txn, watch, ls, du, find, cp, mv, export, import.
void add_keys(CLI::App& app, Action& action);
// cli_locks.cc: lock, elect, group, lease, session.
void add_locks(CLI::App& app, Action& action, const Globals& globals);
// cli_jobs.cc
void add_job(CLI::App& app, Action& action, const Globals& globals);
// cli_members.cc
void add_member(CLI::App& app, Action& action);
void add_leader(CLI::App& app, Action& action);
void add_events(CLI::App& app, Action& action);
void add_config(CLI::App& app, Action& action);
// cli_activity.cc: connections, watches, top.
void add_activity(CLI::App& app, Action& action);
// cli_security.cc: init; cert, user, role, auth, login, logout, whoami.
void add_init(CLI::App& app, Action& action);
void add_security(CLI::App& app, Action& action);
// cli_snapshot.cc
void add_snapshot(CLI::App& app, Action& action);
// completion.cc
void add_completion(CLI::App& app, Action& action);

}  // namespace coord::ctl
