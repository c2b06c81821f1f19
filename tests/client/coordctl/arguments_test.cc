#include "client/coordctl/cli/arguments.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>

namespace coord::ctl {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::Not;
using Words = std::vector<std::string>;

// The result of parsing a command line of a program with the commands put, run and lease.
struct Parsed {
  Words command;
  std::string key;
  std::string value;
  std::string lease;
  bool prev = false;
  std::string timeout;
  Words program;
  bool help = false;
  std::string error;
};

Parsed parse(Words words) {
  Parsed parsed;
  CLI::App app("", "ctl");
  app.add_option("--timeout", parsed.timeout);
  app.add_option("-o,--output");
  CLI::App& put = *app.add_subcommand("put");
  put.add_option("KEY", parsed.key)->required();
  put.add_option("VALUE", parsed.value)->required();
  put.add_option("--lease", parsed.lease);
  put.add_flag("--prev", parsed.prev);
  CLI::App& run = *app.add_subcommand("run");
  run.add_option("NAME", parsed.key);
  run.add_option("VALUE", parsed.value);
  run.add_flag("--prev", parsed.prev);
  run.add_option("COMMAND", CLI::callback_t([](const CLI::results_t&) { return true; }))
      ->expected(CLI::detail::expected_max_vector_size);
  CLI::App& lease = *app.add_subcommand("lease");
  lease.add_subcommand("list");
  lease.add_subcommand("ttl")->add_option("ID", parsed.lease);
  ArgumentSorter sorter(app);
  try {
    const Words sorted = sorter.sort(std::move(words));
    parsed.help = sorter.wants_help();
    parsed.program = sorter.program();
    if (!parsed.help) app.parse(Words(sorted.rbegin(), sorted.rend()));
  } catch (const CLI::ParseError& error) {
    parsed.error = error.what();
  }
  parsed.command = {path_of(sorter.command())};
  return parsed;
}

TEST(Arguments, Text_StaysAsItWasTyped) {
  for (const char* text :
       {"",          " ",  "-",     "-5",   "---",  "- item", "-----BEGIN", "++",
        "{}",        "%%", "[a,b]", "a=b",  "\n",   "put",    "-Xmx512m",   "-Xms1g -Xmx2g",
        "--verbose", "-k", "-host", "-opt", "--x=y"}) {
    const Parsed parsed = parse({"put", "k", text});
    EXPECT_EQ(parsed.error, "") << text;
    EXPECT_EQ(parsed.value, text);
    EXPECT_EQ(parse({"put", "--", "k", text}).value, text);
    EXPECT_EQ(parse({"put", "k", "v", "--lease", text}).lease, text);
    EXPECT_EQ(parse({"put", "k", "v", std::string("--lease=") + text}).lease, text);
  }
  EXPECT_EQ(parse({"put", "--", "--", "--"}).value, "--");
}

TEST(Arguments, Flags_AreAcceptedAnywhere) {
  const Parsed parsed = parse({"--timeout", "1s", "put", "--prev", "k", "--lease", "7", "v"});
  EXPECT_EQ(parsed.error, "");
  EXPECT_EQ(parsed.timeout, "1s");
  EXPECT_EQ(parsed.key, "k");
  EXPECT_EQ(parsed.value, "v");
  EXPECT_EQ(parsed.lease, "7");
  EXPECT_TRUE(parsed.prev);
  EXPECT_EQ(parse({"put", "k", "v", "--timeout=2s"}).timeout, "2s");
  EXPECT_THAT(parse({"put", "k", "v", "--lease"}).error, HasSubstr("--lease needs a value"));
}

TEST(Arguments, UnknownFlag_GetsASuggestion) {
  EXPECT_THAT(parse({"put", "k", "v", "--lese", "5"}).error, HasSubstr("did you mean --lease?"));
  EXPECT_THAT(parse({"put", "k", "v", "-w", "json"}).error,
              AllOf(HasSubstr("\"-w\""), HasSubstr("did you mean --output?")));
  // It could be a value, but is more likely a typo.
  EXPECT_THAT(parse({"put", "k", "--perv"}).error,
              AllOf(HasSubstr("did you mean --prev?"), HasSubstr("ctl put -- k --perv")));
  EXPECT_THAT(parse({"put", "-k", "v"}).error, HasSubstr("ctl put -- -k v"));
}

TEST(Arguments, ExtraArguments_AreListed_WithAQuotingHint) {
  EXPECT_THAT(parse({"put", "k", "a", "b", "c d"}).error,
              AllOf(HasSubstr("\"b\" \"c d\""), HasSubstr("ctl put k \"a b c d\"")));
  EXPECT_THAT(parse({"lease", "list", "5"}).error, HasSubstr("takes no arguments"));
  EXPECT_THAT(parse({"lease", "ttl", "5", "6"}).error, Not(HasSubstr("quotes")));
}

TEST(Arguments, UnknownCommand_GetsASuggestion) {
  EXPECT_THAT(parse({"ptu", "k"}).error, HasSubstr("did you mean put?"));
  EXPECT_THAT(parse({"set", "k"}).error, HasSubstr("did you mean put?"));
  EXPECT_THAT(parse({"lease", "show", "5"}).error,
              AllOf(HasSubstr("\"show\""), HasSubstr("did you mean lease ttl?")));
  EXPECT_THAT(parse({"lease", "lits"}).error, HasSubstr("did you mean lease list?"));
  EXPECT_THAT(parse({"fly"}).error, AllOf(Not(HasSubstr("did you mean")), HasSubstr("put, run")));
}

TEST(Arguments, Help_IsForTheNamedCommand) {
  for (const Words& words : std::vector<Words>{{"put", "--help"},
                                               {"help", "put"},
                                               {"put", "k", "-h"},
                                               {"put", "k", "v", "w", "--help"}}) {
    const Parsed parsed = parse(words);
    EXPECT_TRUE(parsed.help);
    EXPECT_THAT(parsed.command, ElementsAre("ctl put"));
  }
  EXPECT_TRUE(parse({"help"}).help);
  EXPECT_THAT(parse({"help", "lease", "ttl"}).command, ElementsAre("ctl lease ttl"));
}

TEST(Arguments, Program_GetsExactlyWhatWasTyped) {
  const Words program = {"echo", "[a,b]", "", "--", "-o", "json", "{}", "%%", "++", "--help"};
  Words words = {"run", "n", "--"};
  words.insert(words.end(), program.begin(), program.end());
  const Parsed parsed = parse(words);
  EXPECT_EQ(parsed.error, "");
  EXPECT_EQ(parsed.key, "n");
  EXPECT_EQ(parsed.value, "") << "words after -- belong to the program";
  EXPECT_EQ(parsed.program, program);
  EXPECT_EQ(parse({"run", "n", "v", "--", "ls"}).value, "v");
  EXPECT_THAT(parse({"run", "--", "-n", "v", "ls", "-l"}).program, ElementsAre("ls", "-l"));
}

TEST(Arguments, ProgramWithoutDashes_GetsTheRemainingWords) {
  const Parsed parsed = parse({"run", "--prev", "n", "v", "kubectl", "-o", "json", "--help"});
  EXPECT_EQ(parsed.error, "");
  EXPECT_FALSE(parsed.help);
  EXPECT_TRUE(parsed.prev);
  EXPECT_THAT(parsed.program, ElementsAre("kubectl", "-o", "json", "--help"));
}

TEST(Arguments, OwnFlagAfterTheProgram_GoesToTheProgram) {
  const Parsed parsed = parse({"run", "n", "v", "./job", "--prev"});
  EXPECT_FALSE(parsed.prev);
  EXPECT_THAT(parsed.program, ElementsAre("./job", "--prev"));
}

}  // namespace
}  // namespace coord::ctl
