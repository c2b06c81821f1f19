// The syntax of a settings file: lines of NAME = VALUE.
//
//   # A comment. After a value it needs a space before it.
//   [coordd]                          optional
//   name = n1                         or name: n1
//   data-dir = "/srv/disk #1"         quotes keep their content verbatim
//   join = 10.0.0.1:4701,             a comma or a backslash at the end continues a line
//          10.0.0.2:4701
//   join = ["10.0.0.1:4701",          a list in brackets, as in TOML
//           "10.0.0.2:4701"]
//
// settings.h defines which settings exist and what their values mean. Pure functions, except for
// find_input().
#pragma once

#include <filesystem>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/result.h"

namespace coord::service {

struct FileSetting {
  std::string name;
  // Never empty. Several values are the items of a list that was not written as one string.
  std::vector<std::string> values;
  int line = 0;  // its first line, counted from 1

  friend bool operator==(const FileSetting&, const FileSetting&) = default;
};

// Accepts LF, CRLF and CR line endings, and rejects ambiguous lines. Errors are kInvalidArgument
// and start with the line number: "3: ...".
Result<std::vector<FileSetting>> parse_settings(std::string_view text);

// Formats a value for a settings file, with quotes if needed. A value that contains both kinds of
// quotes cannot be represented.
std::string to_file_value(const std::string& value);

// Strips quotes that no shell has removed (`docker run --env-file` keeps them) and surrounding
// whitespace, such as the trailing newline of a secret read from a file.
std::string strip_quotes_and_space(std::string_view text);

// Locates a file to read, whose path is written in the file `named_in`. A relative path that is
// missing in the current directory refers to that file's folder, if it exists there. Fails with
// kInvalidArgument if both folders have the path, with different contents. Blocks on the disk.
Result<std::filesystem::path> find_input(const std::filesystem::path& path,
                                         const std::filesystem::path& named_in);

}  // namespace coord::service
