#include "client/coordctl/cli/suggestions.h"

#include <algorithm>
#include <array>
#include <cstddef>
#include <string_view>

#include "raft/base/text.h"

namespace coord::ctl {

namespace {

struct Suggestion {
  std::string_view typed;
  std::string_view meant;
};

// Commands familiar from etcd, ZooKeeper, Consul or a shell, and their equivalents here.
constexpr auto kCommands = std::to_array<Suggestion>({
    {"list", "ls"},
    {"dir", "ls"},
    {"keys", "get PREFIX --prefix --keys-only"},
    {"count", "get PREFIX --prefix --count"},
    {"size", "du"},
    {"copy", "cp"},
    {"move", "mv"},
    {"rename", "mv"},
    {"dump", "export"},
    {"load", "import"},
    {"users", "user list"},
    {"roles", "role list"},
    {"passwd", "user passwd"},
    {"read", "get"},
    {"cat", "get"},
    {"set", "put"},
    {"write", "put"},
    {"create", "cas KEY --expect-absent --set VALUE"},
    {"delete", "del"},
    {"rm", "del"},
    {"remove", "del"},
    {"deleteall", "del PREFIX --prefix"},
    {"rmr", "del PREFIX --prefix"},
    {"subscribe", "watch"},
    {"campaign", "elect"},
    {"election", "elect"},
    {"unlock", "lease revoke SESSION"},
    {"locks", "lock --list"},
    {"leases", "lease list"},
    {"groups", "group list"},
    {"jobs", "job list"},
    {"sessions", "session list"},
    {"members", "member list"},
    {"nodes", "member list"},
    {"endpoint", "status"},
    {"info", "status"},
    {"ping", "health"},
    {"move-leader", "leader transfer"},
    {"compaction", "compact"},
    {"lease show", "lease ttl"},
    {"lease get", "lease ttl"},
    {"lease info", "lease ttl"},
    {"lease timetolive", "lease ttl"},
    {"lease create", "lease grant"},
    {"lease new", "lease grant"},
    {"lease renew", "lease keepalive"},
    {"lease delete", "lease revoke"},
    {"lease rm", "lease revoke"},
    {"lease remove", "lease revoke"},
    {"lease kill", "lease revoke"},
    {"lease ls", "lease list"},
    {"session get", "session show"},
    {"session close", "session kill"},
    {"session revoke", "session kill"},
    {"session delete", "session kill"},
    {"session rm", "session kill"},
    {"session ls", "session list"},
    {"member rm", "member remove"},
    {"member delete", "member remove"},
    {"member ls", "member list"},
    {"member show", "member list"},
    {"member status", "status"},
    {"member move", "member update"},
    {"leader move", "leader transfer"},
    {"leader get", "leader show"},
    {"user create", "user add"},
    {"user delete", "user remove"},
    {"user get", "user list"},
    {"user grant-role", "user grant"},
    {"user revoke-role", "user revoke"},
    {"role create", "role add"},
    {"role delete", "role remove"},
    {"role get", "role list"},
    {"role grant", "role allow"},
    {"role grant-permission", "role allow"},
    {"role revoke", "role unset"},
    {"role revoke-permission", "role unset"},
    {"cert renew", "cert issue --renew"},
});

// The first suggestion that the command has is made.
constexpr auto kFlags = std::to_array<Suggestion>({
    {"-w", "--output"},
    {"--write-out", "--output"},
    {"--format", "--output"},
    {"--json", "--output"},
    {"--command-timeout", "--timeout"},
    {"-r", "--prefix"},
    {"-R", "--prefix"},
    {"--recurse", "--prefix"},
    {"--recursive", "--prefix"},
    {"--prev-kv", "--prev"},
    {"--print-value-only", "--value-only"},
    {"--count-only", "--count"},
    {"--from-key", "--from"},
    {"--consistency", "--stale"},
    {"--revision", "--rev"},
    {"-n", "--limit"},
    {"-f", "--yes"},
    {"-y", "--yes"},
    {"--force", "--yes"},
    {"--value", "--set"},
    {"--cacert", "--tls-ca"},
    {"--cert", "--tls-cert"},
    {"--key", "--tls-key"},
    {"--password", "--password-stdin"},
    {"--new-user-password", "--password-stdin"},
    {"--password", "--password-file"},
    {"--prefix", "--add-prefix"},
    {"--at", "--add-prefix"},
    {"--days", "--valid-for"},
});

constexpr auto kExtraArgumentsAdvice = std::to_array<Suggestion>({
    {"increment", "pass the amount as --by N"},
    {"cas", "the values are given by flags: coordctl cas KEY --expect OLD --set NEW"},
    {"watch", "a program to run for each change goes after --: coordctl watch KEY -- PROGRAM"},
    {"txn", "the transaction is read from standard input: coordctl txn < FILE"},
});

template <std::size_t kSize>
std::string look_up(const std::array<Suggestion, kSize>& suggestions, std::string_view typed) {
  const auto found = std::find_if(suggestions.begin(), suggestions.end(),
                                  [&](const Suggestion& each) { return each.typed == typed; });
  return found == suggestions.end() ? std::string() : std::string(found->meant);
}

// Adds the long flag names of the command and its option groups, without dashes.
void add_flag_names(const CLI::App& command, std::vector<std::string>& names) {
  for (const CLI::Option* option : command.get_options()) {
    names.insert(names.end(), option->get_lnames().begin(), option->get_lnames().end());
  }
  for (const CLI::App* each : command.get_subcommands([](const CLI::App*) { return true; })) {
    if (each->get_name().empty()) add_flag_names(*each, names);
  }
}

}  // namespace

std::vector<std::string> names_of_commands(const CLI::App& command) {
  std::vector<std::string> names;
  for (const CLI::App* each : command.get_subcommands([](const CLI::App*) { return true; })) {
    if (!each->get_name().empty()) names.push_back(each->get_name());  // unnamed: an option group
  }
  return names;
}

std::string suggest_command(const CLI::App& command, const std::string& typed) {
  const std::string above = command.get_parent() == nullptr ? "" : command.get_name() + ' ';
  const std::string known = look_up(kCommands, above + typed);
  if (!known.empty()) return known;
  const std::string name = nearest(typed, names_of_commands(command));
  return name.empty() ? name : above + name;
}

std::string suggest_flag(const CLI::App& command, const std::string& typed) {
  std::vector<std::string> names;
  for (const CLI::App* each = &command; each != nullptr; each = each->get_parent()) {
    add_flag_names(*each, names);
  }
  for (const Suggestion& each : kFlags) {
    if (each.typed == typed && std::ranges::contains(names, each.meant.substr(2))) {
      return std::string(each.meant);
    }
  }
  const std::size_t dashes = std::min(typed.find_first_not_of('-'), typed.size());
  const std::string name = nearest(typed.substr(dashes), names);
  return name.empty() ? name : "--" + name;
}

std::string extra_arguments_advice(const CLI::App& command) {
  return look_up(kExtraArgumentsAdvice, command.get_name());
}

}  // namespace coord::ctl
