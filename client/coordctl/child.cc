#include "client/coordctl/child.h"

#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <chrono>
#include <csignal>
#include <cstdlib>
#include <cstring>
#include <memory>
#include <optional>
#include <utility>

#include "client/coordctl/watchdog.h"

extern char** environ;

namespace coord::ctl {

namespace {

using Clock = std::chrono::steady_clock;

// The part of "NAME=value" before the "=".
std::string_view name_of(std::string_view variable) {
  return variable.substr(0, variable.find('='));
}

// A null-terminated string array for exec(). Built before fork(), since the child must not
// allocate.
class ExecStrings {
 public:
  explicit ExecStrings(std::vector<std::string> strings) : strings_(std::move(strings)) {
    for (std::string& each : strings_) pointers_.push_back(each.data());
    pointers_.push_back(nullptr);
  }
  ExecStrings(const ExecStrings&) = delete;
  ExecStrings& operator=(const ExecStrings&) = delete;
  char** get() { return pointers_.data(); }

 private:
  std::vector<std::string> strings_;
  std::vector<char*> pointers_;
};

std::vector<std::string> environment_with(
    const std::vector<std::pair<std::string, std::string>>& added) {
  std::vector<std::string> variables;
  for (char** each = environ; *each != nullptr; ++each) {
    bool replaced = false;
    for (const auto& [name, value] : added) replaced = replaced || name_of(*each) == name;
    if (!replaced) variables.emplace_back(*each);
  }
  for (const auto& [name, value] : added) variables.push_back(name + '=' + value);
  return variables;
}

// The forked child. It calls exec() only after start(), and exits if this process dies before that.
class ForkedChild {
 public:
  static Result<ForkedChild> make(const SignalWaiter& signals, const ChildOptions& options) {
    ExecStrings command(options.command);
    ExecStrings environment(environment_with(options.environment));
    std::array<int, 2> channel{};
    if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, channel.data()) != 0) {
      return make_error(ErrorCode::kInternal, "cannot create a socket pair: {}",
                        std::strerror(errno));
    }
    const pid_t pid = ::fork();
    if (pid == 0) {
      ::close(channel[0]);
      exec_command(signals, channel[1], command.get(), environment.get());
    }
    const int error = errno;
    ::close(channel[1]);
    if (pid < 0) {
      ::close(channel[0]);
      return make_error(ErrorCode::kInternal, "cannot start a process: {}", std::strerror(error));
    }
    ::setpgid(pid, pid);  // the child does this too: either may run first
    return ForkedChild(pid, channel[0]);
  }

  pid_t pid() const { return pid_; }
  // Returns the errno of a failed exec(), or 0.
  int start() {
    const char go = 1;
    ::send(channel_, &go, sizeof(go), MSG_NOSIGNAL);
    int error = 0;
    // A successful exec() closes the other end, which ends the read.
    while (::read(channel_, &error, sizeof(error)) < 0 && errno == EINTR) {
    }
    ::close(channel_);
    return error;
  }
  void abandon() {
    ::close(channel_);
    ::waitpid(pid_, nullptr, 0);
  }

 private:
  ForkedChild(pid_t pid, int channel) : pid_(pid), channel_(channel) {}

  // Runs in the child, between fork() and exec(): nothing here may allocate or lock.
  [[noreturn]] static void exec_command(const SignalWaiter& signals, int channel, char** command,
                                        char** environment) {
    ::setpgid(0, 0);
    // A fallback in case the watchdog is killed together with coordctl.
    ::prctl(PR_SET_PDEATHSIG, SIGTERM);
    char go = 0;
    if (::read(channel, &go, sizeof(go)) != sizeof(go)) ::_exit(128 + SIGTERM);
    signals.restore();
    ::execvpe(command[0], command, environment);
    const int error = errno;
    [[maybe_unused]] const auto size = ::write(channel, &error, sizeof(error));
    ::_exit(error == ENOENT ? 127 : 126);
  }

  pid_t pid_;
  int channel_;
};

