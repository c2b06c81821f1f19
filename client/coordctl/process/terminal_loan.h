// TerminalLoan: makes a command's process group the foreground group of the terminal, if this
// process is in the foreground.
//
// The terminal then sends Ctrl-C only to that group. To learn of it even if the command handles the
// signal, the loan keeps an idle process of its own in the group. All signals must be blocked or
// ignored, and SIGCHLD blocked (SignalWaiter::Signals::kAll).
#pragma once

#include <sys/types.h>

namespace coord::ctl {

class TerminalLoan final {
 public:
  // Lends the terminal at once if it is standard input and output.
  explicit TerminalLoan(pid_t group);
  ~TerminalLoan();
  TerminalLoan(const TerminalLoan&) = delete;
  TerminalLoan& operator=(const TerminalLoan&) = delete;

  // Returns false if there is no terminal, or this process is in the background.
  bool lend();
  // Returns whether the terminal was lent.
  bool take_back();
  // Ends the idle process. Returns whether the group has received SIGINT, SIGQUIT or SIGHUP since
  // the terminal was first lent.
  bool stop_listening();

 private:
  void start_listening();

  const int terminal_;
  const pid_t group_;
  bool lent_ = false;
  pid_t listener_ = -1;
};

}  // namespace coord::ctl
