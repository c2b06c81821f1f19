#include "client/coordctl/process/child.h"

#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <csignal>
#include <cstdint>
#include <cstring>
#include <memory>
#include <optional>
#include <utility>

#include "client/coordctl/process/enclosing_hold.h"
#include "client/coordctl/process/process_tree.h"
#include "client/coordctl/process/terminal_loan.h"
#include "client/coordctl/process/watchdog.h"

extern char** environ;

namespace coord::ctl {

namespace {

constexpr milliseconds kTimeMax = std::chrono::years(100);  // twice this fits into nanoseconds
constexpr milliseconds kGraceAfterLossMax{5'000};
// How long a failed command's descendants may run before SIGTERM. A pipe to a log ends by itself,
// and must first write the reason for the failure.
constexpr milliseconds kDrainTime{500};
constexpr milliseconds kPollInterval{20};
constexpr std::string_view kKilledAfterGrace =
    "killed the command's remaining processes, because --grace was over";

Instant now() {
  return Instant(nanoseconds(Watchdog::now()));
}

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
  char* last() { return strings_.back().data(); }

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

int shell_exit_code(int wait_status) {
  return WIFSIGNALED(wait_status) ? 128 + WTERMSIG(wait_status) : WEXITSTATUS(wait_status);
}

Error watchdog_killed() {
  return make_error(ErrorCode::kInternal,
                    "the command was terminated, because its watchdog process was killed");
}

}  // namespace

// Computes when the command must get SIGTERM and SIGKILL.
class Deadlines {
 public:
  explicit Deadlines(const ChildOptions& options) : options_(options) {
    if (!options.max_time) return;
    time_limit_ = Watchdog::now() + ns(*options.max_time);
    grace_until_ = time_limit_ + ns(options.grace);
  }

  Watchdog::Schedule schedule() {
    // Read the clock first: a suspend right after this line then makes the deadlines early, not
    // late.
    const std::int64_t now = Watchdog::now();
    if (options_.remaining) {
      // `remaining` drops to zero when a renewal is refused, but the earlier ones still count.
      exclusive_until_ = std::max(exclusive_until_, now + ns(options_.remaining()));
    }
    const bool lost = options_.lost.stop_requested();
    if (lost) start_grace();
    return {.term_at = lost ? now : std::min(time_limit_, exclusive_until_ - ns(options_.notice)),
            .kill_at = std::min(exclusive_until_, grace_until_),
            .awaits_all = options_.after_failure == Survivors::kNone && !lost,
            .is_orderly = !lost && time_limit_ <= exclusive_until_ - ns(options_.notice)};
  }
  // How long to wait before the watchdog gets the next schedule(). A renewal wakes no thread here,
  // so the interval shrinks towards a deadline. The watchdog can miss one only in the last 20 ms.
  milliseconds poll_timeout() const {
    nanoseconds timeout = options_.notice;
    for (const std::int64_t deadline : {exclusive_until_ - ns(options_.notice), exclusive_until_}) {
      const nanoseconds left(deadline - Watchdog::now());
      if (left.count() > 0) timeout = std::min(timeout, left);
    }
    return std::max(std::chrono::floor<milliseconds>(timeout / 2), milliseconds(20));
  }
  void start_grace(milliseconds max = kTimeMax) {
    grace_until_ = std::min(grace_until_, Watchdog::now() + ns(std::min(options_.grace, max)));
  }
  bool grace_is_over() const { return Watchdog::now() >= grace_until_; }
  bool grace_is_long_over() const { return Watchdog::now() - ns(seconds(1)) > grace_until_; }
  void end_time_limit() { time_limit_ = INT64_MAX; }
  // Whether the time limit has passed, and the lock is not at risk.
  bool only_timed_out() const {
    return !options_.lost.stop_requested() &&
           time_limit_ <= std::min(Watchdog::now(), exclusive_until_ - ns(options_.notice));
  }

 private:
  static std::int64_t ns(milliseconds time) {
    return nanoseconds(std::min(time, kTimeMax)).count();
  }

