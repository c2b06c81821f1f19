// Flags and help of lock, elect, group, lease and session.
#include <unistd.h>

#include <array>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "client/coordctl/cli/cli.h"
#include "client/coordctl/commands/commands.h"
#include "schema/limits.h"

namespace coord::ctl {

namespace {

void add_lease_id(CLI::App& command, LeaseId& id) {
  add_number(command, "ID", id, "The lease ID, as printed by `lease grant`")->required();
}

void add_lease(CLI::App& app, Action& action) {
  CLI::App& lease =
      *app.add_subcommand("lease", "Manage leases, which make keys expire unless renewed");
  lease.require_subcommand(1);
  lease.footer("  coordctl put worker/7 busy --lease $(coordctl lease grant 10s)");
  lease.fallthrough();

  CLI::App& grant = *lease.add_subcommand("grant", "Create a lease and print its ID");
  add_duration(grant, "TTL", *bind_argument<milliseconds>(grant, action, lease_grant),
               "Time to live after the last renewal, e.g. 10s")
      ->required();
  CLI::App& revoke = *lease.add_subcommand(
      "revoke", "Revoke a lease: delete its keys, and free its locks at once");
  add_lease_id(revoke, *bind_argument<LeaseId>(revoke, action, lease_revoke));
  CLI::App& keepalive =
      *lease.add_subcommand("keepalive", "Keep renewing a lease until interrupted");
  auto keepalive_arguments = bind_arguments<KeepaliveArguments>(keepalive, action, lease_keepalive);
  add_lease_id(keepalive, keepalive_arguments->id);
  keepalive.add_flag("--once", keepalive_arguments->once, "Renew once and exit");
  CLI::App& ttl = *lease.add_subcommand("ttl", "Show the remaining time and the keys of a lease");
  add_lease_id(ttl, *bind_argument<LeaseId>(ttl, action, lease_ttl));
  CLI::App& list = *lease.add_subcommand("list", "List all leases");
  list.callback([&action] { action = lease_list; });
  for (CLI::App* command : {&grant, &revoke, &keepalive, &ttl, &list}) command->fallthrough();
}

void add_session(CLI::App& app, Action& action) {
  CLI::App& session =
      *app.add_subcommand("session", "Inspect or end sessions, the leases of running clients");
  session.require_subcommand(1);
  session.footer("  coordctl session list");
  session.fallthrough();
  CLI::App& list =
      *session.add_subcommand("list", "List all sessions with their clients and locks");
  list.fallthrough();
  list.callback([&action] { action = session_list; });
  CLI::App& show =
      *session.add_subcommand("show", "Show a session's client, keys, and held and awaited locks");
  CLI::App& kill =
      *session.add_subcommand("kill", "End a session: break its locks and delete its keys");
  const std::string help = "The session ID, as printed by `session list`";
  add_number(show, "ID", *bind_argument<LeaseId>(show, action, session_show), help)->required();
  auto killed = bind_arguments<KillArguments>(kill, action, session_kill);
  add_number(kill, "ID", killed->id, help)->required();
  kill.add_flag("--skip-delay", killed->skip_delay,
                "Pass its locks and shards on at once, also after an earlier kill");
  kill.footer(
      "The next holder waits until the former one has stopped, at most for the session's TTL.\n"
      "The keys go at once, and so do the locks of etcd's and ZooKeeper's clients, which are "
      "keys.\n\n"
      "  coordctl session kill 4711");
}

// The flags that lock and elect have in common.
struct HoldFlags {
  std::optional<milliseconds> wait;
  bool list = false;
  std::string show;
  std::string history;
  std::uint64_t limit = 100;
  std::string to_break;
  bool skip_delay = false;

