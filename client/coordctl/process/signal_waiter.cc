#include "client/coordctl/process/signal_waiter.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/eventfd.h>
#include <sys/signalfd.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <climits>
#include <cstdint>

#include "raft/base/check.h"

namespace coord::ctl {

namespace {

bool is_ignored(int signal) {
  struct sigaction action {};
  return ::sigaction(signal, nullptr, &action) == 0 && action.sa_handler == SIG_IGN;
}

sigset_t signals_to_catch(SignalWaiter::Signals signals) {
  sigset_t mask;
  if (signals == SignalWaiter::Signals::kAll) {
    sigfillset(&mask);
  } else {
    sigemptyset(&mask);
    for (const int signal : {SIGHUP, SIGINT, SIGTERM}) sigaddset(&mask, signal);
  }
  // The kernel queues a blocked signal even if it is ignored, so leave ignored signals unblocked.
  for (int signal = 1; signal <= SIGRTMAX; ++signal) {
    if (is_ignored(signal)) sigdelset(&mask, signal);
  }
  sigaddset(&mask, SIGCHLD);
  return mask;
}

// True for signals that no other process sent: a child's state change, or our own broken pipe.
bool is_self_generated(const signalfd_siginfo& signal) {
  if (signal.ssi_signo == SIGCHLD) return signal.ssi_code > 0;
  return signal.ssi_signo == SIGPIPE && signal.ssi_pid == static_cast<std::uint32_t>(::getpid());
}

bool has_controlling_terminal() {
  const int terminal = ::open("/dev/tty", O_RDONLY | O_NONBLOCK | O_CLOEXEC);
  if (terminal >= 0) ::close(terminal);
  return terminal >= 0;
}

}  // namespace

SignalWaiter::SignalWaiter(Signals signals) : had_terminal_(has_controlling_terminal()) {
  // A process that ignores SIGCHLD cannot wait for its children.
  children_ignored_ = is_ignored(SIGCHLD);
  const sigset_t mask = signals_to_catch(signals);
  if (children_ignored_) ::signal(SIGCHLD, SIG_DFL);
  pthread_sigmask(SIG_BLOCK, &mask, &mask_before_);
  signal_fd_ = ::signalfd(-1, &mask, SFD_CLOEXEC | SFD_NONBLOCK);
  wake_fd_ = ::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
  CHECK(signal_fd_ >= 0 && wake_fd_ >= 0, "no file descriptors for signals: errno {}", errno);
}

SignalWaiter::~SignalWaiter() {
  ::close(signal_fd_);
  ::close(wake_fd_);
  take_messages();  // once unblocked, they would kill this process
  restore();
}

void SignalWaiter::restore() const {
  if (children_ignored_) ::signal(SIGCHLD, SIG_IGN);
  pthread_sigmask(SIG_SETMASK, &mask_before_, nullptr);
}

int SignalWaiter::wait(std::optional<milliseconds> timeout, int input) {
  std::array<pollfd, 4> files = {
      {{signal_fd_, POLLIN, 0}, {wake_fd_, POLLIN, 0}, {reader_, 0, 0}, {input, POLLIN, 0}}};
  const auto timeout_ms =
      timeout ? static_cast<int>(std::clamp<std::int64_t>(timeout->count(), 0, INT_MAX)) : -1;
  if (::poll(files.data(), files.size(), timeout_ms) <= 0) return 0;
  if ((files[1].revents & POLLIN) != 0) {
    std::uint64_t wakes = 0;
    // Reset the eventfd; the count does not matter.
    [[maybe_unused]] const auto size = ::read(wake_fd_, &wakes, sizeof(wakes));
  }
  signalfd_siginfo signal{};
  if (::read(signal_fd_, &signal, sizeof(signal)) != sizeof(signal)) return 0;
  if (signal.ssi_signo == SIGHUP && signal.ssi_code == SI_KERNEL) hung_up_ = true;
  return is_self_generated(signal) ? 0 : static_cast<int>(signal.ssi_signo);
}

std::vector<int> SignalWaiter::take_messages() {
  sigset_t wanted;
  sigemptyset(&wanted);
  for (const int signal : {SIGHUP, SIGUSR1, SIGUSR2}) sigaddset(&wanted, signal);
  for (int signal = SIGRTMIN; signal <= SIGRTMAX; ++signal) sigaddset(&wanted, signal);
  std::vector<int> messages;
  const timespec no_wait{};
  for (siginfo_t signal{}; ::sigtimedwait(&wanted, &signal, &no_wait) > 0;) {
    if (signal.si_signo == SIGHUP && signal.si_code == SI_KERNEL) hung_up_ = true;
    if (signal.si_signo == SIGHUP && !is_reload(SIGHUP)) {
      // Put it back: only taking it reveals its sender.
      sigdelset(&wanted, SIGHUP);
      ::kill(::getpid(), SIGHUP);
    } else {
      messages.push_back(signal.si_signo);
    }
  }
  return messages;
}

bool SignalWaiter::is_reload(int signal) const {
  // After a hangup, a shell sends the signal to its jobs itself.
  return signal == SIGHUP && !hung_up_ && had_terminal_ == has_controlling_terminal();
}

void SignalWaiter::wake() {
  const std::uint64_t one = 1;
  [[maybe_unused]] const auto size = ::write(wake_fd_, &one, sizeof(one));
}

bool SignalWaiter::reader_is_gone() const {
  pollfd file{reader_, 0, 0};
  return ::poll(&file, 1, 0) > 0 && (file.revents & (POLLERR | POLLHUP)) != 0;
}

void SignalWaiter::stop_process() {
  sigset_t stop;
  sigset_t before;
  sigemptyset(&stop);
  sigaddset(&stop, SIGTSTP);
  pthread_sigmask(SIG_UNBLOCK, &stop, &before);
  ::raise(SIGTSTP);
  pthread_sigmask(SIG_SETMASK, &before, nullptr);
}

bool is_termination_signal(int signal) {
  switch (signal) {
    case 0:
    case SIGUSR1:
    case SIGUSR2:
    case SIGCHLD:
    case SIGCONT:
    case SIGURG:
    case SIGWINCH:
      return false;
    default:
      return !is_stop_signal(signal) && signal < SIGRTMIN;
  }
}

bool is_stop_signal(int signal) {
  return signal == SIGTSTP || signal == SIGTTIN || signal == SIGTTOU;
}

}  // namespace coord::ctl