  const ChildOptions& options_;
  std::int64_t exclusive_until_ = options_.remaining ? 0 : INT64_MAX;
  std::int64_t grace_until_ = INT64_MAX;
  std::int64_t time_limit_ = INT64_MAX;
};

// The command's process, forked by its watchdog. It calls exec() only after start(), and exits if
// this process dies before that.
class ForkedChild {
 public:
  // `grace_max` applies when this process dies.
  static Result<ForkedChild> make(const SignalWaiter& signals, const ChildOptions& options,
                                  Watchdog::Schedule schedule, milliseconds grace_max = kTimeMax) {
    ExecStrings command(options.command);
    auto added = options.environment;
    const bool guards = !options.hold.empty();
    if (guards) added.emplace_back(EnclosingHold::kVariable, EnclosingHold::variable(options.hold));
    ExecStrings environment(environment_with(added));
    std::array<int, 2> channel{};
    if (::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, channel.data()) != 0) {
      return make_error(ErrorCode::kInternal, "cannot create a socket pair: {}",
                        std::strerror(errno));
    }
    const auto exec = [&] {
      ::close(channel[0]);
      if (guards)
        EnclosingHold::set_watchdog(std::strchr(environment.last(), '=') + 1, ::getppid());
      if (!options.has_input) ::dup2(::open("/dev/null", O_RDONLY | O_CLOEXEC), STDIN_FILENO);
      exec_command(signals, channel[1], command.get(), environment.get());
    };
    auto watchdog = Watchdog::start(exec, schedule, std::min(options.grace, grace_max));
    ::close(channel[1]);
    pid_t pid = 0;
    if (watchdog && ::read(channel[0], &pid, sizeof(pid)) == sizeof(pid)) {
      return ForkedChild(std::move(watchdog).value(), pid, channel[0]);
    }
    ::close(channel[0]);
    if (!watchdog) return watchdog.error();
    int status = 0;
    ::waitpid((*watchdog)->pid(), &status, 0);
    // The watchdog exits with the errno of a failed fork().
    const int error = WIFEXITED(status) ? WEXITSTATUS(status) : 0;
    return make_error(ErrorCode::kInternal, "cannot start a process: {}",
                      error != 0 ? std::strerror(error) : "it was killed");
  }

  pid_t pid() const { return pid_; }
  Watchdog& watchdog() const { return *watchdog_; }
  // Starts the command, unless it is already due for SIGTERM. Sets `lost` and `failure`.
  ChildResult start_in_time(Deadlines& deadlines) {
    if (deadlines.schedule().term_at <= Watchdog::now()) {
      abandon();
      return {.lost = true};
    }
    const int error = start();
    return {.failure = error != 0 ? std::strerror(error) : ""};
  }

 private:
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
  // Makes the process exit as if it had been terminated.
  void abandon() {
    ::shutdown(channel_, SHUT_RDWR);
    ::close(channel_);
  }

  ForkedChild(std::unique_ptr<Watchdog> watchdog, pid_t pid, int channel)
      : watchdog_(std::move(watchdog)), pid_(pid), channel_(channel) {}

  // Runs in the child, between fork() and exec(): nothing here may allocate or lock.
  [[noreturn]] static void exec_command(const SignalWaiter& signals, int channel, char** command,
                                        char** environment) {
    // A fallback in case the watchdog is killed together with coordctl.
    ::prctl(PR_SET_PDEATHSIG, SIGTERM);
    const pid_t pid = ::getpid();
    ::send(channel, &pid, sizeof(pid), MSG_NOSIGNAL);
    char go = 0;
    if (::read(channel, &go, sizeof(go)) != sizeof(go)) ::_exit(128 + SIGTERM);
    signals.restore();
    ::execvpe(command[0], command, environment);
    const int error = errno;
    [[maybe_unused]] const auto size = ::write(channel, &error, sizeof(error));
    ::_exit(error == ENOENT ? 127 : 126);
  }

  std::unique_ptr<Watchdog> watchdog_;
  pid_t pid_;
  int channel_;
};

namespace {

// Supervises the running command and its descendants, until the watchdog has exited.
class RunningChild {
 public:
  RunningChild(SignalWaiter& signals, const ChildOptions& options, Deadlines& deadlines,
               ForkedChild& process)
      : signals_(signals),
        options_(options),
        deadlines_(deadlines),
        process_(process),
        watchdog_(process.watchdog()),
        pid_(process.pid()),
        terminal_(pid_) {}

