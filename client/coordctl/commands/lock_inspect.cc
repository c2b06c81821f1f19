// Inspecting and breaking locks and elections: --list, --show, --history, --break, --leader and
// --observe.
#include <fmt/format.h>

#include <algorithm>

#include "client/coordctl/commands/commands.h"
#include "client/coordctl/io/text.h"
#include "raft/base/date_time.h"
#include "raft/base/text.h"
#include "schema/records_json.h"

namespace coord::ctl {

namespace {

std::string text_of(const LockHolder& holder) {
  return fmt::format("session {}  {}:{} ({})  since {}", holder.session, escape(holder.host),
                     holder.pid, escape(holder.name), format_time(holder.since_ms));
}

// The same, followed by what the holder or waiter has requested.
std::string text_of(const LockHolder& holder, const LockInfo& lock) {
  std::string text = text_of(holder);
  if (lock.permits > 1) {
    text += fmt::format("  takes {}", holder.take);
  } else if (!lock.lock.election) {
    text += fmt::format("  {}", to_string(holder.mode));
  }
  if (holder.name_count > 1) text += fmt::format("  in a set of {} locks", holder.name_count);
  if (holder.delay.count() != 0) text += "  delay " + format_duration(holder.delay);
  return text;
}

// One line for the lock, then one line per holder, running delay and waiter.
std::string text_of(const LockInfo& lock) {
  std::string text = lock.lock.election
                         ? fmt::format("{}\t{}", escape(lock.lock.name), escape(lock.value))
                         : fmt::format("{}\t{}\t{} holding", escape(lock.lock.name),
                                       to_string(lock.mode), lock.holders.size());
  text += fmt::format("\t{} waiting", lock.waiters.size());
  if (lock.permits > 1) text += fmt::format("\t{} permits", lock.permits);
  for (const LockHolder& holder : lock.holders) {
    text += fmt::format("\n  token {}  {}", holder.token, text_of(holder, lock));
  }
  for (const LockHolder& former : lock.delayed) {
    text += fmt::format("\n  lost by  session {}  {} {}", former.session,
                        former.stopping ? "has yet to stop; waiting at most" : "delay ends in",
                        format_duration(former.delay));
  }
  for (const LockHolder& waiter : lock.waiters) text += "\n  waits  " + text_of(waiter, lock);
  return text;
}

void print_leader(const Printer& out, const LeaderInfo& leader) {
  JsonWriter json = json_object().bytes("name", leader.election).bytes("value", leader.value);
  json.number("token", leader.token).number("session", leader.session).bytes("host", leader.host);
  json.number("pid", leader.pid);
  out.result(json, fmt::format("{}\t{}", leader.token, escape(leader.value)));
}

void print_nobody(const Printer& out, const std::string& election) {
  out.result(json_object().bytes("name", election).null("value").null("token").null("session"),
             "-");
}

TableRow past_hold_row(const PastHold& hold) {
  const auto time = [](std::uint64_t ms) { return ms == 0 ? "-" : format_time(ms); };
  std::string holder = fmt::format("session {}", hold.session);
  if (!hold.host.empty()) holder += fmt::format("  {}:{}", escape(hold.host), hold.pid);
  if (!hold.name.empty()) holder += fmt::format(" ({})", escape(hold.name));
  if (!hold.user.empty()) holder += "  user " + escape(hold.user);
  if (!hold.value.empty()) holder += "  published " + brief(hold.value);
  return {fmt::to_string(hold.token),
          time(hold.since_ms),
          time(hold.ended_ms),
          escape(hold.cause),
          hold.by.empty() ? "-" : escape(hold.by),
          holder};
}

Result<LockInfo> show(Context& context, const LockName& lock) {
  return lock.election ? context.client().election_show(lock.name)
                       : context.client().lock_show(lock.name);
}

// An election is not shown during its delay, so the former leader's token is unknown.
ExitCode end_election_delay(Context& context, const LockName& election, const Error& not_shown) {
  if (const Status ended = context.client().lock_break_now(election, LockToken()); !ended) {
    const ErrorCode code = ended.error().code;
    const bool no_delay = code == ErrorCode::kLockNotFound || code == ErrorCode::kStaleToken;
    return context.out().fail(no_delay ? not_shown : ended.error());
  }
  context.out().result(
      json_object().bytes("name", election.name).boolean("broken", true).null("holder"),
      escape(election.name) + "\tdelay ended");
  return ExitCode::kOk;
}

}  // namespace

ExitCode lock_list(Context& context, const LockName& prefix) {
  const Result<std::vector<LockInfo>> locks = prefix.election
                                                  ? context.client().election_list(prefix.name)
                                                  : context.client().lock_list(prefix.name);
  if (!locks) {
    const ExitCode code = context.out().fail(locks.error());
    if (locks.error().code == ErrorCode::kPermissionDenied) {
      context.out().note(fmt::format(
          "`coordctl {} --list PREFIX` needs the right only on that prefix, and `coordctl session "
          "list` shows what your own sessions hold",
          prefix.election ? "elect" : "lock"));
    }
    return code;
  }
  for (const LockInfo& lock : *locks) context.out().result(lock, write_lock, text_of(lock));
  return ExitCode::kOk;
}

ExitCode lock_show(Context& context, const LockName& lock) {
  const Result<LockInfo> info = show(context, lock);
  if (!info) return context.out().fail(info.error());
  context.out().result(*info, write_lock, text_of(*info));
  return ExitCode::kOk;
}

ExitCode lock_history(Context& context, const LockName& lock, std::uint64_t limit) {
  const Printer& out = context.out();
  const Result<LockHistory> past = context.client().lock_history(lock, limit);
  if (!past) return out.fail(past.error());
  if (out.json()) {
    JsonWriter json = json_object().objects("holds", past->holds, write_past_hold);
    json.optional_time("history_since", past->since_ms).number("unlisted", past->unlisted);
    out.object(json.boolean("more", past->more));
    return ExitCode::kOk;
  }
  std::vector<TableRow> rows = {{"TOKEN", "SINCE", "ENDED", "CAUSE", "BY", "HOLDER"}};
  for (const PastHold& hold : past->holds) rows.push_back(past_hold_row(hold));
  print_table(out, rows);
  if (past->unlisted != 0) {
    out.note(
        fmt::format("not shown: {} grants and ends beyond the 32 oldest holders", past->unlisted));
  }
  if (past->more) out.note("older holds may be left out: see --limit");
  out.note("the history reaches back to " +
           (past->since_ms == 0 ? "the cluster's start" : format_time(past->since_ms)));
  return ExitCode::kOk;
}

ExitCode lock_break(Context& context, const BreakArguments& arguments) {
  const LockName& lock = arguments.lock;
  const Result<LockInfo> info = show(context, lock);
  if (!info && arguments.skip_delay && info.error().code == ErrorCode::kNoLeaderElected) {
    return end_election_delay(context, lock, info.error());
  }
  if (!info) return context.out().fail(info.error());
  std::vector<LockHolder> holders = info->holders;
  if (arguments.skip_delay) {
    holders.insert(holders.end(), info->delayed.begin(), info->delayed.end());
  } else if (std::ranges::any_of(info->delayed, &LockHolder::stopping) ||
             (!holders.empty() && breaks_wait(context) == true)) {
    context.out().note(
        "the next holder waits until the former one has stopped, at most for its TTL, and then for "
        "its delay; --skip-delay ends that wait");
  } else if (!info->delayed.empty() || std::ranges::any_of(holders, [](const LockHolder& holder) {
               return holder.delay.count() != 0;
             })) {
    context.out().note("the next holder must wait for a delay; --skip-delay ends it");
  }
  for (const LockHolder& holder : holders) {
    // Break by token, so that a client that has only just acquired the lock keeps it.
    const Status broken = arguments.skip_delay ? context.client().lock_break_now(lock, holder.token)
                                               : context.client().lock_break(lock, holder.token);
    if (!broken && (broken.error().code == ErrorCode::kStaleToken ||
                    broken.error().code == ErrorCode::kLockNotFound)) {
      continue;  // released in the meantime
    }
    if (!broken) return context.out().fail(broken.error());
    JsonWriter json = json_object().bytes("name", lock.name).boolean("broken", true);
    write_holder(json.object("holder"), holder, Tokens::kIncluded);
    context.out().result(json.end_object(),
                         fmt::format("{}\ttaken from token {}  {}", escape(lock.name), holder.token,
                                     text_of(holder)));
  }
  return ExitCode::kOk;
}

ExitCode elect_leader(Context& context, const std::string& name) {
  const Result<LeaderInfo> leader = context.client().leader(name);
  if (!leader) return context.out().fail(leader.error());
  if (context.out().json()) {
    print_leader(context.out(), *leader);
  } else {
    context.out().line(leader->value);
  }
  return ExitCode::kOk;
}

ExitCode elect_observe(Context& context, const ObserveArguments& arguments) {
  // An observer retries indefinitely, so first check that the cluster is reachable.
  if (const Result<MembersResult> members = context.client().members(); !members) {
    return context.out().fail(members.error());
  }
  ElectionObserver observer = context.client().observe(arguments.name);
  std::uint64_t seen = 0;
  while (true) {
    const Result<std::optional<LeaderInfo>> leader = observer.next();
    if (!leader) return context.out().fail(leader.error());
    if (*leader) {
      print_leader(context.out(), **leader);
    } else if (seen != 0) {
      print_nobody(context.out(), arguments.name);
    } else {
      continue;  // no leader yet, which is not a change
    }
    if (++seen == arguments.count) return ExitCode::kOk;
  }
}

}  // namespace coord::ctl
