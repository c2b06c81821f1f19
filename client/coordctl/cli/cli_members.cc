// Flags and help of `member`, `leader`, `events` and `config`.
#include <algorithm>
#include <string>

#include "client/coordctl/cli/cli.h"
#include "client/coordctl/commands/commands.h"

namespace coord::ctl {

namespace {

CLI::Option* add_name(CLI::App& command, std::string& name, const std::string& help) {
  return command.add_option("NAME", name, help)->required();
}

void add_peer(CLI::App& command, std::string& address, const std::string& help) {
  command.add_option("--peer", address, help)->required()->type_name("HOST:PORT");
}

void add_add(CLI::App& member, Action& action) {
  CLI::App& command = *member.add_subcommand("add", "Add a coordd that was started with --join");
  auto arguments = bind_arguments<MemberAddArguments>(command, action, member_add);
  add_name(command, arguments->name, "The new member's --name");
  add_peer(command, arguments->peer, "The new member's peer address");
  command.add_flag("--learner", arguments->learner,
                   "Keep it a learner, which has all data and serves clients but does not vote");
  command.footer(
      "First start the new member with an empty data directory and --join HOST:PORT,...\n"
      "(client addresses of members). This command adds it as a learner, reports its progress,\n"
      "and promotes it once it has caught up. On failure, SIGINT or SIGTERM, the member is\n"
      "removed again, unless it was a learner before or is already a voter. A removed member\n"
      "cannot rejoin, so empty its data directory before retrying. A second signal aborts the\n"
      "rollback. Exit code 6 means that it may have been left as a learner, or promoted.\n\n"
      "  coordctl member add n4 --peer 10.0.0.4:4702");
}

void add_remove(CLI::App& member, Action& action) {
  CLI::App& command = *member.add_subcommand("remove", "Remove a member permanently");
  auto arguments = bind_arguments<MemberRemoveArguments>(command, action, member_remove);
  add_name(command, arguments->name, "The member");
  command.add_flag("--yes", arguments->yes, "On a terminal: do not ask for confirmation");
  command.footer(
      "Refused if too few of the remaining voters are reachable to form a majority. The removed\n"
      "member exits by itself, with exit code 4.");
}

void add_promote(CLI::App& member, Action& action) {
  CLI::App& command = *member.add_subcommand("promote", "Promote a learner to voter");
  add_name(command, *bind_argument<std::string>(command, action, member_promote), "The learner");
}

void add_replace(CLI::App& member, Action& action) {
  CLI::App& command =
      *member.add_subcommand("replace", "Replace a member with a new one in a single step");
  auto arguments = bind_arguments<MemberReplaceArguments>(command, action, member_replace);
  command.add_option("OLD", arguments->old_name, "The member to remove; it may be down")
      ->required();
  command.add_option("NEW", arguments->new_name, "The new member's --name")->required();
  add_peer(command, arguments->peer, "The new member's peer address");
  command.footer(
      "First start the new member, as for member add. The number of voters stays the same\n"
      "throughout.\n\n"
      "  coordctl member replace n2 n4 --peer 10.0.0.4:4702");
}

void add_update(CLI::App& member, Action& action) {
  CLI::App& command = *member.add_subcommand("update", "Change the peer address of a member");
  auto arguments = bind_arguments<MemberUpdateArguments>(command, action, member_update);
  add_name(command, arguments->name, "The member");
  add_peer(command, arguments->peer, "Its new peer address");
}

void add_drain(CLI::App& member, Action& action) {
  CLI::App& command =
      *member.add_subcommand("drain", "Move leadership and clients away from a member");
  auto arguments = bind_arguments<MemberDrainArguments>(command, action, member_drain);
  add_name(command, arguments->name, "The member");
  command.add_flag("--undo", arguments->undo, "Let it lead and take clients again");
  command.footer(
      "Returns when that is done. The member keeps its vote and fails /readyz, until --undo or\n"
      "its restart. A member drains by itself on SIGTERM.");
}

}  // namespace

void add_member(CLI::App& app, Action& action) {
  CLI::App& member = *app.add_subcommand("member", "List, add, remove, replace or drain members");
  member.require_subcommand(1);
  member.fallthrough();
  member.add_subcommand("list", "List the members and their replication lag")->callback([&action] {
    action = member_list;
  });
  add_add(member, action);
  add_remove(member, action);
  add_promote(member, action);
  add_replace(member, action);
  add_update(member, action);
  add_drain(member, action);
  for (CLI::App* command : member.get_subcommands({})) command->fallthrough();
}

void add_leader(CLI::App& app, Action& action) {
  CLI::App& leader =
      *app.add_subcommand("leader", "Show or transfer the leadership of the cluster");
  leader.require_subcommand(1);
  leader.fallthrough();
  leader.add_subcommand("show", "Print the leader's name; exit code 7 if there is no leader")
      ->callback([&action] { action = leader_show; });
  CLI::App& transfer = *leader.add_subcommand("transfer", "Transfer leadership to another member");
  transfer
      .add_option("NAME", *bind_argument<std::string>(transfer, action, leader_transfer),
                  "The new leader; default: by leader-priority, then the most up-to-date voter")
      // An unset variable in a script must not cause a transfer to an arbitrary member.
      ->check([](const std::string& name) {
        return name.empty() ? std::string("NAME is empty") : std::string();
      });
  transfer.footer("Writes are delayed for a few milliseconds; none is lost or rejected.");
  for (CLI::App* command : leader.get_subcommands({})) command->fallthrough();
}

void add_events(CLI::App& app, Action& action) {
  CLI::App& command =
      *app.add_subcommand("events", "List recent changes of leader, outages and warnings");
  auto options = bind_arguments<ClusterEventsOptions>(command, action, cluster_events);
  add_time(
      command, "--since",
      [options](PointInTime since) {
        options->since = since.time;
        options->ago = since.ago;
      },
      "Only from this time on");
  add_number(
      command, "--limit", 1,
      [options](std::uint64_t limit) {
        options->limit = static_cast<std::uint32_t>(std::min<std::uint64_t>(limit, UINT32_MAX));
      },
      "Only the newest N; default: 100, at most 1000");
  command.footer(
      "Merges the records of all members in reach, oldest first. Works without a quorum.\n\n  "
      "coordctl events --since 1h");
}

void add_config(CLI::App& app, Action& action) {
  CLI::App& config =
      *app.add_subcommand("config", "Change limits, quotas and history on all members at once");
  config.require_subcommand(1);
  config.fallthrough();
  config.add_subcommand("list", "Print the values in force, and where they come from")
      ->callback([&action] { action = config_list; });
  CLI::App& set = *config.add_subcommand("set", "Override the members' own values of a setting");
  auto arguments = bind_arguments<SettingArguments>(set, action, config_set);
  add_name(set, arguments->name, "A setting of config list");
  set.add_option_function<std::string>(
      "VALUE", [arguments](const std::string& value) { arguments->value = value; },
      "As in coordd's settings file");
  set.add_flag("--replace", arguments->replace, "Replace a whole list of quotas");
  set.footer(
      "Takes effect at once, and lasts until config unset. In a list of quotas, the entries\n"
      "with other names stay.\n\n"
      "  coordctl config set history-keep 6h\n"
      "  coordctl config set max-host-rate 10.0.0.7=100");
  CLI::App& unset = *config.add_subcommand("unset", "Return to the members' own values");
  auto removed = bind_arguments<SettingArguments>(unset, action, config_unset);
  add_name(unset, removed->name, "A setting of config list");
  unset.add_option_function<std::string>(
      "ENTRY", [removed](const std::string& entry) { removed->value = entry; },
      "Remove only this prefix, user or host from a list of quotas");
  for (CLI::App* command : config.get_subcommands({})) command->fallthrough();
}

}  // namespace coord::ctl