  Result<ChildResult> run() {
    const std::vector<int> early = signals_.take_messages();
    ChildResult result = process_.start_in_time(deadlines_);
    supervise();
    if (!report_.wait_status || (watchdog_status_ != 0 && !daemons_may_stay_)) {
      terminate_without_watchdog();
      return watchdog_killed();
    }
    if (daemons_may_stay_ && ::kill(-pid_, 0) == 0 && options_.warn) {
      options_.warn("the command has exited, but processes that it started are still running");
    }
    if (had_leftovers_ && deadlines_.grace_is_over() && !warned_ && options_.warn) {
      options_.warn(kKilledAfterGrace);
    }
    result.exit_code = shell_exit_code(*report_.wait_status);
    result.signal = termination_signal_;
    result.interrupted = interrupted_;
    if (result.signal == 0 && std::ranges::contains(early, SIGHUP)) result.signal = SIGHUP;
    result.lost = result.lost || is_lost();
    if (deadlines_.only_timed_out()) result.timed_out = std::exchange(result.lost, false);
    return result;
  }

 private:
  void supervise() {
    const std::stop_callback on_loss(options_.lost, [this] { signals_.wake(); });
    while (true) {
      reap();
      const bool was_running = !report_.wait_status;
      report_ = watchdog_.take_report();
      if (was_running && report_.wait_status) on_exit();
      if (watchdog_status_) return;
      watchdog_.set(schedule());
      if (is_stop_signal(report_.stopped_by)) on_stop(report_.stopped_by);
      warn_if_unkillable();
      forward_signal(signals_.wait(poll_timeout(), watchdog_.file()));
    }
  }

  Watchdog::Schedule schedule() {
    if (options_.lost.stop_requested()) deadlines_.start_grace(kGraceAfterLossMax);
    return deadlines_.schedule();
  }

  // Reaps the watchdog, and any orphans that it has left. Returns false if no child is left.
  bool reap() {
    int status = 0;
    while (const pid_t pid = ::waitpid(-1, &status, WNOHANG | WUNTRACED)) {
      if (pid < 0) return false;
      if (pid != watchdog_.pid()) continue;
      if (WIFSTOPPED(status)) {
        ::kill(pid, SIGCONT);
      } else {
        watchdog_status_ = status;
      }
    }
    return true;
  }

  bool is_lost() const { return options_.lost.stop_requested() || report_.terminated; }

  // A command that exits by itself may leave a daemon behind on purpose. After any other end, its
  // descendants must be gone before anyone else can acquire the lock.
  void on_exit() {
    // An enclosing coordctl or a service manager signals this process and the command together.
    while (const int signal = signals_.wait(milliseconds(0))) forward_signal(signal);
    const bool group_was_signalled = terminal_.stop_listening() || group_was_signalled_;
    interrupted_ = group_was_signalled || termination_signal_ != 0;
    if (watchdog_status_) return;
    const ProcessTree leftovers(watchdog_.pid(), pid_);
    const bool failed = *report_.wait_status != 0 && options_.after_failure != Survivors::kAll;
    if (!interrupted_ && !is_lost() && WIFEXITED(*report_.wait_status)) {
      if (!failed) return leave_descendants();
      // Without /proc, a daemon in the command's group looks like any other process there.
      if (options_.after_failure == Survivors::kDaemons && leftovers.is_readable()) {
        return end_all_but_daemons(leftovers);
      }
    }
    if (is_lost()) {
      deadlines_.start_grace();
      // The watchdog sends SIGTERM.
      if (options_.after_failure == Survivors::kNone) report_leftovers(leftovers.descendants());
      return;
    }
    deadlines_.end_time_limit();  // the command keeps its own exit code
    const bool is_attempt = options_.after_failure == Survivors::kNone;
    for (const Instant until = now() + kDrainTime; failed && is_attempt && now() < until;) {
      if (!pause()) return;
    }
    deadlines_.start_grace();
    const std::vector<pid_t> remaining = leftovers.descendants();
    had_leftovers_ = !describe_processes(remaining).empty();
    if (is_attempt) report_leftovers(remaining);
    // A second signal could interrupt the cleanup that the first has started.
    group_was_signalled ? leftovers.terminate_outside_group() : leftovers.terminate();
  }

  void leave_descendants() {
    daemons_may_stay_ = true;
    ::kill(watchdog_.pid(), SIGKILL);
  }

