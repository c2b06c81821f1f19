// A test fixture that runs shell lines in a temporary directory, with `coordctl` in PATH.
#pragma once

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>
#include <map>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "tests/support/cluster.h"

namespace coord::test {

// A member that advertises port 0 does not listen for an earlier cluster at its first start.
inline ClusterOptions lone_member(std::vector<std::string> flags = {}) {
  return {.members = 1, .extra_flags = std::move(flags), .advertised_peers = {{0, "127.0.0.1:0"}}};
}

// Whether `status` in JSON shows that a new cluster has raised its feature level.
inline bool has_features(const RunResult& status) {
  return std::atoi(json_field(status.out, "feature_level").c_str()) > 1;
}

class ShellTest : public ::testing::Test {
 protected:
  // Starts one member, which later lines use.
  void serve(std::vector<std::string> flags = {}) {
    cluster_.emplace(lone_member(std::move(flags)));
    cluster_->start_all();
    environment_["COORDCTL_ENDPOINTS"] = cluster_->endpoints();
    environment_["COORDCTL_TIMEOUT"] = "20s";
    EXPECT_TRUE(eventually([&] { return has_features(sh("coordctl -o json status")); }))
        << cluster_->log(0);
  }
  std::string script(const std::string& line) const {
    std::string text = "PATH=" + std::filesystem::path(program("coordctl")).parent_path().string() +
                       ":$PATH; cd " + path("") + " || exit; ";
    for (const auto& [name, value] : environment_) text += "export " + name + "='" + value + "'; ";
    return text + line;
  }
  RunResult sh(const std::string& line, const std::string& input = {}) const {
    return run({"/bin/sh", "-ec", script(line)}, input);
  }
  // The standard output of a line that must succeed.
  std::string out(const std::string& line, const std::string& input = {}) const {
    const RunResult result = sh(line, input);
    EXPECT_EQ(result.exit_code, 0) << line << '\n' << result.err;
    return result.out;
  }
  void expect_error(const std::string& line, int exit_code, const std::string& message,
                    const std::string& input = {}) const {
    const RunResult result = sh(line, input);
    EXPECT_EQ(result.exit_code, exit_code) << line << '\n' << result.err;
    EXPECT_THAT(result.err, ::testing::HasSubstr(message)) << line;
  }
  std::string path(const std::string& name) const { return directory_.path() / name; }

  TemporaryDirectory directory_;
  std::map<std::string, std::string> environment_;
  std::optional<Cluster> cluster_;
};

}  // namespace coord::test
