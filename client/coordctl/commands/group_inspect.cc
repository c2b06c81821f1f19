// group list, group show, group break and group remove.
#include <fmt/format.h>

#include <algorithm>
#include <map>

#include "client/coordctl/commands/commands.h"
#include "client/coordctl/io/text.h"
#include "raft/base/text.h"
#include "schema/records_json.h"

namespace coord::ctl {

namespace {

std::string group_summary_text(const GroupInfo& group) {
  std::string text =
      fmt::format("{}\t{} shards\t{} workers\t{} moving\t{} unowned", escape(group.name),
                  group.shard_count, group.worker_count, group.moving, group.unowned);
  if (group.failing + group.hung + group.waiting == 0) return text;
  return fmt::format("{}\t{} failing\t{} hung\t{} waiting", text, group.failing, group.hung,
                     group.waiting);
}

// Empty if the shard runs at its own worker, or is about to.
std::string shard_text(const GroupInfo::Slot& shard) {
  const std::string time = format_duration(shard.trouble_time);
  std::string text;
  if (shard.wanted) {
    text = fmt::format("  wanted back from session {} for {}", shard.session,
                       format_duration(shard.wanted_for));
  } else if (shard.stopping) {
    text = "  its former owner has yet to stop; waiting at most " + format_duration(shard.delay);
  } else if (shard.delay.count() != 0) {
    text = fmt::format("  delay ends in {}", format_duration(shard.delay));
  }
  if (!shard.lent_by.is_zero())
    text += fmt::format("  lent by session {}, where it failed", shard.lent_by);
  if (shard.trouble == ShardTrouble::kNone) return text;
  if (shard.trouble == ShardTrouble::kWaiting) {
    return fmt::format("{}  waiting for {}, at most {} more", text, quote(shard.worker_id), time);
  }
  if (shard.wanted && shard.reason.empty())
    return fmt::format("{}  {}", text, to_string(shard.trouble));
  return fmt::format("{}  {} in session {} for {}: {}", text, to_string(shard.trouble),
                     shard.session, time, quote(shard.reason));
}

// One line for the group, one per worker, and one per shard that does not simply run.
std::string group_text(const GroupInfo& group) {
  std::map<LeaseId, std::string> owned;
  std::string unsettled;
  for (std::size_t number = 0; number < group.shards.size(); ++number) {
    const GroupInfo::Slot& shard = group.shards[number];
    std::string& list = owned[shard.session];
    list += fmt::format("{}{}", list.empty() ? "  shards " : ",", number);
    if (const std::string text = shard_text(shard); !text.empty()) {
      unsettled += fmt::format("\n  shard {}{}", number, text);
    }
  }
  std::string text = group_summary_text(group);
  for (const GroupInfo::Worker& worker : group.workers) {
    const LockHolder& holder = worker.holder;
    text += fmt::format("\n  {}  session {}  {}:{} ({}){}{}{}{}", quote(worker.value),
                        holder.session, escape(holder.host), holder.pid, escape(holder.name),
                        worker.id.empty() ? "" : "  id " + quote(worker.id),
                        worker.standby ? "  standby" : "", worker.leaving ? "  leaving" : "",
                        owned[holder.session]);
  }
  return text + unsettled;
}

// Ends the waits and delays, which are all that keeps a group without workers.
Status remove_group(Client& client, const GroupInfo& group, const GroupRemoveArguments& arguments) {
  const Error in_use =
      make_error(ErrorCode::kLockBusy,
                 "the group {} has workers: stop them, or wait until their sessions have expired",
                 brief(group.name));
  if (group.worker_count > 0) return in_use;
  milliseconds delay{0};
  for (const GroupInfo::Slot& shard : group.shards) delay = std::max(delay, shard.delay);
  if (delay.count() != 0 && !arguments.skip_delay) {
    return make_error(
        ErrorCode::kLockBusy,
        "a former worker of {} may still run: its delay ends in {}, or with --skip-delay",
        brief(group.name), format_duration(delay));
  }
  for (std::uint32_t number = 0; number < group.shards.size(); ++number) {
    if (group.shards[number].worker_id.empty() && group.shards[number].token.is_zero()) continue;
    // Without a token, this takes nothing from a worker that has joined meanwhile.
    Status ended = client.group_break(group.name, number, LockToken(), {.skip_delay = true});
    if (ended.ok() || ended.error().code == ErrorCode::kStaleToken) continue;
    return ended.error().code == ErrorCode::kLockNotFound ? Status() : ended;
  }
  const Result<GroupInfo> rest = client.group_show(group.name);
  if (rest) return rest->shard_count == group.shard_count ? Status(in_use) : Status();
  return rest.error().code == ErrorCode::kLockNotFound ? Status() : Status(rest.error());
}

}  // namespace

ExitCode group_list(Context& context, const std::string& prefix) {
  const Result<std::vector<GroupInfo>> groups = context.client().group_list(prefix);
  if (!groups) return context.out().fail(groups.error());
  for (const GroupInfo& group : *groups) {
    context.out().result(group, write_group_counts, group_summary_text(group));
  }
  return ExitCode::kOk;
}

ExitCode group_show(Context& context, const std::string& name) {
  const Result<GroupInfo> group = context.client().group_show(name);
  if (!group) return context.out().fail(group.error());
  JsonWriter json = json_object();
  write_group(json, *group);
  context.out().result(json, group_text(*group));
  return ExitCode::kOk;
}

ExitCode group_break(Context& context, const GroupBreakArguments& arguments) {
  const auto& [name, number, skip_delay] = arguments;
  const Result<GroupInfo> group = context.client().group_show(name);
  if (!group) return context.out().fail(group.error());
  if (number >= group->shards.size()) {
    return context.out().usage(
        fmt::format("{} has {} shards, numbered from 0", brief(name), group->shard_count));
  }
  const GroupInfo::Slot& shard = group->shards[number];
  const bool delayed = shard.delay.count() != 0 || shard.trouble == ShardTrouble::kWaiting;
  if (shard.session.is_zero() && !(delayed && skip_delay)) {
    return context.out().fail(make_error(ErrorCode::kLockNotFound, "shard {} has no owner{}",
                                         number,
                                         delayed ? "; --skip-delay ends its delay or wait" : ""));
  }
  // Break by token, so that a worker that has only just got the shard keeps it.
  const Status broken =
      context.client().group_break(name, number, shard.token, {.skip_delay = skip_delay});
  if (!broken) return context.out().fail(broken.error());
  if (!skip_delay && breaks_wait(context) == true) {
    context.out().note(
        "the next owner waits until the former one has stopped, at most for its TTL, and then for "
        "its delay; --skip-delay ends that wait");
  }
  JsonWriter json = json_object().bytes("name", name).boolean("broken", true);
  context.out().result(
      json.number("shard", number).number("token", shard.token),
      fmt::format("{}\tshard {} taken from token {}", escape(name), number, shard.token));
  return ExitCode::kOk;
}

// A group ends by itself when its last wait does, so a missing one is no error.
ExitCode group_remove(Context& context, const GroupRemoveArguments& arguments) {
  const Result<GroupInfo> group = context.client().group_show(arguments.name);
  if (group) {
    const Status removed = remove_group(context.client(), *group, arguments);
    if (!removed) return context.out().fail(removed.error());
  } else if (group.error().code != ErrorCode::kLockNotFound) {
    return context.out().fail(group.error());
  }
  context.out().result(
      json_object().bytes("name", arguments.name).boolean("removed", group.ok()),
      fmt::format("{}\t{}", escape(arguments.name), group ? "removed" : "no such group"));
  return ExitCode::kOk;
}

}  // namespace coord::ctl