  // The watchdog keeps the lock's deadlines meanwhile, and spares nothing if the lock is lost.
  void end_all_but_daemons(const ProcessTree& tree) {
    // An inherited disposition says nothing about a process.
    const ProcessTree::DaemonMarks marks{.counts_nohup = !report_.ignored_hangup &&
                                                         !ignores_hangup(::getpid())};
    std::vector<pid_t> terminated;  // no daemons, even if they ignore SIGHUP while they clean up
    const auto scan = [&] {
      std::vector<pid_t> found = tree.descendants();
      std::erase_if(found, [&](pid_t pid) {
        return !std::ranges::contains(terminated, pid) && tree.is_daemon(pid, marks);
      });
      return found;
    };
    // One scan can miss the child of a process that forks and exits.
    const auto has_work = [&] { return !scan().empty() || !scan().empty(); };
    for (const Instant until = now() + kDrainTime; has_work() && now() < until;) {
      if (!pause()) return;
    }
    terminated = scan();
    report_leftovers(terminated);
    std::ranges::for_each(terminated, terminate_process);
    for (const Instant until = now() + std::min(options_.grace, kTimeMax); has_work();) {
      if (now() >= until && !kill_leftovers(scan())) break;
      if (!pause()) return;
    }
    leave_descendants();
  }

  // Returns false if all of them run as another user.
  bool kill_leftovers(const std::vector<pid_t>& processes) {
    if (!std::exchange(warned_, true) && options_.warn) options_.warn(kKilledAfterGrace);
    const auto is_refused = [](pid_t pid) { return ::kill(pid, SIGKILL) != 0 && errno == EPERM; };
    return processes.empty() ||
           std::ranges::count_if(processes, is_refused) < std::ssize(processes);
  }

  // Waits briefly, while the watchdog stays up to date. Returns false if it has taken over or
  // ended.
  bool pause() {
    watchdog_.set(schedule());
    const int signal = signals_.wait(kPollInterval);
    if (is_termination_signal(signal)) termination_signal_ = signal;
    reap();
    report_ = watchdog_.take_report();
    return !watchdog_status_ && !is_lost();
  }

  // One of them may be a service that the command has just restarted.
  void report_leftovers(const std::vector<pid_t>& processes) const {
    const std::string names = describe_processes(processes);
    if (names.empty() || !options_.warn) return;
    options_.warn(fmt::format("the {} has failed, so its remaining processes are terminated: {}",
                              options_.after_failure == Survivors::kNone ? "attempt" : "command",
                              names));
  }

  // This process has inherited the descendants. They must end, because nothing would stop them if
  // it were killed too.
  void terminate_without_watchdog() {
    terminal_.stop_listening();
    const ProcessTree orphans(::getpid(), pid_);
    orphans.terminate();
    deadlines_.start_grace();
    while (reap() && (Watchdog::now() < schedule().kill_at || orphans.kill())) {
      signals_.wait(kPollInterval);
    }
  }

  std::optional<milliseconds> poll_timeout() const {
    if (!options_.remaining) return std::nullopt;
    return deadlines_.poll_timeout();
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
    if (signals_.is_reload(signal)) return signal_command(signal);
    switch (signal) {
      case 0:
        return;
      case SIGHUP:
      case SIGINT:
      case SIGQUIT:
      case SIGTERM:
        group_was_signalled_ = true;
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
        signal_command(signal);
    }
  }

  // Not the group: its other processes may have no handler and would die.
  void signal_command(int signal) const {
    if (!report_.wait_status) ::kill(pid_, signal);
  }

  void warn_if_unkillable() {
    if (!options_.warn || warned_) return;
    if (options_.after_failure == Survivors::kNone && deadlines_.grace_is_long_over()) {
      warned_ = true;
      return options_.warn(
          "keeping the lock until the command's processes end: some cannot be killed, as under "
          "sudo");
    }
    if (!report_.terminated) return;
    // Not the whole group, which may contain the idle process of the TerminalLoan.
    if (::kill(report_.wait_status ? -pid_ : pid_, 0) != 0 && errno == EPERM) {
      warned_ = true;
      options_.warn("cannot terminate the command: it runs as another user");
    }
  }

