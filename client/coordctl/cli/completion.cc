// `coordctl completion`: generates shell completion scripts for commands, flags and flag values.
#include <fmt/format.h>

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "client/coordctl/cli/cli.h"

namespace coord::ctl {

namespace {

struct CompletionCandidate {
  std::string text;
  std::string help;
};

// The completions after a command ("coordctl lease grant") or a flag ("coordctl get --output").
struct CompletionPoint {
  std::string path;
  std::vector<CompletionCandidate> words;
};

// The values of an option whose type is written like simple|json.
std::vector<CompletionCandidate> values_of(const CLI::Option& option) {
  std::vector<CompletionCandidate> values;
  std::string type = option.get_type_name();
  if (!type.contains('|')) return values;
  for (std::size_t end = 0; end != std::string::npos; type.erase(0, end + 1)) {
    end = type.find('|');
    values.push_back({type.substr(0, end), ""});
    if (end == std::string::npos) break;
  }
  return values;
}

void add_word(CompletionPoint& point, CompletionCandidate word) {
  const auto same = [&](const CompletionCandidate& other) { return other.text == word.text; };
  if (std::none_of(point.words.begin(), point.words.end(), same)) {
    point.words.push_back(std::move(word));
  }
}

// Adds the options that --help shows. In CLI11, an option without a group is hidden, and a
// subcommand without a name is an option group.
void add_options(const CLI::App& from, CompletionPoint& point,
                 std::vector<CompletionPoint>& points) {
  for (const CLI::Option* option : from.get_options()) {
    if (option->get_group().empty()) continue;
    const std::vector<CompletionCandidate> values = values_of(*option);
    if (option->get_positional()) {
      for (const CompletionCandidate& value : values) add_word(point, value);
      continue;
    }
    std::vector<std::string> names;
    for (const std::string& name : option->get_snames()) names.push_back("-" + name);
    for (const std::string& name : option->get_lnames()) names.push_back("--" + name);
    for (const std::string& name : names) {
      add_word(point, {name, option->get_description()});
      if (!values.empty()) points.push_back({point.path + " " + name, values});
    }
  }
  for (const CLI::App* group :
       from.get_subcommands([](const CLI::App* command) { return command->get_name().empty(); })) {
    add_options(*group, point, points);
  }
}

void add_points(const CLI::App& app, const std::string& path, const CLI::App& root,
                std::vector<CompletionPoint>& points) {
  CompletionPoint point{path, {}};
  for (const CLI::App* command : app.get_subcommands([](const CLI::App* command) {
         return !command->get_name().empty() && !command->get_group().empty();
       })) {
    add_word(point, {command->get_name(), command->get_description()});
    add_points(*command, path + " " + command->get_name(), root, points);
  }
  add_options(app, point, points);
  // Every command also accepts the global flags.
  if (&app != &root) add_options(root, point, points);
  points.push_back(std::move(point));
}

// Single-quotes the text for bash and zsh.
std::string in_quotes(const std::string& text) {
  std::string result = "'";
  for (const char c : text) {
    if (c == '\'') {
      result += "'\\''";
    } else {
      result += c;
    }
  }
  return result + "'";
}

constexpr const char* kBash = R"(# Completion for bash: source <(coordctl completion bash)
_coordctl() {{
  local -A words=(
{table}  )
  local path=coordctl current=${{COMP_WORDS[COMP_CWORD]}} i
  for ((i = 1; i < COMP_CWORD; i++)); do
    if [[ ${{COMP_WORDS[i]}} == -- ]]; then  # what follows is another program's command line
      if declare -F _command_offset >/dev/null; then _command_offset $((i + 1)); fi
      return
    fi
    if [[ ${{COMP_WORDS[i]}} != -* && -n ${{words["$path ${{COMP_WORDS[i]}}"]-}} ]]; then
      path+=" ${{COMP_WORDS[i]}}"
    fi
  done
  local offered=${{words["$path ${{COMP_WORDS[COMP_CWORD - 1]}}"]:-${{words[$path]}}}} but=-*
  if [[ $current == -* ]]; then but=; fi
  mapfile -t COMPREPLY < <(compgen -W "$offered" -X "$but" -- "$current")
}}
complete -o default -F _coordctl coordctl
)";

constexpr const char* kZsh = R"(#compdef coordctl
# Completion for zsh: source <(coordctl completion zsh)
_coordctl() {{
  local -A table=(
{table}  )
  local at=coordctl next i
  local -a offered
  for ((i = 2; i < CURRENT; i++)); do
    if [[ $words[i] == -- ]]; then  # what follows is another program's command line
      shift $i words
      ((CURRENT -= i))
      _normal
      return
    fi
    next="$at $words[i]"
    if [[ $words[i] != -* && -n $table[$next] ]]; then at=$next; fi
  done
  next="$at $words[CURRENT-1]"
  offered=("${{(@f)${{table[$next]:-$table[$at]}}}}")
  if [[ $words[CURRENT] == -* ]]; then
    offered=("${{(@M)offered:#-*}}")
    _describe -o flag offered
  else
    offered=("${{(@)offered:#-*}}")
    _describe command offered || _files
  fi
}}
if [[ $funcstack[1] == _coordctl ]]; then _coordctl "$@"; else compdef _coordctl coordctl; fi
)";

std::string bash_script(const std::vector<CompletionPoint>& points) {
  std::string table;
  for (const CompletionPoint& point : points) {
    std::string words;
    for (const CompletionCandidate& word : point.words)
      words += (words.empty() ? "" : " ") + word.text;
    table += fmt::format("    [{}]={}\n", in_quotes(point.path), in_quotes(words));
  }
  return fmt::format(kBash, fmt::arg("table", table));
}

std::string zsh_script(const std::vector<CompletionPoint>& points) {
  std::string table;
  for (const CompletionPoint& point : points) {
    std::string lines;
    for (const CompletionCandidate& word : point.words) {
      std::string help = word.help;
      std::replace(help.begin(), help.end(), '\n', ' ');
      lines += (lines.empty() ? "" : "\n") + word.text + (help.empty() ? "" : ":" + help);
    }
    table += fmt::format("    {} {}\n", in_quotes(point.path), in_quotes(lines));
  }
  return fmt::format(kZsh, fmt::arg("table", table));
}

}  // namespace

void add_completion(CLI::App& app, Action& action) {
  CLI::App& command = *app.add_subcommand("completion", "Print a shell completion script");
  auto shell = std::make_shared<std::string>();
  command
      .add_option_function<std::string>(
          "SHELL",
          [shell](const std::string& name) {
            if (name != "bash" && name != "zsh") {
              throw CLI::ValidationError("SHELL", "must be bash or zsh");
            }
            *shell = name;
          },
          "The shell to generate the script for")
      ->required()
      ->type_name("bash|zsh");
  command.footer(
      "The packages install the scripts. Otherwise, run this in your shell or its startup file:\n\n"
      "  source <(coordctl completion bash)");
  command.callback([&app, &action, shell] {
    action = [&app, shell](Context& context) {
      std::vector<CompletionPoint> points;
      add_points(app, app.get_name(), app, points);
      context.out().raw(*shell == "bash" ? bash_script(points) : zsh_script(points));
      return ExitCode::kOk;
    };
  });
}

}  // namespace coord::ctl
