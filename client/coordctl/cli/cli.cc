#include "client/coordctl/cli/cli.h"

#include <fmt/format.h>

#include <utility>

#include "client/coordctl/io/text.h"
#include "raft/base/ascii.h"
#include "raft/base/text.h"

namespace coord::ctl {

namespace {

CLI::Option* add_any_duration(CLI::App& command, const std::string& name, auto& target,
                              const std::string& help) {
  return command
      .add_option_function<std::string>(
          name,
          [name, &target](const std::string& text) {
            const Result<milliseconds> duration = parse_duration(text);
            if (!duration) throw CLI::ValidationError(name, duration.error().message);
            target = *duration;
          },
          help)
      ->type_name("DURATION");
}

}  // namespace

CLI::Option* add_duration(CLI::App& command, const std::string& name, milliseconds& target,
                          const std::string& help) {
  return add_any_duration(command, name, target, help);
}

CLI::Option* add_duration(CLI::App& command, const std::string& name,
                          std::optional<milliseconds>& target, const std::string& help) {
  return add_any_duration(command, name, target, help);
}

void add_wait(CLI::App& command, std::optional<milliseconds>& wait) {
  add_duration(command, "--wait", wait, "Give up after this time; default: wait indefinitely");
  command
      .add_flag_callback(
          "--try", [&wait] { wait = milliseconds(0); }, "Fail instead of waiting")
      ->excludes("--wait");
}

void add_delay(CLI::App& command, milliseconds& delay) {
  add_duration(command, "--delay", delay,
               "After an expiry or --break, admit no next holder for this long; at most 1h");
}

void add_grace(CLI::App& command, milliseconds& grace) {
  add_duration(
      command, "--grace", grace,
      "Time before SIGKILL for processes that must end; a loss can shorten it; default: 5s");
}

void add_unguarded(CLI::App& command, bool& unguarded) {
  command.add_flag("--unguarded", unguarded,
                   "Guard the command's writes only if they pass --guard");
}

// CLI11's own conversion would read "-1" as the maximum value and "" as no value.
CLI::Option* add_time(CLI::App& command, const std::string& name,
                      std::function<void(PointInTime)> take, const std::string& help) {
  const auto parse = [name, take = std::move(take)](const std::string& text) {
    const auto now = std::chrono::system_clock::now().time_since_epoch();
    const Result<PointInTime> time =
        parse_time(text, static_cast<std::uint64_t>(now / milliseconds(1)));
    if (!time) throw CLI::ValidationError(name, time.error().message);
    take(*time);
  };
  return command
      .add_option_function<std::string>(name, parse,
                                        help + ": 10m (ago), 14:30 (local), 2024-05-01T14:30Z")
      ->type_name("TIME");
}

std::uint64_t parse_option_number(const std::string& name, const std::string& text,
                                  std::uint64_t least) {
  const auto number = parse_number<std::uint64_t>(text);
  if (number && *number >= least) return *number;
  throw CLI::ValidationError(
      name, fmt::format("must be an integer of at least {}, not \"{}\"", least, escape(text)));
}

CLI::Option* add_number(CLI::App& command, const std::string& name, std::uint64_t least,
                        std::function<void(std::uint64_t)> take, const std::string& help) {
  return command
      .add_option_function<std::string>(
          name,
          [name, least, take = std::move(take)](const std::string& text) {
            take(parse_option_number(name, text, least));
          },
          help)
      ->type_name("N");
}

void add_program(CLI::App& command, const std::string& help) {
  command.add_option("COMMAND", CLI::callback_t([](const CLI::results_t&) { return true; }), help)
      ->expected(CLI::detail::expected_max_vector_size);
}

CLI::Option* add_count(CLI::App& command, std::uint64_t& target, const std::string& help) {
  return add_number(
      command, "--count", 1, [&target](std::uint64_t count) { target = count; }, help);
}

CLI::Option* add_repeatable(CLI::App& command, const std::string& name, const std::string& type,
                            const std::function<void(const std::string&)>& take,
                            const std::string& help) {
  return command.add_option_function<std::string>(name, take, help)
      ->type_name(type)
      ->check(not_empty)
      ->trigger_on_parse();
}

std::string not_empty(const std::string& text) {
  return text.empty() ? "must not be empty" : "";
}

std::string no_password_in(const std::string& name) {
  if (!name.contains(':')) return "";
  if (name.contains("://")) {
    return "must be a name, not an identity: see coordctl user add NAME --identity IDENTITY";
  }
  return "must be a name, not NAME:PASSWORD, because other users can see command lines: type the "
         "password at the prompt, or use --password-file or COORDCTL_PASSWORD to log in and "
         "--password-stdin to set one";
}

}  // namespace coord::ctl
