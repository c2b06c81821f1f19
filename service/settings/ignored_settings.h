// Finds settings that the operator meant to give, but that have no effect: misspelled variables,
// etcd's variables, and an empty file. Runs at startup, and blocks on the disk.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "raft/base/result.h"
#include "service/settings/config.h"

namespace coord::service {

struct SettingSources {
  // Where a setting's value is from: "default", a flag, a variable, or a line of the file.
  std::function<std::string(const std::string& name)> of_setting;
  std::string empty_file;  // the settings file, if it is empty
};

// Without such a setting, a new member could found an empty or open cluster, so this fails. A
// member that has data passes, so that it can always restart. The first arguments are
// parse_config()'s.
Status check_ignored_settings(const std::vector<std::string>& variables, Environment environment,
                              const SettingSources& sources, const ServerConfig& config);

// Returns a warning for each environment variable that looks like a setting, but is none.
std::vector<std::string> misspelled_variables(const std::vector<std::string>& variables);

}  // namespace coord::service
