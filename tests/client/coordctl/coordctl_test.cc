// Output and exit codes of coordctl against a real member.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <signal.h>

#include <filesystem>
#include <fstream>
#include <sstream>

#include "tests/client/coordctl/shell.h"

namespace coord::test {
namespace {

using ::testing::HasSubstr;

class Coordctl : public ::testing::Test {
 protected:
  Coordctl() {
    cluster_.start_all();
    ::setenv("COORDCTL_TIMEOUT", "20s", 1);
    EXPECT_TRUE(eventually([&] { return has_features(ctl({"-o", "json", "status"})); }));
  }

  RunResult ctl(std::vector<std::string> arguments, const std::string& input = {}) {
    return cluster_.ctl(std::move(arguments), input);
  }
  RunResult json(std::vector<std::string> arguments, const std::string& input = {}) {
    arguments.insert(arguments.begin(), {"-o", "json"});
    return cluster_.ctl(std::move(arguments), input);
  }
  // The standard output of a command that must succeed.
  std::string out(std::vector<std::string> arguments, const std::string& input = {}) {
    const RunResult result = ctl(std::move(arguments), input);
    EXPECT_EQ(result.exit_code, 0) << result.err;
    return result.out;
  }
  // Starts coordctl in the background, with its output in a file.
  Process start(std::vector<std::string> arguments, const std::string& name) {
    arguments.insert(arguments.begin(), program("coordctl"));
    return Process(
        std::move(arguments),
        {.environment = {{"COORDCTL_ENDPOINTS", cluster_.endpoints()}}, .output_file = path(name)});
  }
  std::string path(const std::string& name) const { return directory_.path() / name; }
  std::string printed(const std::string& name) const { return file_text(path(name)); }
  bool eventually_printed(const std::string& name, const std::string& text) const {
    return eventually([&] { return printed(name).find(text) != std::string::npos; });
  }

  // Runs the last example of the command's help in the test's folder, whose programs come first.
  RunResult run_example(const std::string& command, const std::string& more_flags = {}) {
    const std::string help = out({command, "--help"});
    std::string example = help.substr(help.rfind("\n  coordctl "));
    example.insert(example.find(" -- "), more_flags);
    return run({"/bin/sh", "-c", "cd $0; PATH=$0:${1%/*}:$PATH" + example, directory_.path(),
                program("coordctl")},
               "", Milliseconds(30000), {{"COORDCTL_ENDPOINTS", cluster_.endpoints()}});
  }
  void write_script(const std::string& name, const std::string& text) const {
    std::ofstream(path(name)) << "#!/bin/sh\n" << text;
    std::filesystem::permissions(path(name), std::filesystem::perms::owner_all);
  }

