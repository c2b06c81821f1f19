#include "client/coordctl/cli/arguments.h"

#include <fmt/format.h>
#include <sys/stat.h>

#include <algorithm>
#include <cstddef>
#include <cstdlib>
#include <sstream>
#include <string_view>
#include <utility>

#include "client/coordctl/cli/suggestions.h"
#include "client/coordctl/io/text.h"

namespace coord::ctl {

namespace {

[[noreturn]] void refuse(const std::string& message) {
  throw CLI::ParseError(message, CLI::ExitCodes::ExtrasError);
}

// -k, --key, -Xmx512m; not -, --, -5, ---, "- item".
bool looks_like_flag(std::string_view word) {
  constexpr std::string_view kNeverFirst = "-! \n";
  if (word.size() < 2 || word[0] != '-') return false;
  if (word[1] == '-') return word.size() > 2 && !kNeverFirst.contains(word[2]);
  return !kNeverFirst.contains(word[1]) && (word[1] < '0' || word[1] > '9');
}

bool is_executable_file(const std::string& path) {
  struct stat status {};
  return ::stat(path.c_str(), &status) == 0 && S_ISREG(status.st_mode) &&
         (status.st_mode & S_IXUSR) != 0;
}

// ./job, /bin/sh, nice; not backups, /locks/a.
bool looks_like_program(const std::string& word) {
  if (word.starts_with("./") || word.starts_with("../")) return true;
  if (word.contains('/')) return is_executable_file(word);
  const char* const path = std::getenv("PATH");
  std::istringstream folders(path != nullptr ? path : "/bin:/usr/bin");
  for (std::string folder; std::getline(folders, folder, ':');) {
    if (is_executable_file(fmt::format("{}/{}", folder.empty() ? "." : folder, word))) return true;
  }
  return false;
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
  if (const std::string mistake = mistaken_verb(); !mistake.empty()) refuse(mistake);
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
  } else if (next_ < words_.size() && find_flag(flag_name(words_[next_])) == nullptr) {
    // A flag is no value, or `--add-prefix $UNSET --dry-run` would write.
    flags.push_back(words_[next_++]);
  } else {
    refuse(fmt::format("{} needs a value", name));
  }
}

void ArgumentSorter::take_text(const std::string& word) {
  if (!names_of_commands(*command_).empty()) return take_command(word);
  // `lock` and `elect` also accept a program without the --. `watch` does not, because an extra
  // word after its KEY is more likely a second key.
  if (holds() && texts_.size() >= positionals().size()) {
    // All remaining words belong to the program, even those that match a flag of coordctl.
    --next_;
    program_ = rest();
    return;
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
  has_dashes_ = true;
  if (holds() && !std::ranges::contains(flags_, "--list")) check_words_around_dashes();
  if (runs_program() && !texts_.empty()) {
    program_ = rest();
  } else if (texts_only_) {
    texts_.push_back({"--", false});
  } else {
    texts_only_ = true;
  }
}

// An unset variable in `lock $NAME -- $COMMAND` must not hold a lock forever, or take another one
// unnoticed. But `lock -- NAME COMMAND` is valid too, and differs only in what its first word is.
void ArgumentSorter::check_words_around_dashes() {
  const bool is_last = next_ == words_.size();
  if (is_last && !texts_.empty()) refuse("no command follows --: is a variable unset?");
  if (is_last || !texts_.empty() || !looks_like_program(words_[next_])) return;
  // In `lock -- NAME -- COMMAND`, the first -- only ends the flags.
  for (std::size_t i = next_ + 1; i <= next_ + positionals().size() && i < words_.size(); ++i) {
    if (words_[i] == "--") return;
  }
  const std::string name = brief(words_[next_]);
  if (next_ + 1 == words_.size()) {
    refuse(fmt::format("NAME is required before --, because {} is a program: is a variable unset?",
                       name));
  }
  const std::string group = command_->get_parent()->get_parent() != nullptr
                                ? command_->get_parent()->get_name() + " "
                                : "";
  refuse(fmt::format(
      "{} would be taken as NAME, but is also a program: is a variable unset before --? If it is "
      "the name, write {}{} {} -- COMMAND",
      name, group, command_->get_name(), shell_word(words_[next_])));
}

// `job` and `group` have these verbs as subcommands, but `lock` and `elect` as flags.
std::string ArgumentSorter::mistaken_verb() const {
  const std::string& command = command_->get_name();
  if (command != "lock" && command != "elect") return {};
  if (has_dashes_ || texts_.empty() || std::ranges::contains(flags_, "--list")) return {};
  const std::string& name = texts_.front().word;
  // With a program, these are likely names.
  const bool is_query =
      program_.empty() &&
      (name == "ls" || (command == "elect" && (name == "leader" || name == "observe")));
  if (name != "show" && name != "break" && name != "list" && !is_query) return {};
  // `lock -- ls` is refused too, because ls is a program.
  const bool has_short_form = program_.empty() && name != "ls";
  return fmt::format(
      "this would {0} named \"{1}\"{2}: did you mean {3} --{4}? If not, write {3} {5}",
      command == "lock" ? "acquire a lock" : "campaign in an election", name,
      program_.empty() ? "" : " and run the program " + brief(program_.front()), command,
      name == "ls" ? "list" : name,
      fmt::format("{}{}{}{}", has_short_form ? "-- " : "", name, command == "elect" ? " VALUE" : "",
                  has_short_form ? "" : " -- COMMAND"));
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

bool ArgumentSorter::holds() const {
  return runs_program() && command_->get_name() != "watch";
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
