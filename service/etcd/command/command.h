// coordd under the name `etcd`: translates etcd's command line, variables and configuration file
// into coordd's own flags.
#pragma once

#include <filesystem>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/result.h"

namespace coord::service::etcd {

using Variables = std::map<std::string, std::string>;

struct Translation {
  std::vector<std::string> arguments = {};  // for coordd
  std::set<std::string> settings = {};      // those in `arguments` that the operator did not write
  std::vector<std::string> notes = {};      // to be logged: what has no effect, or another one
  std::string answer = {};                  // to --help or --version; then nothing is to be started
};

// `version` is Coord's. Error: kInvalidArgument, also for what would be unsafe to ignore.
Result<Translation> translate_command(const std::vector<std::string>& arguments,
                                      const Variables& variables, std::string_view version);

// Whether etcd would take a setting from this variable.
bool is_setting_variable(std::string_view name);

// Fails with kInvalidArgument if etcd has stored data there, which would look empty to coordd.
Status check_no_data_of_etcd(const std::filesystem::path& directory);

}  // namespace coord::service::etcd
