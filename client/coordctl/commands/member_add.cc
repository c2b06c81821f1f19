// member add and member replace: take a coordd that was started with --join to a voting member.
// On failure or a signal the addition is rolled back, unless the change turns out to have been
// made.
#include <fmt/format.h>
#include <signal.h>
#include <unistd.h>

#include <algorithm>
#include <csignal>
#include <functional>
#include <optional>
#include <string>
#include <utility>

#include "client/coordctl/commands/commands.h"
#include "client/coordctl/commands/members.h"
#include "client/coordctl/io/text.h"
#include "client/coordctl/process/signal_waiter.h"
#include "schema/records_json.h"

namespace coord::ctl {

namespace {

constexpr milliseconds kPollInterval{200};
// Limits how long the new member may be unreachable or lack disk space, and how long a step is
// retried.
constexpr milliseconds kTimeout{30'000};

// Catch-up progress: updated in place on a terminal, otherwise printed on every fifth poll.
class ProgressLine {
 public:
  explicit ProgressLine(const Printer& out)
      : out_(out), is_terminal_(::isatty(STDOUT_FILENO) != 0) {}
  ~ProgressLine() { clear(); }
  ProgressLine(const ProgressLine&) = delete;

  void show(const std::string& name, const MembersProgress& all, const MemberProgress& member) {
    const std::uint64_t last = all.last_index.value();
    const std::uint64_t match = std::min(last, member.match_index.value());
    if (!is_terminal_ && polls_++ % kLinesEvery != 0) return;
    if (out_.json()) {
      JsonWriter json = json_object().bytes("progress", name).number("match_index", match);
      json.number("last_index", last).text("replication", to_string(member.replication));
      out_.object(json.boolean("active", member.recently_active));
      return;
    }
    const std::string text =
        fmt::format("{} has {} of {} entries ({} %){}", escape(name), match, last,
                    last == 0 ? 100 : match * 100 / last, state_of(member));
    if (!is_terminal_) return out_.line(text);
    out_.raw("\r\x1b[K" + text);
    shown_ = true;
  }
  void clear() {
    if (std::exchange(shown_, false)) out_.raw("\r\x1b[K");
  }

 private:
  static constexpr unsigned kLinesEvery = 5;

  static std::string_view state_of(const MemberProgress& member) {
    if (!member.recently_active) return ", not heard at the moment";
    if (!member.caught_up && !member.obstacle.empty()) return ", cannot take the state";
    return member.replication == Replication::kSnapshot ? ", is sent the state" : "";
  }

  const Printer& out_;
  const bool is_terminal_;
  bool shown_ = false;
  unsigned polls_ = 0;
};

// The final step once the new member has caught up, and how to report its success.
struct FinalStep {
  std::function<Result<MemberChanged>(Client&, MemberId)> apply;
  std::string_view done;
  std::string text;
  // The member to replace; zero for none.
  MemberId old = {};
  // If a learner is replaced, the new member stays a learner.
  bool old_is_learner = false;
};

// The new member's state in the configuration.
enum class MemberState {
  kGone,
  kLearner,
  kVoterBesideOld,  // a voter, but the member to replace is still there
  kDone,            // the final step has been applied
};

// Adds one member, or rolls the addition back.
class MemberAddition {
 public:
  MemberAddition(Context& context, std::string name, std::string peer)
      : context_(context), name_(std::move(name)), peer_(std::move(peer)) {
    // If the reader of the output exits (`| head`), the change must not be left half done.
    std::signal(SIGPIPE, SIG_IGN);
  }
  // Drains late signals, which would otherwise kill the process when they are unblocked.
  ~MemberAddition() {
    while (signals_.wait(milliseconds(0)) != 0) continue;
  }
  MemberAddition(const MemberAddition&) = delete;

  // Adds a learner and, unless `learner` is set, promotes it.
  ExitCode add(bool learner) {
    const auto promote = [](Client& client, MemberId id) { return client.promote_member(id); };
    final_step_ = {promote, "added", fmt::format("{} is a member and votes", shown())};
    if (const auto failed = add_as_learner()) return *failed;
    if (learner) {
      if (interrupted(milliseconds(0))) return roll_back(interruption());
      report_done(out(), "added", name_, id_, fmt::format("{} is a learner", shown()));
      return ExitCode::kOk;
    }
    return catch_up_and_apply();
  }
  ExitCode replace(const MemberInfo& old) {
    const auto replace_old = [old_id = old.id](Client& client, MemberId id) {
      return client.replace_member({old_id, id});
    };
    final_step_ = {replace_old, "replaced",
                   fmt::format("{} has taken the place of {}", shown(), display_name(old)), old.id,
                   old.learner};
    if (const auto failed = add_as_learner()) return *failed;
    return catch_up_and_apply();
  }

 private:
  ExitCode report_probe_failure(const Error& error) {
    // Any other error is about the cluster, not about the new member.
    if (error.cause != ErrorCause::kProbeUnanswered) return out().fail(error);
    return out().fail(exit_code_of(error), to_string(error.code),
                      fmt::format("{}; start {} there first, with --join", error.message, name_));
  }

  // Adds the member as a learner. Returns an exit code if the command ends here.
  std::optional<ExitCode> add_as_learner() {
    // Find out whether it is a member already: if so, a rollback must not remove it.
    const Result<MemberIdentity> waiting = client().probe_member(peer_);
    if (!waiting) return report_probe_failure(waiting.error());
    const Result<MembersProgress> before = client().members_progress();
    if (!before) return out().fail(before.error());
    id_ = waiting->id;
    const bool there = progress_of(*before, id_) != nullptr;
    const Instant begun = now();
    // A signal may have arrived while waiting for a leader.
    for (milliseconds pause(0); !interrupted(pause); pause = kPollInterval) {
      const Result<MemberChanged> added = client().add_learner(name_, peer_);
      if (added) {
        id_ = added->member;
        added_ = true;
        ours_ = ours_ || (!there && added->made);
        return std::nullopt;
      }
      if (added.error().outcome == Outcome::kUnknown) ours_ = !there;
      // Once an attempt may have succeeded, keep going until the outcome is known or rolled back.
      if (!ours_) return out().fail(added.error());
      if (!is_transient(added.error()) || now() - begun > kTimeout) return roll_back(added.error());
    }
    return ours_ ? roll_back(interruption()) : out().fail(interruption());
  }

  ExitCode catch_up_and_apply() {
    ProgressLine line(out());
    Instant last_active = now();
    std::optional<Instant> hindered_since;
    Instant caught_up = now();  // when it was last seen lagging
    while (true) {
      if (interrupted()) {
        line.clear();
        return roll_back(interruption());
      }
      const Result<MembersProgress> all = client().members_progress();
      const MemberProgress* progress = all ? progress_of(*all, id_) : nullptr;
      if (all && progress == nullptr) {
        line.clear();
        return report_removed_by_other();
      }
      if (progress != nullptr && progress->recently_active) last_active = now();
      if (now() - last_active > kTimeout) {
        line.clear();
        return roll_back(
            all ? make_error(ErrorCode::kUnreachable, "the leader cannot reach {}", shown())
                      .because(ErrorCause::kPeerUnreachable)
                : all.error());
      }
      if (progress == nullptr) continue;
      line.show(name_, *all, *progress);
      if (progress->caught_up || progress->obstacle.empty()) {
        hindered_since.reset();
      } else if (!hindered_since || now() - *hindered_since > kTimeout) {
        line.clear();
        const std::string why = fmt::format("{} {}", shown(), escape(progress->obstacle));
        if (hindered_since) return roll_back(make_error(ErrorCode::kStorageFull, "{}", why));
        out().note(why);
        hindered_since = now();
      }
      if (!progress->caught_up) {
        caught_up = now();
        continue;
      }
      const Result<MemberChanged> reached = final_step_.apply(client(), id_);
      if (!reached) in_doubt_ = in_doubt_ || reached.error().outcome == Outcome::kUnknown;
      if (!reached && is_transient(reached.error()) && now() - caught_up < kTimeout) continue;
      line.clear();
      return reached ? report_success() : roll_back(reached.error());
    }
  }

  // True if a retry may succeed. A change with an unknown outcome is safe to repeat.
  static bool is_transient(const Error& error) {
    if (exit_code_of(error) == ExitCode::kUnavailable || error.outcome == Outcome::kUnknown) {
      return true;
    }
    return error.code == ErrorCode::kNotCaughtUp || error.code == ErrorCode::kChangeInFlight ||
           error.code == ErrorCode::kOverloaded;
  }

  // Removes the member if this command added it, unless there turns out to be nothing to undo.
  ExitCode roll_back(const Error& error) {
    const Instant begun = now();
    while (true) {
      const Result<MemberState> state = resolve_state();
      if (state && *state == MemberState::kDone) return report_success();
      if (state && *state == MemberState::kGone) return report_absent(error);
      if (state && *state == MemberState::kLearner && !ours_) return report_still_learner(error);
      const Status removed = state ? remove() : state.error();
      if (removed.ok()) return report_rolled_back(error);
      if (removed.error().code == ErrorCode::kMemberNotFound) return report_absent(error);
      const bool again = is_transient(removed.error()) && now() - begun < kTimeout;
      if (!again || interrupted()) return report_rollback_failed(error, removed.error());
    }
  }

  // The final step may have been applied without a reply. Removing the new member then could leave
  // the cluster with neither the old nor the new one. If no attempt is in doubt, it was not
  // applied.
  Result<MemberState> resolve_state() {
    if (!in_doubt_) return MemberState::kLearner;
    // This call confirms the leader; a deposed leader would report a stale configuration.
    const Result<MembersProgress> confirmed = client().members_progress();
    if (!confirmed) return confirmed.error();
    const Result<MembersResult> all = client().members();
    if (!all) return all.error();
    if (all->header.member != confirmed->header.member ||
        all->header.term != confirmed->header.term) {
      return make_error(ErrorCode::kNotLeader, "the member list did not come from the leader");
    }
    const MemberInfo* self = find(all->members, id_);
    if (self == nullptr) return MemberState::kGone;
    const bool alone = final_step_.old.is_zero() || find(all->members, final_step_.old) == nullptr;
    if (alone && self->learner == final_step_.old_is_learner) return MemberState::kDone;
    return self->learner ? MemberState::kLearner : MemberState::kVoterBesideOld;
  }

  Status remove() {
    if (!ours_) {
      return make_error(ErrorCode::kChangeInFlight, "a membership change is still in progress");
    }
    const Result<MemberChanged> removed = client().remove_member(id_);
    if (removed) return {};
    removal_in_doubt_ = removal_in_doubt_ || removed.error().outcome == Outcome::kUnknown;
    return removed.error();
  }

  ExitCode report_success() {
    report_done(out(), final_step_.done, name_, id_, final_step_.text);
    return ExitCode::kOk;
  }
  // It is not a member: this command or someone else removed it, or it was never added.
  ExitCode report_absent(const Error& error) {
    if (removal_in_doubt_) return report_rolled_back(error);
    return added_ ? report_removed_by_other() : report_never_added(error);
  }
  ExitCode report_removed_by_other() {
    Error error = make_error(ErrorCode::kMemberRemoved, "another client has removed {}", shown());
    if (in_doubt_) error.outcome = Outcome::kUnknown;
    return out().fail(error);
  }
  ExitCode report_rolled_back(Error error) {
    error.message +=
        fmt::format("; {} was removed again; empty its data directory before retrying", shown());
    error.outcome = Outcome::kNotApplied;
    return out().fail(error);
  }
  ExitCode report_never_added(Error error) {
    error.message += fmt::format("; {} was not added", shown());
    error.outcome = Outcome::kNotApplied;
    return out().fail(error);
  }
  ExitCode report_still_learner(Error error) {
    error.message += fmt::format("; {} remains a learner, as before", shown());
    error.outcome = Outcome::kNotApplied;
    return out().fail(error);
  }
  ExitCode report_rollback_failed(Error error, const Error& rollback_error) {
    error.message += ours_ ? fmt::format(", and {} could not be removed again: {}", shown(),
                                         rollback_error.message)
                           : fmt::format(", and it is unknown whether {} is now a voter: {}",
                                         shown(), rollback_error.message);
    error.outcome = Outcome::kUnknown;
    return out().fail(error);
  }

  // Waits for `pause`; returns true if a signal arrives.
  bool interrupted(milliseconds pause = kPollInterval) {
    const int signal = signals_.wait(pause);
    return signal != 0 && signal != SIGCHLD;
  }
  static Error interruption() { return make_error(ErrorCode::kCancelled, "interrupted"); }

  static Instant now() { return Instant(std::chrono::steady_clock::now().time_since_epoch()); }
  Client& client() { return context_.client(); }
  const Printer& out() const { return context_.out(); }
  std::string shown() const { return escape(name_); }

  Context& context_;
  // Constructed before the client's thread starts, so that the thread inherits the signal mask.
  SignalWaiter signals_;
  const std::string name_;
  const std::string peer_;
  FinalStep final_step_;
  MemberId id_;
  // The cluster has confirmed that it is a learner.
  bool added_ = false;
  // This command added it, or may have, and so is responsible for the rollback.
  bool ours_ = false;
  // An attempt at the final step may have been applied, or may still be.
  bool in_doubt_ = false;
  // The same for the removal.
  bool removal_in_doubt_ = false;
};

}  // namespace

ExitCode member_add(Context& context, const MemberAddArguments& arguments) {
  return MemberAddition(context, arguments.name, arguments.peer).add(arguments.learner);
}

ExitCode member_replace(Context& context, const MemberReplaceArguments& arguments) {
  MemberAddition addition(context, arguments.new_name, arguments.peer);
  const Result<MemberInfo> old = find_member(context.client(), arguments.old_name);
  if (!old) return context.out().fail(old.error());
  return addition.replace(*old);
}

}  // namespace coord::ctl
