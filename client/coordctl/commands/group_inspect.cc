// group list, group show and group break.
#include <fmt/format.h>

#include <map>

#include "client/coordctl/commands/commands.h"
#include "client/coordctl/io/text.h"
#include "raft/base/text.h"

namespace coord::ctl {

namespace {

JsonWriter group_summary_json(const GroupInfo& group) {
  JsonWriter json = json_object().bytes("name", group.name);
  json.number("shard_count", group.shard_count).number("worker_count", group.worker_count);
  json.number("moving", group.moving).number("unowned", group.unowned);
  return json;
}

std::string group_summary_text(const GroupInfo& group) {
  return fmt::format("{}\t{} shards\t{} workers\t{} moving\t{} unowned", escape(group.name),
                     group.shard_count, group.worker_count, group.moving, group.unowned);
}

JsonWriter group_json(const GroupInfo& group) {
  JsonWriter result = group_summary_json(group);
  result.objects("workers", group.workers, [](JsonWriter& json, const GroupInfo::Worker& worker) {
    const LockHolder& holder = worker.holder;
    json.number("session", holder.session).bytes("value", worker.value);
    json.boolean("leaving", worker.leaving).bytes("name", holder.name).bytes("host", holder.host);
    json.number("pid", holder.pid).integer("delay_ms", holder.delay.count());
  });
  result.objects("shards", group.shards, [&group](JsonWriter& json, const GroupInfo::Slot& shard) {
    json.integer("number", &shard - group.shards.data());
    shard.session.is_zero() ? json.null("session") : json.number("session", shard.session);
    shard.token.is_zero() ? json.null("token") : json.number("token", shard.token);
    json.boolean("wanted", shard.wanted).integer("wanted_ms", shard.wanted_for.count());
    json.integer("delay_ms", shard.delay.count());
  });
  return result;
}

// One line for the group, one per worker, and one per shard that is wanted back or delayed.
std::string group_text(const GroupInfo& group) {
  std::map<LeaseId, std::string> owned;
  std::string unsettled;
  for (std::size_t number = 0; number < group.shards.size(); ++number) {
    const GroupInfo::Slot& shard = group.shards[number];
    std::string& list = owned[shard.session];
    list += fmt::format("{}{}", list.empty() ? "  shards " : ",", number);
    if (shard.wanted) {
      unsettled += fmt::format("\n  shard {}  wanted back from session {} for {}", number,
                               shard.session, format_duration(shard.wanted_for));
    } else if (shard.delay.count() != 0) {
      unsettled +=
          fmt::format("\n  shard {}  delay ends in {}", number, format_duration(shard.delay));
    }
  }
  std::string text = group_summary_text(group);
  for (const auto& [holder, value, leaving] : group.workers) {
    text += fmt::format("\n  {}  session {}  {}:{} ({}){}{}", quote(value), holder.session,
                        escape(holder.host), holder.pid, escape(holder.name),
                        leaving ? "  leaving" : "", owned[holder.session]);
  }
  return text + unsettled;
}

}  // namespace

ExitCode group_list(Context& context, const std::string& prefix) {
  const Result<std::vector<GroupInfo>> groups = context.client().group_list(prefix);
  if (!groups) return context.out().fail(groups.error());
  for (const GroupInfo& group : *groups) {
    context.out().result(group_summary_json(group), group_summary_text(group));
  }
  return ExitCode::kOk;
}

ExitCode group_show(Context& context, const std::string& name) {
  const Result<GroupInfo> group = context.client().group_show(name);
  if (!group) return context.out().fail(group.error());
  context.out().result(group_json(*group), group_text(*group));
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
  const bool delayed = shard.delay.count() != 0;
  if (shard.session.is_zero() && !(delayed && skip_delay)) {
    return context.out().fail(make_error(ErrorCode::kLockNotFound, "shard {} has no owner{}",
                                         number, delayed ? "; --skip-delay ends its delay" : ""));
  }
  // Break by token, so that a worker that has only just got the shard keeps it.
  const Status broken =
      context.client().group_break(name, number, shard.token, {.skip_delay = skip_delay});
  if (!broken) return context.out().fail(broken.error());
  JsonWriter json = json_object().bytes("name", name).boolean("broken", true);
  context.out().result(
      json.number("shard", number).number("token", shard.token),
      fmt::format("{}\tshard {} taken from token {}", escape(name), number, shard.token));
  return ExitCode::kOk;
}

}  // namespace coord::ctl