  Cluster cluster_{lone_member()};
  TemporaryDirectory directory_;
};

TEST_F(Coordctl, Put_IsSeenByGet) {
  EXPECT_EQ(ctl({"put", "a", "1"}).exit_code, 0);
  EXPECT_EQ(out({"get", "a"}), "1\n");
  EXPECT_EQ(out({"get", "a", "--value-only"}), "1");
  EXPECT_EQ(out({"get", "a", "--stale"}), "1\n");
}

TEST_F(Coordctl, Get_OfAPrefix_SortsAndFilters) {
  // Revisions 2 to 5.
  for (const char* key : {"b", "c", "a", "b"}) out({"put", key, "v"});
  const auto keys = [&](std::vector<std::string> flags) {
    flags.insert(flags.begin(), {"get", "", "--prefix", "--keys-only"});
    return out(std::move(flags));
  };
  EXPECT_EQ(keys({"--sort", "mod-rev", "--descending", "--limit", "2"}), "b\na\n");
  EXPECT_EQ(keys({"--sort", "create-rev", "--min-create-rev", "3"}), "c\na\n");
  EXPECT_EQ(keys({"--max-create-rev", "3", "--max-mod-rev", "4"}), "c\n");
  EXPECT_EQ(out({"get", "", "--prefix", "--count", "--min-mod-rev", "4"}), "2\n");
  EXPECT_EQ(ctl({"get", "", "--prefix", "--sort", "size"}).exit_code, 2);
}

TEST_F(Coordctl, Get_OfAPrefix_PrintsEscapedLines) {
  out({"put", "p/1", "x\ty"});
  out({"put", "p/2", "z"});
  EXPECT_EQ(out({"get", "p/", "--prefix"}), "p/1\tx\\ty\np/2\tz\n");
  EXPECT_EQ(out({"get", "p/", "--prefix", "--keys-only"}), "p/1\np/2\n");
  EXPECT_EQ(out({"get", "p/", "--prefix", "--value-only"}), "x\ty\nz\n");
  EXPECT_EQ(out({"get", "p/", "--prefix", "--limit", "1"}), "p/1\tx\\ty\n");
  EXPECT_EQ(out({"get", "nothing/", "--prefix"}), "");
}

TEST_F(Coordctl, History_ListsChanges_AndGetReadsByTime) {
  const std::string first = out({"put", "a", "1\t"});
  out({"put", "b", "other"});
  out({"del", "a"});
  out({"put", "a", "2"});
  const std::string history = out({"history", "a"});
  EXPECT_THAT(history, ::testing::MatchesRegex("[0-9]+\t20[0-9TZ:.-]+\t[^\t]+\tput\t2\n"
                                               "[0-9]+\t20[0-9TZ:.-]+\t[^\t]+\tdelete\n"
                                               "[0-9]+\t20[0-9TZ:.-]+\t[^\t]+\tput\t1\\\\t\n"));
  EXPECT_EQ(out({"history", "a", "--limit", "1"}), history.substr(0, history.find('\n') + 1));
  EXPECT_EQ(json_field(json({"history", "a", "--limit", "1"}).out, "value"), "2");
  EXPECT_EQ(ctl({"history", "none"}).exit_code, 3);
  // When the first value was written.
  const std::string oldest = history.substr(history.rfind('\n', history.size() - 2) + 1);
  const std::string then = oldest.substr(oldest.find('\t') + 1, 24);
  EXPECT_EQ(out({"get", "a", "--at", then}), "1\t\n");
  EXPECT_EQ(out({"get", "a", "--at", "0"}), "2\n");
  EXPECT_EQ(json_field(out({"export", "a", "--at", "0"}), "value"), "2");
  EXPECT_THAT(out({"export", "a", "--at", then}), HasSubstr(R"("value":"1\t")"));
  EXPECT_THAT(ctl({"export", "a", "--at", "1d"}).err, HasSubstr("the oldest time"));
  const RunResult too_old = ctl({"get", "a", "--at", "1d"});
  EXPECT_NE(too_old.exit_code, 0);
  EXPECT_THAT(too_old.err, HasSubstr("the oldest time that can be read is 20"));
  EXPECT_EQ(ctl({"get", "a", "--at", "yesterday"}).exit_code, 2);
}

TEST_F(Coordctl, Get_InJson_HasAllFields) {
  out({"put", "a", "1"});
  out({"put", "a", "2"});
  const std::string line = json({"get", "a"}).out;
  EXPECT_EQ(json_field(line, "key"), "a");
  EXPECT_EQ(json_field(line, "value"), "2");
  EXPECT_EQ(json_field(line, "version"), "2");
  EXPECT_EQ(json_field(line, "lease"), "0");
  EXPECT_NE(json_field(line, "create_revision"), json_field(line, "mod_revision"));
}

TEST_F(Coordctl, Get_OfAnOldRevision_ReadsIt) {
  const std::string revision = json_field(json({"put", "a", "old"}).out, "revision");
  out({"put", "a", "new"});
  EXPECT_EQ(out({"get", "a", "--rev", revision}), "old\n");
}

TEST_F(Coordctl, BinaryValue_RoundTrips_ThroughStandardInput) {
  std::string bytes;
  for (int i = 0; i < 1024; ++i) bytes += static_cast<char>(i % 256);
  out({"put", "binary", "-"}, bytes);
  EXPECT_EQ(out({"get", "binary", "--value-only"}), bytes);
  EXPECT_THAT(json({"get", "binary"}).out, HasSubstr("\"value\":{\"base64\":\"AAEC"));
}

TEST_F(Coordctl, KeysNamedLikeCommandsOrFlags_AreOrdinaryKeys) {
  out({"put", "get", "put"});
  EXPECT_EQ(out({"get", "get"}), "put\n");
  out({"put", "--", "--prefix", "-1"});
  EXPECT_EQ(out({"get", "--", "--prefix"}), "-1\n");
}

TEST_F(Coordctl, Values_MayBeEmpty_OrBeginWithADash) {
  for (const std::string value :
       {"", "-Xmx512m", "-Xms1g -Xmx2g", "--verbose", "++", "[a,b]", "{}"}) {
    out({"put", "v", value});
    EXPECT_EQ(out({"get", "v", "--value-only"}), value);
    EXPECT_EQ(ctl({"cas", "v", "--expect=" + value, "--set", "x"}).exit_code, 0) << value;
    EXPECT_EQ(ctl({"cas", "v", "--expect", "x", "--set=" + value}).exit_code, 0) << value;
    EXPECT_EQ(ctl({"cas", "v", "--expect", value, "--set", value}).exit_code, 0) << value;
    EXPECT_EQ(out({"get", "v", "--value-only"}), value);
  }
}

TEST_F(Coordctl, Get_CountsKeys_AndContinuesAfterALimit) {
  for (const char* key : {"n/1", "n/2", "n/3 x", "n/4", "o"}) out({"put", key, key});
  EXPECT_EQ(out({"get", "n/", "--prefix", "--count"}), "4\n");
  EXPECT_EQ(out({"get", "o", "--count"}), "1\n");
  EXPECT_EQ(out({"get", "p", "--count"}), "0\n");
  EXPECT_EQ(json_field(json({"get", "", "--prefix", "--count"}).out, "count"), "5");
  const RunResult page = ctl({"get", "n/", "--prefix", "--keys-only", "--limit", "2"});
  EXPECT_EQ(page.out, "n/1\nn/2\n");
  EXPECT_THAT(page.err, HasSubstr("more: --from \"n/3 x\"\n"));
  const RunResult rest =
      ctl({"get", "n/", "--prefix", "--keys-only", "--limit", "2", "--from", "n/3 x"});
  EXPECT_EQ(rest.out, "n/3 x\nn/4\n");
  EXPECT_EQ(rest.err, "");
  EXPECT_EQ(out({"get", "n/", "--prefix", "--count", "--from", "n/2"}), "3\n");
  EXPECT_EQ(out({"get", "n/", "--prefix", "--from", "a", "--count"}), "4\n");
  EXPECT_EQ(out({"get", "n/", "--prefix", "--from", "z", "--count"}), "0\n");
}

TEST_F(Coordctl, StaleRead_ReportsItsRevision) {
  const std::string revision = json_field(json({"put", "a", "1"}).out, "revision");
  const RunResult read = ctl({"get", "a", "--stale"});
  EXPECT_EQ(read.out, "1\n");
  EXPECT_THAT(read.err, HasSubstr("as of revision " + revision + "; not confirmed by a majority"));
}

TEST_F(Coordctl, DelOfAPrefix_HasADryRun_AndShowsHowToReadTheDeletedKeys) {
  out({"put", "d/1", "one"});
  out({"put", "d/2", "two"});
  EXPECT_EQ(out({"del", "d/", "--prefix", "--dry-run"}), "would delete 2\n");
  EXPECT_EQ(out({"get", "d/1"}), "one\n");
  const RunResult deleted = ctl({"del", "d/", "--prefix"});
  EXPECT_THAT(deleted.out, HasSubstr("deleted 2"));
  const std::string again = "coordctl get d/ --prefix --rev ";
  ASSERT_THAT(deleted.err, HasSubstr(again));
  const std::string revision = deleted.err.substr(deleted.err.find(again) + again.size());
  EXPECT_EQ(out({"get", "d/", "--prefix", "--rev", revision.substr(0, revision.find('\n'))}),
            "d/1\tone\nd/2\ttwo\n");
}

TEST_F(Coordctl, GuardedWrites_ApplyOnlyWhileTheLockIsHeld) {
  const std::string write =
      program("coordctl") + " put g 1 --guard lock && " + program("coordctl") +
      " cas g --expect 1 --set 2 --guard lock && printf 'then\nincrement n\n' | " +
      program("coordctl") + " txn --guard lock && " + program("coordctl") + " del g --guard lock";
  EXPECT_EQ(ctl({"lock", "a b:c", "--", "sh", "-c", write}).exit_code, 0);
  EXPECT_EQ(out({"get", "n"}), "1\n");
  EXPECT_EQ(
      ctl({"elect", "e", "me", "--", program("coordctl"), "put", "g", "e", "--guard", "election"})
          .exit_code,
      0);
  EXPECT_EQ(out({"get", "g"}), "e\n");
  // A guard that is missing from the environment, or malformed, must not allow an unguarded write.
  for (const char* guard :
       {"lock", "election", "", "x", "lock:", "lock:x", "lock:x:0", "lock:x:y"}) {
    const RunResult refused = ctl({"put", "g", "unguarded", "--guard", guard});
    EXPECT_EQ(refused.exit_code, 2) << guard;
    EXPECT_THAT(refused.err, HasSubstr("--guard: "));
  }
  // A stale token: its holder has released the lock.
  const std::string token = out({"lock", "l", "--", "sh", "-c", "echo $COORD_LOCK_TOKEN"});
  const std::string guard = "lock:l:" + token.substr(0, token.size() - 1);
  EXPECT_EQ(ctl({"put", "g", "late", "--guard", guard}).exit_code, 5);
  EXPECT_EQ(ctl({"del", "g", "--guard", guard}).exit_code, 5);
  EXPECT_EQ(ctl({"cas", "g", "--expect", "e", "--set", "late", "--guard", guard}).exit_code, 5);
  EXPECT_EQ(ctl({"txn", "--guard", guard}, "then\nput g late\n").exit_code, 5);
  EXPECT_EQ(out({"get", "g"}), "e\n");
}

TEST_F(Coordctl, WatchUntilNow_ExitsAfterTheLastChange) {
  const std::string first = json_field(json({"put", "u/a", "1"}).out, "revision");
  out({"put", "u/a", "2"});
  out({"put", "other", "x"});
  const auto events = lines(out({"watch", "u/a", "--rev", first, "--until-now"}));
  ASSERT_EQ(events.size(), 2u);
  EXPECT_THAT(events[1], HasSubstr("put\tu/a\t2"));
  EXPECT_EQ(out({"watch", "u/a", "--until-now"}), "");
}

TEST_F(Coordctl, WatchWithACommand_RunsItForEachChange_InOrder) {
  const std::string first = json_field(json({"put", "w", "one\n"}).out, "revision");
  out({"put", "w", "two"});
  out({"del", "w"});
  const std::string script =
      "echo \"$1 $COORD_WATCH_TYPE $COORD_WATCH_KEY $COORD_WATCH_REVISION <$(cat)>\"; exit 3";
  const RunResult watch = ctl({"watch", "w", "--rev", first, "--count", "3", "--keep-going", "--",
                               "sh", "-c", script, "sh", "[a,b]"});
  EXPECT_EQ(watch.exit_code, 3) << watch.err;
  const int revision = std::stoi(first);
  EXPECT_EQ(watch.out, "[a,b] put w " + first + " <one>\n[a,b] put w " +
                           std::to_string(revision + 1) + " <two>\n[a,b] delete w " +
                           std::to_string(revision + 2) + " <>\n");
  out({"put", "w", "three"});
  EXPECT_EQ(
      out({"watch", "w", "--list", "--until-now", "--", "sh", "-c", "echo $COORD_WATCH_TYPE; cat"}),
      "listed\nthree");
  EXPECT_EQ(ctl({"watch", "w", "--rev", first, "--", "/no/such/program"}).exit_code, 127);
}

TEST_F(Coordctl, ExampleOfPut_KeepsTheValue_WhenTheScriptFails) {
  write_script("report.sh", "echo whole");
  EXPECT_EQ(run_example("put").exit_code, 0);
  write_script("report.sh", "echo half; exit 3");
  EXPECT_EQ(run_example("put").exit_code, 3);
  EXPECT_EQ(out({"get", "report", "--value-only"}), "whole\n");
}

TEST_F(Coordctl, ExampleOfWatch_KeepsTheFile_WhenTheKeyIsDeleted) {
  write_script("nginx", "cat site.conf");
  const std::string first = json_field(json({"put", "site.conf", "a"}).out, "revision");
  out({"put", "site.conf", "b"});
  out({"del", "site.conf"});
  const RunResult result = run_example("watch", " --until-now --rev " + first);
  EXPECT_EQ(result.exit_code, 0) << result.err;
  EXPECT_EQ(result.out, "ab");
  EXPECT_EQ(printed("site.conf"), "b");
}

TEST_F(Coordctl, WatchWithACommand_ExitsOnASignal) {
  out({"put", "w", "1"});
  Process waits = start({"watch", "w", "--list", "--", "sh", "-c", "echo ran"}, "waits");
  ASSERT_TRUE(eventually_printed("waits", "ran"));
  waits.signal(SIGTERM);
  EXPECT_TRUE(waits.wait(Milliseconds(10'000)).has_value());
  // The command handles the signal, but coordctl must still exit.
  Process runs = start({"watch", "w", "--list", "--", "sh", "-c",
                        "trap 'echo trapped; exit 0' TERM; echo ran; while :; do sleep 0.1; done"},
                       "runs");
  ASSERT_TRUE(eventually_printed("runs", "ran"));
  runs.signal(SIGTERM);
  EXPECT_TRUE(runs.wait(Milliseconds(20'000)).has_value());
  EXPECT_THAT(printed("runs"), HasSubstr("trapped"));
}

TEST_F(Coordctl, EnvironmentVariables_AreRead_AndTyposReported) {
  const auto with = [&](std::map<std::string, std::string> variables,
                        std::vector<std::string> arguments) {
    variables.emplace("COORDCTL_ENDPOINTS", cluster_.endpoints());
    arguments.insert(arguments.begin(), program("coordctl"));
    return run(arguments, "", Milliseconds(30000), variables);
  };
  EXPECT_THAT(with({{"COORDCTL_TIMEOUT", "5"}}, {"health"}).err,
              AllOf(HasSubstr("COORDCTL_TIMEOUT: "), HasSubstr("the unit is missing")));
  EXPECT_EQ(json_field(with({{"COORDCTL_OUTPUT", "json"}}, {"health"}).out, "healthy"), "true");
  EXPECT_THAT(
      with({{"COORDCTL_TIMEOUTS", "5s"}}, {"health"}).err,
      HasSubstr("unknown environment variable COORDCTL_TIMEOUTS: did you mean COORDCTL_TIMEOUT?"));
  EXPECT_THAT(with({{"COORD_ENDPOINTS", "x"}}, {"health"}).err,
              HasSubstr("did you mean COORDCTL_ENDPOINTS?"));
  EXPECT_EQ(
      with({{"COORDCTL_PORT", "x"}, {"COORD_DATA_DIR", "x"}, {"COORD_LOCK_NAME", "x"}}, {"health"})
          .err,
      "");
}

TEST_F(Coordctl, MissingKey_IsExitCode3) {
  const RunResult simple = ctl({"get", "nowhere"});
  EXPECT_EQ(simple.exit_code, 3);
  EXPECT_EQ(simple.out, "");
  EXPECT_EQ(simple.err, "coordctl: there is no key \"nowhere\"\n");
  const RunResult machine = json({"get", "nowhere"});
  EXPECT_EQ(machine.exit_code, 3);
  EXPECT_EQ(json_field(machine.err, "error"), "notFound");
  EXPECT_EQ(json_field(machine.err, "outcome"), "notApplied");
}

TEST_F(Coordctl, Del_ReportsTheCount) {
  out({"put", "d/1", ""});
  out({"put", "d/2", ""});
  EXPECT_EQ(json_field(json({"del", "d/", "--prefix"}).out, "deleted"), "2");
  EXPECT_EQ(json_field(json({"del", "d/1"}).out, "deleted"), "0");
}

TEST_F(Coordctl, Cas_Writes_OnlyWhenTheExpectationHolds) {
  EXPECT_EQ(ctl({"cas", "c", "--set", "1", "--expect-absent"}).exit_code, 0);
  EXPECT_EQ(ctl({"cas", "c", "--set", "2", "--expect", "1"}).exit_code, 0);
  const RunResult refused = json({"cas", "c", "--set", "3", "--expect", "1"});
  EXPECT_EQ(refused.exit_code, 4);
  EXPECT_EQ(json_field(refused.out, "succeeded"), "false");
  EXPECT_EQ(json_field(refused.out, "found"), "2");
  const std::string revision = json_field(refused.out, "found_mod_revision");
  EXPECT_EQ(ctl({"cas", "c", "--set", "3", "--expect-rev", revision}).exit_code, 0);
  EXPECT_EQ(out({"get", "c"}), "3\n");
  EXPECT_EQ(ctl({"cas", "c", "--set", "4", "--expect-absent"}).exit_code, 4);
}

TEST_F(Coordctl, Txn_TakesTheBranchThatItsConditionsChoose) {
  const std::string text =
      "if\n value t = one\nthen\n put t two\n increment n 5\n sequential s/ x\nelse\n get t\n";
  const RunResult refused = json({"txn"}, text);
  EXPECT_EQ(refused.exit_code, 4);
  EXPECT_EQ(json_field(refused.out, "succeeded"), "false");
  EXPECT_EQ(json_field(refused.err, "outcome"), "applied") << "there is an else block";
  EXPECT_EQ(json_field(json({"txn"}, "if\n exists t\nthen\n del t\n").err, "outcome"),
            "notApplied");
  out({"put", "t", "one"});
  const RunResult done = json({"txn"}, text);
  EXPECT_EQ(done.exit_code, 0) << done.err;
  EXPECT_EQ(json_field(done.out, "succeeded"), "true");
  EXPECT_EQ(json_field(done.out, "number"), "5");
  EXPECT_EQ(out({"get", "t"}), "two\n");
  EXPECT_EQ(ctl({"txn"}, "then\n fly\n").exit_code, 2);
}

TEST_F(Coordctl, Watch_FromARevision_PrintsEachChangeOnce) {
  const std::string revision = json_field(json({"put", "w/a", "1"}).out, "revision");
  out({"put", "other", "x"});
  out({"put", "w/b", "2"});
  out({"del", "w/a"});
  const auto events =
      lines(json({"watch", "w/", "--prefix", "--rev", revision, "--count", "3"}).out);
  ASSERT_EQ(events.size(), 3u);
  EXPECT_EQ(json_field(events[0], "type"), "put");
  EXPECT_EQ(json_field(events[0], "value"), "1");
  EXPECT_EQ(json_field(events[0], "mod_revision"), revision);
  EXPECT_EQ(json_field(events[1], "key"), "w/b");
  EXPECT_EQ(json_field(events[2], "type"), "delete");
  EXPECT_EQ(json_field(events[2], "key"), "w/a");
}

TEST_F(Coordctl, Watch_WithList_PrintsExistingKeysFirst) {
  out({"put", "l/a", "1"});
  Process watch = start({"-o", "json", "watch", "l/", "--prefix", "--list", "--count", "1"}, "out");
  ASSERT_TRUE(eventually_printed("out", "\"listed\":true"));
  out({"put", "l/a", "2"});
  ASSERT_EQ(watch.wait(Milliseconds(10'000)), 0);
  const auto printed_lines = lines(printed("out"));
  ASSERT_EQ(printed_lines.size(), 2u);
  EXPECT_EQ(json_field(printed_lines[0], "value"), "1");
  EXPECT_EQ(json_field(printed_lines[1], "value"), "2");
}

TEST_F(Coordctl, Watch_WithListAndARevision_ListsAsOfThatRevision) {
  out({"put", "m/a", "1"});
  const std::string then = json_field(json({"put", "m/b", "1"}).out, "revision");
  out({"put", "m/a", "2"});
  out({"del", "m/b"});
  const auto printed_lines =
      lines(out({"watch", "m/", "--prefix", "--list", "--rev", then, "--count", "2"}));
  ASSERT_EQ(printed_lines.size(), 4u);
  EXPECT_THAT(printed_lines[0], HasSubstr("listed\tm/a\t1"));
  EXPECT_THAT(printed_lines[1], HasSubstr("listed\tm/b\t1"));
  EXPECT_THAT(printed_lines[2], HasSubstr("put\tm/a\t2"));
  EXPECT_THAT(printed_lines[3], HasSubstr("delete\tm/b"));
  EXPECT_EQ(ctl({"watch", "m/", "--prefix", "--list", "--rev", "100000"}).exit_code, 1);
}

TEST_F(Coordctl, RevokedLease_DeletesItsKeys) {
  const std::string granted = json({"lease", "grant", "60s"}).out;
  const std::string id = json_field(granted, "id");
  EXPECT_EQ(json_field(granted, "ttl_ms"), "60000");
  out({"put", "leased", "x", "--lease", id});
  const std::string ttl = json({"lease", "ttl", id}).out;
  EXPECT_EQ(json_field(ttl, "id"), id);
  EXPECT_NE(json_field(ttl, "remaining_ms"), "");
  EXPECT_THAT(ttl, HasSubstr("\"keys\":[\"leased\"]"));
  EXPECT_THAT(out({"lease", "list"}), HasSubstr(id));
  EXPECT_EQ(ctl({"lease", "keepalive", id, "--once"}).exit_code, 0);
  EXPECT_EQ(ctl({"lease", "revoke", id}).exit_code, 0);
  EXPECT_EQ(ctl({"get", "leased"}).exit_code, 3);
  EXPECT_EQ(ctl({"lease", "ttl", id}).exit_code, 3);
  EXPECT_EQ(ctl({"lease", "keepalive", id}).exit_code, 3);
  EXPECT_EQ(ctl({"put", "leased", "x", "--lease", id}).exit_code, 3);
}

TEST_F(Coordctl, Lock_GivesItsCommandTheToken_AndReturnsItsExitCode) {
  const RunResult first =
      ctl({"lock", "l", "--", "sh", "-c", "echo $COORD_LOCK_NAME $COORD_LOCK_TOKEN; exit 42"});
  EXPECT_EQ(first.exit_code, 42) << first.err;
  const RunResult second =
      ctl({"lock", "l", "--", "sh", "-c", "echo $COORD_LOCK_NAME $COORD_LOCK_TOKEN"});
  EXPECT_EQ(second.exit_code, 0) << second.err;
  std::string name;
  int first_token = 0;
  int second_token = 0;
  std::istringstream(first.out) >> name >> first_token;
  std::istringstream(second.out) >> name >> second_token;
  EXPECT_EQ(name, "l");
  EXPECT_GT(first_token, 0);
  EXPECT_GT(second_token, first_token);
}

TEST_F(Coordctl, HeldLock_IsNotAcquired_AndIsListed) {
  Process holder = start({"lock", "busy"}, "holder");
  ASSERT_TRUE(eventually_printed("holder", "token"));
  EXPECT_EQ(ctl({"lock", "busy", "--try", "--", "true"}).exit_code, 5);
  EXPECT_EQ(ctl({"lock", "busy", "--wait", "100ms", "--", "true"}).exit_code, 5);
  const std::string shown = json({"lock", "--show", "busy"}).out;
  EXPECT_EQ(json_field(shown, "name"), "busy");
  EXPECT_EQ(json_field(shown, "mode"), "exclusive");
  EXPECT_EQ(json_field(shown, "pid"), std::to_string(holder.pid()));
  EXPECT_THAT(shown, HasSubstr("\"waiters\":[]"));
  EXPECT_THAT(out({"lock", "--list"}), HasSubstr("busy\texclusive"));
  EXPECT_THAT(out({"session", "list"}), HasSubstr("holds busy"));
  holder.signal(SIGTERM);
  EXPECT_EQ(holder.wait(Milliseconds(10'000)), 0);
  EXPECT_EQ(ctl({"lock", "--show", "busy"}).exit_code, 3);
}

TEST_F(Coordctl, SharedLocks_AreHeldTogether) {
  Process holder = start({"lock", "s", "--shared"}, "holder");
  ASSERT_TRUE(eventually_printed("holder", "token"));
  EXPECT_EQ(ctl({"lock", "s", "--shared", "--try", "--", "true"}).exit_code, 0);
  EXPECT_EQ(ctl({"lock", "s", "--try", "--", "true"}).exit_code, 5);
}

TEST_F(Coordctl, LostLock_TerminatesItsCommand_WithExitCode5) {
  Process holder = start(
      {"lock", "lost", "--", "sh", "-c", "echo session $COORD_LOCK_SESSION; sleep 1000"}, "holder");
  ASSERT_TRUE(eventually_printed("holder", "\n"));
  std::string word;
  std::string session;
  std::istringstream(printed("holder")) >> word >> session;
  out({"lease", "revoke", session});
  EXPECT_EQ(holder.wait(Milliseconds(20'000)), 5);
  EXPECT_THAT(printed("holder"), HasSubstr("the lock \"lost\" was lost"));
}

TEST_F(Coordctl, Elect_PublishesItsValue_UntilItExits) {
  EXPECT_EQ(ctl({"elect", "--leader", "e"}).exit_code, 3);
  Process observer = start({"-o", "json", "elect", "--observe", "e", "--count", "2"}, "observed");
  Process leader = start({"elect", "e", "me", "--", "sh", "-c", "echo led; sleep 1000"}, "leader");
  ASSERT_TRUE(eventually_printed("leader", "led"));
  const std::string shown = json({"elect", "--leader", "e"}).out;
  EXPECT_EQ(json_field(shown, "name"), "e");
  EXPECT_EQ(json_field(shown, "value"), "me");
  EXPECT_NE(json_field(shown, "token"), "0");
  EXPECT_NE(json_field(shown, "session"), "0");
  EXPECT_EQ(out({"elect", "--leader", "e"}), "me\n");
  ASSERT_TRUE(eventually_printed("observed", "\"me\""));
  leader.signal(SIGTERM);  // forwarded to the command, whose exit ends the leadership
  EXPECT_EQ(leader.wait(Milliseconds(10'000)), 128 + SIGTERM);
  EXPECT_EQ(ctl({"elect", "--leader", "e"}).exit_code, 3);
  EXPECT_EQ(observer.wait(Milliseconds(10'000)), 0);
}

TEST_F(Coordctl, Waiter_LeavesTheQueue_OnASignal) {
  Process holder = start({"lock", "q"}, "holder");
  ASSERT_TRUE(eventually_printed("holder", "token"));
  Process waiter = start({"lock", "q"}, "waiter");
  ASSERT_TRUE(eventually([&] {
    return json({"lock", "--show", "q"}).out.find("\"waiters\":[{") != std::string::npos;
  }));
  waiter.signal(SIGINT);
  EXPECT_EQ(waiter.wait(Milliseconds(10'000)), 5);
  EXPECT_TRUE(eventually([&] {
    return json({"lock", "--show", "q"}).out.find("\"waiters\":[]") != std::string::npos;
  }));
}

TEST_F(Coordctl, StatusAndHealth_ReportEachMember) {
  const std::string line = json({"status"}).out;
  EXPECT_EQ(json_field(line, "name"), "n1");
  EXPECT_EQ(json_field(line, "role"), "leader");
  EXPECT_EQ(json_field(line, "leader"), json_field(line, "id"));
  for (const char* field : {"term", "commit_index", "applied_index", "revision", "version"}) {
    EXPECT_NE(json_field(line, field), "") << field;
  }
  EXPECT_EQ(out({"health"}), "healthy\n");
  EXPECT_THAT(out({"status"}), HasSubstr("NAME"));
}

TEST_F(Coordctl, Compact_DiscardsOlderRevisions_AndReportsTheOldestKept) {
  const std::string old_revision = json_field(json({"put", "a", "old"}).out, "revision");
  const std::string revision = json_field(json({"put", "a", "new"}).out, "revision");
  EXPECT_EQ(json_field(json({"compact", revision}).out, "compact_revision"), revision);
  EXPECT_EQ(out({"get", "a", "--rev", revision}), "new\n");
  const RunResult gone = json({"get", "a", "--rev", old_revision});
  EXPECT_EQ(gone.exit_code, 1);
  EXPECT_EQ(json_field(gone.err, "error"), "compacted");
  EXPECT_THAT(gone.err, HasSubstr("the oldest kept is " + revision));
  EXPECT_EQ(json_field(json({"watch", "a", "--rev", old_revision}).err, "error"), "compacted");
  EXPECT_EQ(json_field(json({"status"}).out, "compact_revision"), revision);

  EXPECT_EQ(json_field(json({"compact", revision}).err, "error"), "compacted");
  EXPECT_EQ(json_field(json({"compact", "1000000"}).err, "error"), "futureRevision");
  EXPECT_EQ(ctl({"compact", "1000000"}).exit_code, 1);
  out({"put", "a", "newer"});
  EXPECT_THAT(out({"compact", std::to_string(std::stoull(revision) + 1)}),
              HasSubstr("oldest revision kept"));
}

TEST_F(Coordctl, Limits_AreExitCode8) {
  EXPECT_EQ(ctl({"put", "big", "-"}, std::string((1 << 20) + 1, 'x')).exit_code, 8);
  EXPECT_EQ(ctl({"put", std::string(4097, 'k'), "v"}).exit_code, 8);
  EXPECT_EQ(ctl({"put", "", "v"}).exit_code, 1);
  EXPECT_EQ(ctl({"watch", std::string(4097, 'k')}).exit_code, 8);
  EXPECT_EQ(ctl({"lock", std::string(1025, 'n'), "--try", "--", "true"}).exit_code, 8);
}

TEST_F(Coordctl, Error_IsOneLineOfText_EvenWithControlCharacters) {
  const std::string name = "two\nlines\xff";
  for (const RunResult& result :
       {ctl({"lock", "--show", name}), ctl({"elect", "--leader", name})}) {
    EXPECT_EQ(result.exit_code, 3);
    EXPECT_EQ(lines(result.err).size(), 1u) << result.err;
  }
  const RunResult result = json({"txn"}, "then\n " + name + "\n");
  EXPECT_EQ(lines(result.err).size(), 1u) << result.err;
  EXPECT_THAT(json_field(result.err, "message"), HasSubstr("line 2"));
}

TEST(CoordctlAlone, UsageError_IsExitCode2_WithAHelpfulLine) {
  const auto ctl = [](std::vector<std::string> arguments) {
    arguments.insert(arguments.begin(), program("coordctl"));
    return run(arguments);
  };
  for (const auto& arguments : std::vector<std::vector<std::string>>{
           {},
           {"fly"},
           {"get"},
           {"put", "k"},
           {"get", "k", "--nonsense"},
           {"cas", "k", "--set", "v"},
           {"cas", "k", "--set", "v", "--expect", "x", "--expect-absent"},
           {"--timeout", "5", "health"},
           {"compact"},
           {"compact", "0"},
           {"compact", "-1"},
           {"lease", "grant", "soon"},
           {"lease"},
           {"lock"},
           {"lock", "n", "--try", "--wait", "1s"},
           {"elect", "n"},
           {"--endpoints", "nonsense:port", "health"},
           {"--endpoints", "http://127.0.0.1:4701", "health"},
           {"--endpoints", "::1:4701", "health"},
           {"get", "k", "--rev", "-1"},
           {"get", "k", "--rev", ""},
           {"get", "k", "--rev", "0x10"},
           {"get", "k", "--rev", "99999999999999999999"},
           {"get", "k", "--rev", "two\nlines"},
           {"get", "k", "--prefix", "--limit", "-1"},
           {"export", "k", "--at", ""},
           {"export", "k", "--at", "1m", "--rev", "2"},
           {"export", "k", "--at", "1m", "--stale"},
           {"export", "k", "--at", "1m", "--from", "backup"},
           {"import", "--base64", ""},
           {"import", "--dir", "d", "--base64", "values"},
           {"put", "k", "v", "--lease", "-1"},
           {"lease", "ttl", "-1"},
           {"lease", "revoke", "99999999999999999999"},
           {"cas", "k", "--set", "v", "--expect-rev", "-1"},
           {"watch", "k", "--count", "-1"},
           {"watch", "k", "--count", "0"},
           {"-o", "yaml", "health"},
       }) {
    const RunResult result = ctl(arguments);
    EXPECT_EQ(result.exit_code, 2) << result.out << result.err;
    EXPECT_EQ(lines(result.err).size(), 1u) << result.err;
    EXPECT_THAT(result.err, HasSubstr("--help"));
  }
  EXPECT_EQ(json_field(ctl({"-o", "json", "fly"}).err, "error"), "usage");
  EXPECT_EQ(ctl({"--help"}).exit_code, 0);
  EXPECT_THAT(ctl({"--help"}).out, HasSubstr("\nCoordination:\n  lease "));
  EXPECT_EQ(ctl({"lock", "--help"}).exit_code, 0);
  EXPECT_EQ(ctl({"version"}).exit_code, 0);
}

TEST(CoordctlAlone, UnreachableEndpoint_IsExitCode7) {
  const std::string nowhere = "127.0.0.1:" + std::to_string(free_port());
  for (const auto& command : std::vector<std::vector<std::string>>{
           {"get", "k"}, {"put", "k", "v"}, {"health"}, {"status"}, {"watch", "k"}}) {
    std::vector<std::string> arguments = {program("coordctl"), "--endpoints", nowhere, "--timeout",
                                          "300ms"};
    arguments.insert(arguments.end(), command.begin(), command.end());
    const RunResult result = run(arguments);
    EXPECT_EQ(result.exit_code, 7) << command.front() << ": " << result.err;
    EXPECT_EQ(lines(result.err).size(), 1u);
  }
}

}  // namespace
}  // namespace coord::test
