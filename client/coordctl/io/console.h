// coordctl's interface to its caller: exit codes, standard output and error, and standard input.
#pragma once

#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/json_writer.h"
#include "raft/base/result.h"

namespace coord::ctl {

// Part of the interface: scripts depend on these values.
enum class ExitCode : int {
  kOk = 0,
  kOther = 1,
  kUsage = 2,
  kNotFound = 3,
  kCompareFailed = 4,
  // A lock or leadership was not acquired, or was lost.
  kNotHeld = 5,
  kOutcomeUnknown = 6,
  // No quorum, or no member reachable, within the timeout.
  kUnavailable = 7,
  // Refused by a limit or a permission, or a membership change that is not possible now.
  kRefused = 8,
};

// An unknown outcome matters more than its cause, so it takes precedence over the error code.
ExitCode exit_code_of(const Error& error);

// The table of exit codes for --help.
extern const char* const kExitCodeHelp;

// Returns a writer in coordctl's style, with an open object. Printer ends the object.
inline JsonWriter json_object() {
  return JsonWriter({.letters = "btnfr", .numeric_ids = true, .exact_labels = true}).object();
}

// Writes to standard output and standard error in the selected format. Every line is flushed, so
// that the reader of a watch sees it at once.
class Printer final {
 public:
  explicit Printer(bool json) : json_(json) {}

  bool json() const { return json_; }
  void object(JsonWriter json) const { line(json.end_object().take()); }
  // The object whose fields `write(json, record, more...)` writes.
  void object(const auto& record, auto write, const auto&... more) const {
    JsonWriter json = json_object();
    write(json, record, more...);
    object(std::move(json));
  }
  // Prints the form that is selected.
  void result(const JsonWriter& json, std::string_view text) const {
    json_ ? object(json) : line(text);
  }
  void result(const auto& record, auto write, std::string_view text) const {
    json_ ? object(record, write) : line(text);
  }
  void line(std::string_view text) const;
  // Writes the bytes without a newline.
  void raw(std::string_view bytes) const;

  // Prints an error line and returns the matching exit code.
  ExitCode fail(const Error& error) const;
  // The same for coordctl's own errors; `name` is the "error" field in JSON.
  ExitCode fail(ExitCode code, std::string_view name, std::string_view message,
                Outcome outcome = Outcome::kNotApplied) const;
  ExitCode usage(std::string_view message) const {
    return fail(ExitCode::kUsage, "usage", message);
  }
  // Prints a warning or hint on standard error. Suppressed with JSON output, whose readers expect
  // only errors there.
  void note(std::string_view text) const;
  // False when standard output could not be written, e.g. because the disk is full.
  bool finish() const;

 private:
  void error_line(std::string_view name, std::string_view message, Outcome outcome) const;

  bool json_;
};

using TableRow = std::vector<std::string>;

// Prints aligned columns. Every row must have as many fields as the first.
void print_table(const Printer& out, const std::vector<TableRow>& rows);

// Both read to EOF, and fail with kRequestTooLarge beyond the largest possible request.
Result<std::string> read_value(int file, std::string_view name);
Result<std::string> read_standard_input();

// Returns the argument itself, or standard input for "-".
Result<std::string> value_of(const std::string& argument);

// True if standard input and standard error are terminals.
bool is_interactive();
// Prints `warning` before an irreversible action and asks for confirmation. Without a terminal it
// returns true without asking.
bool confirmed(const Printer& out, const std::string& warning);
// Reports that the user declined.
ExitCode not_confirmed(const Printer& out);

}  // namespace coord::ctl
