// Starts a member on data directories written by released versions (tests/service/migration): it
// must return the same results and continue from there. The `rolling_upgrade` script tests the same
// under load, with the old binaries.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>
#include <regex>

#include "tests/support/cluster.h"

namespace coord::test {
namespace {

// One of the archives, unpacked.
class Written {
 public:
  explicit Written(const std::string& name) {
    const RunResult done =
        run({"/usr/bin/env", "tar", "--extract", "--gzip", "--file",
             COORD_MIGRATION_DATA "/" + name + ".tar.gz", "--directory", directory_.path()});
    if (done.exit_code != 0) throw std::runtime_error(done.err);
  }

  std::filesystem::path data() const { return directory_.path() / "data"; }
  std::string answer(const std::string& name) const {
    return file_text(directory_.path() / "answers" / name);
  }
  // The newest revision with a recorded answer.
  std::uint64_t revision() const {
    std::uint64_t newest = 0;
    for (const auto& file : std::filesystem::directory_iterator(directory_.path() / "answers")) {
      const std::string name = file.path().filename();
      if (name.starts_with("keys-at-"))
        newest = std::max<std::uint64_t>(newest, std::stoull(name.substr(8)));
    }
    return newest;
  }
  // The peer address in the identity file.
  std::string peer() const {
    const std::string identity = file_text(data() / "identity");
    std::smatch match;
    if (!std::regex_search(identity, match, std::regex("initial [0-9a-f]+ [^ ]+ ([^\n]+)"))) {
      throw std::runtime_error(identity);
    }
    return match[1];
  }

 private:
  TemporaryDirectory directory_;
};

class Upgrade : public testing::TestWithParam<const char*> {
 protected:
  Upgrade() : cluster_({.members = 1, .advertised_peers = {{0, written_.peer()}}}) {
    std::filesystem::copy(written_.data(), cluster_.data_directory(0),
                          std::filesystem::copy_options::recursive);
    cluster_.start(0);
    cluster_.wait_until_serving();
  }
  void TearDown() override {
    for (int member = 0; HasFailure() && member < cluster_.size(); ++member) {
      std::printf("%s printed:\n%s\n", cluster_.name(member).c_str(), cluster_.log(member).c_str());
    }
  }

  // The member's output must match the recorded output byte for byte.
  void expect_answers(int member) {
    const auto ask = [&](std::vector<std::string> arguments) {
      arguments.insert(arguments.begin(), {"--endpoints", cluster_.endpoint(member), "-o", "json"});
      const RunResult result = cluster_.ctl(std::move(arguments));
      EXPECT_EQ(result.exit_code, 0) << result.err;
      return result.out;
    };
    const std::string revision = std::to_string(written_.revision());
    EXPECT_TRUE(ask({"get", "", "--prefix", "--rev", revision}) ==
                written_.answer("keys-at-" + revision));
    // Without the times, and the fields that the old version lacked, which must have their
    // defaults.
    const std::regex of_locks(
        R"re("since":"[^"]*",|"permits":1,|,"delayed":\[\]|,"stopping":false|)re"
        R"re(,"user":null|,"revision":[0-9]+|)re"
        R"re(,"mode":"\w+","take":1,"name_count":1,"delay_ms":0)re");
    EXPECT_EQ(std::regex_replace(ask({"lock", "--list"}), of_locks, ""), written_.answer("locks"));
    const std::regex of_leases(R"re("remaining_ms":[0-9]*,|,"owner":null|)re"
                               R"re(,"granted":("[^"]*"|null)|,"waiting":\[.*?\])re");
    EXPECT_EQ(std::regex_replace(ask({"lease", "list"}), of_leases, ""), written_.answer("leases"));
  }

  const Written written_{GetParam()};
  Cluster cluster_;
};

TEST_P(Upgrade, ServesTheOldData_AndAcceptsWrites) {
  expect_answers(0);
  ASSERT_EQ(cluster_.ctl({"put", "after", "the upgrade"}).exit_code, 0);

  // The first restart recovers from the converted state and the log, the second from a new
  // checkpoint.
  for (int restart = 0; restart < 2; ++restart) {
    cluster_.kill(0);
    cluster_.start(0);
    cluster_.wait_until_serving();
    EXPECT_EQ(cluster_.ctl({"get", "after"}).out, "the upgrade\n");
    expect_answers(0);
    ASSERT_EQ(cluster_.terminate(0), 0);
    cluster_.start(0);
    cluster_.wait_until_serving();
  }
}

TEST_P(Upgrade, ReplicatesTheConvertedState_ToANewMember) {
  // The member's port differs from the one in the archived directory.
  const std::string here = "127.0.0.1:" + std::to_string(cluster_.peer_port(0));
  ASSERT_EQ(cluster_.ctl({"member", "update", "n1", "--peer", here}).exit_code, 0);
  const int member = cluster_.add_joining();
  cluster_.start(member);
  ASSERT_TRUE(eventually(
      [&] { return cluster_.log(member).find("waits to be added") != std::string::npos; }));
  const RunResult added =
      cluster_.ctl({"member", "add", cluster_.name(member), "--peer", cluster_.peer(member)}, {},
                   Milliseconds(60000));
  ASSERT_EQ(added.exit_code, 0) << added.err;
  expect_answers(member);
}

INSTANTIATE_TEST_SUITE_P(From430f445, Upgrade, testing::Values("killed", "stopped", "scattered"),
                         [](const auto& info) { return std::string(info.param); });

}  // namespace
}  // namespace coord::test
