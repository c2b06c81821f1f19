#include "service/etcd/command/command.h"

#include <fmt/ranges.h>
#include <gmock/gmock.h>

#include <fstream>

#include "raft/base/prng.h"
#include "tests/temporary_directory.h"

namespace coord::service::etcd {
namespace {

// coordd's arguments, or the error.
std::string translated(const std::vector<std::string>& arguments, const Variables& variables = {}) {
  const auto result = translate_command(arguments, variables, "0");
  return result.ok() ? fmt::format("{} ", fmt::join(result->arguments, " "))
                     : result.error().message;
}

TEST(EtcdCommand, Flag_IsTranslatedOrRefused) {
  for (const auto& [flag, expected] : std::map<std::string, std::string>{
           {"--name=a",
            "--etcd-metrics=true --heartbeat-ms=100 --history-keep=36500d "
            "--initial-cluster=a=localhost:2380 "},
           {"--auto-compaction-retention=2", "--history-keep=7200000ms "},
           {"--auto-compaction-retention=1h0.5m", "--history-keep=3630000ms "},
           {"--auto-compaction-retention=1d", "is not a duration"},
           {"--max-request-bytes=33554432", "--max-request-bytes=8388608 "},
           {"--coord-listen-peer=a:1", "--listen-peer=a:1 "},
           {"--listen-client-urls=unix://a:1", "is not http://"},
           {"--listen-peer-urls=https://a:1", "https needs a certificate"},
           {"--listen-metrics-urls=https://a:1", "https needs a client URL"},
           {"--force-new-cluster", "snapshot recover"},
           {"--tls-min-version=TLS1.3", "--tls-ciphers=TLS_AES_128_GCM_SHA256,"},
           {"--peer-crl-file=a", "not supported"}}) {
    EXPECT_THAT(translated({flag}), ::testing::HasSubstr(expected)) << flag;
  }
  EXPECT_THAT(translated({"--auto-compaction-mode=revision", "--auto-compaction-retention=5m"}),
              ::testing::HasSubstr("--history-keep=36500d "));
}

TEST(EtcdCommand, ListOfMembers_MayUseOtherNames_AndBeStaleOnceThereIsData) {
  using ::testing::HasSubstr;
  const test::TemporaryDirectory directory;
  const auto with = [&directory](const std::string& name, const std::string& advertised) {
    return translated({"--name", name, "--data-dir", directory.path(),
                       "--initial-advertise-peer-urls=http://" + advertised,
                       "--initial-cluster=a=http://a:1,b=http://b:1"});
  };
  std::filesystem::create_directory(directory.path() / "lost+found");
  EXPECT_THAT(with("a", "10.0.0.1:1"), HasSubstr("--advertise-peer=a:1 "));
  // coordd refuses these contradictions.
  EXPECT_THAT(with("a", "b:1"), HasSubstr("--advertise-peer=b:1 "));
  EXPECT_THAT(with("a", "b:1"), HasSubstr("--initial-cluster=a=a:1,b=b:1 "));
  EXPECT_THAT(with("c", "c:1"), HasSubstr("--initial-cluster=a=a:1,b=b:1 "));
  std::ofstream(directory.path() / "identity").close();
  EXPECT_THAT(with("a", "moved:1"), HasSubstr("--initial-cluster=a=moved:1,b=b:1 "));
  EXPECT_THAT(with("c", "c:1"), HasSubstr("--initial-cluster=a=a:1,b=b:1,c=c:1 "));
  EXPECT_THAT(translated({}, {{"COORD_DATA_DIR", directory.path()}}),
              ::testing::Not(HasSubstr("--initial-cluster")));
}

TEST(EtcdCommand, FlagsVariablesAndFile_MeanTheSame_AndDamageIsSurvived) {
  const std::vector<std::vector<std::string>> choices = {
      {"name", "a", "b"},
      {"debug", "True", "0"},
      {"election-timeout", "700", "5000"},
      {"listen-client-urls", "http://0.0.0.0:1", "http://[::1]:1,http://a:2"},
      {"initial-cluster", "a=http://a:1,b=http://b:1", "b=http://b:2,b=http://c:2"},
      {"initial-cluster-state", "new", "existing"},
      {"auto-compaction-retention", "0", "1.5h"}};
  const test::TemporaryDirectory directory;
  const std::string file = directory.path() / "etcd.yml";
  for (std::uint64_t seed = 0; seed < 300; ++seed) {
    Prng random(seed);
    std::vector<std::string> plain;
    std::vector<std::string> mixed;
    Variables variables;
    std::string yaml = random.chance(1, 2) ? "\xEF\xBB\xBF# etcd\r\n" : "---\n";
    for (const auto& choice : choices) {
      if (random.chance(1, 3)) continue;
      const std::size_t chosen = random.between(1, 2);
      std::string variable = "ETCD_";
      for (const char c : choice[0]) variable += c == '-' ? '_' : static_cast<char>(c - 'a' + 'A');
      plain.push_back("--" + choice[0] + "=" + choice[chosen]);
      const bool as_flag = random.chance(1, 2);
      variables[variable] = choice[as_flag ? 3 - chosen : chosen];
      if (as_flag) mixed.push_back(plain.back().substr(random.below(2)));
      yaml += choice[0] + ": '" + choice[chosen] + "'\r\n";
    }
    ASSERT_THAT(translated(plain), ::testing::StartsWith("--advertise")) << seed;
    ASSERT_EQ(translated(mixed, variables), translated(plain)) << seed;
    std::ofstream(file) << yaml;
    ASSERT_EQ(translated({"--config-file", file, "--name=c"}, variables), translated(plain))
        << seed;
    for (int i = 0; i < 3; ++i) yaml[random.below(yaml.size())] = ":,[{&*=/' \n"[random.below(11)];
    std::ofstream(file) << yaml;
    ASSERT_NE(translated({"--config-file", file}), "") << seed;
  }
}

}  // namespace
}  // namespace coord::service::etcd
