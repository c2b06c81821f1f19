#include "client/coordctl/process/terminal_loan.h"

#include <fcntl.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <csignal>
#include <utility>

namespace coord::ctl {

namespace {

// Waits for SIGCHLD, and exits with 1 if a signal of the terminal is pending by then.
[[noreturn]] void listen_to_terminal(pid_t parent) {
  ::prctl(PR_SET_PDEATHSIG, SIGKILL);
  if (::getppid() != parent) ::_exit(0);
  ::prctl(PR_SET_NAME, "coord-terminal");
  sigset_t signals;
  sigemptyset(&signals);
  sigaddset(&signals, SIGCHLD);
  while (::sigwaitinfo(&signals, nullptr) < 0) {
  }
  ::sigpending(&signals);
  for (const int signal : {SIGINT, SIGQUIT, SIGHUP}) {
    if (sigismember(&signals, signal) == 1) ::_exit(1);
  }
  ::_exit(0);
}

}  // namespace

TerminalLoan::TerminalLoan(pid_t group)
    : terminal_(::open("/dev/tty", O_RDWR | O_NOCTTY | O_CLOEXEC)), group_(group) {
  // Only if there is no pipeline, of which another part may need the terminal: `lock ... | less`.
  if (::isatty(STDIN_FILENO) == 1 && ::isatty(STDOUT_FILENO) == 1) lend();
}

TerminalLoan::~TerminalLoan() {
  take_back();
  stop_listening();
  if (terminal_ >= 0) ::close(terminal_);
}

bool TerminalLoan::lend() {
  if (terminal_ < 0 || ::tcgetpgrp(terminal_) != ::getpgrp()) return false;
  if (listener_ < 0) start_listening();
  lent_ = ::tcsetpgrp(terminal_, group_) == 0;
  return lent_;
}

bool TerminalLoan::take_back() {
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

void TerminalLoan::start_listening() {
  const pid_t parent = ::getpid();
  listener_ = ::fork();
  if (listener_ == 0) listen_to_terminal(parent);
  if (listener_ > 0) ::setpgid(listener_, group_);
}

bool TerminalLoan::stop_listening() {
  const pid_t listener = std::exchange(listener_, -1);
  int status = 0;
  // It may have been killed with the group, and reaped.
  if (listener < 0 || ::waitpid(listener, &status, WNOHANG) != 0) return false;
  ::kill(listener, SIGCHLD);
  ::kill(listener, SIGCONT);
  return ::waitpid(listener, &status, 0) > 0 && WIFEXITED(status) && WEXITSTATUS(status) == 1;
}

}  // namespace coord::ctl
