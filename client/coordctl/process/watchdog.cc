#include "client/coordctl/process/watchdog.h"

#include <poll.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/timerfd.h>
#include <sys/wait.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cerrno>
#include <climits>
#include <csignal>
#include <cstring>
#include <ctime>
#include <new>
#include <utility>

#include "client/coordctl/process/process_tree.h"

namespace coord::ctl {

// Shared by coordctl and the watchdog. Their socket only announces changes and either one's death,
// so neither blocks nor loses anything while the other is stopped.
struct WatchdogMemory {
  static constexpr int kRunning = -1;

  // Written by coordctl.
  std::atomic<std::int64_t> term_at;
  std::atomic<std::int64_t> kill_at;
  std::atomic<bool> awaits_all{false};
  std::atomic<bool> is_orderly{false};
  // Written by the watchdog.
  std::atomic<bool> terminated{false};
  std::atomic<int> stopped_by{0};
  std::atomic<int> wait_status{kRunning};
  std::atomic<bool> ignored_hangup{false};
};
static_assert(std::atomic<std::int64_t>::is_always_lock_free);

namespace {

constexpr std::int64_t kSecond = 1'000'000'000;

void announce_change(int channel) {
  const char change = 1;
  ::send(channel, &change, sizeof(change), MSG_NOSIGNAL | MSG_DONTWAIT);
}

// Returns false if the other process is gone.
bool take_announcements(int channel) {
  std::array<char, 64> changes{};
  ssize_t size = 0;
  while ((size = ::recv(channel, changes.data(), changes.size(), MSG_DONTWAIT)) > 0) {
  }
  return size < 0 && errno == EAGAIN;
}

void close_files(unsigned first, unsigned last) {
  if (::close_range(first, last, 0) == 0) return;
  // Fallback for Linux before 5.9; coordctl itself opens only a few files.
  constexpr unsigned kFilesMax = 1024;
  for (unsigned file = first; file <= std::min(last, kFilesMax); ++file) {
    ::close(static_cast<int>(file));
  }
}

// Runs in a child forked from a multithreaded process, so nothing in this class may allocate or
// lock. All blockable signals are blocked.
class WatchdogProcess {
 public:
  WatchdogProcess(WatchdogMemory& memory, int channel, const std::function<void()>& exec,
                  milliseconds grace)
      : memory_(memory),
        channel_(channel),
        grace_(nanoseconds(grace).count()),
        command_(fork_command(exec)),
        tree_(::getpid(), command_) {
    // Survive a kill of all processes named coordctl.
    ::prctl(PR_SET_NAME, "coord-watchdog");
    // Inherited sockets would keep coordctl's connections open after coordctl has died.
    if (channel > 0) close_files(0, static_cast<unsigned>(channel) - 1);
    close_files(static_cast<unsigned>(channel) + 1, UINT_MAX);
    sigset_t all;
    sigfillset(&all);
    signals_ = ::signalfd(-1, &all, SFD_NONBLOCK);
    timer_ = ::timerfd_create(CLOCK_BOOTTIME, 0);
    if (signals_ < 0 || timer_ < 0) ::_exit(errno);
  }

  [[noreturn]] void run() {
    constexpr std::int64_t kKillInterval = kSecond / 50;
    while (true) {
      relay_signals();
      if (!reap()) ::_exit(0);
      update_schedule();
      const std::int64_t now = Watchdog::now();
      if (now >= schedule_.term_at && !memory_.terminated.exchange(true)) {
        announce_change(channel_);
        tree_.terminate();
      }
      if (now < schedule_.kill_at) {
        wait_until(std::min(memory_.terminated ? INT64_MAX : schedule_.term_at, schedule_.kill_at));
      } else if (tree_.kill() || (memory_.awaits_all && channel_ >= 0) ||
                 memory_.wait_status == WatchdogMemory::kRunning) {
        wait_until(Watchdog::now() + kKillInterval);
      } else {
        ::_exit(0);
      }
    }
  }

 private:
  static pid_t fork_command(const std::function<void()>& exec) {
    // Survive a kill of coordctl's process group. A new session would take the terminal from the
    // command or, if created after the fork, orphan the command's group and so break Ctrl-Z.
    ::setpgid(0, 0);
    ::prctl(PR_SET_CHILD_SUBREAPER, 1);
    const pid_t pid = ::fork();
    if (pid < 0) ::_exit(errno);
    ::setpgid(pid, pid);  // in both processes: either may run first
    if (pid == 0) exec();
    return pid;
  }

  // A command that signals its parent (`kill $PPID`) means coordctl. Other senders, such as a
  // service manager, signal coordctl themselves.
  void relay_signals() const {
    signalfd_siginfo signal{};
    while (::read(signals_, &signal, sizeof(signal)) == sizeof(signal)) {
      const bool sent = signal.ssi_code <= 0;  // by a process, not by the kernel
      if (sent && ::getppid() == coordctl_ && tree_.contains(static_cast<pid_t>(signal.ssi_pid))) {
        ::kill(coordctl_, static_cast<int>(signal.ssi_signo));
      }
    }
  }

