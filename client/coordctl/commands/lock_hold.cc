// lock, elect and job run: hold a lock or leadership while a command runs, or until a signal.
#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <csignal>
#include <cstdio>
#include <functional>
#include <future>
#include <memory>
#include <mutex>
#include <optional>
#include <stop_token>
#include <string>
#include <thread>
#include <utility>

#include "client/coordctl/commands/commands.h"
#include "client/coordctl/commands/outage_note.h"
#include "client/coordctl/io/console.h"
#include "client/coordctl/io/text.h"
#include "client/coordctl/process/child.h"
#include "client/coordctl/process/signal_waiter.h"

namespace coord::ctl {

namespace {

using Clock = std::chrono::steady_clock;

// Waits while there is no command to forward signals to. Returns false if coordctl should exit.
bool wait_for_event(const Context& context, SignalWaiter& signals,
                    std::optional<milliseconds> timeout = {}) {
  const int signal = signals.wait(timeout);
  // A reload is meant for the command, which has yet to start.
  if (signals.is_reload(signal) && !context.globals().program.empty()) return true;
  if (is_stop_signal(signal)) signals.stop_process();
  return !is_termination_signal(signal) && !signals.reader_is_gone();
}

// Passes a result from the client's thread to the main thread, which also waits for signals. On a
// terminal, it shows meanwhile who is in the way.
template <class T>
class PendingResult {
 public:
  PendingResult(const Context& context, SignalWaiter& signals)
      : context_(context), signals_(signals) {}

  WaitCallback on_wait() {
    if (::isatty(STDERR_FILENO) != 1 || context_.out().json()) return {};
    return [this](const std::string& blockers) {
      const std::lock_guard lock(mutex_);
      blockers_ = blockers;
      signals_.wake();
    };
  }
  std::stop_token stop_token() const { return stop_.get_token(); }
  void cancel() { stop_.request_stop(); }
  void set(Result<T> result) {
    {
      const std::lock_guard lock(mutex_);
      result_.emplace(std::move(result));
    }
    signals_.wake();
  }
  // Cancels the request and returns nullopt if coordctl should exit before the result arrives.
  std::optional<Result<T>> wait() {
    constexpr seconds kReportInterval{5};
    // Delay the first report: most locks are free, or soon will be.
    Clock::time_point due = Clock::now() + milliseconds(300);
    for (std::string printed;;) {
      std::string blockers;
      {
        const std::lock_guard lock(mutex_);
        if (result_) {
          blockers_.clear();
          return std::exchange(result_, std::nullopt);
        }
        blockers = blockers_;
      }
      const auto until_due = std::chrono::ceil<milliseconds>(due - Clock::now());
      if (blockers != printed && until_due.count() <= 0) {
        context_.out().note("waiting for its turn; " + blockers);
        printed = blockers;
        due = Clock::now() + kReportInterval;
      }
      const auto timeout = blockers != printed ? std::optional(until_due) : std::nullopt;
      if (!wait_for_event(context_, signals_, timeout)) break;
    }
    cancel();
    return std::nullopt;
  }