// Makes the command's group the terminal's foreground group, if this process is in the foreground.
class TerminalLoan {
 public:
  explicit TerminalLoan(pid_t group)
      : terminal_(::open("/dev/tty", O_RDWR | O_NOCTTY | O_CLOEXEC)), group_(group) {
    // Only if there is no pipeline, of which another part may need the terminal: `lock ... | less`.
    if (::isatty(STDIN_FILENO) == 1 && ::isatty(STDOUT_FILENO) == 1) lend();
  }
  ~TerminalLoan() {
    take_back();
    if (terminal_ >= 0) ::close(terminal_);
  }
  TerminalLoan(const TerminalLoan&) = delete;
  TerminalLoan& operator=(const TerminalLoan&) = delete;

  bool lend() {
    // No terminal, or this process is in the background.
    if (terminal_ < 0 || ::tcgetpgrp(terminal_) != ::getpgrp()) return false;
    lent_ = ::tcsetpgrp(terminal_, group_) == 0;
    return lent_;
  }
  // Returns whether the terminal was lent.
  bool take_back() {
    if (!std::exchange(lent_, false)) return false;
    // tcsetpgrp() from the background raises SIGTTOU, which would stop this process.
    sigset_t ttou;
    sigset_t before;
    sigemptyset(&ttou);
    sigaddset(&ttou, SIGTTOU);
    ::pthread_sigmask(SIG_BLOCK, &ttou, &before);
    ::tcsetpgrp(terminal_, ::getpgrp());
    ::pthread_sigmask(SIG_SETMASK, &before, nullptr);
    return true;
  }

 private:
  const int terminal_;
  const pid_t group_;
  bool lent_ = false;
};

// Supervises the running command and any processes that it leaves in its group.
class RunningChild {
 public:
  RunningChild(SignalWaiter& signals, const ChildOptions& options, ForkedChild process)
      : signals_(signals),
        options_(options),
        process_(process),
        pid_(process.pid()),
        terminal_(pid_) {}

  Result<ChildResult> run() {
    // The watchdog must exist before the command runs.
    if (const Status watched = update_watchdog(); !watched) {
      process_.abandon();
      return watched.error();
    }
    ChildResult result;
    if (const int error = process_.start(); error != 0) result.failure = std::strerror(error);
    const std::stop_callback on_loss(options_.lost, [this] { signals_.wake(); });
    while (true) {
      const int stopped_by = reap();
      if (exit_code_ && !must_wait_for_leftovers()) break;
      // If a dead watchdog cannot be replaced now, the next iteration retries.
      (void)update_watchdog();
      if (is_stop_signal(stopped_by)) on_stop(stopped_by);
      warn_if_unkillable();
      forward_signal(signals_.wait(poll_timeout()));
    }
    result.exit_code = *exit_code_;
    result.signal = termination_signal_;
    result.lost = options_.lost.stop_requested() || watchdog_->has_terminated_group();
    return result;
  }