  SignalWaiter& signals_;
  const ChildOptions& options_;
  Deadlines& deadlines_;
  ForkedChild& process_;
  Watchdog& watchdog_;
  const pid_t pid_;  // also the process group ID
  TerminalLoan terminal_;
  Watchdog::Report report_;             // the latest
  std::optional<int> watchdog_status_;  // from waitpid(), once the watchdog has ended
  bool daemons_may_stay_ = false;       // the command exited by itself, so we killed the watchdog
  int termination_signal_ = 0;
  bool group_was_signalled_ = false;  // to terminate
  bool interrupted_ = false;          // as in ChildResult
  bool had_leftovers_ = false;        // when the command exited, with the lock still held
  bool warned_ = false;
};

}  // namespace

Result<ChildResult> run_child(SignalWaiter& signals, const ChildOptions& options) {
  // Inherit the command and its descendants if the watchdog is killed.
  ::prctl(PR_SET_CHILD_SUBREAPER, 1);
  Deadlines deadlines(options);
  // Without this process nobody would notice a break, so its death counts as one.
  Result<ForkedChild> process =
      ForkedChild::make(signals, options, deadlines.schedule(), kGraceAfterLossMax);
  if (!process) return process.error();
  return RunningChild(signals, options, deadlines, *process).run();
}

milliseconds notice_for(milliseconds ttl) {
  return std::min(ttl / 5, milliseconds(5'000));
}

struct Children::Child {
  Child(SignalWaiter& signals, ChildOptions given, Done when_done)
      : options(std::move(given)),
        done(std::move(when_done)),
        process(ForkedChild::make(signals, options, schedule)),
        on_loss(options.lost, [&signals] { signals.wake(); }) {}

  // Takes the watchdog's report, and passes it the new deadlines.
  void update() {
    const Watchdog::Report report = process->watchdog().take_report();
    if (report.wait_status && !std::exchange(exited, true)) {
      result.exit_code = shell_exit_code(*report.wait_status);
      result.lost = result.lost || report.terminated || options.lost.stop_requested();
      deadlines.start_grace();
    }
    Watchdog::Schedule next = deadlines.schedule();
    next.is_orderly = exited || options.lost.stop_requested();
    if (next.is_orderly) next.term_at = 0;
    // Each change wakes the watchdog.
    if (next.term_at != schedule.term_at || next.kill_at != schedule.kill_at) {
      schedule = next;
      process->watchdog().set(next);
    }
  }

  const ChildOptions options;
  const Done done;
  Deadlines deadlines{options};
  Watchdog::Schedule schedule = deadlines.schedule();  // the one that the watchdog has
  Result<ForkedChild> process;
  const std::stop_callback<std::function<void()>> on_loss;
  ChildResult result;
  bool started = false;
  bool exited = false;  // the command itself
};

Children::Children(SignalWaiter& signals) : signals_(signals) {
  ::prctl(PR_SET_CHILD_SUBREAPER, 1);
}

Children::~Children() = default;

void Children::start(ChildOptions options, Done done) {
  Child& child = children_.emplace_back(signals_, std::move(options), std::move(done));
  if (child.process) {
    for (const int signal : signals_.take_messages()) signal_commands(signal);
    child.result = child.process->start_in_time(child.deadlines);
    child.started = true;
  } else {
    child.done(child.process.error());
    children_.pop_back();
  }
}

void Children::supervise() {
  int status = 0;
  for (pid_t pid = 0; (pid = ::waitpid(-1, &status, WNOHANG | WUNTRACED)) > 0;) {
    const auto child = std::ranges::find_if(
        children_, [pid](const Child& each) { return each.process->watchdog().pid() == pid; });
    if (child == children_.end()) continue;
    if (WIFSTOPPED(status)) {
      ::kill(pid, SIGCONT);
      continue;
    }
    if (status != 0) return kill_all();
    child->update();
    child->done(child->result);
    children_.erase(child);
  }
  for (Child& child : children_) child.update();
}

// This process has inherited the descendants of a watchdog, and cannot distinguish them from
// others.
void Children::kill_all() {
  constexpr useconds_t kPollMicroseconds = 20'000;
  // The groups first, which needs no /proc.
  for (const Child& child : children_) ::kill(-child.process->pid(), SIGKILL);
  const ProcessTree all(::getpid(), children_.front().process->pid());
  for (pid_t pid = 0; (pid = ::waitpid(-1, nullptr, WNOHANG)) > 0 || (pid == 0 && all.kill());) {
    if (pid == 0) ::usleep(kPollMicroseconds);
  }
  for (const Child& child : children_) child.done(watchdog_killed());
  children_.clear();
}

std::optional<milliseconds> Children::poll_timeout() const {
  if (children_.empty()) return std::nullopt;
  milliseconds timeout = milliseconds::max();
  for (const Child& child : children_) timeout = std::min(timeout, child.deadlines.poll_timeout());
  return timeout;
}

void Children::signal_commands(int signal) const {
  for (const Child& child : children_) {
    if (child.started && !child.exited) ::kill(child.process->pid(), signal);
  }
}

}  // namespace coord::ctl
