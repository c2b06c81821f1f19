#include "service/settings/ignored_settings.h"

#include <algorithm>
#include <array>
#include <string_view>

#include "raft/base/printable.h"
#include "schema/rpc/net/socket_address.h"
#include "service/directory/data_directory.h"
#include "service/etcd/command/command.h"
#include "service/settings/settings.h"

namespace coord::service {

namespace {

// The setting whose variable this is a misspelling of, or empty.
std::string misspelled_setting(const std::string& variable) {
  if (!variable.starts_with("COORD_") && !variable.starts_with("COORDD_")) return {};
  // Set by Kubernetes for a service named coord, or by coordctl for a child process.
  if (variable.contains("_PORT") || variable.contains("_SERVICE_") ||
      variable.starts_with("COORD_LOCK_") || variable.starts_with("COORD_ELECTION_") ||
      variable.starts_with("COORD_JOB_")) {
    return {};
  }
  const std::string meant = suggest_name(variable);
  return variable_of(meant) == variable ? "" : meant;
}

// The setting that replaces a variable of etcd, if a new member would be empty, alone or open
// without it. On loopback, as in a developer's test, only the data matters.
std::string replacement_of(const std::string& variable, const ServerConfig& config) {
  if (variable == "ETCD_DATA_DIR") return "data-dir";
  if (rpc::reach_of(config.listen_client) == rpc::Reach::kThisMachine) return {};
  if (variable == "ETCD_CONFIG_FILE") return "config";
  if (variable == "ETCD_INITIAL_CLUSTER") return "initial-cluster";
  return variable.starts_with("ETCD_ROOT_PASSWORD") ? "first-admin" : "";
}

// Whether a new member could be empty, alone or open without this setting.
bool is_vital(std::string_view name) {
  constexpr std::array kStarts = {"config",          "name", "data-dir",    "cluster-file",
                                  "initial-cluster", "join", "first-admin", "tls-",
                                  "peer-tls-"};
  return std::ranges::any_of(kStarts,
                             [name](const char* start) { return name.starts_with(start); });
}

// `ignored` is the value of the variable that has no effect.
bool is_given(const std::string& name, std::string_view ignored, const SettingSources& sources,
              const ServerConfig& config) {
  // The image sets this variable, so it need not be the operator's choice.
  if (sources.of_setting(name) == "COORD_DATA_DIR") return config.data_dir == ignored;
  if (name == "first-admin") return !config.first_admin.empty();
  if (name == "first-admin-password-file") return !config.first_admin_password_file.empty();
  if (name == "cluster-file" || name == "initial-cluster" || name == "join") {
    return config.initial_cluster_given || config.joins() || !config.cluster_file.empty();
  }
  return sources.of_setting(name) != "default";
}

}  // namespace

Status check_ignored_settings(const std::vector<std::string>& variables, Environment environment,
                              const SettingSources& sources, const ServerConfig& config) {
  const auto refuse_if_new = [&config](const std::string& cause, const std::string& advice) {
    const auto identity = DataDirectory::read_identity(config.data_dir);
    if (!identity || *identity) return Status();
    return Status(make_error(ErrorCode::kInvalidArgument,
                             "{}, and the data directory {} is new: {}", cause,
                             config.data_dir.string(), advice));
  };
  if (!sources.empty_file.empty()) {
    return refuse_if_new(fmt::format("the settings file {} is empty", sources.empty_file),
                         "write that file, or start without it");
  }
  for (const std::string& variable : variables) {
    std::string meant = misspelled_setting(variable);
    if (meant.empty()) meant = replacement_of(variable, config);
    const char* value = environment(variable.c_str());
    if (!is_vital(meant) || value == nullptr || *value == '\0') continue;
    if (is_given(meant, value, sources, config)) continue;
    return refuse_if_new(printable(variable) + " in the environment has no effect",
                         fmt::format("set {} instead, or unset it", variable_of(meant)));
  }
  return {};
}

std::vector<std::string> misspelled_variables(const std::vector<std::string>& variables) {
  std::vector<std::string> warnings;
  for (const std::string& variable : variables) {
    if (etcd::is_setting_variable(variable)) {
      warnings.push_back(fmt::format(
          "{} in the environment has no effect unless coordd is started under the name etcd",
          printable(variable)));
    }
    const std::string meant = misspelled_setting(variable);
    if (meant.empty()) continue;
    warnings.push_back(fmt::format("{} in the environment has no effect; did you mean {}?",
                                   printable(variable), variable_of(meant)));
  }
  return warnings;
}

}  // namespace coord::service
