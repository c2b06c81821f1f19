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

#include "client/coordctl/commands.h"
#include "client/coordctl/escape.h"
#include "client/coordctl/interrupts.h"
#include "client/coordctl/members.h"

namespace coord::ctl {

namespace {

constexpr milliseconds kLookAgain{200};
// Limits how long the new member may be unreachable, and how long a step is retried.
constexpr milliseconds kPatience{30'000};

// Catch-up progress: updated in place on a terminal, otherwise printed on every fifth poll.
class ProgressLine {
 public:
  explicit ProgressLine(const Printer& out) : out_(out), moves_(::isatty(STDOUT_FILENO) != 0) {}
  ~ProgressLine() { clear(); }
  ProgressLine(const ProgressLine&) = delete;

  void show(const std::string& name, const MembersProgress& all, const MemberProgress& member) {
    const std::uint64_t last = all.last_index.value();
    const std::uint64_t match = std::min(last, member.match_index.value());
    if (!moves_ && looks_++ % kLinesEvery != 0) return;
    if (out_.json()) {
      out_.object(Json::object({{"progress", Json::bytes(name)},
                                {"match_index", Json::number(match)},
                                {"last_index", Json::number(last)},
                                {"replication", to_string(member.replication)},
                                {"active", member.recently_active}}));
      return;
    }
    const std::string text =
        fmt::format("{} has {} of {} entries ({} %){}", escape(name), match, last,
                    last == 0 ? 100 : match * 100 / last, state_of(member));
    if (!moves_) return out_.line(text);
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
    return member.replication == Replication::kSnapshot ? ", is sent the state" : "";
  }

  const Printer& out_;
  const bool moves_;
  bool shown_ = false;
  unsigned looks_ = 0;
};

// The final step once the new member has caught up, and how to report its success.
struct Goal {
  std::function<Result<MemberChanged>(Client&, MemberId)> reach;
  std::string_view done;
  std::string text;
  // The member to replace; zero for none.
  MemberId old = {};
  // If a learner is replaced, the new member stays a learner.
  bool old_is_learner = false;
};

// The new member's state in the configuration.
enum class Standing {
  kGone,
  kLearner,
  kBeside,   // a voter, but the member to replace is still there
  kReached,  // the final step has been applied
};

// Adds one member, or rolls the addition back.
class Newcomer {
 public:
  Newcomer(Context& context, std::string name, std::string peer)
      : context_(context), name_(std::move(name)), peer_(std::move(peer)) {
    // If the reader of the output exits (`| head`), the change must not be left half done.
    std::signal(SIGPIPE, SIG_IGN);
  }
  // Drains late signals, which would otherwise kill the process when they are unblocked.
  ~Newcomer() {
    while (interrupts_.wait(milliseconds(0)) != 0) continue;
  }
  Newcomer(const Newcomer&) = delete;

  // Adds a learner and, unless `learner` is set, promotes it.
  ExitCode add(bool learner) {
    const auto promote = [](Client& client, MemberId id) { return client.promote_member(id); };
    goal_ = {promote, "added", fmt::format("{} is a member and votes", shown())};
    if (const auto failed = enter()) return *failed;
    if (learner) {
      if (interrupted(milliseconds(0))) return undo(interruption());
      tell_done(out(), "added", name_, id_, fmt::format("{} is a learner", shown()));
      return ExitCode::kOk;
    }
    return finish();
  }
  ExitCode replace(const MemberInfo& old) {
    const auto take_place = [old_id = old.id](Client& client, MemberId id) {
      return client.replace_member({old_id, id});
    };
    goal_ = {take_place, "replaced",
             fmt::format("{} has taken the place of {}", shown(), shown_name(old)), old.id,
             old.learner};
    if (const auto failed = enter()) return *failed;
    return finish();
  }

 private:
  ExitCode not_found(const Error& error) {
    // Any other message is about the cluster, not about the new member.
    if (!error.message.starts_with(peer_ + " cannot be reached")) {
      return out().fail(error);
    }
    return out().fail(exit_code_of(error), to_string(error.code),
                      fmt::format("{}; start {} there first, with --join", error.message, name_));
  }

  // Adds the member as a learner. Returns an exit code if the command ends here.
  std::optional<ExitCode> enter() {
    // Find out whether it is a member already: if so, a rollback must not remove it.
    const Result<MemberIdentity> waiting = client().probe_member(peer_);
    if (!waiting) return not_found(waiting.error());
    const Result<MembersProgress> before = client().members_progress();
    if (!before) return out().fail(before.error());
    id_ = waiting->id;
    const bool there = progress_of(*before, id_) != nullptr;
    const Instant begun = now();
    // A signal may have arrived while waiting for a leader.
    for (milliseconds pause(0); !interrupted(pause); pause = kLookAgain) {
      const Result<MemberChanged> added = client().add_learner(name_, peer_);
      if (added) {
        id_ = added->member;
        entered_ = true;
        ours_ = ours_ || (!there && added->made);
        return std::nullopt;
      }
      if (added.error().outcome == Outcome::kUnknown) ours_ = !there;
      // Once an attempt may have succeeded, keep going until the outcome is known or rolled back.
      if (!ours_) return out().fail(added.error());
      if (!may_pass(added.error()) || now() - begun > kPatience) return undo(added.error());
    }
    return ours_ ? undo(interruption()) : out().fail(interruption());
  }

  ExitCode finish() {
    ProgressLine line(out());
    Instant heard = now();
    Instant caught_up = now();  // when it was last seen lagging
    while (true) {
      if (interrupted()) {
        line.clear();
        return undo(interruption());
      }
      const Result<MembersProgress> all = client().members_progress();
      const MemberProgress* progress = all ? progress_of(*all, id_) : nullptr;
      if (all && progress == nullptr) {
        line.clear();
        return tell_gone();
      }
      if (progress != nullptr && progress->recently_active) heard = now();
      if (now() - heard > kPatience) {
        line.clear();
        return undo(all ? make_error(ErrorCode::kUnreachable, "the leader cannot reach {}", shown())
                        : all.error());
      }
      if (progress == nullptr) continue;
      line.show(name_, *all, *progress);
      if (!progress->caught_up) {
        caught_up = now();
        continue;
      }
      const Result<MemberChanged> reached = goal_.reach(client(), id_);
      if (!reached) in_doubt_ = in_doubt_ || reached.error().outcome == Outcome::kUnknown;
      if (!reached && may_pass(reached.error()) && now() - caught_up < kPatience) continue;
      line.clear();
      return reached ? tell_reached() : undo(reached.error());
    }
  }

  // True if a retry may succeed. A change with an unknown outcome is safe to repeat.
  static bool may_pass(const Error& error) {
    if (exit_code_of(error) == ExitCode::kUnavailable || error.outcome == Outcome::kUnknown) {
      return true;
    }
    return error.code == ErrorCode::kNotCaughtUp || error.code == ErrorCode::kChangeInFlight ||
           error.code == ErrorCode::kOverloaded;
  }

  // Removes the member if this command added it, unless there turns out to be nothing to undo.
  ExitCode undo(const Error& error) {
    const Instant begun = now();
    while (true) {
      const Result<Standing> standing = look_if_in_doubt();
      if (standing && *standing == Standing::kReached) return tell_reached();
      if (standing && *standing == Standing::kGone) return tell_absent(error);
      if (standing && *standing == Standing::kLearner && !ours_) return tell_stays(error);
      const Status removed = standing ? remove() : standing.error();
      if (removed.ok()) return tell_undone(error);
      if (removed.error().code == ErrorCode::kMemberNotFound) return tell_absent(error);
      const bool again = may_pass(removed.error()) && now() - begun < kPatience;
      if (!again || interrupted()) return tell_left(error, removed.error());
    }
  }

  // The final step may have been applied without a reply. Removing the new member then could leave
  // the cluster with neither the old nor the new one. If no attempt is in doubt, it was not
  // applied.
  Result<Standing> look_if_in_doubt() {
    if (!in_doubt_) return Standing::kLearner;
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
    if (self == nullptr) return Standing::kGone;
    const bool alone = goal_.old.is_zero() || find(all->members, goal_.old) == nullptr;
    if (alone && self->learner == goal_.old_is_learner) return Standing::kReached;
    return self->learner ? Standing::kLearner : Standing::kBeside;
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

  ExitCode tell_reached() {
    tell_done(out(), goal_.done, name_, id_, goal_.text);
    return ExitCode::kOk;
  }
  // It is not a member: this command or someone else removed it, or it was never added.
  ExitCode tell_absent(const Error& error) {
    if (removal_in_doubt_) return tell_undone(error);
    return entered_ ? tell_gone() : tell_never_added(error);
  }
  ExitCode tell_gone() {
    Error error = make_error(ErrorCode::kMemberRemoved, "another client has removed {}", shown());
    if (in_doubt_) error.outcome = Outcome::kUnknown;
    return out().fail(error);
  }
  ExitCode tell_undone(Error error) {
    error.message +=
        fmt::format("; {} was removed again; empty its data directory before retrying", shown());
    error.outcome = Outcome::kNotApplied;
    return out().fail(error);
  }
  ExitCode tell_never_added(Error error) {
    error.message += fmt::format("; {} was not added", shown());
    error.outcome = Outcome::kNotApplied;
    return out().fail(error);
  }
  ExitCode tell_stays(Error error) {
    error.message += fmt::format("; {} remains a learner, as before", shown());
    error.outcome = Outcome::kNotApplied;
    return out().fail(error);
  }
  ExitCode tell_left(Error error, const Error& trouble) {
    error.message +=
        ours_ ? fmt::format(", and {} could not be removed again: {}", shown(), trouble.message)
              : fmt::format(", and it is unknown whether {} is now a voter: {}", shown(),
                            trouble.message);
    error.outcome = Outcome::kUnknown;
    return out().fail(error);
  }

  // Waits for `pause`; returns true if a signal arrives.
  bool interrupted(milliseconds pause = kLookAgain) {
    const int signal = interrupts_.wait(pause);
    return signal != 0 && signal != SIGCHLD;
  }
  static Error interruption() { return make_error(ErrorCode::kCancelled, "interrupted"); }

  static Instant now() { return Instant(std::chrono::steady_clock::now().time_since_epoch()); }
  Client& client() { return context_.client(); }
  const Printer& out() const { return context_.out(); }
  std::string shown() const { return escape(name_); }

  Context& context_;
  // Constructed before the client's thread starts, so that the thread inherits the signal mask.
  Interrupts interrupts_;
  const std::string name_;
  const std::string peer_;
  Goal goal_;
  MemberId id_;
  // The cluster has confirmed that it is a learner.
  bool entered_ = false;
  // This command added it, or may have, and so is responsible for the rollback.
  bool ours_ = false;
  // An attempt at the final step may have been applied, or may still be.
  bool in_doubt_ = false;
  // The same for the removal.
  bool removal_in_doubt_ = false;
};

}  // namespace

ExitCode member_add(Context& context, const MemberAddArguments& arguments) {
  return Newcomer(context, arguments.name, arguments.peer).add(arguments.learner);
}

ExitCode member_replace(Context& context, const MemberReplaceArguments& arguments) {
  Newcomer newcomer(context, arguments.new_name, arguments.peer);
  const Result<MemberInfo> old = find_member(context.client(), arguments.old_name);
  if (!old) return context.out().fail(old.error());
  return newcomer.replace(*old);
}

}  // namespace coord::ctl
