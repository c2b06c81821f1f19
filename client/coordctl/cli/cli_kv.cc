// Flags and help of the commands on keys.
#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <chrono>
#include <cstdlib>
#include <initializer_list>
#include <memory>
#include <string>

#include "client/coordctl/cli/cli.h"
#include "client/coordctl/commands/commands.h"
#include "client/coordctl/commands/txn_parser.h"
#include "client/coordctl/io/text.h"
#include "raft/base/ascii.h"
#include "raft/base/text.h"

namespace coord::ctl {

namespace {

// Returns KIND:NAME:TOKEN or shard:GROUP:NUMBER:TOKEN from the variables that `lock`, `elect` or
// `group join` has set for its program. Any other text than such a kind is returned as it is.
std::string complete_guard(std::string text) {
  const auto add = [&text](const char* command, std::initializer_list<const char*> names) {
    for (const char* name : names) {
      const char* const value = std::getenv(name);
      if (value == nullptr) {
        throw CLI::ValidationError(
            "--guard",
            fmt::format("{} is not set: is this running under coordctl {}?", name, command));
      }
      text.append(":").append(value);
    }
  };
  if (text == "lock") add("lock", {"COORD_LOCK_NAME", "COORD_LOCK_TOKEN"});
  if (text == "election") add("elect", {"COORD_ELECTION_NAME", "COORD_ELECTION_TOKEN"});
  if (text == "shard")
    add("group join", {"COORD_SHARD_GROUP", "COORD_SHARD_NUMBER", "COORD_SHARD_TOKEN"});
  return text;
}

Guard read_guard(const std::string& given) {
  std::string text = complete_guard(given);
  const std::string kind = text.substr(0, text.find(':'));
  const bool shard = kind == "shard";
  if ((!shard && kind != "lock" && kind != "election") ||
      std::ranges::count(text, ':') < (shard ? 3 : 2)) {
    throw CLI::ValidationError(
        "--guard", fmt::format("must be lock, election, shard, lock:NAME:TOKEN, "
                               "election:NAME:TOKEN or shard:GROUP:NUMBER:TOKEN, not {}",
                               brief(given)));
  }
  const auto take_last = [&text](std::uint64_t least) {
    const std::size_t colon = text.rfind(':');
    const std::uint64_t number = parse_option_number("--guard", text.substr(colon + 1), least);
    text.resize(colon);
    return number;
  };
  Guard guard;
  guard.token = LockToken(take_last(1));
  if (shard)
    guard.shard = static_cast<std::uint32_t>(std::min<std::uint64_t>(take_last(0), UINT32_MAX));
  guard.lock = {.name = text.substr(kind.size() + 1), .election = kind == "election"};
  if (guard.lock.name.empty()) {
    throw CLI::ValidationError("--guard", "the name is empty: is a variable unset?");
  }
  return guard;
}

void add_guard(CLI::App& command, Guard& target) {
  CLI::Option* const guard =
      command
          .add_option_function<std::string>(
              "--guard", [&target](const std::string& text) { target = read_guard(text); },
              "Write only while this is held, else exit code 5; default: the enclosing exclusive "
              "hold")
          ->type_name("lock|election|shard");
  command
      .add_flag_callback(
          "--unguarded", [&target] { target = Guard::unguarded(); },
          "Write even if the enclosing lock, election, job or shard is lost")
      ->excludes(guard);
}

struct ExpiryHelp {
  const char* ttl = "Delete the key after this time";
  const char* keep_lease = "Keep the lease or TTL of an existing key; default: remove it";
};

// Adds --ttl and --keep-lease, and returns them.
template <class Arguments>
std::array<CLI::Option*, 2> add_expiry(CLI::App& command, Arguments& arguments,
                                       ExpiryHelp help = {}) {
  const auto take = [&arguments](const std::string& text) {
    const Result<milliseconds> ttl = parse_duration(text);
    if (!ttl) throw CLI::ValidationError("--ttl", ttl.error().message);
    if (ttl->count() == 0) throw CLI::ValidationError("--ttl", "must be at least 1ms");
    arguments.ttl = *ttl;
  };
  return {command.add_option_function<std::string>("--ttl", take, help.ttl)->type_name("DURATION"),
          command.add_flag("--keep-lease", arguments.keep_lease, help.keep_lease)};
}

void add_put(CLI::App& app, Action& action) {
  CLI::App& command = *app.add_subcommand("put", "Set the value of a key");
  auto arguments = std::make_shared<PutArguments>();
  command.add_option("KEY", arguments->key)->required();
  auto* value =
      command.add_option("VALUE", arguments->value, "The value; - reads it from standard input");
  auto* file =
      command.add_option("--file", arguments->file, "Take the value from this file, byte for byte")
          ->type_name("FILE")
          ->check(not_empty)
          ->excludes(value);
  command.callback([&action, arguments, value, file] {
    if (value->count() + file->count() == 0) {
      throw CLI::ValidationError(
          "VALUE is required; - reads it from standard input, --file from a file");
    }
    action = [arguments](Context& context) { return put(context, *arguments); };
  });
  auto* lease = add_number(command, "--lease", arguments->lease,
                           "Attach the key to this lease, so that it expires with the lease");
  const auto [ttl, keep] = add_expiry(command, *arguments);
  lease->excludes(ttl->excludes(keep))->excludes(keep);
  command.add_flag("--prev", arguments->want_previous, "Also print the previous value");
  add_guard(command, arguments->guard);
  command.footer(
      "Prints the revision of the write. Under lock, elect, job run or group join, a write fails\n"
      "if that hold is lost. To guard it elsewhere, or under another login, use\n"
      "--guard lock:NAME:TOKEN, election:NAME:TOKEN or shard:GROUP:NUMBER:TOKEN.\n\n"
      "  coordctl put greeting hello\n"
      "  coordctl put certificate --file certificate.der\n"
      "  coordctl put maintenance on --ttl 10m\n"
      "  coordctl put worker/7 busy --lease 4711\n"
      "  coordctl lock report -- sh -c './report.sh > report.txt &&\n"
      "      coordctl put report --file report.txt'");
}

SortBy read_sort_by(const std::string& text) {
  // In the order of SortBy.
  constexpr std::array kNames = {"key", "version", "create-rev", "mod-rev", "value"};
  const auto found = std::find(kNames.begin(), kNames.end(), text);
  if (found != kNames.end()) return static_cast<SortBy>(found - kNames.begin());
  throw CLI::ValidationError(
      "--sort", fmt::format("must be one of {}, not {}", fmt::join(kNames, ", "), brief(text)));
}

void add_selection(CLI::App& command, GetArguments& arguments, CLI::Option* prefix) {
  command
      .add_option_function<std::string>(
          "--sort",
          [&arguments](const std::string& text) { arguments.sort_by = read_sort_by(text); },
          "With --prefix: sort by key (default), version, create-rev, mod-rev or value")
      ->type_name("FIELD")
      ->needs(prefix);
  command.add_flag("--descending", arguments.descending, "With --prefix: the greatest first")
      ->needs(prefix);
  const auto add_bound = [&](const char* name, Revision& bound, const std::string& keys) {
    add_number(
        command, name, 1, [&bound](std::uint64_t number) { bound = Revision(number); },
        "With --prefix: only keys " + keys)
        ->needs(prefix);
  };
  add_bound("--min-create-rev", arguments.created.min, "created at revision N or later");
  add_bound("--max-create-rev", arguments.created.max, "created at revision N or earlier");
  add_bound("--min-mod-rev", arguments.modified.min, "last changed at revision N or later");
  add_bound("--max-mod-rev", arguments.modified.max, "last changed at revision N or earlier");
}

void add_partial(CLI::App& command, bool& partial) {
  command.add_flag("--partial", partial,
                   "Accept a point in the past at which a large delete had removed only some keys");
}

void add_get(CLI::App& app, Action& action) {
  CLI::App& command = *app.add_subcommand("get", "Read a key, or all keys with a prefix");
  auto arguments = bind_arguments<GetArguments>(command, action, get);
  command.add_option("KEY", arguments->key, "The key, or the prefix")->required();
  auto* prefix = command.add_flag("--prefix", arguments->prefix, "Every key that starts with KEY");
  add_number(
      command, "--limit", 0, [arguments](std::uint64_t limit) { arguments->limit = limit; },
      "With --prefix: print at most N keys");
  command.add_option("--from", arguments->from, "With --prefix: start at this key")
      ->type_name("KEY")
      ->needs(prefix);
  command.add_option("--to", arguments->to, "With --prefix: stop before this key")
      ->type_name("KEY")
      ->needs(prefix);
  add_selection(command, *arguments, prefix);
  auto* count = command.add_flag("--count", arguments->count, "Print only the number of keys");
  auto* revision = add_number(command, "--rev", arguments->revision, "Read as of this revision");
  auto* at = add_time(
                 command, "--at", [arguments](PointInTime time) { arguments->at = time; },
                 "Read as of this time")
                 ->excludes(revision);
  add_partial(command, arguments->partial);
  command
      .add_flag("--stale", arguments->stale,
                "Read the contacted member's local state; works without a quorum")
      ->excludes(at);
  auto* keys_only = command.add_flag("--keys-only", arguments->keys_only, "Print only keys");
  auto* value_only = command.add_flag("--value-only", arguments->value_only, "Print only values");
  value_only->excludes(keys_only);
  count->excludes(keys_only)->excludes(value_only);
  command.footer(
      "Without --prefix, prints the value and a newline, or with --value-only exactly the bytes\n"
      "of the value. With --prefix, prints one line KEY<tab>VALUE per key, with tabs, newlines,\n"
      "backslashes and invalid UTF-8 escaped (\\t \\n \\\\ \\xHH), or with --value-only each\n"
      "value and a newline. A missing key is exit code 3; a prefix without keys prints nothing.\n"
      "If --limit cuts the list short, standard error shows the --from to continue with.\n\n"
      "  coordctl get greeting\n"
      "  coordctl get worker/ --prefix --keys-only\n"
      "  coordctl get worker/ --prefix --sort mod-rev --descending --limit 10\n"
      "  coordctl get certificate --value-only > certificate.der");
}

void add_history(CLI::App& app, Action& action) {
  CLI::App& command = *app.add_subcommand("history", "Print the changes of a key, newest first");
  auto arguments = bind_arguments<HistoryArguments>(command, action, history);
  command.add_option("KEY", arguments->key, "The key")->required();
  add_number(
      command, "--limit", 0, [arguments](std::uint64_t limit) { arguments->limit = limit; },
      "Print at most N changes");
  command
      .add_option("--from", arguments->archive,
                  "Read this folder of snapshot follow instead of a cluster; TMPDIR needs room for "
                  "its state")
      ->type_name("ARCHIVE")
      ->check(not_empty);
  command.footer(
      "Prints one line per change: REVISION<tab>TIME<tab>AUTHOR<tab>put<tab>VALUE or\n"
      "REVISION<tab>TIME<tab>AUTHOR<tab>delete, escaped as by get. Unknown fields are a dash.\n"
      "coordd --history-keep sets how much history is kept. Exit code 3 if the key has none.\n\n"
      "  coordctl history greeting --limit 10");
}

void add_del(CLI::App& app, Action& action) {
  CLI::App& command = *app.add_subcommand("del", "Delete a key, or all keys with a prefix");
  auto arguments = std::make_shared<DeleteArguments>();
  auto* key = command.add_option("KEY", arguments->key, "The key, or the prefix");
  auto* prefix = command.add_flag("--prefix", arguments->prefix, "Every key that starts with KEY");
  auto* all = command.add_flag("--all", arguments->all, "Every key of the cluster, without KEY");
  command.callback([&action, arguments, key] {
    if (!arguments->all && key->count() == 0) throw CLI::RequiredError("KEY");
    if (arguments->all && !arguments->key.empty()) {
      throw CLI::ValidationError(
          "--all deletes every key, and takes no KEY: did you mean --prefix?");
    }
    if (!arguments->all && arguments->prefix && arguments->key.empty()) {
      throw CLI::ValidationError(
          "the prefix is empty: is a variable unset? --all deletes every key");
    }
    arguments->prefix = arguments->prefix || arguments->all;
    action = [arguments](Context& context) { return del(context, *arguments); };
  });
  auto* dry_run = command.add_flag("--dry-run", arguments->dry_run,
                                   "Only print how many keys would be deleted");
  command.add_flag("--prev", arguments->want_previous, "Also print the deleted keys and values");
  auto* value =
      command
          .add_option_function<std::string>(
              "--expect", [arguments](const std::string& text) { arguments->expect_value = text; },
              "Delete only if the key has this value; else exit code 4")
          ->type_name("VALUE");
  auto* revision = add_number(
      command, "--expect-rev", 1,
      [arguments](std::uint64_t number) { arguments->expect_revision = number; },
      "Delete only if the key was last changed at this revision; else exit code 4");
  value->excludes(revision);
  for (CLI::Option* condition : {value, revision}) {
    condition->excludes(prefix)->excludes(all)->excludes(dry_run);
  }
  command.add_flag("--yes", arguments->yes,
                   "With --prefix or --all on a terminal: do not ask for confirmation");
  add_guard(command, arguments->guard);
  command.footer("Prints how many keys were deleted. Deleting none is not an error.");
}

void add_cas(CLI::App& app, Action& action) {
  CLI::App& command =
      *app.add_subcommand("cas", "Compare and swap: set a key if it is in the expected state");
  auto arguments = bind_arguments<CasArguments>(command, action, cas);
  command.add_option("KEY", arguments->key)->required();
  command.add_option("--set", arguments->value, "The new value; - reads it from standard input")
      ->required();
  auto* expectation = command.add_option_group("expectation", "Exactly one is required");
  expectation
      ->add_option_function<std::string>(
          "--expect", [arguments](const std::string& value) { arguments->expect_value = value; },
          "Require this value")
      ->type_name("VALUE");
  add_number(
      *expectation, "--expect-rev", 0,
      [arguments](std::uint64_t revision) { arguments->expect_revision = revision; },
      "Require that the key was last changed at this revision");
  expectation->add_flag("--expect-absent", arguments->expect_absent,
                        "Require that the key does not exist");
  expectation->require_option(1);
  const auto [ttl, keep] = add_expiry(command, *arguments);
  ttl->excludes(keep);
  add_guard(command, arguments->guard);
  command.footer(
      "If the comparison fails, the exit code is 4 and the error shows the current value.\n\n"
      "  coordctl cas counter --expect 41 --set 42\n"
      "  coordctl cas owner --expect-absent --set me");
}

void add_increment(CLI::App& app, Action& action) {
  CLI::App& command = *app.add_subcommand("increment", "Add to a counter, and print the sum");
  auto arguments = bind_arguments<IncrementArguments>(command, action, increment);
  command.add_option("KEY", arguments->key, "A missing key counts as 0")->required();
  const auto take = [arguments](const std::string& text) {
    const auto by = parse_number<std::int64_t>(text);
    if (!by) throw CLI::ValidationError("--by", brief(text) + " is not a 64-bit integer");
    arguments->by = *by;
  };
  command.add_option_function<std::string>("--by", take, "May be negative; default: 1")
      ->type_name("N");
  add_expiry(command, *arguments,
             {.ttl = "Delete a new key after this time",
              .keep_lease = "Create no key; if KEY is missing, exit code 3"});
  add_guard(command, arguments->guard);
  command.footer(
      "An existing key keeps its lease or TTL.\n\n  coordctl increment requests/ada --ttl 1m");
}

void add_txn(CLI::App& app, Action& action) {
  CLI::App& command =
      *app.add_subcommand("txn", "Run several operations atomically, with conditions");
  add_guard(command, bind_arguments<TxnArguments>(command, action, run_txn)->guard);
  command.footer(kTxnHelp);
}

void add_watch(CLI::App& app, Action& action) {
  CLI::App& command = *app.add_subcommand("watch", "Print every change of a key or a prefix");
  auto arguments = bind_arguments<WatchArguments>(command, action, watch);
  command.add_option("KEY", arguments->key, "The key, or the prefix")->required();
  command.add_flag("--prefix", arguments->prefix, "Every key that starts with KEY");
  add_program(command, "After --: a command to run for each change, instead of printing it");
  add_number(command, "--rev", arguments->revision, "Start at this revision; default: now");
  command.add_flag("--list", arguments->list,
                   "First list the existing keys (as of --rev, if given), then the later changes");
  add_count(command, arguments->count, "Exit after N changes");
  command.add_flag("--prev", arguments->want_previous,
                   "After each change, print the old value in a line of the type `previous`");
  command.add_flag("--until-now", arguments->until_now,
                   "Exit after the changes up to the current revision; for use with --rev");
  auto* stop = command.add_flag("--stop-on-failure", arguments->stop_on_failure,
                                "Exit if COMMAND fails; the default with --until-now or --count");
  command.add_flag("--keep-going", arguments->keep_going, "Continue if COMMAND fails")
      ->excludes(stop);
  command.footer(
      "Prints one line per change, in order, without gaps or duplicates:\n"
      "REVISION<tab>put<tab>KEY<tab>VALUE or REVISION<tab>delete<tab>KEY, escaped as by get.\n"
      "Keys found by --list have the type `listed` instead of `put` (in JSON: \"listed\": true)\n"
      "and do not count towards --count.\n\n"
      "COMMAND runs once per change, one run at a time. Its environment has COORD_WATCH_KEY,\n"
      "COORD_WATCH_TYPE (put, delete or listed) and COORD_WATCH_REVISION, and its standard\n"
      "input is the value. A failed run stops a watch that has an end, and no other. coordctl\n"
      "exits with the exit code of the last run.\n\n"
      "  coordctl watch config/ --prefix --list\n"
      "  coordctl watch ready --count 1\n"
      "  coordctl watch site.conf --list -- sh -c '[ $COORD_WATCH_TYPE = delete ] ||\n"
      "      { cat > site.new && mv site.new site.conf && nginx -s reload; }'");
}

// The flags that ls, du and find share. Returns those that need a scan by the member.
std::vector<CLI::Option*> add_listing(CLI::App& command, ListArguments& arguments) {
  add_number(command, "--rev", arguments.revision, "List as of this revision");
  add_partial(command, arguments.partial);
  return {
      command
          .add_option_function<std::string>(
              "--sort",
              [&arguments](const std::string& order) { arguments.largest_first = order == "size"; },
              "By name, the default, or the largest first")
          ->check(CLI::IsMember({"name", "size"}).description(""))
          ->type_name("name|size"),
      add_number(
          command, "--limit", 1, [&arguments](std::uint64_t limit) { arguments.limit = limit; },
          "Print at most this many; by size the default is 1000")};
}

CLI::Option* add_details(CLI::App& command, ListArguments& arguments) {
  return command.add_flag("-l,--long", arguments.details,
                          "Print size, version, revision, lease, time and author before each name");
}

void add_separator(CLI::App& command, ListArguments& arguments) {
  command.add_option("--separator", arguments.separator, "What separates the levels; default: /")
      ->check(not_empty);
}

void add_ls(CLI::App& app, Action& action) {
  CLI::App& command = *app.add_subcommand("ls", "List one level of the tree of keys");
  auto arguments = bind_arguments<ListArguments>(command, action, ls);
  command.add_option("PREFIX", arguments->prefix,
                     "The parent, with or without its final separator; default: the top");
  add_separator(command, *arguments);
  CLI::Option* details = add_details(command, *arguments);
  for (CLI::Option* option : add_listing(command, *arguments)) option->needs(details);
  command.footer(
      "Prints the keys directly below PREFIX, and each subtree once, with a final separator. The\n"
      "size of the subtrees does not affect the time, unless -l counts their bytes and keys. For\n"
      "all levels, use get --prefix --keys-only.\n\n"
      "  coordctl ls config/");
}

void add_du(CLI::App& app, Action& action) {
  CLI::App& command =
      *app.add_subcommand("du", "Print the number and size of the keys with a prefix");
  auto arguments = bind_arguments<ListArguments>(command, action, du);
  command.add_option("PREFIX", arguments->prefix, "Default: every key");
  add_number(
      command, "--depth", 0,
      [arguments](std::uint64_t depth) {
        arguments->depth = static_cast<std::uint32_t>(std::min<std::uint64_t>(depth, UINT32_MAX));
      },
      "First print each subtree that ends at the Nth separator after PREFIX, and the keys above");
  add_separator(command, *arguments);
  add_listing(command, *arguments);
  command.footer(
      "The size is that of the keys and their current values. The last line is the total.\n"
      "Quotas count more than keys, so notes on standard error give their figures.\n\n"
      "  coordctl du --depth 2 --sort size --limit 10");
}

void add_find(CLI::App& app, Action& action) {
  CLI::App& command = *app.add_subcommand("find", "List the keys that have a text in their name");
  auto arguments = bind_arguments<ListArguments>(command, action, find_keys);
  command.add_option("TEXT", arguments->text, "Any part of the name; not a pattern")->required();
  command.add_option("PREFIX", arguments->prefix, "Where to search; default: every key");
  command.add_flag("-i,--ignore-case", arguments->ignore_case, "A to Z match a to z");
  add_details(command, *arguments);
  add_listing(command, *arguments);
  command.footer("Exit code 3 if there is none.\n\n  coordctl find db-password config/");
}

void add_copy(CLI::App& app, Action& action, bool move) {
  CLI::App& command = move ? *app.add_subcommand("mv", "Rename a key atomically")
                           : *app.add_subcommand("cp", "Copy a key atomically");
  auto arguments = bind_arguments<CopyArguments>(command, action, copy_key);
  arguments->move = move;
  command.add_option("SOURCE", arguments->source, "An existing key")->required();
  command.add_option("TARGET", arguments->target, "The new key")->required();
  command.add_flag("--overwrite", arguments->overwrite,
                   "Replace TARGET if it exists; without this, that is exit code 4");
  add_guard(command, arguments->guard);
  command.footer(
      "TARGET gets the value and the lease of SOURCE. To copy a whole prefix, not atomically:\n\n"
      "  coordctl export old/ | coordctl import --strip-prefix old/ --add-prefix new/");
}

void add_export(CLI::App& app, Action& action) {
  CLI::App& command =
      *app.add_subcommand("export", "Write the keys with a prefix as JSON lines, or as files");
  auto arguments = bind_arguments<ExportArguments>(command, action, export_keys);
  command.add_option("PREFIX", arguments->prefix, "\"\" for every key")->required();
  auto* directory =
      command
          .add_option("--dir", arguments->directory, "Write each value to a file in this directory")
          ->type_name("DIR")
          ->check(not_empty);
  command
      .add_flag("--overwrite", arguments->overwrite,
                "Allow a --dir that is not empty, and replace files in it")
      ->needs(directory);
  command.add_flag("--leased", arguments->leased, "Include the keys that have a lease or TTL");
  auto* revision = add_number(command, "--rev", arguments->revision, "Export as of this revision");
  auto* at = add_time(
      command, "--at", [arguments](PointInTime time) { arguments->at = time; },
      "Export as of this time");
  add_partial(command, arguments->partial);
  auto* stale = command.add_flag("--stale", arguments->stale,
                                 "Read the contacted member's local state; works without a quorum");
  auto* backup =
      command
          .add_option("--from", arguments->backup,
                      "Read this backup instead of a cluster; TMPDIR needs room for its state")
          ->type_name("FILE")
          ->check(not_empty)
          ->excludes(stale);
  at->excludes(revision)->excludes(stale)->excludes(backup);
  command.footer(
      "All keys are read at one revision. Each line is {\"key\": ..., \"value\": ...}, with\n"
      "{\"base64\": ...} for bytes that are not UTF-8. Keys under _coord/ are never exported.\n\n"
      "With --dir, a file's path is its key after the last slash of PREFIX, and only you can read\n"
      "it. A key that cannot be a file there (a/../b, a//b, a/b beside a, one behind a symbolic\n"
      "link) is reported and left out, and the exit code is 1.\n\n"
      "  coordctl export config/ > config.jsonl\n"
      "  coordctl export config/ --at 10m > config.jsonl\n"
      "  coordctl export config/ --dir config\n"
      "  coordctl export config/ --from coord.backup > config.jsonl");
}

std::array<CLI::Option*, 3> add_record_options(CLI::App& command, RecordOptions& options) {
  const auto take = [&options](const std::string& text) {
    options.base64 = text == "all"      ? Base64::kAll
                     : text == "values" ? Base64::kValues
                                        : Base64::kNone;
  };
  return {command
              .add_option_function<std::string>(
                  "--base64", take, "Which strings to decode; default: as the format shows")
              ->check(CLI::IsMember({"none", "values", "all"}).description(""))
              ->type_name("none|values|all"),
          command.add_flag("--empty-values", options.empty_values,
                           "Accept a listing without values, and store empty ones"),
          command.add_flag("--leased", options.leased,
                           "Accept keys that had a lease or TTL; implied by export --leased")};
}

void add_import(CLI::App& app, Action& action) {
  CLI::App& command =
      *app.add_subcommand("import", "Put the keys of an export, or the files of a directory");
  auto arguments = bind_arguments<ImportArguments>(command, action, import_keys);
  auto* file = command
                   .add_option("FILE", arguments->file,
                               "JSON from export, get -o json, etcdctl get -w json or consul kv "
                               "export; default: standard input")
                   ->check(not_empty);
  auto* directory = command
                        .add_option("--dir", arguments->directory,
                                    "Put each file below this directory; its path there is the key")
                        ->type_name("DIR")
                        ->check(not_empty)
                        ->excludes(file);
  command
      .add_option("--strip-prefix", arguments->strip_prefix,
                  "Remove this from the start of every key")
      ->type_name("PREFIX")
      ->check(not_empty);
  command.add_option("--add-prefix", arguments->add_prefix, "Then put this before every key")
      ->type_name("PREFIX")
      ->check(not_empty);
  for (CLI::Option* option : add_record_options(command, arguments->records)) {
    option->excludes(directory);
  }
  command.add_flag("--dry-run", arguments->dry_run, "Only check the input, and count its keys");
  add_guard(command, arguments->guard);
  command.footer(
      "Checks all of the input first, keeping a copy in TMPDIR, so a bad line changes nothing. "
      "Then\n"
      "writes the keys in order, up to 128 in a transaction; an error says how many were written.\n"
      "Existing keys are overwritten, and no key gets a lease. --dir follows symbolic links that\n"
      "stay inside the directory, and skips other links, special files and .git.\n\n"
      "  coordctl import config.jsonl\n"
      "  coordctl import --dir config --add-prefix config/\n"
      "  coordctl export test/ | coordctl import --strip-prefix test/ --add-prefix live/");
}

}  // namespace

void add_keys(CLI::App& app, Action& action) {
  add_put(app, action);
  add_get(app, action);
  add_history(app, action);
  add_del(app, action);
  add_cas(app, action);
  add_increment(app, action);
  add_txn(app, action);
  add_watch(app, action);
  add_ls(app, action);
  add_du(app, action);
  add_find(app, action);
  add_copy(app, action, false);
  add_copy(app, action, true);
  add_export(app, action);
  add_import(app, action);
}

}  // namespace coord::ctl
