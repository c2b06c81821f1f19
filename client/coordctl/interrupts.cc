#include "client/coordctl/interrupts.h"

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

sigset_t signals_to_catch(Interrupts::Signals signals) {
  sigset_t mask;
  if (signals == Interrupts::Signals::kAll) {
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
bool is_notice(const signalfd_siginfo& signal) {
  if (signal.ssi_signo == SIGCHLD) return signal.ssi_code > 0;
  return signal.ssi_signo == SIGPIPE && signal.ssi_pid == static_cast<std::uint32_t>(::getpid());
}

}  // namespace

Interrupts::Interrupts(Signals signals) {
  // A process that ignores SIGCHLD cannot wait for its children.
  children_ignored_ = is_ignored(SIGCHLD);
  const sigset_t mask = signals_to_catch(signals);
  if (children_ignored_) ::signal(SIGCHLD, SIG_DFL);
  pthread_sigmask(SIG_BLOCK, &mask, &mask_before_);
  signals_ = ::signalfd(-1, &mask, SFD_CLOEXEC | SFD_NONBLOCK);
  wakes_ = ::eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
  CHECK(signals_ >= 0 && wakes_ >= 0, "no file descriptors for signals: errno {}", errno);
}

Interrupts::~Interrupts() {
  ::close(signals_);
  ::close(wakes_);
  restore();
}

void Interrupts::restore() const {
  if (children_ignored_) ::signal(SIGCHLD, SIG_IGN);
  pthread_sigmask(SIG_SETMASK, &mask_before_, nullptr);
}

int Interrupts::wait(std::optional<milliseconds> timeout) {
  std::array<pollfd, 3> files = {{{signals_, POLLIN, 0}, {wakes_, POLLIN, 0}, {reader_, 0, 0}}};
  const auto timeout_ms =
      timeout ? static_cast<int>(std::clamp<std::int64_t>(timeout->count(), 0, INT_MAX)) : -1;
  if (::poll(files.data(), files.size(), timeout_ms) <= 0) return 0;
  if ((files[1].revents & POLLIN) != 0) {
    std::uint64_t wakes = 0;
    // Reset the eventfd; the count does not matter.
    [[maybe_unused]] const auto size = ::read(wakes_, &wakes, sizeof(wakes));
  }
  signalfd_siginfo signal{};
  if (::read(signals_, &signal, sizeof(signal)) != sizeof(signal)) return 0;
  return is_notice(signal) ? 0 : static_cast<int>(signal.ssi_signo);
}

void Interrupts::wake() {
  const std::uint64_t one = 1;
  [[maybe_unused]] const auto size = ::write(wakes_, &one, sizeof(one));
}

bool Interrupts::reader_is_gone() const {
  pollfd file{reader_, 0, 0};
  return ::poll(&file, 1, 0) > 0 && (file.revents & (POLLERR | POLLHUP)) != 0;
}

void Interrupts::stop_process() {
  sigset_t stop;
  sigset_t before;
  sigemptyset(&stop);
  sigaddset(&stop, SIGTSTP);
  pthread_sigmask(SIG_UNBLOCK, &stop, &before);
  ::raise(SIGTSTP);
  pthread_sigmask(SIG_SETMASK, &before, nullptr);
}

bool asks_to_end(int signal) {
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
      return !asks_to_stop(signal) && signal < SIGRTMIN;
  }
}

bool asks_to_stop(int signal) {
  return signal == SIGTSTP || signal == SIGTTIN || signal == SIGTTOU;
}

}  // namespace coord::ctl
