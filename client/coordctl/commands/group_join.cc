// group join: a worker that runs a command for each of its shards.
#include <fmt/format.h>

#include <algorithm>
#include <chrono>
#include <csignal>
#include <deque>
#include <functional>
#include <map>
#include <memory>
#include <mutex>
#include <optional>
#include <set>
#include <stop_token>
#include <utility>

#include "client/coordctl/commands/commands.h"
#include "client/coordctl/commands/outage_note.h"
#include "client/coordctl/io/note_queue.h"
#include "client/coordctl/io/text.h"
#include "client/coordctl/process/child.h"
#include "raft/base/text.h"

namespace coord::ctl {

namespace {

using Clock = std::chrono::steady_clock;

constexpr milliseconds kSilenceMax{2'000};
// How long a hand-over may wait for a shard whose command has failed.
constexpr milliseconds kPausePollMax{100};

// Main thread, except for post().
class CommandWorker final {
 public:
  CommandWorker(Context& context, const JoinArguments& arguments)
      : context_(context), arguments_(arguments) {}

  ExitCode run(std::string value) {
    std::function<void(Shard)> on_shard = [this](Shard shard) {
      post([this, shared = std::make_shared<Shard>(std::move(shard))] { start(shared); });
    };
    if (arguments_.shards == 0) on_shard = nullptr;
    const auto on_joined = [this](LeaseId session) { post([this, session] { report(session); }); };
    const auto on_retry = [this](const Error& error) { post([this, error] { note(error); }); };
    Client& client = context_.client(arguments_.ttl);
    note_outage_at_start(client, context_.out());
    JoinOptions options{.shards = arguments_.shards,
                        .delay = arguments_.delay,
                        .stop = leave_.get_token(),
                        .on_joined = on_joined,
                        .on_retry = on_retry,
                        .worker_id = arguments_.id.value_or(""),
                        .return_within = arguments_.return_within};
    // Never called. But with a handler the worker marks a hung shard, and keeps the others.
    if (arguments_.keep_going) options.on_error = [](const Shard&, const Error&) {};
    client.async_join(arguments_.name, std::move(value), on_shard, std::move(options),
                      [this](const Status& status) { post([this, status] { ended_ = status; }); });
    const auto began = Clock::now();
    while (!ended_) {
      handle(signals_.wait(is_silent_ ? kSilenceMax : poll_timeout()));
      if (is_silent_ && Clock::now() >= began + kSilenceMax) {
        is_silent_ = false;
        notes_.add(
            "not joined yet: no quorum answers, or this is the cluster's first group, which needs "
            "all members");
      }
      children_.supervise();
      restart_next();
      // One at a time: starting thousands of commands must not hold up the watchdogs' deadlines.
      if (const std::function<void()> event = take_event()) event();
    }
    if (ended_->ok()) return code_;
    const Error& error = ended_->error();
    if (error.code != ErrorCode::kValueTooLarge && error.code != ErrorCode::kTooManyOperations) {
      return context_.out().fail(error);
    }
    // Without the usual advice: no setting raises the limits of a group.
    return context_.out().fail(exit_code_of(error), to_string(error.code), error.message);
  }

 private:
  // Wakes under the mutex, because this object may be destroyed right after the unlock.
  void post(std::function<void()> event) {
    const std::lock_guard lock(mutex_);
    events_.push_back(std::move(event));
    signals_.wake();
  }
  std::function<void()> take_event() {
    const std::lock_guard lock(mutex_);
    if (events_.empty()) return {};
    std::function<void()> event = std::move(events_.front());
    events_.pop_front();
    signals_.wake();
    return event;
  }

  std::optional<milliseconds> poll_timeout() const {
    if (pausing_.empty()) return children_.poll_timeout();
    const auto left = std::chrono::ceil<milliseconds>(pausing_.begin()->first - Clock::now());
    const milliseconds longest = children_.poll_timeout().value_or(kPausePollMax);
    return std::clamp(left, milliseconds(0), std::min(longest, kPausePollMax));
  }

  // Also drops the pausing shards that must stop, which releases them.
  void restart_next() {
    std::erase_if(pausing_, [](auto& each) { return each.second->stop_token().stop_requested(); });
    if (pausing_.empty() || pausing_.begin()->first > Clock::now()) return;
    start(pausing_.extract(pausing_.begin()).mapped());
  }

  // An outage is reported once, until the worker has joined again or the cause changes.
  void note(const Error& error) {
    if (!noted_.insert(error.code).second) return;
    notes_.add(fmt::format("{}; trying again", error.message));
  }

  void handle(int signal) {
    if (is_stop_signal(signal)) {
      signals_.stop_process();
    } else if (is_termination_signal(signal) && !signals_.is_reload(signal)) {
      leave_.request_stop();
    } else if (signal != 0) {
      children_.signal_commands(signal);
    }
  }

  void report(LeaseId session) {
    is_silent_ = false;
    noted_.clear();
    if (!context_.globals().program.empty()) return;
    context_.out().result(json_object().bytes("name", arguments_.name).number("session", session),
                          fmt::format("{}\tsession {}", escape(arguments_.name), session));
  }

  void start(const std::shared_ptr<Shard>& shard) {
    if (shard->stop_token().stop_requested() || leave_.stop_requested()) return;
    // Only once: all commands must be lent the same token to find its successors.
    if (environment_.empty()) {
      environment_ =
          context_.child_environment({{"COORD_SHARD_GROUP", arguments_.name},
                                      {"COORD_SHARD_COUNT", fmt::to_string(arguments_.shards)}});
    }
    const Session session = shard->session();
    Context::Variables variables = environment_;
    variables.emplace_back("COORD_SHARD_NUMBER", fmt::to_string(shard->number()));
    variables.emplace_back("COORD_SHARD_TOKEN", fmt::to_string(shard->token()));
    variables.emplace_back("COORD_SHARD_SESSION", fmt::to_string(session.id()));
    // Renewals extend the time of a shard that is wanted back, but not that of a broken one.
    const auto remaining = [shard, session] {
      return shard->held() ? session.remaining() : milliseconds(0);
    };
    children_.start({.command = context_.globals().program,
                     .environment = std::move(variables),
                     .lost = shard->stop_token(),
                     .grace = arguments_.grace,
                     .remaining = remaining,
                     .notice = notice_for(session.ttl()),
                     .has_input = false,
                     .hold = arguments_.unguarded ? "" : context_.describe_hold(shard->guard())},
                    [this, shard](const Result<ChildResult>& child) { finish(shard, child); });
  }

  void finish(const std::shared_ptr<Shard>& shared, const Result<ChildResult>& child) {
    const Shard& shard = *shared;
    if (child && child->lost) {
      // The watchdog acts before the session's deadline, so a renewal could still keep the shard.
      if (!shard.stop_token().stop_requested()) (void)shard.session().abandon();
      if (!shard.held()) {
        notes_.add(fmt::format("shard {} was lost; its command was terminated", shard.number()));
      }
    } else if (child && arguments_.keep_going && child->failure.empty()) {
      if (child->exit_code != 0 && !leave_.stop_requested()) pause(shared, child->exit_code);
    } else if ((!child || has_failed(shard, *child)) && leave_.request_stop()) {
      code_ = child ? report_failure(shard, *child) : context_.out().fail(child.error());
    }
  }

  void pause(const std::shared_ptr<Shard>& shard, int exit_code) {
    const std::string reason = fmt::format("the command exited with {}", exit_code);
    const milliseconds time = shard->report_failure(reason);
    pausing_.emplace(Clock::now() + time, shard);
    notes_.add(fmt::format("shard {}: {}; running it again in {}", shard->number(), reason,
                           format_duration(time)));
  }

  // A command can notice a break first, by a refused write. That must not end the worker.
  bool has_failed(const Shard& shard, const ChildResult& child) const {
    if (child.exit_code == 0 || leave_.stop_requested()) return false;
    const Result<TxnResult> probe = context_.client().txn(
        Txn(), {.guard = shard.guard(), .timeout = notice_for(shard.session().ttl())});
    return probe || probe.error().code != ErrorCode::kStaleToken;
  }

  ExitCode report_failure(const Shard& shard, const ChildResult& child) {
    const auto code = static_cast<ExitCode>(child.exit_code);
    if (!child.failure.empty()) {
      return context_.out().fail(
          code, "cannotRun",
          fmt::format("cannot run {}: {}", context_.globals().program.front(), child.failure));
    }
    notes_.add(fmt::format("the command of shard {} exited with {}; leaving the group",
                           shard.number(), child.exit_code));
    return code;
  }

  Context& context_;
  const JoinArguments& arguments_;
  SignalWaiter signals_{SignalWaiter::Signals::kAll};
  NoteQueue notes_{context_.out()};
  Children children_{signals_};
  Context::Variables environment_;  // of all commands; empty until the first starts
  std::multimap<Clock::time_point, std::shared_ptr<Shard>> pausing_;  // by their next start
  std::set<ErrorCode> noted_;
  std::stop_source leave_;
  bool is_silent_ = true;          // it has neither joined nor said that it waits
  ExitCode code_ = ExitCode::kOk;  // of the failure that made the worker leave
  std::optional<Status> ended_;    // the worker's result, once no command is left

  std::mutex mutex_;
  std::deque<std::function<void()>> events_;  // guarded by mutex_
};

}  // namespace

ExitCode group_join(Context& context, const JoinArguments& arguments) {
  if ((arguments.shards == 0) != context.globals().program.empty()) {
    return context.out().usage(arguments.shards == 0 ? "with --shards 0 the command would never run"
                                                     : "shards need a command: add -- COMMAND");
  }
  if (arguments.id == "") return context.out().usage("--id is empty: is a variable unset?");
  Result<std::string> value = value_of(arguments.value);
  if (!value) return context.out().fail(value.error());
  return CommandWorker(context, arguments).run(std::move(*value));
}

}  // namespace coord::ctl
