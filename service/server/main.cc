// coordd: a member of a Coord cluster.
#include <fmt/ranges.h>
#include <spdlog/spdlog.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>
#ifdef COORD_FAST_MALLOC
#include <mimalloc.h>
#endif

#include <asio/signal_set.hpp>
#include <cerrno>
#include <csignal>
#include <cstdio>
#include <cstdlib>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/backoff.h"
#include "raft/storage/files.h"
#include "schema/rpc/loop.h"
#include "schema/rpc/secret_text.h"
#include "service/directory/anchor.h"
#include "service/disk/ballast.h"
#include "service/etcd/command/command.h"
#include "service/server/applicant.h"
#include "service/server/lifecycle.h"
#include "service/server/log/logging.h"
#include "service/server/preflight.h"
#include "service/server/server.h"
#include "service/settings/config.h"
#include "service/settings/resource_limits.h"

#ifndef COORD_FAST_MALLOC
// jemalloc's settings, if it is linked. It returns freed memory within ten seconds, but without a
// thread of its own only while the thread that used the memory keeps allocating.
const char* malloc_conf = "background_thread:true,max_background_threads:1";
#endif

namespace {

using namespace coord;
using namespace coord::service;

constexpr int kWrongSettings = 2;

// The delay between the shutdown and stopping the loop, so that the last responses are sent.
constexpr auto kFlushTime = 50 * kj::MILLISECONDS;

// In two steps, so that what a timer sends during the first is flushed even if this process is
// stalled for the whole time.
kj::Promise<void> flush(kj::Timer& timer) {
  return timer.afterDelay(kFlushTime / 2).then([&timer] {
    return timer.afterDelay(kFlushTime / 2);
  });
}

// Memory that one checkpoint frees is needed again by the next, often within a second. Faulting the
// pages in again costs as much as the work done on them, so freed memory is returned to the system
// only after ten seconds.
void keep_freed_memory() {
#ifdef COORD_FAST_MALLOC
  constexpr long kMilliseconds = 10'000;
#if MI_MALLOC_VERSION < 210
  mi_option_set_default(mi_option_decommit_delay, kMilliseconds);
  mi_option_set_default(mi_option_segment_decommit_delay, kMilliseconds);
#else
  mi_option_set_default(mi_option_purge_delay, kMilliseconds);
#endif
#endif
}

etcd::Variables variables_set() {
  etcd::Variables variables;
  for (char** variable = environ; *variable != nullptr; ++variable) {
    const std::string_view text = *variable;
    const std::size_t equals = text.find('=');
    variables.emplace(text.substr(0, equals), text.substr(equals + 1));
  }
  return variables;
}

// Under the name etcd, the arguments are first translated into coordd's. In the image, whose entry
// point is coordd, a container's command makes that name the first argument.
ParsedConfig parse_command(const std::filesystem::path& program,
                           std::vector<std::string> arguments) {
  const Environment environment = [](const char* name) -> const char* { return std::getenv(name); };
  const auto is_etcd = [](const std::filesystem::path& path) { return path.filename() == "etcd"; };
  const bool follows =
      !arguments.empty() && !arguments.front().starts_with('-') && is_etcd(arguments.front());
  if (follows) arguments.erase(arguments.begin());
  const bool as_etcd = follows || is_etcd(program);
  const etcd::Variables variables = variables_set();
  std::vector<std::string> names;
  for (const auto& [name, value] : variables) {
    if (!as_etcd || !etcd::is_setting_variable(name)) names.push_back(name);
  }
  if (!as_etcd) return parse_config(std::move(arguments), environment, names);
  const auto translated = etcd::translate_command(arguments, variables, version_text());
  if (!translated)
    return PrintAndExit{"etcd: " + translated.error().message + " (see etcd --help)\n",
                        kWrongSettings};
  if (!translated->answer.empty()) return PrintAndExit{translated->answer};
  ParsedConfig parsed =
      parse_config(translated->arguments, environment, names, translated->settings);
  if (auto* config = std::get_if<ServerConfig>(&parsed)) {
    config->as_etcd = true;
    config->warnings.insert(config->warnings.end(), translated->notes.begin(),
                            translated->notes.end());
  } else if (auto& exit = std::get<PrintAndExit>(parsed); exit.exit_code != 0) {
    exit.text += fmt::format("etcd's settings were translated to: {}\n",
                             fmt::join(translated->arguments, " "));
  } else {
    if (exit.to_check) exit.to_check->as_etcd = true;
    for (const std::string& note : translated->notes) exit.text += "# Warning: " + note + "\n";
  }
  return parsed;
}

// For a systemd unit of Type=notify: sd_notify(3). It does not wait for a leader, so that members
// can be started one after another.
void notify_supervisor() {
  const char* name = std::getenv("NOTIFY_SOCKET");
  if (name == nullptr) return;
  sockaddr_un address{.sun_family = AF_UNIX, .sun_path = {}};
  const std::size_t size = std::string_view(name).copy(address.sun_path, sizeof(address.sun_path));
  if (name[0] == '@') address.sun_path[0] = '\0';
  const FileDescriptor socket(::socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0));
  constexpr std::string_view kReady = "READY=1";
  if (::sendto(socket.get(), kReady.data(), kReady.size(), MSG_DONTWAIT,
               reinterpret_cast<const sockaddr*>(&address),
               static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + size)) < 0) {
    spdlog::warn("cannot notify NOTIFY_SOCKET: {}", std::generic_category().message(errno));
  }
}

