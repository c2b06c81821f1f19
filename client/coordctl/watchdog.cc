#include "client/coordctl/watchdog.h"

#include <poll.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/timerfd.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <climits>
#include <csignal>
#include <cstring>
#include <ctime>
#include <utility>

namespace coord::ctl {

namespace {

// Runs in a child forked from a multithreaded process, so nothing in this class may allocate or
// lock. All blockable signals are blocked.
class WatchdogProcess {
 public:
  WatchdogProcess(int channel, pid_t group, Watchdog::Schedule schedule, std::int64_t grace)
      : channel_(channel), group_(group), schedule_(schedule), grace_(grace) {
    // Survive a kill of coordctl's process group, or of all processes named coordctl.
    ::setsid();
    ::prctl(PR_SET_NAME, "coord-watchdog");
    close_other_files();
    timer_ = ::timerfd_create(CLOCK_BOOTTIME, TFD_CLOEXEC);
  }

  [[noreturn]] void run() {
    while (Watchdog::now() < schedule_.term_at && wait()) {
    }
    const char terminating = 1;
    ::send(channel_, &terminating, sizeof(terminating), MSG_NOSIGNAL | MSG_DONTWAIT);
    ::kill(-group_, SIGTERM);
    ::kill(-group_, SIGCONT);  // a stopped process cannot handle SIGTERM
    constexpr int kPollMs = 20;
    while (Watchdog::now() < schedule_.kill_at) {
      if (::kill(-group_, 0) != 0 && errno == ESRCH) ::_exit(0);
      ::poll(nullptr, 0, kPollMs);
    }
    ::kill(-group_, SIGKILL);
    ::_exit(0);
  }

 private:
  // Inherited sockets would keep coordctl's connections open after coordctl has died.
  void close_other_files() const {
    const auto channel = static_cast<unsigned>(channel_);
    if (channel > 0) close_range(0, channel - 1);
    close_range(channel + 1, UINT_MAX);
  }
  static void close_range(unsigned first, unsigned last) {
    if (::close_range(first, last, 0) == 0) return;
    // Fallback for Linux before 5.9; coordctl itself opens only a few files.
    constexpr unsigned kFilesMax = 1024;
    for (unsigned file = first; file <= std::min(last, kFilesMax); ++file) {
      ::close(static_cast<int>(file));
    }
  }

  // Waits for a new schedule or for the current deadline. Returns false if coordctl has died, in
  // which case the group must be terminated now.
  bool wait() {
    const itimerspec due = {{}, {schedule_.term_at / kSecond, schedule_.term_at % kSecond}};
    ::timerfd_settime(timer_, TFD_TIMER_ABSTIME, &due, nullptr);
    std::array<pollfd, 2> files = {{{channel_, POLLIN, 0}, {timer_, POLLIN, 0}}};
    ::poll(files.data(), files.size(), -1);
    if (files[0].revents == 0) return true;
    Watchdog::Schedule schedule;
    const auto size = ::recv(channel_, &schedule, sizeof(schedule), MSG_DONTWAIT);
    if (size == sizeof(schedule)) {
      schedule_ = schedule;
      return true;
    }
    if (size > 0) ::_exit(0);  // the shutdown message of ~Watchdog()
    schedule_.kill_at = std::min(schedule_.kill_at, Watchdog::now() + grace_);
    return false;
  }

  static constexpr std::int64_t kSecond = 1'000'000'000;

  const int channel_;
  const pid_t group_;
  Watchdog::Schedule schedule_;
  const std::int64_t grace_;
  int timer_ = -1;
};

}  // namespace

std::int64_t Watchdog::now() {
  timespec time{};
  ::clock_gettime(CLOCK_BOOTTIME, &time);
  return time.tv_sec * std::int64_t{1'000'000'000} + time.tv_nsec;
}

Result<std::unique_ptr<Watchdog>> Watchdog::start(pid_t group, Schedule schedule,
                                                  milliseconds grace) {
  std::array<int, 2> channel{};
  if (::socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, channel.data()) != 0) {
    return make_error(ErrorCode::kInternal, "cannot create a socket pair: {}",
                      std::strerror(errno));
  }
  sigset_t all;
  sigset_t before;
  sigfillset(&all);
  ::pthread_sigmask(SIG_SETMASK, &all, &before);
  const pid_t pid = ::fork();
  if (pid == 0) {
    WatchdogProcess(channel[1], group, schedule, nanoseconds(grace).count()).run();
  }
  const int error = errno;
  ::pthread_sigmask(SIG_SETMASK, &before, nullptr);
  ::close(channel[1]);
  std::unique_ptr<Watchdog> watchdog(new Watchdog(channel[0]));
  if (pid > 0) return Result(std::move(watchdog));
  return make_error(ErrorCode::kInternal, "cannot start a process: {}", std::strerror(error));
}

Watchdog::~Watchdog() {
  const char shutdown_message = 1;
  ::send(channel_, &shutdown_message, sizeof(shutdown_message), MSG_NOSIGNAL | MSG_DONTWAIT);
  ::close(channel_);
}

bool Watchdog::set(Schedule schedule) {
  if (has_terminated_group()) return true;
  if (::send(channel_, &schedule, sizeof(schedule), MSG_NOSIGNAL | MSG_DONTWAIT) >= 0) return true;
  // The watchdog may have exited because it has just terminated the group.
  return errno != EPIPE || has_terminated_group();
}

bool Watchdog::has_terminated_group() {
  char terminating = 0;
  if (::recv(channel_, &terminating, sizeof(terminating), MSG_DONTWAIT) > 0)
    has_terminated_group_ = true;
  return has_terminated_group_;
}

}  // namespace coord::ctl
