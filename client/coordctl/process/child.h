// Runs a child process under supervision, so that it does not outlive the lock that it runs under.
#pragma once

#include <cstdint>
#include <functional>
#include <list>
#include <optional>
#include <stop_token>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "client/coordctl/process/signal_waiter.h"
#include "raft/base/result.h"
#include "raft/base/types.h"

namespace coord::ctl {

// Which descendants may outlive a command.
enum class Survivors : std::uint8_t {
  kAll,
  kDaemons,  // see ProcessTree::is_daemon()
  kNone,
};

struct ChildOptions {
  std::vector<std::string> command;                                   // looked up in PATH
  std::vector<std::pair<std::string, std::string>> environment = {};  // added to our own
  std::stop_token lost = {};  // requested when the lock is lost
  // Time from SIGTERM to SIGKILL after the lock is lost, and how long descendants may outlive a
  // command that did not exit by itself. The deadline of `remaining` cuts both short. Under
  // run_child(), a loss leaves at most 5 s, because the next holder is waiting.
  milliseconds grace{5000};
  // Returns how long the lock stays exclusive without another renewal; polled repeatedly. The
  // command gets SIGTERM `notice` before that deadline and SIGKILL at the deadline. Empty: no
  // deadline.
  std::function<milliseconds()> remaining = {};
  milliseconds notice{0};
  // Receives warnings about processes that outlive the command. Optional.
  std::function<void(std::string_view)> warn = {};
  bool has_input = true;  // false: its standard input is /dev/null
  // After this time the command gets SIGTERM, and after `grace` SIGKILL. Unset: no limit.
  std::optional<milliseconds> max_time = {};
  // Applies when the command exits by itself with a code other than 0.
  Survivors after_failure = Survivors::kAll;
  std::string hold = {};  // the description for an EnclosingHold; empty: none
};

// ChildOptions::notice for a session: long enough for most commands to clean up, short enough to
// tolerate a late renewal.
milliseconds notice_for(milliseconds ttl);

struct ChildResult {
  bool lost = false;
  // 128 + signal if killed by a signal; 127 if the command was not found, 126 if it cannot be run.
  int exit_code = 0;
  // The last signal for which is_termination_signal() holds; 0 if there was none.
  int signal = 0;
  // Why exec() failed; empty if it succeeded.
  std::string failure = {};
  // While it ran, it got a signal to terminate from this process or from the terminal.
  bool interrupted = false;
  // It was terminated because of ChildOptions::max_time. `lost` is then false.
  bool timed_out = false;
};

// Runs the command in its own process group and returns when the command has exited. If it exited
// by itself, its descendants may keep running, but see `after_failure`. If it died of a signal, or
// exited after a request to terminate (also Ctrl-C), all are killed before this function returns.
//
// Signals: SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGCONT and the three job-control stop signals are
// forwarded to the group, as a terminal would send them; all others only to the command, as is
// a SIGHUP while the terminal has not hung up. Messages (SignalWaiter::take_messages()) from before
// its start are not forwarded.
// `signals` must catch all signals (Signals::kAll). Signals that were ignored at startup are
// ignored by the command too.
//
// Terminal: if this process is in the foreground, the command gets the terminal when it first uses
// it, or at once if standard input and output are that terminal. When the terminal stops the
// command, coordctl stops too until a shell continues it; the lock is not renewed meanwhile.
//
// The command and all its descendants get SIGTERM, and later SIGKILL, when `lost` is requested,
// when `remaining` runs out, or when this process or its watchdog is killed; the last is an error.
// The command is not started if it is already due for SIGTERM. Reaps every child of this process,
// assuming that all belong to the command.
Result<ChildResult> run_child(SignalWaiter& signals, const ChildOptions& options);

// Runs many commands at once, each under a watchdog and with the deadlines of run_child(). They
// never get the terminal, and no descendant outlives its command by more than the grace. If a
// watchdog is killed, all commands are killed and fail. Reaps every child of this process.
class Children final {
 public:
  using Done = std::function<void(const Result<ChildResult>&)>;

  explicit Children(SignalWaiter& signals);
  ~Children();

  // `done` is called once, when the command and all its descendants have ended.
  void start(ChildOptions options, Done done);
  // Call it after each SignalWaiter::wait(), which must last at most poll_timeout().
  void supervise();
  std::optional<milliseconds> poll_timeout() const;
  void signal_commands(int signal) const;

 private:
  struct Child;

  void kill_all();

  SignalWaiter& signals_;
  std::list<Child> children_;
};

}  // namespace coord::ctl
