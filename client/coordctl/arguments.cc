#include "client/coordctl/arguments.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <cstddef>
#include <string_view>
#include <utility>

#include "client/coordctl/text.h"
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
    {"--ttl", "--lease"},
    {"-n", "--limit"},
    {"-f", "--yes"},
    {"-y", "--yes"},
    {"--force", "--yes"},
    {"--value", "--set"},
    {"--cacert", "--tls-ca"},
    {"--cert", "--tls-cert"},
    {"--key", "--tls-key"},
    {"--password", "--password-file"},
    {"--prefix", "--add-prefix"},
    {"--at", "--add-prefix"},
    {"--days", "--valid-for"},
});

constexpr auto kExtraArgumentsAdvice = std::to_array<Suggestion>({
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

std::vector<std::string> names_of_commands(const CLI::App& command) {
  std::vector<std::string> names;
  for (const CLI::App* each : command.get_subcommands([](const CLI::App*) { return true; })) {
    if (!each->get_name().empty()) names.push_back(each->get_name());  // unnamed: an option group
  }
  return names;
}

// Suggests a command for an unknown one, e.g. "lease revoke ID". Empty if nothing is close.
std::string suggest_command(const CLI::App& command, const std::string& typed) {
  const std::string above = command.get_parent() == nullptr ? "" : command.get_name() + ' ';
  const std::string known = look_up(kCommands, above + typed);
  if (!known.empty()) return known;
  const std::string name = nearest(typed, names_of_commands(command));
  return name.empty() ? name : above + name;
}

// Suggests a flag for an unknown one. Both `typed` and the result include the dashes.
std::string suggest_flag(const CLI::App& command, const std::string& typed) {
  std::vector<std::string> names;
  for (const CLI::App* each = &command; each != nullptr; each = each->get_parent()) {
    add_flag_names(*each, names);
  }
  const std::string known = look_up(kFlags, typed);
  if (!known.empty() && std::find(names.begin(), names.end(), known.substr(2)) != names.end()) {
    return known;
  }
  const std::size_t dashes = std::min(typed.find_first_not_of('-'), typed.size());
  const std::string name = nearest(typed.substr(dashes), names);
  return name.empty() ? name : "--" + name;
}

// Advice for a command that got too many arguments. Empty if there is none.
std::string extra_arguments_advice(const CLI::App& command) {
  return look_up(kExtraArgumentsAdvice, command.get_name());
}

[[noreturn]] void refuse(const std::string& message) {
  throw CLI::ParseError(message, CLI::ExitCodes::ExtrasError);
}

// -k, --key, -Xmx512m; not -, --, -5, ---, "- item".
bool looks_like_flag(std::string_view word) {
  constexpr std::string_view kNeverFirst = "-! \n";
  if (word.size() < 2 || word[0] != '-') return false;
  if (word[1] == '-') return word.size() > 2 && kNeverFirst.find(word[2]) == std::string_view::npos;
  return kNeverFirst.find(word[1]) == std::string_view::npos && (word[1] < '0' || word[1] > '9');
}

std::string flag_name(const std::string& word) {
  return word.substr(0, word.find('='));
}

bool takes_value(const CLI::Option& option) {
  return option.get_items_expected_max() != 0;
}

bool takes_many(const CLI::Option* option) {
  return option->get_items_expected_max() >= CLI::detail::expected_max_vector_size;
}

}  // namespace

std::string path_of(const CLI::App& command) {
  const CLI::App* parent = command.get_parent();
  return parent == nullptr ? command.get_name() : path_of(*parent) + ' ' + command.get_name();
}

std::vector<std::string> ArgumentSorter::sort(std::vector<std::string> words) {
  words_ = std::move(words);
  while (next_ < words_.size()) {
    const std::string word = words_[next_++];
    if (word == "--") {
      take_dashes();
    } else if (!texts_only_ && looks_like_flag(word)) {
      take_flag(word);
    } else {
      take_text(word);
    }
  }
  if (wants_help_) return {};
  if (const Words below = names_of_commands(*command_); !below.empty()) {
    refuse(fmt::format("{} needs a command: {}", command_->get_name(), fmt::join(below, ", ")));
  }
  check_texts();
  Words sorted = std::move(global_flags_);
  sorted.insert(sorted.end(), path_.begin(), path_.end());
  sorted.insert(sorted.end(), flags_.begin(), flags_.end());
  if (!texts_.empty()) sorted.emplace_back("--");
  for (const Text& text : texts_) sorted.push_back(text.word);
  return sorted;
}

void ArgumentSorter::take_flag(const std::string& word) {
  if (command_ == root_ && (word == "--version" || word == "-V")) return take_command("version");
  // The only short flag whose value may be attached: -ojson.
  const bool attached = word == "-ojson" || word == "-osimple";
  const std::string name = attached ? "-o" : flag_name(word);
  const CLI::Option* flag = find_flag(name);
  if (flag == nullptr) {
    // Either a typo or a value such as -Xmx512m; check_texts() decides once all words are known.
    if (!names_of_commands(*command_).empty()) refuse_flag(word);
    texts_.push_back({word, true});
    return;
  }
  if (flag == command_->get_help_ptr()) {
    wants_help_ = true;
    next_ = words_.size();
    return;
  }
  Words& flags = root_->get_option_no_throw(name) == flag ? global_flags_ : flags_;
  if (!takes_value(*flag)) {
    flags.push_back(word);
    return;
  }
  const bool repeatable = flag->get_trigger_on_parse();
  if (!given_.insert(flag).second && !repeatable) refuse(fmt::format("{} is given twice", name));
  flags.push_back(name);
  if (attached) {
    flags.push_back(word.substr(name.size()));
  } else if (word.size() > name.size()) {
    flags.push_back(word.substr(name.size() + 1));
  } else if (next_ < words_.size()) {
    flags.push_back(words_[next_++]);
  } else {
    refuse(fmt::format("{} needs a value", name));
  }
}

void ArgumentSorter::take_text(const std::string& word) {
  if (!names_of_commands(*command_).empty()) return take_command(word);
  // `lock` and `elect` also accept a program without the --. `watch` does not, because an extra
  // word after its KEY is more likely a second key.
  const bool runs_bare = runs_program() && command_->get_name() != "watch";
  if (runs_bare && texts_.size() >= positionals().size()) {
    // All remaining words belong to the program, even those that match a flag of coordctl.
    --next_;
    program_ = rest();
    return note_flags_of_program();
  }
  texts_.push_back({word, false});
}

void ArgumentSorter::take_command(const std::string& name) {
  if (command_ == root_ && name == "help") {
    wants_help_ = true;
    return;
  }
  const std::vector<CLI::App*> found = command_->get_subcommands(
      [&](const CLI::App* command) { return !name.empty() && command->get_name() == name; });
  if (found.empty()) refuse_command(name);
  command_ = found.front();
  path_.push_back(name);
}

void ArgumentSorter::take_dashes() {
  if (runs_program() && !texts_.empty()) {
    program_ = rest();
  } else if (texts_only_) {
    texts_.push_back({"--", false});
  } else {
    texts_only_ = true;
  }
}

// Warns about the command's own flags after a program without the --: up to 0.1.0, coordctl
// interpreted them itself.
void ArgumentSorter::note_flags_of_program() {
  for (std::size_t i = 1; i < program_.size() && program_[i] != "--" && !texts_only_; ++i) {
    const CLI::Option* const flag = looks_like_flag(program_[i])
                                        ? command_->get_option_no_throw(flag_name(program_[i]))
                                        : nullptr;
    if (flag == nullptr || flag == command_->get_help_ptr()) continue;
    notes_.push_back(
        fmt::format("{} is an argument of {}; to pass it to coordctl, put it before the program",
                    flag_name(program_[i]), brief(program_.front())));
  }
}

ArgumentSorter::Words ArgumentSorter::rest() {
  return {words_.begin() + static_cast<std::ptrdiff_t>(std::exchange(next_, words_.size())),
          words_.end()};
}

void ArgumentSorter::check_texts() const {
  const std::vector<const CLI::Option*> taken = positionals();
  for (std::size_t i = 0; i < texts_.size(); ++i) {
    if (!texts_[i].dashed) continue;
    // Accept a leading dash only in a VALUE, and only if the word does not resemble a known flag.
    const bool value = texts_.size() <= taken.size() && taken[i]->get_name(true) == "VALUE";
    if (!value || !suggest_flag(*command_, flag_name(texts_[i].word)).empty())
      refuse_flag(texts_[i].word);
  }
  if (texts_.size() > taken.size()) refuse_extra_arguments();
}

CLI::Option* ArgumentSorter::find_flag(const std::string& name) const {
  for (CLI::App* command = command_; command != nullptr; command = command->get_parent()) {
    if (CLI::Option* option = command->get_option_no_throw(name)) return option;
  }
  return nullptr;
}

std::vector<const CLI::Option*> ArgumentSorter::positionals() const {
  return std::as_const(*command_).get_options(
      [](const CLI::Option* option) { return option->get_positional() && !takes_many(option); });
}

bool ArgumentSorter::runs_program() const {
  return !std::as_const(*command_).get_options(takes_many).empty();
}

void ArgumentSorter::refuse_command(const std::string& name) const {
  const std::string meant = suggest_command(*command_, name);
  const std::string others = fmt::format("{}", fmt::join(names_of_commands(*command_), ", "));
  refuse(fmt::format(
      "{} has no command {}: {}", command_->get_name(), brief(name),
      meant.empty() ? "the commands are " + others : fmt::format("did you mean {}?", meant)));
}

void ArgumentSorter::refuse_flag(const std::string& word) const {
  const std::string name = flag_name(word);
  const std::string meant = suggest_flag(*command_, name);
  std::string message = fmt::format("{} has no flag {}", command_->get_name(), brief(name));
  if (!meant.empty()) message += fmt::format(": did you mean {}?", meant);
  const std::size_t taken = positionals().size();
  if (runs_program() && texts_.size() > taken) {
    message += "; a program and its flags go after --";
  } else if (!texts_.empty() && texts_.size() <= taken) {
    message +=
        "; an argument that begins with a dash goes after --" + example(" --", texts_.size());
  }
  refuse(message);
}

// Builds a corrected command line such as `: coordctl put a "hello world"`. The first `apart` texts
// stay separate and the rest are joined into one word. Empty if the line would be too long.
std::string ArgumentSorter::example(const std::string& dashes, std::size_t apart) const {
  constexpr std::size_t kExampleBytesMax = 160;
  std::string line = ": " + path_of(*command_) + dashes;
  std::string joined;
  for (std::size_t i = 0; i < texts_.size(); ++i) {
    if (line.size() + joined.size() + texts_[i].word.size() > kExampleBytesMax) return {};
    if (i < apart) {
      line += ' ' + shell_word(texts_[i].word);
    } else {
      joined += (i > apart ? " " : "") + texts_[i].word;
    }
  }
  return apart < texts_.size() ? line + ' ' + shell_word(joined) : line;
}

void ArgumentSorter::refuse_extra_arguments() const {
  const std::vector<const CLI::Option*> taken = positionals();
  Words names;
  for (const CLI::Option* each : taken) names.push_back(each->get_name(true));
  if (path_of(*command_) == "coordctl user add" || path_of(*command_) == "coordctl user passwd") {
    // Without repeating the word, which is probably a password.
    refuse("only NAME is an argument: type the password at the prompt, or pass --password-stdin");
  }
  Words surplus;
  for (std::size_t i = taken.size(); i < texts_.size(); ++i) {
    surplus.push_back(brief(texts_[i].word));
  }
  std::string message =
      fmt::format("unexpected {}: {} takes {}", fmt::join(surplus, " "), command_->get_name(),
                  names.empty() ? "no arguments" : fmt::format("{}", fmt::join(names, " ")));
  const std::string advice = extra_arguments_advice(*command_);
  if (!advice.empty()) {
    message += "; " + advice;
  } else if (!names.empty() && names.back() == "KEY") {
    message += "; a key with spaces needs quotes" + example("", taken.size() - 1);
  } else if (!names.empty() && names.back() == "VALUE") {
    message += "; a value with spaces needs quotes" + example("", taken.size() - 1);
  }
  refuse(message);
}

}  // namespace coord::ctl
