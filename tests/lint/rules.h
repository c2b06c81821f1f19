// Rules for the structure and wording of the source tree. They are functions over text, so that
// each one can be tested on an example that breaks it.
#pragma once

#include <filesystem>
#include <string>
#include <string_view>
#include <vector>

namespace coord::lint {

// Each finding is ready to print: "raft/core/x.cc:12: ...".
using Findings = std::vector<std::string>;

// Checks every #include of a file at `path` (relative to the root) against the dependency table.
Findings check_includes(std::string_view path, std::string_view text);

// Checks that no folder of `paths` (all files, relative to the root) that is grouped by subject has
// too many files side by side.
Findings check_folder_sizes(const std::vector<std::string>& paths);

// Checks the undefined symbols of a pure library, as `nm -uC` prints them: no clock, thread, lock,
// randomness, environment or I/O.
Findings check_pure_symbols(std::string_view library, std::string_view nm_output);

// Checks that a text names no machine-specific path or package registry host.
Findings check_machine_paths(std::string_view path, std::string_view text);

// Checks a text for the phrases in `refused`, which has the format of refused_words.txt. Ignores
// case, and finds a phrase that is wrapped across lines. Parts of identifiers do not count.
Findings check_words(std::string_view path, std::string_view text, std::string_view refused);

// Checks that the relative links of the Markdown page at `root / path` point to existing files, and
// that their anchors match a heading.
Findings check_links(const std::filesystem::path& root, std::string_view path);

// Checks that the names at the top of the tree are the fixed ones.
Findings check_top_level(const std::vector<std::string>& names);

}  // namespace coord::lint
