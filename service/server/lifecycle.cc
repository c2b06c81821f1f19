#include "service/server/lifecycle.h"

#include <fcntl.h>
#include <linux/close_range.h>
#include <spdlog/spdlog.h>
#include <sys/auxv.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <cerrno>
#include <csignal>
#include <cstdlib>
#include <mutex>
#include <string>
#include <system_error>
#include <utility>
#include <vector>

#include "raft/storage/file_in_use.h"
#include "service/directory/anchor.h"
#include "service/server/log/logging.h"
#include "service/settings/resource_limits.h"

namespace coord::service {

namespace {

// Set once, before other threads start.
std::vector<char*> restart_arguments;
bool drops_rebuild = false;
bool (*restart_applies)(const Error&) = nullptr;

// Passes damage on across a restart. It is empty the first time, so that the files get a second
// check: they may have been put back meanwhile. But a start does not find every kind of
// damage, so the second time it holds the error, or the member would restart without end.
constexpr const char* kDamageVariable = "_COORDD_DAMAGE";
std::optional<std::string> inherited_damage;

std::atomic<bool> is_asked_to_stop = false;
std::atomic<bool> is_restarting = false;
void (*queue_signal)(int) = nullptr;

void mask_stop_signals(int how) {
  sigset_t signals;
  ::sigemptyset(&signals);
  for (const int signal : {SIGTERM, SIGINT}) ::sigaddset(&signals, signal);
  ::pthread_sigmask(how, &signals, nullptr);
}

}  // namespace

int exit_code_of(ErrorCode error) {
  if (error == ErrorCode::kMemberRemoved) return kExitRemoved;
  const bool unusable = error == ErrorCode::kWrongIncarnation || error == ErrorCode::kCorrupt;
  return unusable ? kExitDiskUnusable : 1;
}

AfterShutdown after_shutdown(const ShutdownCauses& causes) {
  using enum AfterShutdown::Step;
  if (!causes.error) return {kExit, 0};
  const bool rebuilds = causes.error == ErrorCode::kStorageFull;
  if (rebuilds || causes.restart_helps) {
    // A supervisor restarts the process after code 1, which it must not do after a stop signal.
    if (causes.signalled) return {kExit, 0};
    return {rebuilds ? kRebuild : kRestart, 1};
  }
  // Units for etcd restart it after any other code.
  if (causes.as_etcd && causes.error == ErrorCode::kMemberRemoved) return {kExit, 0};
  return {kExit, exit_code_of(*causes.error)};
}

void enable_restart(char** arguments, bool (*applies)(const Error&)) {
  // --rebuild condemns the data that was there at the start, not what a restart finds.
  for (; *arguments != nullptr; ++arguments) {
    const std::string_view word = *arguments;
    if (!word.starts_with("--rebuild") && !word.starts_with("--coord-rebuild")) {
      restart_arguments.push_back(*arguments);
    } else {
      drops_rebuild = true;
    }
  }
  restart_arguments.push_back(nullptr);
  restart_applies = applies;
  if (const char* damage = std::getenv(kDamageVariable)) inherited_damage = damage;
  ::unsetenv(kDamageVariable);
}

std::optional<Error> take_inherited_damage() {
  if (inherited_damage.value_or("").empty()) return std::nullopt;
  return make_error(ErrorCode::kCorrupt, "{}", *std::exchange(inherited_damage, std::nullopt));
}

bool restarts_after(const Error& error) {
  return restart_applies != nullptr && restart_applies(error);
}

void note_stop_signals() {
  for (const int signal : {SIGTERM, SIGINT}) {
    struct sigaction action {};
    ::sigaction(signal, nullptr, &action);
    queue_signal = action.sa_handler;
    action.sa_handler = [](int number) {
      is_asked_to_stop = true;
      if (is_restarting) ::_exit(0);
      queue_signal(number);
    };
    ::sigaction(signal, &action, nullptr);
  }
  mask_stop_signals(SIG_UNBLOCK);
}

bool stop_signal_arrived() {
  return is_asked_to_stop;
}

namespace {

// `assignment` is added to the environment, unless it is null.
[[noreturn]] void restart_with(char* assignment) {
  std::vector<char*> variables;
  for (char** variable = environ; *variable != nullptr; ++variable) variables.push_back(*variable);
  variables.push_back(assignment);
  variables.push_back(nullptr);
  // A blocked signal stays pending across the exec, also for PID 1, until there is a handler again.
  mask_stop_signals(SIG_BLOCK);
  is_restarting = true;
  if (is_asked_to_stop) ::_exit(0);
  spdlog::info("restarting{}", drops_rebuild ? ", without --rebuild" : "");
  flush_log();
  ::alarm(0);
  // Asio and LMDB leave descriptors open across an exec. Linux before 5.11 lacks this call.
  if (::close_range(STDERR_FILENO + 1, ~0U, CLOSE_RANGE_CLOEXEC) != 0) {
    const auto end = static_cast<int>(std::min<std::uint64_t>(descriptor_limit(), 1 << 20));
    for (int file = STDERR_FILENO + 1; file < end; ++file) ::fcntl(file, F_SETFD, FD_CLOEXEC);
  }
  // NOLINTNEXTLINE(performance-no-int-to-ptr): the kernel passes the path's address as a number
  ::execve(reinterpret_cast<const char*>(::getauxval(AT_EXECFN)), restart_arguments.data(),
           variables.data());
  spdlog::critical("cannot restart: {}", std::generic_category().message(errno));
  ::_exit(1);
}

}  // namespace

void restart() {
  restart_with(nullptr);
}

void die(const Error& error) {
  static std::mutex dying;  // never released: the first thread ends the process
  dying.lock();
  const std::unique_lock no_check_runs(raft::file_checks(), seconds(60));  // a broken disk may hang
  if (error.code == ErrorCode::kCorrupt) {
    spdlog::critical("{}", restarts_after(error) ? error.message : explain(error));
    if (restarts_after(error)) {
      const std::string damage = inherited_damage ? with_given_paths(error.message) : "";
      restart_with(fmt::format("{}={}", kDamageVariable, damage).data());
    }
  } else {
    spdlog::critical("{}; exiting (this member can be restarted)", error.message);
  }
  ::_exit(exit_code_of(error.code));
}

}  // namespace coord::service
