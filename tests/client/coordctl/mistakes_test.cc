// Fifty common user mistakes. Each error message must name the cause and, where there is one, the
// next step.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <fstream>
#include <sstream>

#include "tests/support/cluster.h"

namespace coord::test {
namespace {

using ::testing::HasSubstr;

struct Mistake {
  int number;
  std::vector<std::string> line;  // after `coordctl`
  std::string input;
  int exit_code;
  std::vector<std::string> answer;  // on standard output or standard error
};

void expect_answer(const Mistake& mistake, const RunResult& result) {
  const std::string said = result.out + result.err;
  SCOPED_TRACE(std::to_string(mistake.number) + ": " +
               (mistake.line.empty() ? "" : mistake.line.front()) + "\n" + said);
  EXPECT_EQ(result.exit_code, mistake.exit_code);
  for (const std::string& each : mistake.answer) EXPECT_THAT(said, HasSubstr(each));
}

class Mistakes : public ::testing::Test {
 protected:
  explicit Mistakes(int members = 1) : cluster_({.members = members}) {}

  void serve() {
    cluster_.start_all();
    cluster_.wait_until_serving();
  }
  void expect_answers(const std::vector<Mistake>& mistakes) {
    for (const Mistake& each : mistakes) {
      expect_answer(each, cluster_.ctl(each.line, each.input));
    }
  }
  void must(const std::vector<std::string>& line) {
    const RunResult result = cluster_.ctl(line);
    ASSERT_EQ(result.exit_code, 0) << result.err;
  }

