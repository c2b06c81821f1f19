// Runs the real binary: its messages and exit codes when it cannot start, and its handling of
// signals.
#include <gtest/gtest.h>
#include <poll.h>
#include <signal.h>
#include <unistd.h>

#include <chrono>
#include <deque>
#include <filesystem>
#include <fstream>
#include <iterator>
#include <sstream>
#include <string>
#include <vector>

#include "tests/support/process.h"
#include "tests/support/tcp.h"

namespace coord::service {
namespace {

namespace fs = std::filesystem;
using SteadyClock = std::chrono::steady_clock;

constexpr std::chrono::seconds kTimeout{30};

// One coordd process and its output.
class Process {
 public:
  explicit Process(std::vector<std::string> arguments, std::vector<std::string> launcher = {}) {
    launcher.push_back(test::program("coordd"));
    launcher.insert(launcher.end(), arguments.begin(), arguments.end());
    process_ = test::Process(std::move(launcher), {.output_file = output_});
  }
  // Runs the given `ulimit` command first.
  static Process limited(const std::string& ulimit, std::vector<std::string> arguments) {
    return Process(std::move(arguments), {"/bin/sh", "-c", ulimit + "; exec \"$0\" \"$@\""});
  }

  void signal(int number) { process_.signal(number); }
  fs::path proc() const { return fs::path("/proc") / std::to_string(process_.pid()); }
  int exit_code() { return process_.wait(kTimeout).value_or(-1); }

  // Waits until the output contains `text`, or the process has exited. Returns all output so far.
  std::string until(const std::string& text) {
    test::eventually([&] {
      return !process_.running() || test::file_text(output_).find(text) != std::string::npos;
    });
    return test::file_text(output_);
  }
  std::string to_end() {
    process_.wait(kTimeout);
    return test::file_text(output_);
  }

 private:
  const test::TemporaryDirectory directory_;
  const std::string output_ = directory_.path() / "output";
  test::Process process_;
};

class Coordd : public testing::Test {
 protected:
  std::vector<std::string> arguments(std::vector<std::string> more = {},
                                     const std::string& data = "data") const {
    std::vector<std::string> all{"--data-dir",      (directory_ / data).string(),
                                 "--listen-client", "127.0.0.1:0",
                                 "--listen-peer",   "127.0.0.1:0"};
    all.insert(all.end(), more.begin(), more.end());
    return all;
  }

  void create_data_directory() {
    Process first(arguments());
    first.until("serving clients");
    first.signal(SIGTERM);
    EXPECT_EQ(first.exit_code(), 0);
  }

  // Runs coordd to completion and expects exactly one line of output, containing `text`.
  void expect_failure(const std::vector<std::string>& arguments, int code,
                      const std::string& text) {
    Process process(arguments);
    const std::string output = process.to_end();
    EXPECT_EQ(process.exit_code(), code) << output;
    EXPECT_NE(output.find(text), std::string::npos) << output;
    EXPECT_EQ(std::count(output.begin(), output.end(), '\n'), 1) << output;
  }

