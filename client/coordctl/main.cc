// The entry point: declares the global flags, parses the command line and runs the command.
#include <fcntl.h>
#include <fmt/format.h>
#include <strings.h>
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <array>
#include <csignal>
#include <cstdlib>
#include <cstring>
#include <functional>
#include <memory>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "client/coordctl/cli/arguments.h"
#include "client/coordctl/cli/cli.h"
#include "client/coordctl/commands/commands.h"
#include "client/coordctl/io/password.h"
#include "client/coordctl/io/text.h"
#include "raft/base/text.h"
#include "schema/rpc/line_reader.h"

namespace coord::ctl {

namespace {

void add_upgrade(CLI::App& app, Action& action) {
  CLI::App& command = *app.add_subcommand("upgrade", "End the way back to the previous version");
  command.require_subcommand(1);
  command.fallthrough();
  command.footer("The column BACK-TO of status shows the oldest version that can run the cluster.");
  command.add_subcommand("finish", "Enable all new features; this cannot be undone")
      ->callback([&action] { action = upgrade_finish; });
}

void add_cluster(CLI::App& app, Action& action) {
  CLI::App& show =
      *app.add_subcommand("status", "Show the role, log position and quotas of each member");
  show.add_flag("--quotas", bind_arguments<StatusArguments>(show, action, status)->quotas,
                "Also show the limits on connections and watches while they are far from reached");
  CLI::App& check =
      *app.add_subcommand("health", "Check that the cluster is available; exit code 7 if not");
  check.add_flag(
      "--strict", bind_arguments<HealthArguments>(check, action, health)->strict,
      "Exit code 7 also unless any one member may be restarted: all voters are reachable, "
      "connected and caught up, no disk is nearly full, and the TLS files work");
  CLI::App& command = *app.add_subcommand("compact", "Discard the history before a revision");
  auto revision = std::make_shared<Revision>();
  command
      .add_option_function<std::string>(
          "REV",
          [revision](const std::string& text) {
            *revision = Revision(parse_option_number("REV", text, 1));
          },
          "The oldest revision that stays available to reads and watches")
      ->required()
      ->type_name("N");
  command.callback([&action, revision] {
    action = [revision](Context& context) { return compact(context, *revision); };
  });
  command.footer(
      "Waits for the compaction to finish. If that takes longer than --timeout, the exit code\n"
      "is 6 and the compaction continues. Without this command, history is discarded according\n"
      "to coordd --history-keep.\n\n"
      "  coordctl compact 120000");
  CLI::App& log = *app.add_subcommand("log-level", "Show or set the log level of the members");
  auto level = bind_arguments<LogLevelArguments>(log, action, log_level);
  log.add_option("LEVEL", level->level, "A value of coordd --log-level; it lasts until a restart")
      ->check(not_empty);
  log.add_option("--member", level->member, "Only this member")
      ->type_name("NAME")
      ->check(not_empty);
  log.footer("  coordctl log-level debug --member n2");
  add_upgrade(app, action);
}

// A longer value of a global flag may be a password, so errors do not show it.
constexpr std::size_t kShownBytesMax = 7;

std::string true_or_false(const std::string& text) {
  for (const char* word : {"true", "false", "1", "0", "yes", "no", "on", "off"}) {
    if (::strcasecmp(text.c_str(), word) == 0) return std::string();
  }
  return "must be true or false" + (text.size() > kShownBytesMax ? "" : ", not " + brief(text));
}

std::string short_or_duration(const std::string& text) {
  if (text.size() <= kShownBytesMax || parse_duration(text)) return std::string();
  return "must be a duration such as 500ms, 10s or 2m";
}

void add_globals(CLI::App& app, Globals& globals) {
  app.add_option_function<std::string>(
         "--endpoints",
         [&globals](const std::string& text) {
           Result<std::vector<std::string>> endpoints = parse_endpoints(text);
           if (!endpoints) throw CLI::ValidationError("--endpoints", endpoints.error().message);
           globals.endpoints = std::move(*endpoints);
         },
         "Client addresses of members; default: those of --login, or 127.0.0.1:4701")
      ->type_name("HOST:PORT,...")
      ->envname("COORDCTL_ENDPOINTS");
  app.add_flag("--stay", globals.stay, "Use only --endpoints, and do not move to the leader")
      ->envname("COORDCTL_STAY")
      ->check(true_or_false);
  add_duration(app, "--timeout", globals.timeout,
               "Timeout of a request, including retries; default: 5s")
      ->envname("COORDCTL_TIMEOUT")
      ->check(short_or_duration);
  app.add_option_function<std::string>(
         "-o,--output",
         [&globals](const std::string& format) {
           if (format != "simple" && format != "json") {
             throw CLI::ValidationError("--output", "the formats are simple and json");
           }
           globals.json = format == "json";
         },
         "Output format: text, or one JSON object per line; default: simple")
      ->type_name("simple|json")
      ->envname("COORDCTL_OUTPUT");
}

void add_credentials(CLI::App& app, Globals& globals) {
  const auto add_path = [&](const char* name, const char* variable, std::string& path,
                            const char* help) {
    app.add_option(name, path, help)->type_name("FILE")->envname(variable)->check(not_empty);
  };
  add_path("--login", "COORDCTL_LOGIN", globals.login,
           "A login file, with the endpoints, a user's key and certificate, and the CA");
  add_path("--tls-ca", "COORDCTL_TLS_CA", globals.tls.ca_file,
           "Use TLS, and verify the members with this CA certificate");
  app.add_flag("--tls", globals.tls.enable, "Use TLS; without --tls-ca, trust the system's CAs")
      ->envname("COORDCTL_TLS")
      ->check(true_or_false);
  add_path("--tls-cert", "COORDCTL_TLS_CERT", globals.tls.cert_file,
           "A client certificate; its common name is the user");
  add_path("--tls-key", "COORDCTL_TLS_KEY", globals.tls.key_file, "The key of --tls-cert");
  app.add_option("--user", globals.user, "Log in as this user, with a password")
      ->type_name("NAME")
      ->envname("COORDCTL_USER")
      ->check(not_empty)
      ->check(no_password_in);
  add_path("--password-file", "COORDCTL_PASSWORD_FILE", globals.password_file,
           "A file with the password of --user");
}

// Flags beat variables, and the variables may be those of another cluster. --user has no flag for
// its password, and logout none for its token.
void drop_variables_for_login(CLI::App& app, const ArgumentSorter& sorter) {
  for (const char* name : {"COORDCTL_ENDPOINTS", "COORDCTL_TLS", "COORDCTL_TLS_CA",
                           "COORDCTL_TLS_CERT", "COORDCTL_TLS_KEY", "COORDCTL_USER"}) {
    ::unsetenv(name);
  }
  if (path_of(sorter.command()) != "coordctl logout") (void)take_secret_variable("COORDCTL_TOKEN");
  if (sorter.was_given(app.get_option("--user"))) return;
  (void)take_secret_variable("COORDCTL_PASSWORD");
  ::unsetenv("COORDCTL_PASSWORD_FILE");
}

bool is_command(const CLI::App& command, const char* name) {
  return path_of(command).starts_with(std::string("coordctl ") + name);
}

bool needs_cluster(const CLI::App& command) {
  const auto is = [&](const char* name) { return is_command(command, name); };
  if (is("snapshot")) return is("snapshot save") || is("snapshot follow");
  if (is("export")) return command.get_option("--from")->empty();
  return !is("init") && !is("cert") && !is("completion") && !is("version");
}

// A command that needs no cluster must not ask for a password.
Status load_credentials(Context& context, const CLI::App& command) {
  if (!needs_cluster(command)) return {};
  const auto is = [&](const char* name) { return is_command(command, name); };
  const Globals& given = context.globals();
  if ((is("user add") || is("user passwd")) && !given.password_file.empty() && given.user.empty() &&
      given.token.empty()) {
    return make_error(ErrorCode::kInvalidArgument,
                      "--password-file is for logging in as --user; the new password is read "
                      "with --password-stdin < FILE");
  }
  return context.load_credentials(is("login")    ? Context::Credentials::kPassword
                                  : is("logout") ? Context::Credentials::kToken
                                                 : Context::Credentials::kAny);
}

// Finds the output format without CLI11, so that a parse error can be reported in that format.
bool wants_json(const std::vector<std::string>& words) {
  for (std::size_t i = 0; i < words.size() && words[i] != "--"; ++i) {
    if (words[i] == "-ojson" || words[i] == "--output=json") return true;
    if ((words[i] == "-o" || words[i] == "--output") && i + 1 < words.size()) {
      return words[i + 1] == "json";
    }
  }
  const char* const variable = std::getenv("COORDCTL_OUTPUT");
  return variable != nullptr && std::string_view(variable) == "json";
}

// CLI11 2.4 ignores a variable that fails its option's check, so COORDCTL_TLS=ture would mean no
// TLS.
void reject_ignored_variables(CLI::App& app) {
  for (CLI::Option* option : app.get_options()) {
    const char* value = std::getenv(option->get_envname().c_str());
    if (option->count() > 0 || value == nullptr || *value == '\0') continue;
    option->add_result(std::string(value));
    option->run_callback();
  }
}

// If the rejected value came from the environment, names the variable instead of the flag.
std::string attribute_to_variable(const CLI::App& app, std::string message,
                                  const std::vector<std::string>& words) {
  for (const CLI::Option* option : app.get_options()) {
    const std::string name = option->get_name();
    if (option->get_envname().empty() || message.rfind(name + ": ", 0) != 0) continue;
    if (std::find(words.begin(), words.end(), name) != words.end()) continue;
    message.replace(0, name.size(), option->get_envname());
  }
  return message;
}

int usage_error(const CLI::App& command, std::string_view message, bool json) {
  return static_cast<int>(Printer(json).fail(
      ExitCode::kUsage, "usage", fmt::format("{} (see {} --help)", message, path_of(command))));
}

int print_help(const CLI::App& command) {
  const std::string path = path_of(command);
  const std::size_t name = path.rfind(' ');
  Printer(false).raw(command.help(name == std::string::npos ? "" : path.substr(0, name)));
  return static_cast<int>(ExitCode::kOk);
}

// A variable from a Secret or a file often has a line end. The library trims the two secrets.
void trim_variables(const CLI::App& app) {
  for (const CLI::Option* option : app.get_options()) {
    const std::string name = option->get_envname();
    if (const char* const value = std::getenv(name.c_str())) {
      ::setenv(name.c_str(), std::string(rpc::trimmed_line(value)).c_str(), 1);
    }
  }
}

// Warns about misspelled variables. Fails if one was meant to choose the cluster, and the command
// would go to the default endpoint instead.
Status check_variables(const CLI::App& app, const CLI::App& command, const Printer& out) {
  const bool uses_default = needs_cluster(command) && app.get_option("--endpoints")->empty() &&
                            app.get_option("--login")->empty();
  constexpr std::string_view kPrefix = "COORDCTL_";
  std::vector<std::string> known = {"PASSWORD", "TOKEN", "TOKEN_UPDATES", "HOLDS"};
  for (const CLI::Option* option : app.get_options()) {
    if (!option->get_envname().empty())
      known.push_back(option->get_envname().substr(kPrefix.size()));
  }
  for (char** variable = environ; *variable != nullptr; ++variable) {
    const std::string name(*variable, std::strcspn(*variable, "="));
    const bool ours = name.rfind(kPrefix, 0) == 0;
    // COORD_ is the prefix of coordd, which has TLS settings of its own but none with these names.
    constexpr std::array kMisplaced = {"COORD_ENDPOINTS", "COORD_ENDPOINT", "COORD_LOGIN",
                                       "COORD_TIMEOUT", "COORD_OUTPUT"};
    if (!ours && !std::ranges::contains(kMisplaced, name)) continue;
    const std::string typed = name.substr(name.find('_') + 1);
    const std::string meant = nearest(typed, known);
    if (meant.empty() || (ours && meant == typed)) continue;
    const bool is_empty = std::strlen(*variable) <= name.size() + 1;
    if (uses_default && !is_empty && (meant == "ENDPOINTS" || meant == "LOGIN")) {
      return make_error(ErrorCode::kInvalidArgument,
                        "{} has no effect, so this command would go to 127.0.0.1:4701: set {}{} "
                        "instead, or unset it",
                        escape(name), kPrefix, meant);
    }
    out.note(fmt::format("ignoring unknown environment variable {}: did you mean {}{}?",
                         escape(name), kPrefix, meant));
  }
  return {};
}

void add_commands(CLI::App& app, Action& action, const Globals& globals) {
  // Puts the commands that have no heading yet under this one in --help.
  const auto list_under = [&app](const char* heading) {
    const auto is_new = [&app](CLI::App* command) {
      return command->get_group() == app.get_group();
    };
    for (CLI::App* command : app.get_subcommands(is_new)) command->group(heading);
  };
  add_keys(app, action);
  list_under("Keys");
  add_locks(app, action, globals);
  add_job(app, action, globals);
  list_under("Coordination");
  add_init(app, action);
  add_cluster(app, action);
  add_activity(app, action);
  add_member(app, action);
  add_leader(app, action);
  add_events(app, action);
  add_config(app, action);
  add_snapshot(app, action);
  list_under("Cluster");
  add_security(app, action);
  list_under("Security");
  add_completion(app, action);
  app.add_subcommand("version", "Print coordctl's version")->callback([&action] {
    action = version;
  });
  list_under("Other commands");
}

// Otherwise the next file that is opened would get a closed stream's number, and with it the
// messages. Using the stream still fails, and commands that coordctl runs still find it closed.
void reserve_closed_streams() {
  for (int stream = STDIN_FILENO; stream <= STDERR_FILENO; ++stream) {
    if (::fcntl(stream, F_GETFD) >= 0) continue;
    const int wrong_direction = stream == STDIN_FILENO ? O_WRONLY : O_RDONLY;
    if (::open("/dev/null", wrong_direction | O_CLOEXEC) < 0) return;
  }
}

// The first process of a container gets only the signals that it handles or blocks.
void handle_signals_as_init() {
  if (::getpid() != 1) return;
  for (const int number : {SIGHUP, SIGINT, SIGQUIT, SIGTERM}) {
    const auto before = std::signal(number, [](int received) { ::_exit(128 + received); });
    if (before == SIG_IGN) std::signal(number, SIG_IGN);
  }
}

int run_command_line(int argc, const char* const* argv) {
  reserve_closed_streams();
  handle_signals_as_init();
  CLI::App app("coordctl: command-line client for a Coord cluster", "coordctl");
  app.require_subcommand(1);
  app.footer(
      std::string(
          "Durations need a unit: 500ms, 10s, 2m. For details, see coordctl COMMAND --help.\n"
          "Put -- before an argument that begins with a dash.\n\n"
          "COORDCTL_LOGIN names a login file, which is all that a secured cluster needs.\n"
          "The password of --user comes from --password-file, COORDCTL_PASSWORD or a prompt.\n"
          "COORDCTL_TOKEN takes a token from coordctl login instead of both.\n\n") +
      kExitCodeHelp);
  Globals globals;
  Action action;
  add_globals(app, globals);
  add_credentials(app, globals);
  add_commands(app, action, globals);
  trim_variables(app);
  const std::vector<std::string> typed(argv + std::min(argc, 1), argv + argc);
  std::vector<std::string> words;
  ArgumentSorter sorter(app);
  try {
    words = sorter.sort(typed);
    if (sorter.wants_help()) return print_help(sorter.command());
    globals.program = sorter.program();
    globals.login_is_flag = sorter.was_given(app.get_option("--login"));
    if (globals.login_is_flag) drop_variables_for_login(app, sorter);
    app.parse(std::vector<std::string>(words.rbegin(), words.rend()));
    reject_ignored_variables(app);
  } catch (const CLI::ParseError& error) {
    return usage_error(sorter.command(), attribute_to_variable(app, error.what(), words),
                       wants_json(typed));
  }
  if (const Status known = check_variables(app, sorter.command(), Printer(globals.json)); !known) {
    return usage_error(app, known.error().message, globals.json);
  }
  globals.user_is_flag = sorter.was_given(app.get_option("--user"));
  globals.endpoints_is_flag = sorter.was_given(app.get_option("--endpoints"));
  globals.certificate_is_flag = sorter.was_given(app.get_option("--tls-cert"));
  globals.password = take_secret_variable("COORDCTL_PASSWORD");
  globals.token = take_secret_variable("COORDCTL_TOKEN");
  for (const char* name : {"config", "events", "connections", "watches", "top"}) {
    if (is_command(sorter.command(), name)) globals.administrative = true;
  }
  Context context(std::move(globals));
  const Status loaded = load_credentials(context, sorter.command());
  ExitCode code = loaded ? action(context) : context.out().usage(loaded.error().message);
  context.close_client();
  if (!context.out().finish()) {
    const Outcome outcome = code == ExitCode::kOk ? Outcome::kApplied : Outcome::kNotApplied;
    const ExitCode unwritten =
        context.out().fail(ExitCode::kOther, "io", "cannot write to standard output", outcome);
    // An earlier failure keeps its exit code.
    if (code == ExitCode::kOk) code = unwritten;
  }
  return static_cast<int>(code);
}

}  // namespace

}  // namespace coord::ctl

int main(int argc, char** argv) {
  return coord::ctl::run_command_line(argc, argv);
}