  Cluster cluster_;
  TemporaryDirectory directory_;
};

class MistakesWithThreeMembers : public Mistakes {
 protected:
  MistakesWithThreeMembers() : Mistakes(3) {}
};

TEST_F(Mistakes, UnknownCommand_GetsASuggestion) {
  expect_answers({
      {1, {"gte", "a"}, "", 2, {"\"gte\"", "did you mean get?"}},
      {2, {"list"}, "", 2, {"did you mean ls?"}},
      {3, {"delete", "a"}, "", 2, {"did you mean del?"}},
      {4, {"set", "a", "b"}, "", 2, {"did you mean put?"}},
      {5, {"help"}, "", 0, {"Usage: coordctl", "watch", "Exit codes"}},
      {5, {"help", "put"}, "", 0, {"Usage: coordctl put", "--lease"}},
      {5, {"help", "member", "add"}, "", 0, {"Usage: coordctl member add"}},
      {6, {"--version"}, "", 0, {"coordctl 0."}},
      {40, {"lease", "show", "5"}, "", 2, {"\"show\"", "did you mean lease ttl?"}},
      {40, {"member", "rm", "n3"}, "", 2, {"\"rm\"", "did you mean member remove?"}},
      {40, {"session", "close", "5"}, "", 2, {"\"close\"", "did you mean session kill?"}},
  });
}

TEST_F(Mistakes, BadArguments_GetTheCorrectSyntax) {
  expect_answers({
      {7, {"get"}, "", 2, {"KEY is required"}},
      {8, {"get", "a", "b"}, "", 2, {"\"b\"", "get \"a b\""}},
      {13, {"get", "a", "--prefx"}, "", 2, {"\"--prefx\"", "did you mean --prefix?"}},
      {14, {"get", "a", "-w", "json"}, "", 2, {"\"-w\"", "did you mean --output?"}},
      {15, {"get", "a", "-o", "yaml"}, "", 2, {"simple and json"}},
      {16, {"put", "a"}, "", 2, {"VALUE is required"}},
      {17, {"put", "a", "hello", "world"}, "", 2, {"\"world\"", "put a \"hello world\""}},
      {19, {"put", "temp=5"}, "", 2, {"VALUE is required"}},
      {21, {"--timeout", "5", "get", "a"}, "", 2, {"the unit is missing", "10s"}},
      {22, {"--timeout", "5sec", "get", "a"}, "", 2, {"the unit is unknown", "10s"}},
      {27, {"--endpoints", "http://127.0.0.1:1", "get", "a"}, "", 2, {"URL", "write 127.0.0.1:1"}},
      {28, {"--endpoints", "127.0.0.1:", "get", "a"}, "", 2, {"endpoint 1 is not HOST:PORT"}},
      {34, {"cas", "a", "1", "2"}, "", 2, {"\"1\" \"2\"", "cas KEY --expect OLD --set NEW"}},
      {38, {"lease", "grant", "10"}, "", 2, {"the unit is missing", "10s"}},
      {45, {"member", "add", "n4"}, "", 2, {"--peer is required"}},
      {46, {"txn"}, "put a b\n", 2, {"line 1", "'if' or 'then'"}},
      {47, {"txn"}, "then\nput a {\"x\":1}\n", 2, {"line 2", R"(write "{\"x\":1}")"}},
      {48, {"txn"}, "then\nput a 'b c'\n", 2, {"line 2", "did you mean \"b c\"?"}},
  });
}

TEST_F(Mistakes, BadKeysAndValues_AreExplained) {
  // With an unreadable directory in PATH, a missing command is "Permission denied".
  ::setenv("PATH", "/usr/bin:/bin", 1);
  serve();
  must({"put", "config/a", "1"});
  must({"put", "config/b", "2"});
  must({"put", "prevtest", "e"});
  must({"compact", "3"});
  const std::string megabyte(1'100'000, 'x');
  const std::string long_key(5'000, 'k');
  const std::string file = directory_.path() / "c.json";
  std::ofstream(file) << "{}";
  expect_answers({
      {9, {"get", "nokey"}, "", 3, {"there is no key \"nokey\"\n"}},
      {10, {"get", "config/"}, "", 3, {"there is no key", "2 keys begin", "config/ --prefix"}},
      {11, {"del", "config/"}, "", 0, {"deleted 0", "2 keys begin", "del config/ --prefix"}},
      {11, {"del", "config/*"}, "", 0, {"deleted 0", "* has no meaning", "del config/ --prefix"}},
      {18, {"put", "a", "--x"}, "", 0, {"revision"}},
      {18, {"get", "a"}, "", 0, {"--x"}},
      {20, {"put", "a", "-"}, "@" + file, 0, {"revision"}},
      {20, {"get", "a"}, "", 0, {"@" + file}},
      {20, {"put", "a", "@."}, "", 0, {"revision"}},
      {20, {"cas", "b", "--expect-absent", "--set", "@" + file}, "", 2, {"names a file"}},
      {20, {"put", "a", "@file"}, "", 0, {"the text \"@file\""}},
      {20, {"put", "a", "@" + file}, "", 2, {"names a file", "- < " + file}},
      {20, {"get", "a"}, "", 0, {"@file"}},
      {23, {"get", "a", "-o", "json", "--timeout", "5s"}, "", 0, {"\"value\":\"@file\""}},
      {32, {"put", "a", "-"}, megabyte, 8, {"1100000 bytes", "--max-value-bytes"}},
      {33, {"put", long_key, "a"}, "", 8, {"5000 bytes", "--max-key-bytes"}},
      {35, {"cas", "prevtest", "--expect", "x", "--set", "y"}, "", 4, {"\"prevtest\" is \"e\""}},
      {36, {"get", "a", "--rev", "99999"}, "", 1, {"99999 does not exist yet"}},
      {37, {"get", "config/a", "--rev", "1"}, "", 1, {"is compacted", "the oldest kept is 3"}},
      {39, {"put", "a", "b", "--lease", "5"}, "", 3, {"there is no lease 5"}},
      {41, {"lock", "job", "echo", "-n", "ran"}, "", 0, {"ran"}},
      {42, {"lock", "job", "echo hi | wc"}, "", 127, {"cannot run echo hi | wc", "sh -c '...'"}},
      {43, {"elect", "job", "--", "echo", "ran"}, "", 0, {"ran"}},
      {48, {"txn"}, "then\nput a \"'b'\"\n", 0, {"then"}},
      {48, {"txn"}, "then\nput a 'c'\n", 2, {"single quotes", "did you mean \"c\"?"}},
      {48, {"get", "a"}, "", 0, {"'b'"}},
  });
}

TEST_F(Mistakes, WatchOfAPrefix_GetsAHint_AndContinues) {
  serve();
  must({"put", "config/a", "1"});
  const std::string output = directory_.path() / "watch";
  Process watch(
      {program("coordctl"), "watch", "config/"},
      {.environment = {{"COORDCTL_ENDPOINTS", cluster_.endpoints()}}, .output_file = output});
  EXPECT_TRUE(eventually([&] {
    return file_text(output).find("watch config/ --prefix") != std::string::npos;
  })) << "12";
  EXPECT_TRUE(watch.running());
}

TEST_F(Mistakes, Error_NamesTheCause_WhenNoMemberRuns) {
  // No member has been started: its ports are free.
  const std::string refused = cluster_.endpoint(0) + " cannot be reached: Connection refused";
  expect_answers({
      {24, {"--timeout", "500ms", "get", "a"}, "", 7, {refused, "--endpoints"}},
      {25, {"--timeout", "500ms", "lock", "job", "true"}, "", 7, {refused, "--endpoints"}},
  });
}

TEST_F(Mistakes, PeerPortAsEndpoint_IsExplained) {
  serve();
  expect_answers({{26,
                   {"--timeout", "500ms", "--endpoints", cluster_.peer(0), "get", "a"},
                   "",
                   7,
                   {"does not serve clients", "a peer port"}}});
}

TEST_F(Mistakes, PortOrDirectoryInUse_IsReportedByCoordd) {
  serve();
  const auto coordd = [&](const std::string& directory, const std::string& client) {
    return run({program("coordd"), "--data-dir", directory, "--listen-client", client,
                "--listen-peer", "127.0.0.1:" + std::to_string(free_port())});
  };
  const RunResult port = coordd(directory_.path() / "other", cluster_.endpoint(0));
  EXPECT_NE(port.exit_code, 0);
  EXPECT_THAT(port.out + port.err, HasSubstr("Address already in use")) << "49";
  const RunResult data =
      coordd(cluster_.data_directory(0), "127.0.0.1:" + std::to_string(free_port()));
  EXPECT_NE(data.exit_code, 0);
  EXPECT_THAT(data.out + data.err, HasSubstr("in use by another process")) << "50";
}

TEST_F(MistakesWithThreeMembers, RemovalById_NamesTheMember_AndHowManyRemain) {
  serve();
  const std::string third = lines(cluster_.ctl({"-o", "json", "member", "list"}).out).at(2);
  expect_answers({{44,
                   {"member", "remove", json_field(third, "id")},
                   "",
                   0,
                   {"is the ID of " + json_field(third, "name"), "2 members remain",
                    "any failure stops the cluster"}}});
}

TEST_F(MistakesWithThreeMembers, Error_NamesTheCause_WithoutAMajority) {
  serve();
  cluster_.kill(0);
  cluster_.kill(1);
  ASSERT_TRUE(eventually([&] { return cluster_.ctl({"health"}).exit_code == 7; }));
  expect_answers({
      {29, {"--timeout", "2s", "put", "a", "b"}, "", 7, {"no leader", "n1 at", "refused"}},
      {29, {"--timeout", "2s", "get", "a"}, "", 7, {"no leader", "n1 at", "refused"}},
      {30, {"--timeout", "2s", "session", "list"}, "", 7, {"no leader"}},
  });
}

TEST_F(MistakesWithThreeMembers, IncompleteFirstStart_NamesTheMissingMember) {
  cluster_.start(0);
  cluster_.start(1);
  const Mistake mistake{
      31, {"--timeout", "2s", "put", "a", "b"}, "", 7, {"the first start waits for n3"}};
  ASSERT_TRUE(eventually([&] {
    return cluster_.ctl(mistake.line).err.find(mistake.answer.front()) != std::string::npos;
  }));
  expect_answer(mistake, cluster_.ctl(mistake.line));
}

}  // namespace
}  // namespace coord::test