  // Returns false if no child is left, and so no descendant.
  bool reap() {
    constexpr int kAnyChange = WEXITED | WSTOPPED | WCONTINUED;
    while (true) {
      // Peek first: reaping removes the command from /proc.
      siginfo_t child{};
      if (::waitid(P_ALL, 0, &child, kAnyChange | WNOHANG | WNOWAIT) != 0) return false;
      const pid_t pid = child.si_pid;
      if (pid == 0) return true;
      const bool is_command = pid == command_ && memory_.wait_status == WatchdogMemory::kRunning;
      if (is_command) memory_.ignored_hangup = ignores_hangup(pid);
      int status = 0;
      if (::waitpid(pid, &status, WNOHANG | WUNTRACED | WCONTINUED) != pid || !is_command) continue;
      memory_.stopped_by = WIFSTOPPED(status) ? WSTOPSIG(status) : 0;
      if (WIFEXITED(status) || WIFSIGNALED(status)) memory_.wait_status = status;
      announce_change(channel_);
    }
  }

  void update_schedule() {
    if (channel_ < 0) return;
    const bool coordctl_lives = take_announcements(channel_);
    const bool is_final = memory_.terminated && !memory_.is_orderly;
    const std::int64_t latest = is_final ? schedule_.kill_at : INT64_MAX;
    schedule_ = {.term_at = memory_.term_at, .kill_at = std::min(latest, memory_.kill_at.load())};
    if (coordctl_lives) return;
    channel_ = -1;
    schedule_ = {.term_at = 0, .kill_at = std::min(schedule_.kill_at, Watchdog::now() + grace_)};
  }

  // Also returns for a signal, a new schedule, or the death of coordctl.
  void wait_until(std::int64_t time) const {
    const itimerspec due = {{}, {time / kSecond, time % kSecond}};
    ::timerfd_settime(timer_, TFD_TIMER_ABSTIME, &due, nullptr);
    std::array<pollfd, 3> files = {
        {{channel_, POLLIN, 0}, {signals_, POLLIN, 0}, {timer_, POLLIN, 0}}};
    ::poll(files.data(), files.size(), -1);
  }

  WatchdogMemory& memory_;
  int channel_;  // -1 once coordctl has died
  const std::int64_t grace_;
  const pid_t coordctl_ = ::getppid();
  const pid_t command_;
  const ProcessTree tree_;
  Watchdog::Schedule schedule_;
  int signals_ = -1;
  int timer_ = -1;
};

Error cannot_start(int error) {
  return make_error(ErrorCode::kInternal, "cannot start a process: {}", std::strerror(error));
}

}  // namespace

std::int64_t Watchdog::now() {
  timespec time{};
  ::clock_gettime(CLOCK_BOOTTIME, &time);
  return time.tv_sec * kSecond + time.tv_nsec;
}

Result<std::unique_ptr<Watchdog>> Watchdog::start(const std::function<void()>& exec,
                                                  Schedule schedule, milliseconds grace) {
  void* const shared = ::mmap(nullptr, sizeof(WatchdogMemory), PROT_READ | PROT_WRITE,
                              MAP_SHARED | MAP_ANONYMOUS, -1, 0);
  if (shared == MAP_FAILED) return cannot_start(errno);
  auto& memory = *new (shared) WatchdogMemory{schedule.term_at, schedule.kill_at};
  std::array<int, 2> channel{-1, -1};
  const int paired = ::socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, channel.data());
  int error = errno;
  std::unique_ptr<Watchdog> watchdog(new Watchdog(memory, channel[0]));
  if (paired != 0) return cannot_start(error);

  sigset_t all;
  sigset_t before;
  sigfillset(&all);
  ::pthread_sigmask(SIG_SETMASK, &all, &before);
  watchdog->pid_ = ::fork();
  if (watchdog->pid_ == 0) WatchdogProcess(memory, channel[1], exec, grace).run();
  error = errno;
  ::pthread_sigmask(SIG_SETMASK, &before, nullptr);
  ::close(channel[1]);
  if (watchdog->pid_ < 0) return cannot_start(error);
  return Result(std::move(watchdog));
}

Watchdog::~Watchdog() {
  if (channel_ >= 0) ::close(channel_);
  ::munmap(&memory_, sizeof(memory_));
}

void Watchdog::set(Schedule schedule) {
  memory_.awaits_all = schedule.awaits_all;
  memory_.is_orderly = schedule.is_orderly;
  memory_.kill_at = schedule.kill_at;
  memory_.term_at = schedule.term_at;
  announce_change(channel_);
}

Watchdog::Report Watchdog::take_report() {
  take_announcements(channel_);
  // The status first: if the command died of the watchdog's SIGTERM, the report must have both.
  const int status = memory_.wait_status;
  return {.terminated = memory_.terminated,
          .stopped_by = memory_.stopped_by.exchange(0),
          .wait_status = status == WatchdogMemory::kRunning ? std::nullopt : std::optional(status),
          .ignored_hangup = memory_.ignored_hangup};
}

}  // namespace coord::ctl
