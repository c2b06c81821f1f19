// SignalWaiter: waits synchronously for signals (signalfd) and for wake-ups from other threads.
//
// Construct it on the main thread before starting any other thread: threads inherit the blocked
// mask, so the signals arrive only here. A signal that was ignored at startup, such as SIGHUP under
// nohup, stays ignored, also in child processes.
#pragma once

#include <signal.h>

#include <cstdint>
#include <optional>
#include <vector>

#include "raft/base/types.h"

namespace coord::ctl {

class SignalWaiter final {
 public:
  enum class Signals : std::uint8_t {
    kTermination,  // SIGHUP, SIGINT and SIGTERM
    kAll,          // every catchable signal, for forwarding to a child
  };

  // Aborts if no file descriptors are left.
  explicit SignalWaiter(Signals signals = Signals::kTermination);
  ~SignalWaiter();
  SignalWaiter(const SignalWaiter&) = delete;
  SignalWaiter& operator=(const SignalWaiter&) = delete;

  // Waits for a signal, a child's exit, wake(), the loss of the reader, input on the file `input`,
  // or the timeout. Returns the signal number, or 0 in all other cases.
  int wait(std::optional<milliseconds> timeout = {}, int input = -1);
  // Takes the pending signals that only a running command has a use for: a reload, SIGUSR1,
  // SIGUSR2 and the real-time signals. The others are left to wait().
  std::vector<int> take_messages();
  // For a result of wait(): true for a SIGHUP while the terminal has not hung up.
  bool is_reload(int signal) const;
  // Wakes the current or the next wait(). Thread-safe.
  void wake();

  // Makes wait() also return when this pipe, socket or terminal loses its reader. Has no effect for
  // other kinds of file.
  void watch_reader(int file) { reader_ = file; }
  bool reader_is_gone() const;

  // Stops this process as Ctrl-Z does, until it is continued. Returns at once in an orphaned
  // process group, where no shell could continue it.
  void stop_process();

  // Restores the original signal mask and dispositions; for a child process before exec().
  // Async-signal-safe.
  void restore() const;

 private:
  int signal_fd_ = -1;
  int wake_fd_ = -1;
  int reader_ = -1;
  sigset_t mask_before_{};
  bool children_ignored_ = false;
  const bool had_terminal_;  // at the start
  bool hung_up_ = false;     // the kernel has sent SIGHUP
};

// True if the signal terminates a process by default and is meant to. SIGUSR1, SIGUSR2 and the
// real-time signals do not count: they are application-defined messages.
bool is_termination_signal(int signal);
// True for SIGTSTP, SIGTTIN and SIGTTOU. SIGSTOP cannot be caught.
bool is_stop_signal(int signal);

}  // namespace coord::ctl
