// Tests real processes with names that resolve slowly or have an unresponsive address.
#include <arpa/inet.h>
#include <gtest/gtest.h>
#include <netinet/in.h>
#include <signal.h>
#include <sys/socket.h>
#include <unistd.h>

#include <string>
#include <vector>

#include "tests/support/process.h"

namespace coord::test {
namespace {

// Far shorter than a slow lookup.
constexpr Milliseconds kTimeout(30000);

// Simulates a dead host at 127.0.0.2: a listener with a full queue does not respond.
class SilentPort {
 public:
  explicit SilentPort(int port) {
    sockaddr_in address{};
    address.sin_family = AF_INET;
    address.sin_port = htons(static_cast<std::uint16_t>(port));
    address.sin_addr.s_addr = ::inet_addr("127.0.0.2");
    const auto* where = reinterpret_cast<const sockaddr*>(&address);
    EXPECT_EQ(::bind(listener_, where, sizeof(address)), 0);
    EXPECT_EQ(::listen(listener_, 0), 0);
    EXPECT_EQ(::connect(filler_, where, sizeof(address)), 0);
  }
  ~SilentPort() {
    ::close(filler_);
    ::close(listener_);
  }
  SilentPort(const SilentPort&) = delete;

 private:
  const int listener_ = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  const int filler_ = ::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
};

class Names : public testing::Test {
 protected:
  std::string log(const std::string& name) const { return directory_.path() / (name + ".log"); }
  Process start(const std::string& name, const std::vector<std::string>& flags) {
    std::vector<std::string> arguments{program("coordd"), "--name", name, "--data-dir",
                                       directory_.path() / name};
    arguments.insert(arguments.end(), flags.begin(), flags.end());
    return Process(arguments, {.environment = environment_, .output_file = log(name)});
  }
  static bool await(const std::string& file, const std::string& text) {
    return eventually([&] { return file_text(file).find(text) != std::string::npos; });
  }
  RunResult ctl(std::vector<std::string> arguments) {
    arguments.insert(arguments.begin(), program("coordctl"));
    return run(arguments, {}, kTimeout, environment_);
  }
  static std::string at(int port) { return "127.0.0.1:" + std::to_string(port); }

  const TemporaryDirectory directory_;
  const std::string look_ups_ = directory_.path() / "look_ups";
  const std::map<std::string, std::string> environment_ = {{"LD_PRELOAD", program("bad_names.so")},
                                                           {"COORD_TEST_LOOK_UPS", look_ups_}};
};

TEST_F(Names, SlowNames_DoNotExtendCoordctlsTimeout) {
  const RunResult result =
      ctl({"--endpoints", "db1.slow:4701,db2.slow:4701", "--timeout", "500ms", "get", "key"});
  EXPECT_GT(result.exit_code, 0) << result.err;
  const std::string asked = file_text(look_ups_);
  EXPECT_NE(asked.find("db1.slow"), std::string::npos) << result.err;
  EXPECT_NE(asked.find("db2.slow"), std::string::npos) << "one lookup blocked the other";
  EXPECT_NE(result.err.find("db1.slow:4701 cannot be reached: its name is still being looked up"),
            std::string::npos)
      << result.err;
}

TEST_F(Names, OwnName_IsWaitedFor_UntilItResolvesToThisMachine) {
  const std::string self = "n1.late:" + std::to_string(free_port());
  Process member =
      start("n1", {"--listen-client", at(free_port()), "--initial-cluster", "n1=" + self});
  EXPECT_TRUE(await(log("n1"), "serving clients")) << file_text(log("n1"));
  EXPECT_TRUE(await(log("n1"), "for " + self + " to resolve"));
}

TEST_F(Names, SlowPeerName_IsLogged_AndDoesNotDelayShutdown) {
  const std::string self = at(free_port());
  Process member = start("n1", {"--listen-client", at(free_port()), "--listen-peer", self,
                                "--initial-cluster", "n1=" + self + ",n2=n2.slow:4702"});
  EXPECT_TRUE(await(log("n1"), "its name is still being looked up")) << file_text(log("n1"));
  member.signal(SIGTERM);
  EXPECT_EQ(member.wait(kTimeout), 0);
}

TEST_F(Names, SlowListenName_DoesNotDelayShutdown) {
  Process member =
      start("n1", {"--listen-client", "own.slow:4701", "--listen-peer", at(free_port())});
  EXPECT_TRUE(await(look_ups_, "own.slow")) << file_text(log("n1"));
  member.signal(SIGTERM);
  EXPECT_EQ(member.wait(kTimeout), 0);
}

// Even if the timeout between members is shorter than the delay before the second address is tried.
TEST_F(Names, NameWithASilentFirstAddress_IsReached_ByMembersAndClients) {
  const int clients[] = {free_port(), free_port()};
  const int peers[] = {free_port(), free_port()};
  const SilentPort off[] = {SilentPort(clients[0]), SilentPort(clients[1]), SilentPort(peers[0]),
                            SilentPort(peers[1])};
  const auto named = [](const char* name, int port) {
    return std::string(name) + ".two:" + std::to_string(port);
  };
  const std::string cluster = "n1=" + named("n1", peers[0]) + ",n2=" + named("n2", peers[1]);
  std::vector<Process> members;
  for (int i = 0; i < 2; ++i) {
    members.push_back(
        start("n" + std::to_string(i + 1),
              {"--listen-client", at(clients[i]), "--listen-peer", at(peers[i]),
               "--initial-cluster", cluster, "--election-ms", "100", "--heartbeat-ms", "20"}));
  }
  const RunResult result =
      ctl({"--endpoints", named("n1", clients[0]) + "," + named("n2", clients[1]), "--timeout",
           "20s", "put", "key", "value"});
  EXPECT_EQ(result.exit_code, 0) << result.err << file_text(log("n1"));
}

}  // namespace
}  // namespace coord::test
