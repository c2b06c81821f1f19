#include "service/settings/config.h"

#include <gtest/gtest.h>
#include <sched.h>

#include <algorithm>
#include <fstream>
#include <initializer_list>
#include <limits>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "service/settings/resource_limits.h"
#include "service/settings/settings.h"
#include "tests/temporary_directory.h"

namespace coord::service {
namespace {

const char* nothing(const char*) {
  return nullptr;
}

ServerConfig good(std::vector<std::string> arguments, Environment environment = nothing) {
  auto parsed = parse_config(std::move(arguments), environment);
  if (const auto* exit = std::get_if<PrintAndExit>(&parsed)) {
    ADD_FAILURE() << exit->text;
    return {};
  }
  return std::get<ServerConfig>(parsed);
}

PrintAndExit refused(std::vector<std::string> arguments, Environment environment = nothing) {
  auto parsed = parse_config(std::move(arguments), environment);
  if (std::holds_alternative<ServerConfig>(parsed)) {
    ADD_FAILURE() << "accepted";
    return {};
  }
  return std::get<PrintAndExit>(parsed);
}

const char* kCluster = "b=127.0.0.1:2,a=127.0.0.1:1,c=127.0.0.1:3";

TEST(Config, DefaultsToAClusterOfOneOnLoopback) {
  const ServerConfig config = good({});
  EXPECT_EQ(config.listen_client, "127.0.0.1:4701");
  EXPECT_EQ(config.listen_peer, "127.0.0.1:4702");
  EXPECT_EQ(config.advertise_client, config.listen_client);
  EXPECT_EQ(config.initial_cluster.size(), 1u);
  EXPECT_EQ(config.member_id(config.name), MemberId(1));
  EXPECT_EQ(config.data_dir, "coord-data/n1");
}

TEST(Config, FirstAdmin_MustBeAbleToLogIn) {
  const std::string file = "--first-admin-password-file=missing";
  EXPECT_EQ(good({"--first-admin=ann@example.org", file}).first_admin, "ann@example.org");
  EXPECT_EQ(refused({"--first-admin=root"}).exit_code, 2);
  EXPECT_EQ(refused({file}).exit_code, 2);
  EXPECT_EQ(refused({"--first-admin=a b", file}).exit_code, 2);
}

TEST(Config, MemberIds_DoNotDependOnListOrder) {
  const ServerConfig one = good({"--name", "a", "--initial-cluster", kCluster});
  const ServerConfig other =
      good({"--name=b", "--initial-cluster", "c=127.0.0.1:3,b=127.0.0.1:2,a=127.0.0.1:1"});
  EXPECT_EQ(one.cluster_id(), other.cluster_id());
  EXPECT_EQ(one.member_id("b"), MemberId(2));
  EXPECT_EQ(other.member_id("b"), MemberId(2));
  EXPECT_EQ(other.listen_peer, "127.0.0.1:2");
  EXPECT_NE(one.cluster_id(), good({}).cluster_id());
}

TEST(Config, BusyPoll_DefaultsToOff_WithFewerThanTwoProcessors) {
  EXPECT_EQ(good({}).busy_poll_with(2), microseconds(400));
  EXPECT_EQ(good({}).busy_poll_with(1.9), microseconds(0));
  EXPECT_EQ(good({"--busy-poll-us", "0"}).busy_poll_with(8), microseconds(0));
  EXPECT_EQ(good({"--busy-poll-us", "100"}).busy_poll_with(1), microseconds(100));
}

TEST(Config, IoThreads_FollowTheProcessors_AndSpareOneOfAQuota) {
  constexpr double kNoQuota = std::numeric_limits<double>::infinity();
  for (const auto& [processors, threads] : {std::pair(1, 0u), {2, 1}, {3, 1}, {4, 2}, {32, 4}}) {
    EXPECT_EQ(good({}).io_threads_with(processors, kNoQuota), threads) << processors;
  }
  for (const auto& [quota, threads] : {std::pair(0.5, 0u), {2, 0}, {2.5, 0}, {3, 1}, {9, 4}}) {
    EXPECT_EQ(good({}).io_threads_with(quota, quota), threads) << quota;
  }
  EXPECT_EQ(good({}).io_threads_with(2, 8), 1u);
  EXPECT_EQ(good({"--io-threads", "0"}).io_threads_with(8, kNoQuota), 0u);
  EXPECT_EQ(good({"--io-threads", "3"}).io_threads_with(1, 1), 3u);
}

TEST(Config, HistorySettings_AreParsed) {
  EXPECT_EQ(good({}).history_keep, std::chrono::hours(1));
  EXPECT_EQ(good({}).history_revisions, 10'000u);
  const ServerConfig config = good({"--history-keep", "1h30m", "--history-revisions", "7"});
  EXPECT_EQ(config.history_keep, std::chrono::minutes(90));
  EXPECT_EQ(config.history_revisions, 7u);
  EXPECT_EQ(good({"--log-bytes-kept", "1048576"}).log_bytes_kept, 1048576u);
  EXPECT_EQ(good({"--history-bytes", "3GiB"}).history_bytes, std::uint64_t{3} << 30);
  EXPECT_EQ(good({"--storage-reserve", "1GiB"}).storage_reserve, std::uint64_t{1} << 30);
  EXPECT_EQ(good({"--storage-reserve", "0"}).storage_reserve, 0u);
  EXPECT_EQ(good({}).storage_reserve, std::nullopt);
  const ServerConfig from_environment = good({}, [](const char* variable) -> const char* {
    return std::string(variable) == "COORD_HISTORY_KEEP" ? "10s" : nullptr;
  });
  EXPECT_EQ(from_environment.history_keep, std::chrono::seconds(10));
  const PrintAndExit exit = refused({"--history-keep", "10"});
  EXPECT_NE(exit.text.find("--history-keep"), std::string::npos) << exit.text;
  refused({"--history-revisions", "-1"});
}

// Durations are stored in nanoseconds, so 300 years would overflow.
TEST(Config, HistoryKeep_IsLimitedToAHundredYears) {
  const Duration keep = good({"--history-keep", "36500d"}).history_keep;
  EXPECT_EQ(keep, std::chrono::hours(36500 * 24));
  EXPECT_NE(refused({"--history-keep", "365000d"}).text.find("hundred years"), std::string::npos);
  refused({"--history-keep", "36501d"});
}

TEST(Config, Precedence_IsFlagThenEnvironmentThenFile) {
  const std::string file = testing::TempDir() + "coordd-config-test.ini";
  std::ofstream(file) << "name = from-file\nlog-level = warn\nheartbeat-ms = 20\n";
  static std::string path;
  path = file;
  const auto environment = [](const char* variable) -> const char* {
    if (std::string(variable) == "COORD_NAME") return "from-environment";
    if (std::string(variable) == "COORD_LOG_LEVEL") return "error";
    if (std::string(variable) == "COORD_CONFIG") return path.c_str();
    return nullptr;
  };
  const ServerConfig config = good({"--name", "from-flag"}, environment);
  EXPECT_EQ(config.name, "from-flag");
  EXPECT_EQ(config.log_level, "error");
  EXPECT_EQ(config.heartbeat, milliseconds(20));
  std::filesystem::remove(file);
}

TEST(Config, Limits_ComeFromFlagsEnvironmentAndFile) {
  EXPECT_EQ(good({}).limits.key_bytes_max, 4096u);
  EXPECT_EQ(good({}).limits.value_bytes_max, 1'048'576u);
  EXPECT_EQ(good({}).limits.request_bytes_max, 1'572'864u);
  EXPECT_EQ(good({}).limits.transaction_operations_max, 128u);
  const std::string file = testing::TempDir() + "coordd-limits-test.ini";
  std::ofstream(file) << "max-txn-operations = 1000\nmax-key-bytes = 17\n";
  const auto environment = [](const char* variable) -> const char* {
    return std::string(variable) == "COORD_MAX_VALUE_BYTES" ? "6000000" : nullptr;
  };
  const ServerConfig config = good(
      {"--config", file, "--max-request-bytes=8388608", "--max-key-bytes", "8192"}, environment);
  EXPECT_EQ(config.limits.key_bytes_max, 8192u);
  EXPECT_EQ(config.limits.value_bytes_max, 6'000'000u);
  EXPECT_EQ(config.limits.request_bytes_max, 8'388'608u);
  EXPECT_EQ(config.limits.transaction_operations_max, 1000u);
  std::filesystem::remove(file);
}

TEST(Config, InvalidArguments_GiveAOneLineUsageError) {
  const std::vector<std::vector<std::string>> wrong = {
      {"--no-such-flag"},
      {"--name"},
      {"--name", "a/b"},
      {"--name", "nobody", "--initial-cluster", kCluster},
      {"--name", "a", "--initial-cluster", "a"},
      {"--name", "a", "--initial-cluster", "a=1:1,a=1:2"},
      {"--name", "a", "--initial-cluster", "a=1:1,b=1:1"},
      {"--name", "a", "--initial-cluster", "a=127.0.0.1:x"},
      {"--name", "a", "--initial-cluster", kCluster, "--advertise-peer", "127.0.0.1:9"},
      {"--listen-client", "127.0.0.1"},
      {"--listen-client", "127.0.0.1:70000"},
      {"--listen-client", ":1"},
      {"--heartbeat-ms", "0"},
      {"--heartbeat-ms", "soon"},
      {"--heartbeat-ms", "500", "--election-ms", "1000"},
      {"--busy-poll-us", "-1"},
      {"--busy-poll-us", "10001"},
      {"--io-threads", "17"},
      {"--log-level", "loud"},
      {"--log-format", "xml"},
      {"--max-key-bytes", "0"},
      {"--max-key-bytes", "8193"},
      {"--max-value-bytes", "-1"},
      {"--max-value-bytes", "1MB"},
      {"--max-value-bytes", "99999999999999999999"},
      {"--max-request-bytes", "1048575"},
      {"--max-request-bytes", "8388609"},
      {"--max-request-bytes", "1052672"},
      {"--max-txn-operations", "0"},
      {"--max-txn-operations", "4097"},
      {"--config", "/no/such/file"},
      {"stray"},
      {"--name", "a", "--name", "b"},
      {"--config", "/"},
  };
  for (const auto& arguments : wrong) {
    const PrintAndExit exit = refused(arguments);
    EXPECT_EQ(exit.exit_code, 2) << arguments.back();
    EXPECT_TRUE(exit.text.starts_with("coordd: ")) << exit.text;
    EXPECT_EQ(std::count(exit.text.begin(), exit.text.end(), '\n'), 1) << exit.text;
  }
}

// One settings file, at the same path each time.
class ConfigFile : public testing::Test {
 protected:
  // Writes `text` to the file and returns the arguments that select it.
  std::vector<std::string> file(const std::string& text, std::vector<std::string> more = {}) const {
    std::ofstream(path_, std::ios::binary) << text;
    more.insert(more.end(), {"--config", path_});
    return more;
  }
  void expect_refused(const std::string& text, const std::string& error) const {
    const PrintAndExit exit = refused(file(text));
    EXPECT_EQ(exit.exit_code, 2) << text;
    EXPECT_TRUE(exit.text.starts_with("coordd: " + path_ + ":" + error)) << text << "\n"
                                                                         << exit.text;
    EXPECT_EQ(std::count(exit.text.begin(), exit.text.end(), '\n'), 1) << exit.text;
  }

  const test::TemporaryDirectory temporary_;
  const std::string path_ = (temporary_.path() / "coord.conf").string();
};

TEST_F(ConfigFile, Lists_AreAcceptedInEverySyntax) {
  const auto members = good({"--name=a", "--initial-cluster", kCluster}).initial_cluster;
  const std::vector<std::string> joined = {"h1:1", "h2:2"};
  for (const char* text :
       {"initial-cluster = b=127.0.0.1:2,a=127.0.0.1:1,c=127.0.0.1:3",
        "initial-cluster = \"b=127.0.0.1:2, a=127.0.0.1:1, c=127.0.0.1:3\"",
        "initial-cluster = [\"b=127.0.0.1:2\", \"a=127.0.0.1:1\",\n \"c=127.0.0.1:3\"]",
        "initial-cluster = b = 127.0.0.1:2, a = 127.0.0.1:1, c = 127.0.0.1:3",
        "initial-cluster = b=127.0.0.1:2,\n  a=127.0.0.1:1,\n  c=127.0.0.1:3"}) {
    EXPECT_EQ(good(file(text, {"--name=a"})).initial_cluster, members) << text;
  }
  for (const char* text :
       {"join = h1:1,h2:2", "join = 'h1:1 , h2:2'", "join = [\"h1:1\",\"h2:2\"]"}) {
    EXPECT_EQ(good(file(text)).join, joined) << text;
  }
}

TEST_F(ConfigFile, Names_AreAcceptedInEverySpelling) {
  for (const char* text : {"data-dir = d", "data_dir = d", "DATA_DIR = d", "COORD_DATA_DIR=d",
                           "--data-dir = d", "Data-Dir: d", "data-dir = d\ndata_dir = \"d\""}) {
    EXPECT_EQ(good(file(text)).data_dir, "d") << text;
  }
}

TEST_F(ConfigFile, Values_AcceptUnitsAndIgnoreCase) {
  const ServerConfig config =
      good(file("log-level = WARNING\nlog-format = JSON\nheartbeat-ms = 100ms\nelection-ms = 2 s\n"
                "busy-poll-us = 1ms\nhistory-keep = 1h 30m\nmax-value-bytes = "
                "4MiB\nmax-request-bytes = 0x800000\n"
                "max-key-bytes = \"8kib\"\n"));
  EXPECT_EQ(config.log_level, "warn");
  EXPECT_EQ(config.log_format, LogFormat::kJson);
  EXPECT_EQ(config.heartbeat, milliseconds(100));
  EXPECT_EQ(config.election, milliseconds(2000));
  EXPECT_EQ(config.busy_poll, microseconds(1000));
  EXPECT_EQ(config.history_keep, std::chrono::minutes(90));
  EXPECT_EQ(config.limits.value_bytes_max, 4u << 20);
  EXPECT_EQ(config.limits.request_bytes_max, 8u << 20);
  EXPECT_EQ(config.limits.key_bytes_max, 8192u);
}

TEST_F(ConfigFile, Error_ReportsFileLineAndCause) {
  for (const auto& [text, error] : std::initializer_list<std::pair<const char*, const char*>>{
           {"\n\ndatadir = d", "3: there is no setting \"datadir\"; did you mean data-dir?"},
           {"config = other.conf", "1: there is no setting \"config\""},
           {"auto-compaction = 1", "1: there is no setting \"auto-compaction\" ("},
           {"name = a\ndata-dir = ~/d1", "2: data-dir: \"~/d1\" has a ~ or a $"},
           {"data-dir = $HOME/d1", "1: data-dir: \"$HOME/d1\" has a ~ or a $"},
           {"data-dir = /srv/${USER}/d1", "1: data-dir: "},
           {"data-dir = $(pwd)/d1", "1: data-dir: "},
           {"name = a\nname = b", "2: name was already set to a different value at "},
           {"name = a, b", "1: name: a member's name"},
           {"data-dir = /a,\nname = b", "1: data-dir takes one value, not 2"},
           {"name =", "1: name: the value is missing"},
           {"history-keep = 3600",
            "1: history-keep: '3600' is not a duration: the unit is missing"},
           {"heartbeat-ms = 1.5", "1: heartbeat-ms: \"1.5\" is not a whole number (1 to 60000 ms"},
           {"max-value-bytes = 9MiB", "1: max-value-bytes: \"9MiB\" is too large ("},
           {"max-watches = 0", "1: max-watches: \"0\" is too small (1 or more)"},
           {"max-value-bytes = 4MB", "1: max-value-bytes: \"4MB\" is not a whole number"},
           {"log-level = loud", "1: log-level: \"loud\" is not one of trace, debug, info"},
           {"name = x\ninitial-cluster = a=h:1",
            "2: initial-cluster: there is no member named 'x'"},
           {"initial-cluster = n1=h:1,", "1: a comma"},
           {"initial-cluster = n1=h:1,,n2=h:2", "1: initial-cluster: the list "},
           {"join = h:1\ninitial-cluster = n1=h:1", "1: join: initial-cluster starts a new"},
           {"\nelection-ms = 100", "2: election-ms: election-ms (100) must be at least 5 times"},
           {"max-request-bytes = 1MiB", "1: max-request-bytes: max-request-bytes (1048576) must"},
           {"data-dir = \"d", "1: the closing quote is missing"},
       }) {
    expect_refused(text, error);
  }
}

TEST_F(ConfigFile, FileOfComments_GivesAWarning) {
  const ServerConfig config = good(file("# name = a\n"));
  EXPECT_EQ(config.name, "n1");
  EXPECT_EQ(config.warnings,
            std::vector<std::string>{"the settings file " + path_ + " sets nothing"});
}

TEST_F(ConfigFile, EmptyFile_IsRefused_ForANewMember) {
  for (const char* text : {"", "\n"}) {
    const PrintAndExit exit = refused(file(text, {"--data-dir", temporary_.path() / "new"}));
    EXPECT_EQ(exit.exit_code, 2);
    EXPECT_NE(exit.text.find(path_ + " is empty"), std::string::npos) << exit.text;
  }
  good({"--config=/dev/null"});
  EXPECT_EQ(refused(file("", {"--sample-config"})).exit_code, 0);
}

TEST_F(ConfigFile, InvalidValue_IsIgnored_WhenAFlagOverridesIt) {
  EXPECT_EQ(good(file("heartbeat-ms = soon", {"--heartbeat-ms", "20"})).heartbeat,
            milliseconds(20));
}

// An earlier version may have created such a directory, and its data must stay usable.
TEST_F(ConfigFile, UnexpandedPath_IsAccepted_WhenItExists) {
  const std::string path = temporary_.path() / "$HOME";
  refused({"--data-dir", path});
  std::filesystem::create_directory(path);
  EXPECT_EQ(good({"--data-dir", path}).data_dir, path);
}

TEST(Config, MalformedAddress_IsRejectedWithAHint) {
  for (const char* flag : {"--listen-client", "--listen-peer", "--advertise-client",
                           "--advertise-peer", "--join", "--initial-cluster"}) {
    const std::string name = flag == std::string("--initial-cluster") ? "n1=" : "";
    for (const auto& [address, reason] : std::initializer_list<std::pair<const char*, const char*>>{
             {"http://10.0.0.1:4701", "is not HOST:PORT: leave out \"http://\""},
             {"https://10.0.0.1:4701/", "is not HOST:PORT: leave out \"https://\""},
             {"10.0.0.1", "is not HOST:PORT: it needs a host and a port"},
             {":4701", "is not HOST:PORT: the host is missing"},
             {"10.0.0.1:4701/", "is not HOST:PORT"},
             {"10.0.0.1:https", "is not HOST:PORT"},
             {"fd00::1:4701", "needs brackets"},
         }) {
      const PrintAndExit exit = refused({flag, name + address});
      EXPECT_NE(exit.text.find(reason), std::string::npos) << flag << ": " << exit.text;
      EXPECT_TRUE(exit.text.starts_with(std::string("coordd: ") + flag + ": ")) << exit.text;
    }
  }
}

// Client address, peer address, number of warnings.
using Advertised = std::tuple<std::string, std::string, std::size_t>;

Advertised advertised(std::vector<std::string> arguments) {
  const ServerConfig config = good(std::move(arguments));
  return {config.advertise_client, config.advertise_peer, config.warnings.size()};
}

TEST(Config, Wildcard_IsNeverAdvertised) {
  const std::string cluster = "n1=10.0.0.1:4702,n2=10.0.0.2:4702";
  for (const std::string any : {"0.0.0.0", "[::]", "*", "0", "[::ffff:0.0.0.0]"}) {
    const std::string client = "--listen-client=" + any + ":4701";
    const std::string peer = "--listen-peer=" + any + ":4702";
    // The host comes from the other port's address.
    EXPECT_EQ(advertised({client, "--initial-cluster", cluster}),
              (Advertised{"10.0.0.1:4701", "10.0.0.1:4702", 0}));
    EXPECT_EQ(advertised({client, "--advertise-peer=db1:7", "--join=h:1"}),
              (Advertised{"db1:4701", "db1:7", 0}));
    EXPECT_EQ(advertised({client, "--listen-peer=10.0.0.1:4702"}),
              (Advertised{"10.0.0.1:4701", "10.0.0.1:4702", 0}));
    EXPECT_EQ(advertised({peer, "--listen-client=[fd00::1]:4701"}),
              (Advertised{"[fd00::1]:4701", "[fd00::1]:4702", 0}));
    EXPECT_EQ(advertised({client, peer, "--advertise-client=db1:1"}),
              (Advertised{"db1:1", "db1:4702", 0}));
    EXPECT_EQ(advertised({client, "--initial-cluster=n1=127.0.0.1:9"}),
              (Advertised{"127.0.0.1:4701", "127.0.0.1:9", 1}));
    // Neither address has a host.
    EXPECT_EQ(advertised({client}), (Advertised{"", "127.0.0.1:4702", 1}));
    EXPECT_EQ(advertised({peer}), (Advertised{"127.0.0.1:4701", "127.0.0.1:4702", 1}));
    EXPECT_EQ(advertised({client, peer}), (Advertised{"", "127.0.0.1:4702", 2}));
    // An explicitly advertised wildcard.
    for (const std::string flag :
         {"--advertise-client=", "--advertise-peer=", "--initial-cluster=n1="}) {
      const PrintAndExit exit = refused({flag + any + ":4701"});
      EXPECT_NE(exit.text.find(any + ":4701 is a wildcard"), std::string::npos) << exit.text;
    }
  }
}

TEST(Config, Flag_MayHaveAnEmptyValue) {
  const auto environment = [](const char* variable) -> const char* {
    return std::string(variable) == "COORD_JOIN" ? "h:1" : nullptr;
  };
  EXPECT_EQ(good({}, environment).join.size(), 1u);
  for (const std::vector<std::string>& empty :
       {std::vector<std::string>{"--join="}, std::vector<std::string>{"--join", ""}}) {
    std::vector<std::string> arguments = empty;
    arguments.insert(arguments.end(), {"--name", "a"});
    const ServerConfig config = good(arguments, environment);
    EXPECT_TRUE(config.join.empty());
    EXPECT_EQ(config.name, "a");
  }
}

TEST(Config, WrongFlag_IsExplained) {
  for (const auto& [arguments, reason] :
       std::initializer_list<std::pair<std::vector<std::string>, const char*>>{
           {{"--datadir", "d"}, "there is no flag \"--datadir\"; did you mean --data-dir?"},
           {{"--data_dir=d"}, "did you mean --data-dir?"},
           {{"--listen-client=a:1,b:1"}, "give one address"},
           {{"--name"}, "--name needs a value"},
           {{"--join", "--name", "n1"}, "--join needs a value"},
           {{"--join", "--name=n1"}, "--join needs a value"},
           {{"--name=a", "--name=b"}, "--name is given 2 times"},
           {{"coord.conf"}, "unexpected argument \"coord.conf\": coordd takes flags only"},
           {{"--config=~/coord.conf"}, "--config: \"~/coord.conf\" has a ~"},
       }) {
    const PrintAndExit exit = refused(arguments);
    EXPECT_NE(exit.text.find(reason), std::string::npos) << exit.text;
  }
}

TEST(Config, EnvironmentValue_IsStrippedOfQuotesAndWhitespace) {
  const ServerConfig config = good({}, [](const char* variable) -> const char* {
    if (std::string(variable) == "COORD_DATA_DIR") return "\"/srv/my data\"";
    if (std::string(variable) == "COORD_NAME") return "alpha\n";
    return nullptr;
  });
  EXPECT_EQ(config.data_dir, "/srv/my data");
  EXPECT_EQ(config.name, "alpha");
  const PrintAndExit exit = refused({}, [](const char* variable) -> const char* {
    return std::string(variable) == "COORD_HEARTBEAT_MS" ? "soon" : nullptr;
  });
  EXPECT_TRUE(exit.text.starts_with("coordd: COORD_HEARTBEAT_MS: \"soon\" is not")) << exit.text;
}

TEST(Config, MistypedVariable_GetsAWarning) {
  const auto warnings = [](const std::vector<std::string>& variables) {
    const auto parsed = parse_config({}, nothing, variables);
    return std::get<ServerConfig>(parsed).warnings;
  };
  for (const auto& [variable, meant] : std::initializer_list<std::pair<const char*, const char*>>{
           {"COORD_DATADIR", "COORD_DATA_DIR?"},
           {"COORD_DATA", "COORD_DATA_DIR?"},
           {"COORDD_NAME", "COORD_NAME?"},
           {"COORD_INITIAL_CLUSTERS", "COORD_INITIAL_CLUSTER?"},
           {"COORD_LISTEN_CLIENT_URLS", "COORD_LISTEN_CLIENT?"},
           {"COORD_heartbeat_ms", "COORD_HEARTBEAT_MS?"},
           {"COORD_CONFIG_FILE", "COORD_CONFIG?"},
       }) {
    const auto found = warnings({variable});
    ASSERT_EQ(found.size(), 1u) << variable;
    EXPECT_TRUE(found.front().ends_with(std::string("did you mean ") + meant)) << found.front();
  }
  for (const Setting& setting : settings()) {
    EXPECT_TRUE(warnings({setting.variable()}).empty()) << setting.name;
  }
  // Valid names; variables that Kubernetes sets for services named coord, coord-name and
  // coord-data; variables that coordctl reads or sets.
  EXPECT_TRUE(warnings({"COORD_DATA_DIR",
                        "COORD_CONFIG",
                        "COORD_PORT",
                        "COORD_PORT_4701_TCP",
                        "COORD_PORT_4701_TCP_ADDR",
                        "COORD_SERVICE_HOST",
                        "COORD_SERVICE_PORT",
                        "COORD_SERVICE_PORT_CLIENT",
                        "COORD_NAME_PORT",
                        "COORD_DATA_SERVICE_HOST",
                        "COORD_LISTEN_CLIENT_PORT",
                        "COORD_VERSION",
                        "COORD_HOST",
                        "COORD_LOCK_NAME",
                        "COORD_LOCK_TOKEN",
                        "COORD_ELECTION_NAME",
                        "COORDCTL_ENDPOINTS",
                        "PATH",
                        "name",
                        ""})
                  .empty());
}

// The error of a new member that has this variable, which is no setting. Empty if it starts.
std::string refusal_for(const std::string& variable, std::vector<std::string> arguments = {}) {
  static std::string name;
  name = variable;
  const auto environment = [](const char* asked) { return asked == name ? "x" : nullptr; };
  const auto parsed = parse_config(std::move(arguments), environment, {variable});
  const auto* exit = std::get_if<PrintAndExit>(&parsed);
  return exit != nullptr && exit->exit_code == 2 ? exit->text : "";
}

TEST_F(ConfigFile, IgnoredVariable_StopsANewMember_UnlessItsSettingIsGiven) {
  const std::string data = "data-dir = " + (temporary_.path() / "new").string();
  const std::string cluster = temporary_.path() / "cluster.conf";
  std::ofstream(cluster) << "first-admin = root\nfirst-admin-password-file = p\nmembers = n1=h:1\n";
  const std::string listed = "cluster-file = " + cluster;
  const std::string far = "--listen-client=0.0.0.0:1";
  for (const auto& [variable, meant, given] :
       std::initializer_list<std::tuple<std::string, std::string, std::string>>{
           {"COORD_DATADIR", "COORD_DATA_DIR", data},
           {"COORDD_NAME", "COORD_NAME", "name = n1"},
           {"COORD_FIRSTADMIN", "COORD_FIRST_ADMIN", listed},
           {"COORD_CONFIG_FILE", "COORD_CONFIG", data},
           {"COORD_CLUSTER", "COORD_CLUSTER_FILE", "join = h:1"},
           {"ETCD_DATA_DIR", "COORD_DATA_DIR", data},
           {"ETCD_CONFIG_FILE", "COORD_CONFIG", data},
           {"ETCD_INITIAL_CLUSTER", "COORD_INITIAL_CLUSTER", listed},
           {"ETCD_ROOT_PASSWORD", "COORD_FIRST_ADMIN", listed},
       }) {
    const std::string refusal = refusal_for(variable, {far});
    EXPECT_TRUE(refusal.starts_with("coordd: \"" + variable + "\" ")) << variable << refusal;
    EXPECT_TRUE(refusal.contains("set " + meant + " instead")) << variable << refusal;
    EXPECT_EQ(refusal_for(variable, file(given, {far})), "");
  }
  EXPECT_NE(refusal_for("ETCD_DATA_DIR"), "");
}

// The image sets COORD_DATA_DIR, so a volume at the other path would stay empty.
TEST(Config, IgnoredDataDirectory_StopsANewMember_IfTheEnvironmentNamesAnother) {
  const auto environment = [](const char* asked) -> const char* {
    const std::string_view name = asked;
    if (name == "COORD_DATA_DIR" || name == "COORD_DATADIR") return "new";
    return name == "ETCD_DATA_DIR" ? "volume" : nullptr;
  };
  const auto starts = [&](const char* ignored) {
    return std::holds_alternative<ServerConfig>(
        parse_config({}, environment, {"COORD_DATA_DIR", ignored}));
  };
  EXPECT_FALSE(starts("ETCD_DATA_DIR"));
  EXPECT_TRUE(starts("COORD_DATADIR"));
}

TEST(Config, VariablesOfOtherPrograms_DoNotStopANewMember) {
  for (const char* variable : {"COORD_PORT",
                               "COORD_DATA_SERVICE_HOST",
                               "COORD_NAME_PORT_80_TCP",
                               "ETCD_SERVICE_HOST",
                               "COORD_LOCK_NAME",
                               "COORD_ELECTION_NAME",
                               "COORD_JOB_NAME",
                               "COORD_SHARD_COUNT",
                               "COORD_SHARD_GROUP",
                               "COORD_SHARD_NUMBER",
                               "COORD_SHARD_SESSION",
                               "COORD_SHARD_TOKEN",
                               "COORD_WATCH_KEY",
                               "COORD_WATCH_REVISION",
                               "COORD_WATCH_TYPE",
                               "COORDCTL_TOKEN",
                               "COORD_TOKEN",
                               "COORD_LOG",
                               "COORD_BIN",
                               "COORD_JOBS",
                               "COORD_IMAGE",
                               "ETCD_NAME",
                               "ETCD_LOG_LEVEL"}) {
    EXPECT_EQ(refusal_for(variable, {"--listen-client=0.0.0.0:1"}), "");
  }
  // As the clients' test servers start a member.
  for (const char* variable : {"ETCD_DATA_DIR", "ETCD_CONFIG_FILE", "ETCD_INITIAL_CLUSTER",
                               "ETCD_ROOT_PASSWORD", "ETCD_CERT_FILE"}) {
    EXPECT_EQ(refusal_for(variable, {"--data-dir=new", "--listen-client=127.0.0.1:1"}), "");
  }
}

TEST_F(ConfigFile, CheckConfig_PrintsASettingsFileWithTheSameEffect) {
  const auto environment = [](const char* variable) -> const char* {
    return std::string(variable) == "COORD_LOG_LEVEL" ? "DEBUG" : nullptr;
  };
  const std::vector<std::string> arguments =
      file("\ndata-dir = \"/srv/disk #1\"\ninitial-cluster = n2=h2:2, n1=h1:2\n",
           {"--listen-client", "0.0.0.0:4701", "--heartbeat-ms=20ms"});
  std::vector<std::string> check = arguments;
  check.push_back("--check-config");
  const auto exit = std::get<PrintAndExit>(parse_config(check, environment));
  EXPECT_EQ(exit.exit_code, 0);
  for (const std::string& line :
       {"data-dir = \"/srv/disk #1\"  # " + path_ + ":2\n",
        "initial-cluster = n1=h1:2,n2=h2:2  # " + path_ + ":3\n",
        std::string("name = n1  # default\n"), std::string("heartbeat-ms = 20  # --heartbeat-ms\n"),
        std::string("log-level = debug  # COORD_LOG_LEVEL\n"),
        std::string("advertise-client = h1:4701  # default\n")}) {
    EXPECT_NE(exit.text.find(line), std::string::npos) << line << exit.text;
  }
  const ServerConfig config = good(arguments, environment);
  const ServerConfig again = good(file(exit.text));
  EXPECT_EQ(again.initial_cluster, config.initial_cluster);
  EXPECT_EQ(again.data_dir, config.data_dir);
  EXPECT_EQ(again.advertise_client, config.advertise_client);
  EXPECT_EQ(again.heartbeat, config.heartbeat);
  EXPECT_EQ(again.log_level, config.log_level);
  EXPECT_EQ(refused({"--check-config", "--name=a/b"}).exit_code, 2);
}

TEST_F(ConfigFile, SampleConfig_HasEverySettingWithItsDefault) {
  std::string sample = refused({"--data-dir=/srv/coord", "--sample-config"}).text;
  EXPECT_NE(sample.find("\ndata-dir = /srv/coord\n"), std::string::npos) << sample;
  EXPECT_EQ(good(file(sample)).data_dir, "/srv/coord");
  for (const Setting& setting : settings()) {
    if (setting.name == "data-dir") continue;
    const std::size_t line = sample.find("\n# " + setting.name + " = ");
    ASSERT_NE(line, std::string::npos) << setting.name;
    if (!setting.default_value.empty()) sample.erase(line + 1, 2);
  }
  const ServerConfig usual = good({"--data-dir=/srv/coord"});
  const ServerConfig config = good(file(sample));
  EXPECT_EQ(config.name, usual.name);
  EXPECT_EQ(config.listen_client, usual.listen_client);
  EXPECT_EQ(config.election, usual.election);
  EXPECT_EQ(config.history_keep, usual.history_keep);
  EXPECT_EQ(config.limits.request_bytes_max, usual.limits.request_bytes_max);
}

TEST(Config, ProcessorsAllowed_RespectsTheAffinityMask) {
  cpu_set_t before;
  ASSERT_EQ(::sched_getaffinity(0, sizeof(before), &before), 0);
  int first = 0;
  while (!CPU_ISSET(first, &before)) ++first;
  cpu_set_t one;
  CPU_ZERO(&one);
  CPU_SET(first, &one);
  ASSERT_EQ(::sched_setaffinity(0, sizeof(one), &one), 0);
  EXPECT_LE(processors_allowed(), 1);
  ASSERT_EQ(::sched_setaffinity(0, sizeof(before), &before), 0);
  EXPECT_LE(processors_allowed(), CPU_COUNT(&before));
}

TEST(Config, HttpAndAccessSettings_AreParsed) {
  EXPECT_EQ(good({"--data-dir=d"}).audit_log, "d/audit.log");
  const ServerConfig config =
      good({"--listen-metrics=127.0.0.1:9", "--http-hosts=A.example, b", "--slow-request-ms=2s",
            "--audit-log=a.jsonl", "--token-ttl-ms=5m"});
  EXPECT_EQ(config.listen_metrics, std::vector<std::string>{"127.0.0.1:9"});
  EXPECT_EQ(config.http_hosts, (std::vector<std::string>{"a.example", "b"}));
  EXPECT_EQ(config.slow_request, seconds(2));
  EXPECT_EQ(config.audit_log, "a.jsonl");
  EXPECT_EQ(config.token_ttl, seconds(300));
  for (const char* bad : {"--listen-metrics=9", "--http-hosts=a,,b", "--token-ttl-ms=5"}) {
    EXPECT_EQ(refused({bad}).exit_code, 2) << bad;
  }
}

TEST(Config, EtcdUrl_FollowsThePortInUse) {
  const auto url = [](const ServerConfig& config) {
    return config.etcd_url(config.advertise_client, config.advertise_peer);
  };
  EXPECT_EQ(url(good({})), "http://127.0.0.1:4701");
  EXPECT_EQ(url(good({"--listen-etcd=[::1]:2379"})), "http://[::1]:2379");
  EXPECT_EQ(url(good({"--listen-etcd=127.0.0.1:2379", "--advertise-client=nat:1"})),
            "http://nat:2379");
  EXPECT_EQ(url(good({"--listen-etcd=0.0.0.0:2379", "--listen-peer=10.0.0.1:2"})),
            "http://10.0.0.1:2379");
  EXPECT_EQ(url(good({"--listen-client=0.0.0.0:1"})), "");
  EXPECT_EQ(url(good({"--advertise-etcd=HTTPS://lb:443/"})), "https://lb:443");

  ServerConfig secured = good({});
  secured.client_tls.mode = TlsMode::kOptional;
  EXPECT_EQ(url(secured), "http://127.0.0.1:4701");
  secured.client_tls.mode = TlsMode::kRequired;
  EXPECT_EQ(url(secured), "https://127.0.0.1:4701");
}

TEST(Config, EtcdUrl_IsRefused_WhenClientsCannotDialIt) {
  for (const std::string bad : {"a:1", "http", "http://a", "unix://a:1", "http://a:1/v3",
                                "http://0.0.0.0:1", "http://a:0", "http://a:1,http://b:1"}) {
    EXPECT_EQ(refused({"--advertise-etcd=" + bad}).exit_code, 2) << bad;
  }
}

TEST(Config, EtcdUrl_GivesAWarning_WhenItLacksRequiredTls) {
  const auto warnings = [](const std::string& url) {
    return good({"--tls-cert=c", "--tls-key=k", "--tls-ca=a", "--advertise-etcd=" + url}).warnings;
  };
  EXPECT_EQ(warnings("http://a:1").size(), 1u);
  EXPECT_TRUE(warnings("https://a:1").empty());
}

TEST(Config, ClientMemory_FollowsTheMemoryAllowed_UnlessItIsSet) {
  using limits::kMiB;
  EXPECT_EQ(default_client_memory(100 * kMiB), 64 * kMiB);
  EXPECT_EQ(default_client_memory(512 * kMiB), 106 * kMiB);
  EXPECT_EQ(default_client_memory(1536 * kMiB), 512 * kMiB);
  EXPECT_EQ(default_client_memory(65'536 * kMiB), 1024 * kMiB);
  EXPECT_EQ(good({"--client-memory=100MiB"}).client_memory, 100 * kMiB);
  EXPECT_EQ(good({"--client-memory=512Mi"}).client_memory, 512 * kMiB);
  EXPECT_NE(refused({"--client-memory=63MiB"}).text.find("client-memory"), std::string::npos);
  EXPECT_EQ(good({"--client-memory=1000000GiB"}).warnings.size(), 1u);
}

TEST(Config, EtcdPort_IsNotOpenedTwice_WhenItIsTheClientPort) {
  EXPECT_EQ(
      good({"--listen-client=127.0.0.1:2379", "--listen-etcd=127.0.0.1:2379"}).listen_etcd.size(),
      0u);
  EXPECT_EQ(good({"--listen-client=127.0.0.1:0", "--listen-etcd=127.0.0.1:0"}).listen_etcd.size(),
            1u);
}

TEST(Config, ZooKeeperSettings_AreParsed_AndConflictsAreRefused) {
  const ServerConfig config =
      good({"--listen-zookeeper=0.0.0.0:2181", "--zookeeper-max-packet-bytes=7MiB",
            "--zookeeper-max-watches=5", "--zookeeper-min-session-timeout-ms=2s",
            "--zookeeper-max-session-timeout-ms=3s"});
  EXPECT_EQ(config.listen_zookeeper, std::vector<std::string>{"0.0.0.0:2181"});
  EXPECT_EQ(config.limits.tree.packet_bytes_max, 7u << 20);
  EXPECT_EQ(config.limits.clients.tree_watches, 5u);
  EXPECT_EQ(config.limits.tree.session_timeout_min_ms, 2000u);
  EXPECT_EQ(config.limits.tree.session_timeout_max_ms, 3000u);
  for (const auto& [flag, reason] :
       {std::pair("--zookeeper-max-packet-bytes=8MiB", "7340032"),
        {"--zookeeper-max-session-timeout-ms=3s", "(4000) must not be more than"},
        {"--zookeeper-default-user=guest",
         "applies only to listen-zookeeper: add that setting, or remove this one"},
        {"--listen-zookeeper=127.0.0.1:4701", "is also listen-client"}}) {
    EXPECT_NE(refused({flag}).text.find(reason), std::string::npos) << flag;
  }
}

TEST(Config, Quotas_AreParsed) {
  EXPECT_EQ(good({}).limits.clients.connections, 0u);
  const RequestLimits limits =
      good({"--max-prefix-keys=/a/=10,/b/=20", "--max-prefix-bytes=/a/=2KiB", "--max-connections=7",
            "--max-client-connections=3", "--max-client-watches=4", "--max-client-rate=5"})
          .limits;
  EXPECT_EQ(limits.prefixes.keys.at("/b/"), 20u);
  EXPECT_EQ(limits.prefixes.bytes.at("/a/"), 2048u);
  EXPECT_EQ(limits.clients.connections, 7u);
  EXPECT_EQ(limits.clients.client_connections, 3u);
  EXPECT_EQ(limits.clients.client_watches, 4u);
  EXPECT_EQ(limits.clients.client_operations_per_second, 5u);
  EXPECT_EQ(refused({"--max-prefix-keys=/a/"}).exit_code, 2);
}

TEST(Config, Tls_SecuresBothPorts_UnlessOneIsSetApart) {
  const ServerConfig both = good({"--tls-cert=c", "--tls-key=k", "--tls-ca=a"});
  EXPECT_EQ(both.client_tls.mode, TlsMode::kRequired);
  EXPECT_EQ(both.peer_tls.mode, TlsMode::kRequired);
  EXPECT_EQ(both.peer_tls.files, (rpc::TlsFiles{"a", "c", "k"}));
  EXPECT_EQ(
      good({"--tls-cert=c", "--tls-key=k", "--tls-ca=a", "--tls-mode=optional"}).peer_tls.mode,
      TlsMode::kRequired);
  EXPECT_EQ(good({"--tls-cert=c", "--tls-key=k", "--peer-tls-mode=off"}).peer_tls.mode,
            TlsMode::kOff);
  const ServerConfig peers = good({"--peer-tls-cert=c", "--peer-tls-key=k", "--peer-tls-ca=a"});
  EXPECT_EQ(peers.client_tls.mode, TlsMode::kOff);
  EXPECT_EQ(peers.peer_tls.mode, TlsMode::kRequired);
}

TEST(Config, Tls_IsRefused_WhenItWouldProtectNothing) {
  const std::vector<std::pair<std::vector<std::string>, const char*>> cases = {
      {{"--tls-cert=c"}, "must be given together"},
      {{"--tls-cert=c", "--tls-key=k"}, "add tls-ca"},
      {{"--peer-tls-mode=required"}, "needs peer-tls-cert"},
      {{"--peer-tls-ca=a"}, "does not turn TLS on"},
      {{"--tls-cert=c", "--tls-key=k", "--tls-ca=a", "--tls-mode=optional",
        "--tls-client-certs=required"},
       "refuses plain text"}};
  for (const auto& [flags, words] : cases) {
    EXPECT_NE(refused(flags).text.find(words), std::string::npos) << refused(flags).text;
  }
}

TEST(Config, HelpAndVersion_PrintAndExitWith0) {
  EXPECT_EQ(refused({"--help"}).exit_code, 0);
  EXPECT_NE(refused({"--help"}).text.find("--initial-cluster"), std::string::npos);
  EXPECT_EQ(refused({"--version"}).exit_code, 0);
  EXPECT_TRUE(refused({"--version"}).text.starts_with("coordd "));
  for (const Setting& setting : settings()) {
    EXPECT_NE(refused({"--help"}).text.find("\n  " + setting.flag() + " "), std::string::npos)
        << setting.name;
  }
}

}  // namespace
}  // namespace coord::service