 private:
  const Context& context_;
  SignalWaiter& signals_;
  std::stop_source stop_;
  std::mutex mutex_;
  std::string blockers_;
  std::optional<Result<T>> result_;
};

// A held lock or leadership: everything that differs between `lock`, `elect` and `job run`.
struct Holding {
  std::string what;       // "the lock \"x\"", for messages
  std::string lost_name;  // the JSON error name for a loss
  JsonWriter fields;      // the JSON line printed when there is no command
  std::string text;       // the same line as text
  std::vector<std::pair<std::string, std::string>> environment;
  Session session;
  milliseconds grace;
  std::optional<Guard> guard = {};  // of the command's writes
  // Called if coordctl must exit even if the hold was lost at the same time.
  std::function<void()> on_exit = [] {};
  // The exit code 0 counts only if the command was not asked to terminate. After any other end the
  // next holder repeats the work, so no descendant may stay.
  bool must_complete = false;
  std::optional<milliseconds> max_time = {};
  std::function<void()> on_timeout = [] {};
};

// Why the last renewal of an ended session was refused, in parentheses; empty if it was not.
std::string refusal_of(const Holding& holding) {
  const Status session = holding.session.status();
  const bool refused = !session && exit_code_of(session.error()) == ExitCode::kRefused;
  return refused ? " (" + session.error().message + ")" : "";
}

ExitCode lost(Context& context, const Holding& holding, std::string_view then) {
  return context.out().fail(
      ExitCode::kNotHeld, holding.lost_name,
      fmt::format("{} was lost{}{}", holding.what, refusal_of(holding), then));
}

// Without a command, standard output is the only link to the caller, so release the lock when the
// reader goes away (a killed script, a dropped connection). Exception: a terminal hangup while
// SIGHUP is ignored, as under nohup.
void exit_when_reader_is_gone(SignalWaiter& signals) {
  struct sigaction hang_up {};
  ::sigaction(SIGHUP, nullptr, &hang_up);
  if (hang_up.sa_handler == SIG_IGN && ::isatty(STDOUT_FILENO) == 1) return;
  signals.watch_reader(STDOUT_FILENO);
}

ExitCode hold_until_signal(Context& context, SignalWaiter& signals, const Holding& holding,
                           const std::stop_token& token) {
  context.out().result(holding.fields, holding.text);
  const std::stop_callback on_loss(token, [&signals] { signals.wake(); });
  while (!token.stop_requested()) {
    if (wait_for_event(context, signals)) continue;
    holding.on_exit();
    if (!signals.reader_is_gone()) return ExitCode::kOk;
    return context.out().fail(
        ExitCode::kNotHeld, "noReader",
        fmt::format("{} was released: standard output has no reader", holding.what));
  }
  return lost(context, holding, "");
}

ExitCode hold_while_running(Context& context, SignalWaiter& signals, const Holding& holding,
                            const std::stop_token& token, const std::vector<std::string>& command) {
  const Result<ChildResult> child = run_child(
      signals, {.command = command,
                .environment = context.child_environment(holding.environment),
                .lost = token,
                .grace = holding.grace,
                .remaining = [&holding] { return holding.session.remaining(); },
                .notice = notice_for(holding.session.ttl()),
                .warn = [&context](std::string_view text) { context.out().note(text); },
                .max_time = holding.max_time,
                .after_failure = holding.must_complete ? Survivors::kNone : Survivors::kDaemons,
                .hold = holding.guard ? context.describe_hold(*holding.guard) : ""});
  if (!child || (child->signal != 0 && child->signal != SIGHUP)) holding.on_exit();
  if (!child) return context.out().fail(child.error());
  if (!child->failure.empty()) {
    constexpr int kNoSuchCommand = 127;
    const char* const hint =
        std::ranges::contains(command, "--")
            ? " (the command starts there; for several locks: lock A --and B -- COMMAND)"
            : " (no shell is involved; for pipes, variables and built-ins: sh -c '...')";
    context.out().fail(ExitCode::kOther, "cannotRun",
                       fmt::format("cannot run {}: {}{}", command.front(), child->failure,
                                   child->exit_code == kNoSuchCommand ? hint : ""));
  } else if (child->timed_out) {
    holding.on_timeout();
    return context.out().fail(
        ExitCode::kNotHeld, "deadlineExceeded",
        fmt::format("{} took more than --max-time; its command was terminated", holding.what));
  } else if (child->lost) {
    // If this process was stopped, the deadline may have passed before the token is triggered.
    const bool is_over = token.stop_requested() || holding.session.remaining() == milliseconds(0);
    // The session may still be valid, and a release would then skip the lock's delay.
    (void)Session(holding.session).abandon();
    if (is_over) return lost(context, holding, "; its command was terminated");
    return context.out().fail(
        ExitCode::kNotHeld, holding.lost_name,
        fmt::format("{} could not be renewed{}; its command was terminated before the TTL expired",
                    holding.what, refusal_of(holding)));
  } else if (holding.must_complete && child->interrupted && child->exit_code == 0) {
    return context.out().fail(
        ExitCode::kNotHeld, "interrupted",
        fmt::format("{} has failed: its command exited after a signal to terminate", holding.what));
  }
  // The command's exit code, even if it collides with one of coordctl's own.
  return static_cast<ExitCode>(child->exit_code);
}

ExitCode hold(Context& context, SignalWaiter& signals, const Holding& holding,
              const std::stop_token& token, const std::vector<std::string>& command) {
  return command.empty() ? hold_until_signal(context, signals, holding, token)
                         : hold_while_running(context, signals, holding, token, command);
}

ExitCode interrupted(Context& context, SignalWaiter& signals, std::string_view what) {
  // Closing the client alone would not outlast a failover, and leave the claim in the queue.
  std::atomic<bool> closed = false;
  if (auto session = context.client().session(milliseconds(1))) {
    // --timeout may be minutes, so the TTL or another signal also ends the attempt.
    const Clock::time_point until = Clock::now() + session->ttl();
    session->async_close([&closed, &signals](const Status&) {
      closed = true;
      signals.wake();
    });
    while (!closed && Clock::now() < until) {
      const auto left = std::chrono::ceil<milliseconds>(until - Clock::now());
      if (!wait_for_event(context, signals, left)) break;
    }
  }
  // Ensures that no callback runs after `closed` or the PendingResult is destroyed.
  context.close_client();
  return context.out().fail(ExitCode::kNotHeld, "interrupted",
                            fmt::format("interrupted while waiting for {}", what));
}

// If the release finds the lock already lost, it was lost while the command ran: report that.
ExitCode after_release(Context& context, const Holding& holding, const Status& released,
                       ExitCode code) {
  if (released) return code;
  const ErrorCode why = released.error().code;
  // These fail a release at once, and the exit would end its retries.
  if (why == ErrorCode::kUnauthenticated || why == ErrorCode::kTls) {
    (void)Session(holding.session).close();
  }
  if (code != ExitCode::kOk) return code;
  const bool was_lost = why == ErrorCode::kLockNotHeld || why == ErrorCode::kSessionExpired ||
                        why == ErrorCode::kLeaseNotFound;
  return was_lost ? lost(context, holding, " before it was released") : code;
}

Holding holding_of(const Lock& lock, LockMode mode, milliseconds grace) {
  const std::string token = fmt::to_string(lock.token());
  const LeaseId session = lock.session().id();
  return {
      .what = "the lock " + brief(lock.name()),
      .lost_name = "lockLost",
      .fields = json_object()
                    .bytes("name", lock.name())
                    .text("mode", mode == LockMode::kShared ? "shared" : "exclusive")
                    .number("token", lock.token())
                    .number("session", session),
      .text = fmt::format("{}\ttoken {}", escape(lock.name()), token),
      .environment = {{"COORD_LOCK_NAME", lock.name()},
                      {"COORD_LOCK_TOKEN", token},
                      {"COORD_LOCK_SESSION", fmt::to_string(session)}},
      .session = lock.session(),
      .grace = grace,
  };
}

Holding holding_of(const JobAttempt& attempt, milliseconds grace) {
  Holding holding = holding_of(attempt, LockMode::kExclusive, grace);
  holding.what = "the attempt at the job " + brief(attempt.name());
  holding.environment.insert(holding.environment.end(),
                             {{"COORD_JOB_NAME", attempt.name()},
                              {"COORD_JOB_ID", attempt.run_id()},
                              {"COORD_JOB_KEY", attempt.key()},
                              {"COORD_JOB_ATTEMPT", fmt::to_string(attempt.number())},
                              {"COORD_JOB_TOKEN", fmt::to_string(attempt.token())}});
  holding.must_complete = true;
  return holding;
}

Holding holding_of(const ElectArguments& arguments, const std::string& value,
                   const Leadership& leadership) {
  const std::string token = fmt::to_string(leadership.token());
  const LeaseId session = leadership.session().id();
  return {
      .what = "the leadership of " + brief(arguments.name),
      .lost_name = "leadershipLost",
      .fields = json_object()
                    .bytes("name", arguments.name)
                    .bytes("value", value)
                    .number("token", leadership.token())
                    .number("session", session),
      .text = fmt::format("{}\ttoken {}", escape(arguments.name), token),
      .environment = {{"COORD_ELECTION_NAME", arguments.name},
                      {"COORD_ELECTION_VALUE", value},
                      {"COORD_ELECTION_TOKEN", token},
                      {"COORD_ELECTION_SESSION", fmt::to_string(session)}},
      .session = leadership.session(),
      .grace = arguments.grace,
      .guard = arguments.unguarded ? std::nullopt : std::optional(leadership.guard()),
  };
}

// Client::lead() runs on another thread, and lends each leadership to this one, which has the
// signals.
ExitCode elect_again(Context& context, SignalWaiter& signals, const ElectArguments& arguments,
                     const std::string& value) {
  struct Loan {
    Leadership* leadership = nullptr;  // null: lead() has returned
    std::promise<void> returned = {};  // by its destruction
  };
  PendingResult<Loan> pending(context, signals);
  Client& client = context.client(arguments.ttl);
  note_outage_at_start(client, context.out());
  const auto lend = [&pending](Leadership& leadership) {
    Loan loan{.leadership = &leadership};
    const std::future<void> returned = loan.returned.get_future();
    pending.set(std::move(loan));
    returned.wait();
    return Status();
  };
  std::jthread leading([&] {
    const Status led = client.lead(
        arguments.name, value, lend,
        {.stop = pending.stop_token(), .delay = arguments.delay, .on_wait = pending.on_wait()});
    pending.set(led ? Result<Loan>(Loan()) : Result<Loan>(led.error()));
  });
  ExitCode code = ExitCode::kOk;
  bool was_interrupted = false;  // as a standby
  bool exits = false;            // as the leader
  while (true) {
    const std::optional<Result<Loan>> loan = pending.wait();
    if (!loan) {
      was_interrupted = !exits;
      signals.watch_reader(-1);  // or each wait would return at once
      continue;
    }
    if (!*loan) return context.out().fail(loan->error());
    const Leadership* const leadership = (*loan)->leadership;
    if (leadership == nullptr) break;
    if (was_interrupted) continue;
    Holding holding = holding_of(arguments, value, *leadership);
    holding.on_exit = [&exits] { exits = true; };
    code = hold(context, signals, holding, leadership->stop_token(), arguments.command);
    if (exits) pending.cancel();
  }
  leading.join();
  return was_interrupted
             ? interrupted(context, signals, "the leadership of " + brief(arguments.name))
             : code;
}

}  // namespace

ExitCode lock(Context& context, const LockArguments& arguments) {
  SignalWaiter signals(SignalWaiter::Signals::kAll);
  if (arguments.command.empty()) exit_when_reader_is_gone(signals);
  PendingResult<Lock> pending(context, signals);
  Client& client = context.client(arguments.ttl);
  std::vector<std::string> names = arguments.others;
  names.insert(names.begin(), arguments.name);
  const LockMode mode = arguments.shared ? LockMode::kShared : LockMode::kExclusive;
  client.async_lock_all(std::move(names),
                        {.mode = mode,
                         .wait = arguments.wait,
                         .stop = pending.stop_token(),
                         .permits = arguments.permits,
                         .take = arguments.take,
                         .delay = arguments.delay,
                         .on_wait = pending.on_wait()},
                        [&pending](Result<Lock> result) { pending.set(std::move(result)); });
  std::optional<Result<Lock>> acquired = pending.wait();
  if (!acquired) return interrupted(context, signals, "the lock " + brief(arguments.name));
  if (!*acquired) return context.out().fail(acquired->error());
  Lock& lock = **acquired;
  Holding holding = holding_of(lock, mode, arguments.grace);
  if (!arguments.unguarded && !arguments.shared && arguments.permits == 1)
    holding.guard = lock.guard();
  const ExitCode code = hold(context, signals, holding, lock.stop_token(), arguments.command);
  return after_release(context, holding, lock.release(), code);
}

ExitCode elect(Context& context, const ElectArguments& arguments) {
  const Result<std::string> value = value_of(arguments.value);
  if (!value) return context.out().fail(value.error());
  SignalWaiter signals(SignalWaiter::Signals::kAll);
  if (arguments.command.empty()) exit_when_reader_is_gone(signals);
  if (arguments.again) return elect_again(context, signals, arguments, *value);
  PendingResult<Leadership> pending(context, signals);
  Client& client = context.client(arguments.ttl);
  client.async_campaign(arguments.name, *value,
                        {.wait = arguments.wait,
                         .stop = pending.stop_token(),
                         .delay = arguments.delay,
                         .on_wait = pending.on_wait()},
                        [&pending](Result<Leadership> result) { pending.set(std::move(result)); });
  std::optional<Result<Leadership>> elected = pending.wait();
  if (!elected) return interrupted(context, signals, "the leadership of " + brief(arguments.name));
  if (!*elected) return context.out().fail(elected->error());
  Leadership& leadership = **elected;
  const Holding holding = holding_of(arguments, *value, leadership);
  const ExitCode code = hold(context, signals, holding, leadership.stop_token(), arguments.command);
  return after_release(context, holding, leadership.resign(), code);
}

ExitCode job_run(Context& context, const JobRunArguments& arguments) {
  using Turn = std::optional<JobAttempt>;
  SignalWaiter signals(SignalWaiter::Signals::kAll);
  PendingResult<Turn> pending(context, signals);
  JobOptions options = arguments.options;
  options.stop = pending.stop_token();
  options.on_wait = pending.on_wait();
  options.max_time.reset();  // the watchdog enforces it, also while this process is stopped
  context.client(arguments.ttl)
      .async_attempt(arguments.name, std::move(options),
                     [&pending](Result<Turn> result) { pending.set(std::move(result)); });
  std::optional<Result<Turn>> turn = pending.wait();
  if (!turn) return interrupted(context, signals, "the job " + brief(arguments.name));
  if (!*turn) return context.out().fail(turn->error());
  if (!turn->value().has_value()) {
    // Only on a terminal: cron would mail this from every host, at every tick.
    if (::isatty(STDERR_FILENO) == 1) context.out().note("this run is already done");
    return ExitCode::kOk;
  }

  JobAttempt& attempt = *turn->value();
  Holding holding = holding_of(attempt, arguments.grace);
  if (!arguments.options.unguarded) holding.guard = attempt.guard();
  std::string reason;
  holding.max_time = arguments.options.max_time;
  holding.on_timeout = [&] {
    reason = fmt::format("took more than {} ms", holding.max_time->count());
  };
  const ExitCode code = hold_while_running(context, signals, holding, attempt.stop_token(),
                                           context.globals().program);
  if (code != ExitCode::kOk) {
    if (reason.empty()) reason = fmt::format("exit code {}", static_cast<int>(code));
    (void)attempt.finish(make_error(ErrorCode::kInternal, "{}", reason));
    return code;
  }
  attempt.async_finish({}, [&pending](const Status& status) {
    pending.set(status ? Result<Turn>(Turn()) : Result<Turn>(status.error()));
  });
  // A signal ends the retries, but not the request in progress, which may yet complete the run.
  while (true) {
    if (const auto recorded = pending.wait()) {
      return recorded->ok() ? ExitCode::kOk : context.out().fail(recorded->error());
    }
  }
}

}  // namespace coord::ctl