 private:
  // Reaps all exited children: the command and its orphans. Returns the signal that has stopped the
  // command since the last call, or 0.
  int reap() {
    int stopped_by = 0;
    int status = 0;
    while (const pid_t pid = ::waitpid(-1, &status, WNOHANG | WUNTRACED)) {
      if (pid < 0) break;
      if (pid != pid_) continue;
      if (WIFSTOPPED(status)) {
        stopped_by = WSTOPSIG(status);
      } else {
        exit_code_ = WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status);
        exited_at_ = Clock::now();
      }
    }
    return stopped_by;
  }

  bool group_exists() const { return ::kill(-pid_, 0) == 0 || errno != ESRCH; }

  // A command that exits by itself may leave a daemon behind on purpose. But a group that was
  // signalled to terminate must be empty before anyone else can acquire the lock.
  bool must_wait_for_leftovers() {
    if (!group_exists()) return false;
    if (termination_signal_ == 0 && !options_.lost.stop_requested() &&
        !watchdog_->has_terminated_group()) {
      if (options_.warn) {
        options_.warn("the command has exited, but processes that it started are still running");
      }
      return false;
    }
    if (Clock::now() - exited_at_ >= options_.grace) ::kill(-pid_, SIGKILL);
    return true;
  }

  // Sends the current deadlines to the watchdog; starts a watchdog if none is running.
  Status update_watchdog() {
    if (watchdog_ != nullptr && watchdog_->set(schedule())) return {};
    auto watchdog = Watchdog::start(pid_, schedule(), options_.grace);
    if (!watchdog) return watchdog.error();
    watchdog_ = std::move(watchdog).value();
    return {};
  }

  Watchdog::Schedule schedule() const {
    // Read the clock first: a suspend right after this line then makes the deadlines early, not
    // late.
    const std::int64_t now = Watchdog::now();
    const auto after = [now](milliseconds time) { return now + nanoseconds(time).count(); };
    if (options_.lost.stop_requested()) return {.term_at = now, .kill_at = after(options_.grace)};
    if (!options_.remaining) return {};
    const milliseconds remaining = options_.remaining();
    return {.term_at = after(remaining - options_.notice), .kill_at = after(remaining)};
  }

  // How long to wait for a signal before checking again.
  std::optional<milliseconds> poll_timeout() const {
    // A group member that is not our child (and may never become one) exits without a SIGCHLD to
    // us, so poll.
    constexpr milliseconds kGroupPollInterval{100};
    if (exit_code_) return kGroupPollInterval;
    if (!options_.remaining) return std::nullopt;
    return std::max(options_.notice / 2, milliseconds(20));
  }

  // Handles a job-control stop of the command.
  void on_stop(int signal) {
    // The command tried to use the terminal, and can have it.
    if (signal != SIGTSTP && terminal_.lend()) {
      ::kill(-pid_, SIGCONT);
      return;
    }
    // The shell only waits for coordctl, so stop too. When the shell continues coordctl, the
    // SIGCONT is forwarded to the command.
    const bool lent = terminal_.take_back();
    signals_.stop_process();
    if (lent) terminal_.lend();
    // In an orphaned process group, stop_process() does nothing and no SIGCONT will arrive.
    if (signal == SIGTSTP) ::kill(-pid_, SIGCONT);
  }

  void forward_signal(int signal) {
    if (is_termination_signal(signal)) termination_signal_ = signal;
    switch (signal) {
      case 0:
        return;
      case SIGHUP:
      case SIGINT:
      case SIGQUIT:
      case SIGTERM:
        ::kill(-pid_, signal);
        ::kill(-pid_, SIGCONT);  // a stopped process cannot handle SIGTERM
        return;
      case SIGCONT:
      case SIGTSTP:
      case SIGTTIN:
      case SIGTTOU:
        ::kill(-pid_, signal);
        return;
      default:
        // Not to the group: its other processes may have no handler and would die.
        if (!exit_code_) ::kill(pid_, signal);
    }
  }

  void warn_if_unkillable() {
    if (!options_.warn || warned_) return;
    if (watchdog_->has_terminated_group() && ::kill(-pid_, 0) != 0 && errno == EPERM) {
      warned_ = true;
      options_.warn("cannot terminate the command: it runs as another user");
    }
  }

  SignalWaiter& signals_;
  const ChildOptions& options_;
  ForkedChild process_;
  const pid_t pid_;  // also the process group ID
  TerminalLoan terminal_;
  std::unique_ptr<Watchdog> watchdog_;
  std::optional<int> exit_code_;
  Clock::time_point exited_at_;  // when the command exited
  int termination_signal_ = 0;
  bool warned_ = false;
};

}  // namespace

Result<ChildResult> run_child(SignalWaiter& signals, const ChildOptions& options) {
  // Adopt the command's orphans: unless they are reaped, its group never becomes empty.
  ::prctl(PR_SET_CHILD_SUBREAPER, 1);
  Result<ForkedChild> process = ForkedChild::make(signals, options);
  if (!process) return process.error();
  return RunningChild(signals, options, *process).run();
}

}  // namespace coord::ctl
