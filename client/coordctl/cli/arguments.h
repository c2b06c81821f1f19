// ArgumentSorter: classifies and reorders the command-line arguments before CLI11 parses them.
//
// CLI11 interprets some arguments: `[a,b]` is a list, `++` ends a subcommand, `--set=` has no
// value, and anything that begins with a dash is a flag. The sorter classifies each word as a
// command, a flag, a flag's value or text (a positional argument), and text stays as it was typed.
#pragma once

#include <CLI/CLI.hpp>
#include <cstddef>
#include <set>
#include <string>
#include <vector>

namespace coord::ctl {

class ArgumentSorter final {
 public:
  explicit ArgumentSorter(CLI::App& app) : root_(&app), command_(&app) {}

  // Returns the same command line in an order that CLI11 cannot misread. Throws CLI::ParseError.
  std::vector<std::string> sort(std::vector<std::string> words);

  // The innermost command recognized so far.
  const CLI::App& command() const { return *command_; }
  // True if help for command() was requested; there is then nothing to parse.
  bool wants_help() const { return wants_help_; }
  // The program that the command is to run, and its arguments. CLI11 never sees them.
  const std::vector<std::string>& program() const { return program_; }
  // True if the flag, which takes a value, is on the command line and not just in the environment.
  bool was_given(const CLI::Option* flag) const { return given_.contains(flag); }

 private:
  struct Text {
    std::string word;
    bool dashed = false;  // looks like a flag, but no such flag exists
  };
  using Words = std::vector<std::string>;

  void take_flag(const std::string& word);
  void take_text(const std::string& word);
  void take_command(const std::string& name);
  void take_dashes();
  void check_words_around_dashes();
  // The refusal of a line such as `lock show NAME`, which would take the lock "show". Else empty.
  std::string mistaken_verb() const;
  Words rest();
  void check_texts() const;

  CLI::Option* find_flag(const std::string& name) const;
  // The command's positional arguments, excluding the program.
  std::vector<const CLI::Option*> positionals() const;
  bool runs_program() const;
  // True for `lock` and `elect`.
  bool holds() const;
  [[noreturn]] void refuse_command(const std::string& name) const;
  [[noreturn]] void refuse_flag(const std::string& word) const;
  [[noreturn]] void refuse_extra_arguments() const;
  std::string example(const std::string& dashes, std::size_t apart) const;

  CLI::App* const root_;
  CLI::App* command_;
  bool wants_help_ = false;
  bool texts_only_ = false;  // after --
  bool has_dashes_ = false;  // a -- that is not an argument of the program
  Words words_;
  std::size_t next_ = 0;  // index into words_
  Words global_flags_;
  Words path_;
  Words flags_;
  std::set<const CLI::Option*> given_;  // flags with a value seen so far
  std::vector<Text> texts_;
  Words program_;
};

// The full name of a command, such as "coordctl lease grant".
std::string path_of(const CLI::App& command);

}  // namespace coord::ctl