int print(const PrintAndExit& exit) {
  const bool failed = exit.exit_code != 0;
  std::fputs((failed ? rpc::hide_secrets(exit.text) : exit.text).c_str(), failed ? stderr : stdout);
  return exit.exit_code;
}

// Completes --check-config.
PrintAndExit checked(const PrintAndExit& exit) {
  set_up_logging(*exit.to_check);
  const auto warnings = check_start(*exit.to_check);
  flush_log();
  if (!warnings) return {"coordd: " + warnings.error().message + "\n", kWrongSettings};
  return {exit.text + rpc::hide_secrets(*warnings)};
}

// ioctl() fails with EIO on a closed terminal, and with ENOTTY on a file that is not a terminal.
bool terminal_is_closed() {
  for (const int file : {STDIN_FILENO, STDOUT_FILENO, STDERR_FILENO}) {
    if (::isatty(file) == 0 && errno == EIO) return true;
  }
  return false;
}

// A clean shutdown writes a checkpoint. If that takes too long, the process exits without it and
// recovers from the log, as after a crash.
constexpr unsigned kStopSecondsMax = 10;
volatile std::sig_atomic_t exit_code = 0;

void arm_shutdown_timeout() {
  std::signal(SIGALRM, [](int) { ::_exit(exit_code); });
  ::alarm(kStopSecondsMax);
}

// The rebuilds that a member requests for lack of space (disk/full_follower.h). Its data is intact,
// so if the cluster does not remove it, it runs on that data again.
struct SpaceRebuild {
  static constexpr auto kAdmissionTimeout = 45 * kj::SECONDS;

  bool wanted = false;  // by the next run()
  Instant not_before{};
  Backoff backoff{seconds(30), seconds(3600)};
};