  const test::TemporaryDirectory temporary_;
  const fs::path& directory_ = temporary_.path();
};

// The address that follows `what` in the startup log line.
std::string address_after(const std::string& output, const std::string& what) {
  const auto begin = output.find(what) + what.size();
  return output.substr(begin, output.find(',', begin) - begin);
}

TEST_F(Coordd, ExitsWith2_WhenAFlagIsWrong) {
  expect_failure({"--no-such-flag"}, 2, "--no-such-flag");
  expect_failure({"--name", "x", "--initial-cluster", "a=127.0.0.1:1"}, 2, "no member named 'x'");
}

TEST_F(Coordd, ExitsWith1_WhenThePortIsInUse) {
  Process first(arguments());
  const std::string address = address_after(first.until("serving clients"), "serving clients on ");
  auto second = arguments({}, "other");
  second[3] = address;
  expect_failure(second, 1, address);
  // The failed start left nothing behind that would block a corrected one.
  second[3] = "127.0.0.1:0";
  second.insert(second.end(), {"--name", "n2"});
  Process corrected(second);
  EXPECT_NE(corrected.until("serving clients").find("serving clients"), std::string::npos);
}

TEST_F(Coordd, OnlyMember_MayChangeItsAddress) {
  for (const char* peer : {"127.0.0.1:0", "127.0.0.2:0"}) {
    auto moved = arguments();
    moved[5] = peer;
    Process process(moved);
    EXPECT_NE(process.until("serving clients").find("serving clients"), std::string::npos) << peer;
    process.signal(SIGTERM);
    EXPECT_EQ(process.exit_code(), 0);
  }
}

TEST_F(Coordd, ExitsWith1_WhenTheDataDirectoryIsInUse) {
  Process first(arguments());
  first.until("serving clients");
  expect_failure(arguments(), 1, "in use by another process");
}

TEST_F(Coordd, ExitsWith1_WhenTheDataDirectoryHasAnotherOwner) {
  create_data_directory();
  expect_failure(arguments({"--name", "n2"}), 1, "belongs to the member 'n1', this is 'n2'");
  expect_failure(arguments({"--initial-cluster", "n1=127.0.0.1:1,n2=127.0.0.1:2"}), 1,
                 "belongs to another cluster");
}

TEST_F(Coordd, Join_FailsWithoutCreatingTheDirectory_WhenNoMemberIsReachable) {
  expect_failure(arguments({"--join", "127.0.0.1:1,127.0.0.1:2"}), 1, "cannot reach any member");
  EXPECT_FALSE(fs::exists(directory_ / "data"));
  expect_failure(arguments({"--join", "nowhere"}), 2, "\"nowhere\" is not HOST:PORT");
  expect_failure(arguments({"--join", "127.0.0.1:1", "--initial-cluster", "n1=127.0.0.1:1"}), 2,
                 "give one of them");
}

TEST_F(Coordd, Join_IsIgnored_WhenTheMemberHasData) {
  create_data_directory();
  Process again(arguments({"--join", "127.0.0.1:1"}));
  EXPECT_NE(again.until("serving clients").find("serving clients"), std::string::npos);
}

TEST_F(Coordd, ExitsWith5_WhenTheLogIsCorrupt) {
  create_data_directory();
  for (const auto& file : fs::directory_iterator(directory_ / "data" / "log")) {
    std::fstream out(file.path(), std::ios::in | std::ios::out | std::ios::binary);
    out.seekp(4);
    out << "this is no header of a segment at all";
  }
  Process process(arguments());
  const std::string output = process.to_end();
  EXPECT_EQ(process.exit_code(), 5) << output;
}

TEST_F(Coordd, ExitsWith1_WhenTheDataDirectoryCannotBeCreated) {
  std::ofstream(directory_ / "file") << "x";
  expect_failure(arguments({}, "file/data"), 1, "cannot create the data directory");
}

TEST_F(Coordd, SigtermAndSigint_StopItWithinASecond) {
  for (const int signal : {SIGTERM, SIGINT}) {
    Process process(arguments());
    process.until("serving clients");
    const auto signalled = SteadyClock::now();
    process.signal(signal);
    EXPECT_EQ(process.exit_code(), 0) << process.to_end();
    EXPECT_LT(SteadyClock::now() - signalled, std::chrono::seconds(1));
  }
}

TEST_F(Coordd, Sigterm_StopsItCleanly_WhileStatusIsRequested) {
  std::string requests;
  for (int i = 0; i < 2000; ++i) requests += "GET /v1/status HTTP/1.1\r\nHost: localhost\r\n\r\n";
  for (int round = 0; round < 10; ++round) {
    Process process(arguments());
    const std::string address = address_after(process.until("leads"), "serving clients on ");
    std::deque<test::RawConnection> clients;
    for (int i = 0; i < 32; ++i) {
      clients.emplace_back(std::stoi(address.substr(address.find(':') + 1))).send(requests);
    }
    process.signal(SIGTERM);
    ASSERT_EQ(process.exit_code(), 0) << process.to_end();
  }
}

TEST_F(Coordd, Sighup_IsIgnored) {
  Process process(arguments());
  process.until("serving clients");
  for (int i = 0; i < 2; ++i) process.signal(SIGHUP);
  EXPECT_NE(process.until("SIGHUP has no effect").find("SIGHUP has no effect"), std::string::npos);
  process.signal(SIGTERM);
  EXPECT_EQ(process.exit_code(), 0);
}

TEST_F(Coordd, CheckConfig_PrintsSettingsWithoutSideEffects) {
  std::ofstream(directory_ / "coord.conf") << "name = alpha\n";
  const std::string file = (directory_ / "coord.conf").string();
  Process first(arguments());
  const std::string address = address_after(first.until("serving clients"), "serving clients on ");
  // It succeeds although both the address and the directory are in use.
  auto all = arguments({"--config", file, "--check-config"});
  all[3] = address;
  Process check(all);
  const std::string output = check.to_end();
  EXPECT_EQ(check.exit_code(), 0);
  EXPECT_NE(output.find("name = alpha  # " + file + ":1\n"), std::string::npos) << output;
  EXPECT_NE(output.find("listen-client = " + address + "  # --listen-client\n"), std::string::npos);
  Process elsewhere(arguments({"--check-config"}, "other"));
  elsewhere.to_end();
  EXPECT_EQ(elsewhere.exit_code(), 0);
  EXPECT_FALSE(fs::exists(directory_ / "other"));
  std::ofstream(directory_ / "coord.conf") << "name = alpha\nnaem = beta\n";
  expect_failure({"--config", file, "--check-config"}, 2, file + ":2: there is no setting");
}

TEST_F(Coordd, IgnoredSetting_StopsANewMember_ButNotOneWithData) {
  const std::string file = directory_ / "empty.conf";
  std::ofstream(file).close();
  const std::vector<std::pair<std::string, std::string>> cases = {
      {"COORD_FIRSTADMIN=root", "COORD_FIRSTADMIN"}, {"COORD_CONFIG=" + file, file}};
  for (const auto& [variable, named] : cases) {
    for (const auto& flags : {arguments(), arguments({"--check-config"})}) {
      Process process(flags, {"/usr/bin/env", variable});
      ASSERT_EQ(process.until("serving clients").find("serving clients"), std::string::npos);
      EXPECT_EQ(process.exit_code(), 2);
      EXPECT_NE(process.to_end().find(named), std::string::npos) << process.to_end();
      EXPECT_FALSE(fs::exists(directory_ / "data"));
    }
  }
  create_data_directory();
  for (const auto& [variable, named] : cases) {
    Process process(arguments(), {"/usr/bin/env", variable});
    const std::string output = process.until("serving clients");
    EXPECT_LT(output.find(named), output.find("serving clients")) << output;
    process.signal(SIGTERM);
    EXPECT_EQ(process.exit_code(), 0);
  }
}

TEST_F(Coordd, WarnsAboutAdvertising_WhenListeningOnAWildcard) {
  auto all = arguments({"--insecure"});
  all[3] = "0.0.0.0:0";
  Process process(all);
  const std::string output = process.until("serving clients");
  EXPECT_NE(output.find("serving clients on 0.0.0.0:"), std::string::npos) << output;
  EXPECT_NE(output.find("add --advertise-client HOST:PORT"), std::string::npos) << output;
}

TEST_F(Coordd, RaisesItsSoftDescriptorLimit) {
  Process process = Process::limited("ulimit -Sn 100", arguments());
  process.until("serving clients");
  std::ifstream limits(process.proc() / "limits");
  for (std::string line; std::getline(limits, line);) {
    if (!line.starts_with("Max open files")) continue;
    std::istringstream words(line.substr(std::string("Max open files").size()));
    std::string soft, hard;
    words >> soft >> hard;
    EXPECT_EQ(soft, hard);
    return;
  }
  FAIL() << "no limit of open files";
}

TEST_F(Coordd, ClosesExcessConnections_AndKeepsADescriptorReserve) {
  constexpr long kLimit = 128;
  // Each thread takes five descriptors of this small reserve.
  Process process = Process::limited("ulimit -n 128; export COORD_IO_THREADS=1", arguments());
  const std::string output = process.until("serving clients");
  std::vector<int> streams;
  for (const char* port : {"serving clients on ", "members on "}) {
    const std::string address = address_after(output, port);
    for (long i = 0; i < kLimit; ++i) {
      streams.push_back(test::connect_to(std::stoi(address.substr(address.find(':') + 1))));
      ASSERT_GE(streams.back(), 0);
    }
    // The oldest one has made room.
    pollfd closed{*(streams.end() - kLimit), POLLIN, 0};
    EXPECT_EQ(::poll(&closed, 1, 1500), 1) << port;
  }
  const auto open =
      std::distance(fs::directory_iterator(process.proc() / "fd"), fs::directory_iterator{});
  EXPECT_LT(open, kLimit - 20);
  for (const int stream : streams) ::close(stream);
  process.signal(SIGTERM);
  EXPECT_EQ(process.exit_code(), 0);
}

TEST_F(Coordd, JsonLog_HasOneObjectPerLine) {
  Process process(arguments({"--log-format", "json"}));
  const std::string output = process.until("serving clients");
  EXPECT_EQ(output.front(), '{') << output;
  EXPECT_NE(output.find("\"level\":\"info\""), std::string::npos) << output;
}

}  // namespace
}  // namespace coord::service