  bool inspects() const { return list || !show.empty() || !history.empty() || !to_break.empty(); }
  ExitCode inspect(Context& context, const LockName& given) const {
    const bool elections = given.election;
    if (list) return lock_list(context, given);
    if (!show.empty()) return lock_show(context, {.name = show, .election = elections});
    if (!history.empty()) return lock_history(context, {history, elections}, limit);
    return lock_break(
        context, {.lock = {.name = to_break, .election = elections}, .skip_delay = skip_delay});
  }
};

// `others`: the flags that are mutually exclusive with NAME, --list, --show, --history and --break.
void add_hold_flags(CLI::App& command, HoldFlags& flags, CLI::Option* name,
                    std::vector<CLI::Option*> others, bool elections) {
  add_wait(command, flags.wait);
  const std::string what = elections ? "election" : "lock";
  CLI::Option* const list =
      command.add_flag("--list", flags.list,
                       std::string(elections ? "List the elections that have a leader"
                                             : "List the locks that are held") +
                           "; NAME is then a prefix");
  others.push_back(
      command.add_option("--show", flags.show, "Show the holders and waiters of the " + what));
  others.back()->type_name("NAME");
  others.push_back(command.add_option("--history", flags.history,
                                      "Show the past holders, and how each hold ended"));
  others.back()->type_name("NAME");
  add_number(
      command, "--limit", 1, [&flags](std::uint64_t limit) { flags.limit = limit; },
      "With --history: at most N holds, the latest first; default: 100")
      ->needs(others.back());
  others.push_back(
      command.add_option("--break", flags.to_break,
                         "Take the " + what + " away; it passes on when its holder has stopped"));
  others.back()->type_name("NAME");
  command
      .add_flag("--skip-delay", flags.skip_delay,
                "With --break: wait neither for the holder nor for its --delay")
      ->needs(others.back());
  for (std::size_t i = 0; i < others.size(); ++i) {
    others[i]->excludes(name)->excludes(list);
    for (std::size_t j = 0; j < i; ++j) others[i]->excludes(others[j]);
  }
}

[[noreturn]] void refuse_list_arguments() {
  throw CLI::ValidationError("--list", "takes one prefix at most, and runs no command");
}

CLI::Option* add_permits(CLI::App& command, const std::string& name, std::uint32_t& target,
                         const std::string& help) {
  const auto set = [name, &target](std::uint64_t number) {
    if (number > UINT32_MAX) throw CLI::ValidationError(name, "must be less than 2^32");
    target = static_cast<std::uint32_t>(number);
  };
  return add_number(command, name, 1, set, help);
}

struct LockLine {
  LockArguments arguments;
  HoldFlags flags;
};

void add_lock(CLI::App& app, Action& action, const Globals& globals) {
  CLI::App& command =
      *app.add_subcommand("lock", "Hold a lock while a command runs, or inspect locks");
  auto line = std::make_shared<LockLine>();
  auto* name = command.add_option("NAME", line->arguments.name, "The lock to acquire");
  add_program(command, "The command to run; default: hold the lock until interrupted");
  auto* others = add_repeatable(
      command, "--and", "NAME",
      [line](const std::string& other) { line->arguments.others.push_back(other); },
      "Also acquire this lock, in the same step; may be repeated");
  auto* shared = command.add_flag("--shared", line->arguments.shared,
                                  "Share the lock with other --shared holders");
  auto* permits = add_permits(command, "--permits", line->arguments.permits,
                              "Admit N holders at once; all must give the same N; default: 1");
  permits->excludes(shared);
  add_permits(command, "--take", line->arguments.take, "Take N of the permits; default: 1")
      ->needs(permits);
  add_delay(command, line->arguments.delay);
  add_duration(command, "--ttl", line->arguments.ttl,
               "How long the lock stays held after its holder dies; default: 10s");
  add_grace(command, line->arguments.grace);
  add_unguarded(command, line->arguments.unguarded);
  add_hold_flags(command, line->flags, name, {}, false);
  others->needs(name)->excludes("--list");
  command.footer(
      "Everything from the first word of COMMAND on is passed to the command, even flags that\n"
      "coordctl knows, such as --help, so put coordctl's own flags first. No shell is involved;\n"
      "for pipes and variables use sh -c '...'. The command's environment has COORD_LOCK_NAME,\n"
      "COORD_LOCK_TOKEN (the fencing token, which increases with every holder) and\n"
      "COORD_LOCK_SESSION. coordctl forwards signals to the command and exits with its exit\n"
      "code. Exit code 5 means that the lock was not acquired, or was lost.\n\n"
      "Each caller runs its command in turn. To run it once among all, see coordctl job run.\n\n"
      "A coordctl that the command runs uses the same endpoints, TLS files and user. With --user\n"
      "it gets a token that ends with the command, never the password. Its writes fail with exit\n"
      "code 5 once the lock is lost, unless the lock is --shared or has several --permits.\n\n"
      "If the command exits with 0, the lock is released, and its descendants keep running.\n"
      "After another code they first get SIGTERM, and SIGKILL after --grace, except for daemons\n"
      "that were started with setsid. If the command dies of a signal, or exits after\n"
      "Ctrl-C or a signal to terminate, the daemons end too. If the lock cannot be renewed, or\n"
      "coordctl is killed, the command and all its descendants get SIGTERM, and SIGKILL before\n"
      "anyone else can acquire the lock. So they do after --break or `session kill`, with up to\n"
      "5 s between the signals: the next holder waits for their end, at most for --ttl.\n\n"
      "This does not cover work that a service does for the command (docker run, ssh), programs\n"
      "that run as another user (use `sudo coordctl lock ...`, not `... -- sudo`), other process\n"
      "groups if /proc is not mounted, a watchdog process that is killed together with coordctl,\n"
      "or --skip-delay. An explicit guard is safe in all these cases: see coordctl put --help.\n\n"
      "Without a command, coordctl prints NAME<tab>token N once it holds the lock. It releases\n"
      "the lock on SIGINT or SIGTERM, or when the reader of its standard output goes away.\n\n"
      "  coordctl lock backups --wait 30s -- ./backup.sh\n"
      "  coordctl lock uploads --permits 3 -- ./upload.sh\n"
      "  coordctl lock account/7 --and account/9 -- ./transfer.sh\n"
      "  coordctl lock --show backups\n"
      "  coordctl lock --history backups\n"
      "  coordctl lock --list billing/");
  command.callback([&action, &globals, line, name] {
    line->arguments.command = globals.program;
    if (!line->flags.inspects() && name->count() == 0) {
      throw CLI::RequiredError("NAME (or --list, --show NAME, --history NAME or --break NAME)");
    }
    if (line->flags.list && !globals.program.empty()) refuse_list_arguments();
    line->arguments.wait = line->flags.wait;
    action = [line](Context& context) {
      return line->flags.inspects()
                 ? line->flags.inspect(context, {.name = line->arguments.name, .election = false})
                 : lock(context, line->arguments);
    };
  });
}

struct ElectLine {
  ElectArguments arguments;
  HoldFlags flags;
  std::string leader;
  ObserveArguments observe;
};

ExitCode run_elect_line(Context& context, const ElectLine& line) {
  if (line.flags.inspects()) {
    return line.flags.inspect(context, {.name = line.arguments.name, .election = true});
  }
  if (!line.leader.empty()) return elect_leader(context, line.leader);
  if (!line.observe.name.empty()) return elect_observe(context, line.observe);
  return elect(context, line.arguments);
}

std::string host_name() {
  std::array<char, 256> name{};
  return ::gethostname(name.data(), name.size() - 1) == 0 ? name.data() : "";
}

void add_elect(CLI::App& app, Action& action, const Globals& globals) {
  CLI::App& command =
      *app.add_subcommand("elect", "Campaign and run a command as leader, or inspect elections");
  auto line = std::make_shared<ElectLine>();
  auto* name = command.add_option("NAME", line->arguments.name, "The election to campaign in");
  auto* value = command.add_option("VALUE", line->arguments.value,
                                   "The value to publish as leader; - reads standard input; "
                                   "default with -- COMMAND: the host name");
  add_program(command, "The command to run as leader; default: lead until interrupted");
  add_duration(command, "--ttl", line->arguments.ttl,
               "How long the leadership stays held after the leader dies; default: 10s");
  add_delay(command, line->arguments.delay);
  add_grace(command, line->arguments.grace);
  add_unguarded(command, line->arguments.unguarded);
  auto* leader = command.add_option("--leader", line->leader, "Print the current leader's value");
  auto* observe = command.add_option("--observe", line->observe.name,
                                     "Print the current leader and every change of leader");
  auto* count = add_count(command, line->observe.count, "With --observe: exit after N lines");
  leader->type_name("NAME");
  observe->type_name("NAME");
  add_hold_flags(command, line->flags, name, {leader, observe}, true);
  count->needs(observe);
  command
      .add_flag("--again", line->arguments.again,
                "Wait through outages, and campaign again after each loss")
      ->needs(name)
      ->excludes("--wait")
      ->excludes("--try")
      ->excludes("--list");
  command.footer(
      "The command's environment has COORD_ELECTION_NAME, COORD_ELECTION_VALUE,\n"
      "COORD_ELECTION_TOKEN (the fencing token, which increases with every leader) and\n"
      "COORD_ELECTION_SESSION. Everything else works as for lock. --observe prints\n"
      "TOKEN<tab>VALUE, or - when the leader is gone and has no successor. --leader exits with\n"
      "code 3 if there is no leader.\n\n"
      "With --again the command runs each time that this process is elected. coordctl exits\n"
      "when the command exits while it leads, after a signal to terminate, or with an error that\n"
      "waiting cannot mend.\n\n"
      "  coordctl elect scheduler -- ./schedule.sh\n"
      "  coordctl elect scheduler 10.0.0.7:8080 --again -- ./schedule.sh\n"
      "  coordctl elect --leader scheduler");
  command.callback([&action, &globals, line, name, value] {
    ElectArguments& arguments = line->arguments;
    arguments.command = globals.program;
    const bool inspects =
        line->flags.inspects() || !line->leader.empty() || !line->observe.name.empty();
    if (!inspects && (name->count() == 0 || (value->count() == 0 && arguments.command.empty()))) {
      throw CLI::RequiredError(
          "NAME VALUE, or NAME -- COMMAND (or --list, --leader NAME, --observe NAME, ...)");
    }
    if (line->flags.list && (value->count() != 0 || !globals.program.empty())) {
      refuse_list_arguments();
    }
    if (value->count() == 0) arguments.value = host_name();
    arguments.wait = line->flags.wait;
    action = [line](Context& context) { return run_elect_line(context, *line); };
  });
}

void add_shard_number(CLI::App& command, const std::string& name, std::uint32_t& target,
                      const std::string& help) {
  const auto set = [name, &target](std::uint64_t number) {
    if (number > limits::kGroupShardsMax) {
      throw CLI::ValidationError(
          name, fmt::format("a group has at most {} shards", limits::kGroupShardsMax));
    }
    target = static_cast<std::uint32_t>(number);
  };
  add_number(command, name, 0, set, help)->required();
}

void add_group_join(CLI::App& group, Action& action) {
  CLI::App& join =
      *group.add_subcommand("join", "Run a command for each shard that this process owns");
  auto arguments = bind_arguments<JoinArguments>(join, action, group_join);
  arguments->value = host_name();
  join.add_option("NAME", arguments->name, "The group to join")->required();
  join.add_option("VALUE", arguments->value,
                  "The value to publish; - reads standard input; default: the host name");
  add_program(join, "The command to run for each shard");
  add_shard_number(join, "--shards", arguments->shards,
                   "The number of shards, the same for all workers; 0 only publishes VALUE");
  add_duration(join, "--ttl", arguments->ttl,
               "How long the shards stay with a worker that has died; default: 10s");
  add_duration(join, "--delay", arguments->delay,
               "After an expiry or a break, admit no next owner for this long; at most 1h");
  add_grace(join, arguments->grace);
  add_unguarded(join, arguments->unguarded);
  join.add_flag("--keep-going", arguments->keep_going,
                "Run a failed command again after growing pauses, and keep the other shards");
  CLI::Option* const id = join.add_option(
      "--id", arguments->id, "Identifies the worker across restarts, as in a StatefulSet");
  add_duration(join, "--return-within", arguments->return_within,
               "How long its shards wait for the next worker with this --id; at most 1h");
  join.get_option("--return-within")->needs(id);
  join.footer(
      "The command's environment has COORD_SHARD_GROUP, COORD_SHARD_NUMBER (from 0),\n"
      "COORD_SHARD_COUNT, COORD_SHARD_TOKEN (the fencing token) and COORD_SHARD_SESSION.\n"
      "A coordctl that it runs writes only while the shard is held.\n\n"
      "When a shard is wanted back or lost, its command and all descendants get SIGTERM, and\n"
      "then SIGKILL, from the same watchdog as under lock. The shard moves when they have ended.\n"
      "coordctl waits through outages, joins again after a loss, and leaves on SIGINT or SIGTERM.\n"
      "If a command exits by itself with 0, its shard stays here, idle. With any other code,\n"
      "coordctl stops the other commands, leaves the group, and exits with that code, unless\n"
      "there is --keep-going. With it, a shard that keeps failing moves to another worker.\n"
      "Of several workers with one --id, only one runs commands.\n\n"
      "  coordctl group join indexers 10.0.0.7:8080 --shards 64 --keep-going -- ./index.sh\n"
      "  coordctl group join frontends 10.0.0.7:8080 --shards 0");
}

void add_group(CLI::App& app, Action& action) {
  CLI::App& group = *app.add_subcommand("group", "Share shards among processes, or inspect groups");
  group.require_subcommand(1);
  group.fallthrough();
  add_group_join(group, action);
  CLI::App& list = *group.add_subcommand("list", "List the groups");
  list.add_option("PREFIX", *bind_arguments<std::string>(list, action, group_list),
                  "Only the names with this prefix");
  CLI::App& show =
      *group.add_subcommand("show", "Show who owns which shards, and which do not run");
  show.add_option("NAME", *bind_arguments<std::string>(show, action, group_show), "The group")
      ->required();
  CLI::App& take =
      *group.add_subcommand("break", "Take a shard from an owner that does not release it");
  auto broken = bind_arguments<GroupBreakArguments>(take, action, group_break);
  take.add_option("NAME", broken->name, "The group")->required();
  add_shard_number(take, "SHARD", broken->shard, "The shard's number");
  take.add_flag("--skip-delay", broken->skip_delay,
                "Wait neither for the owner to stop or return, nor for its --delay");
  take.footer(
      "The next owner waits until the old one has stopped, at most for its TTL.\n\n"
      "  coordctl group break indexers 17");
  CLI::App& remove =
      *group.add_subcommand("remove", "End a group without workers, whose shards still wait");
  auto removed = bind_arguments<GroupRemoveArguments>(remove, action, group_remove);
  remove.add_option("NAME", removed->name, "The group")->required();
  remove.add_flag("--skip-delay", removed->skip_delay,
                  "Also end the wait for former workers that may still run");
  remove.footer(
      "The next worker may then join with another number of shards.\n\n"
      "  coordctl group remove indexers");
  list.footer("  coordctl group list billing/");
  for (CLI::App* command : {&group, &show}) command->footer("  coordctl group show indexers");
}

}  // namespace

void add_locks(CLI::App& app, Action& action, const Globals& globals) {
  add_lease(app, action);
  add_session(app, action);
  add_lock(app, action, globals);
  add_elect(app, action, globals);
  add_group(app, action);
}

}  // namespace coord::ctl