// Returns the exit code, or nothing if the member must be run again.
std::optional<int> run(const ServerConfig& config, bool ignores_hangup, SpaceRebuild& rebuild) {
  const bool rebuilds_for_space = std::exchange(rebuild.wanted, false);
  rpc::Loop loop;
  loop.set_busy_poll(config.busy_poll_with(processors_allowed()));
  std::unique_ptr<Server> server;
  ShutdownCauses causes{.as_etcd = config.as_etcd};
  const auto update_exit_code = [&] { exit_code = after_shutdown(causes).exit_code; };
  kj::Promise<void> draining = kj::READY_NOW;
  kj::Promise<void> flushing = kj::READY_NOW;
  bool is_shut_down = false;
  const auto shut_down = [&] {
    // The server's destructor runs the loop, so `ended` may still be called when `server` is null.
    if (std::exchange(is_shut_down, true)) return;
    server->shut_down();
    flushing = flush(loop.timer()).then([&loop] { loop.stop(); }).eagerlyEvaluate(nullptr);
  };
  // Handle signals before anything is opened.
  asio::signal_set signals(loop.io(), SIGTERM, SIGINT);
  if (!ignores_hangup) signals.add(SIGHUP);
  note_stop_signals();
  const std::function<void()> wait_for_signal = [&] {
    signals.async_wait([&](const asio::error_code& error, int signal) {
      if (error) return;
      // Log rotation tools often send SIGHUP.
      if (signal == SIGHUP && !terminal_is_closed()) {
        spdlog::info(
            "SIGHUP has no effect: settings are read at startup only, and the log goes to standard "
            "error");
        return wait_for_signal();
      }
      // A wrapper may pass on a signal that its whole group has received.
      if (causes.signalled && signal != SIGINT) return wait_for_signal();
      // A second Ctrl-C, or the member is still looking for its cluster and has opened nothing.
      if (std::exchange(causes.signalled, true) || !server) std::_Exit(exit_code);
      update_exit_code();
      spdlog::info("received signal {}: shutting down", signal);
      // The loop's time is still that of its last turn, which would shorten the delays of a
      // shutdown.
      draining = loop.timer()
                     .afterDelay(0 * kj::SECONDS)
                     .then([&] { return server->drain(); })
                     .then([&] { shut_down(); })
                     .eagerlyEvaluate(nullptr);
      arm_shutdown_timeout();
      wait_for_signal();
    });
  };
  wait_for_signal();
  const auto ended = [&](const Error& error) {
    if (error.code == ErrorCode::kStorageFull) {
      if (causes.signalled || causes.error || loop.now() < rebuild.not_before) return;
      rebuild.not_before = loop.now() + rebuild.backoff.next();
      spdlog::warn("{}", error.message);
      causes.error = error.code;
      update_exit_code();
      arm_shutdown_timeout();
      draining = server->drain().then([&] { shut_down(); }).eagerlyEvaluate(nullptr);
      return;
    }
    causes.error = error.code;
    causes.restart_helps = restarts_after(error);
    update_exit_code();
    if (causes.restart_helps) {
      spdlog::warn("{}", error.message);
    } else {
      spdlog::critical("{}", explain(error));
    }
    draining = kj::READY_NOW;
    if (!causes.signalled) arm_shutdown_timeout();
    shut_down();
  };
  kj::Promise<void> giving_up = kj::READY_NOW;
  if (rebuilds_for_space && !config.cluster_file.empty()) {
    giving_up = loop.timer()
                    .afterDelay(SpaceRebuild::kAdmissionTimeout)
                    .then([] { restart(); })
                    .eagerlyEvaluate(nullptr);
  }
  auto started = Server::start(loop, config, ended);
  giving_up = kj::READY_NOW;
  if (!started) {
    if (!config.cluster_file.empty() && started.error().code == ErrorCode::kCancelled) restart();
    if (rebuilds_for_space) {
      spdlog::error("the rebuild failed, and is tried again later: {}", started.error().message);
      return std::nullopt;
    }
    if (started.error().code == ErrorCode::kStorageFull && Ballast::remove(config.data_dir)) {
      return std::nullopt;
    }
    const bool lacks_tls = started.error().message.starts_with(kLacksTls);
    exit_code = lacks_tls ? kWrongSettings : exit_code_of(started.error().code);
    arm_shutdown_timeout();  // standard error may be full
    if (flush_log()) {
      std::fprintf(stderr, "coordd: %s\n",
                   rpc::hide_secrets(with_given_paths(explain(started.error()))).c_str());
    }
    return exit_code;
  }
  server = std::move(*started);
  notify_supervisor();
  loop.run();
  const AfterShutdown next = after_shutdown(causes);
  if (next.step == AfterShutdown::Step::kRestart) {
    server->flush_threads();
    restart();
  }
  draining = kj::READY_NOW;
  server.reset();  // while a second signal is still handled
  if (next.step == AfterShutdown::Step::kExit) return next.exit_code;
  ::alarm(0);
  exit_code = 0;
  rebuild.wanted = true;
  return std::nullopt;
}

int run_until_exit(ServerConfig config, bool ignores_hangup) {
  for (SpaceRebuild rebuild;;) {
    const bool was_wanted = rebuild.wanted;
    if (const auto code = run(config, ignores_hangup, rebuild)) return *code;
    if (stop_signal_arrived()) return 0;  // after the last turn of the loop
    if (was_wanted || rebuild.wanted) config.rebuild = rebuild.wanted;
    if (rebuild.wanted) Ballast::remove(config.data_dir);
  }
}

}  // namespace

int main(int argc, char** argv) {
  keep_freed_memory();
  // A write to a closed connection must return an error, not kill the server.
  std::signal(SIGPIPE, SIG_IGN);
  // If SIGHUP was already ignored (nohup), it stays so. Otherwise run() installs a handler.
  const bool ignores_hangup = std::signal(SIGHUP, SIG_IGN) == SIG_IGN;
  raise_descriptor_limit();
  keep_memory_out_of_core_dumps();
  const auto parsed = parse_command(argv[0], std::vector<std::string>(argv + 1, argv + argc));
  if (const auto* exit = std::get_if<PrintAndExit>(&parsed)) {
    return print(exit->to_check ? checked(*exit) : *exit);
  }
  const auto& config = std::get<ServerConfig>(parsed);
  set_up_logging(config);
  if (!config.cluster_file.empty()) enable_restart(argv, Applicant::can_replace);
  for (const std::string& warning : config.warnings) spdlog::warn("{}", rpc::hide_secrets(warning));
  const int code = run_until_exit(config, ignores_hangup);
  if (!flush_log()) ::_exit(code);  // exit() would wait for the stream that is blocked
  return code;
}
