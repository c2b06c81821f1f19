// export, import, and the commands that treat keys as a tree, against a real member.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "tests/client/coordctl/shell.h"

namespace coord::test {
namespace {

using ::testing::EndsWith;
using ::testing::HasSubstr;
using ::testing::StartsWith;

using Transfer = ShellTest;

std::string record(const std::string& key, const std::string& value = "v") {
  return R"({"key":")" + key + R"(","value":")" + value + "\"}\n";
}

// As export prints a key that is also the base64 of a text.
const std::string kMarkedRecord = R"({"key":"YQ==","value":"MQ==","lease":0})"
                                  "\n";

// Sorted by key, as export prints them.
std::string records(const std::string& prefix, int count, const std::string& value = "v") {
  std::string text;
  for (int i = 0; i < count; ++i) text += record(prefix + std::to_string(10000 + i), value);
  return text;
}

TEST_F(Transfer, Export_ReturnsWhatWasImported_AcrossPagesAndPrefixes) {
  serve();
  const auto data = [](const std::string& prefix) {
    return records(prefix, 300, std::string(10'000, 'x')) + R"({"key":")" + prefix +
           R"(z\u0000","value":{"base64":"/wA="}})" + "\n";
  };
  EXPECT_THAT(out("coordctl import", data("a/")), StartsWith("imported 301 keys"));
  out("coordctl export a/ | coordctl import --strip-prefix a/ --add-prefix b/");
  EXPECT_TRUE(out("coordctl export b/") == data("b/"));
  EXPECT_EQ(out("coordctl -o json get a/ --prefix | coordctl import --dry-run --add-prefix c/"),
            "would import 301 keys\n");
  EXPECT_EQ(out("coordctl get c/ --prefix --count"), "0\n");
  expect_error("coordctl export a/ > /dev/full", 1, "disk is full");
}

TEST_F(Transfer, Export_ShowsOneRevision_WhenKeysChangeMeanwhile) {
  serve();
  const std::string data = records("a/", 300, std::string(10'000, 'x'));
  out("coordctl import", data);
  // The full pipe holds the export in its first page while the keys are deleted.
  EXPECT_EQ(out("coordctl export a/ | { read -r _; coordctl del a/ --prefix >&2; wc -l; }"),
            "299\n");
}

TEST_F(Transfer, Export_OfAKeyThatLooksLikeBase64_IsImportedAsText) {
  serve();
  out("coordctl put file true && coordctl export file > saved && coordctl del file");
  out("coordctl import saved");
  EXPECT_EQ(out("coordctl get file"), "true\n");
}

TEST_F(Transfer, Export_LeavesOutLocksAndLeasedKeys) {
  serve();
  out("coordctl put a v; coordctl put worker v --lease $(coordctl lease grant 1h)");
  const RunResult result = sh("coordctl lock job -- coordctl export ''");
  EXPECT_EQ(result.out, record("a"));
  EXPECT_THAT(result.err, HasSubstr("left out 1 key with a lease"));
  expect_error("coordctl export w --leased | coordctl import --add-prefix x/", 0,
               "1 key will not expire");
  EXPECT_EQ(json_field(out("coordctl -o json get x/worker"), "lease"), "0");
}

TEST_F(Transfer, Import_ReadsUtf16_OnlyWithItsMark) {
  serve();
  std::string faces;  // surrogate pairs, of which one spans two reads in one of the two records
  for (int i = 0; i < 20'000; ++i) faces += "\U0001F600";
  const std::string data = records("a", 1, faces) + records("b", 1, "\u00e9" + faces);
  for (const std::string order : {"LE", "BE"}) {
    const std::string convert = "iconv -f UTF-8 -t UTF-16" + order;
    out("cat > plain; { printf '\ufeff'; cat plain; } | " + convert + " > marked", data);
    EXPECT_TRUE(out("coordctl import marked >&2; coordctl export ''") == data);
    out("coordctl del a --prefix; coordctl del b --prefix");
    expect_error("head -c 101 marked | coordctl import", 1, "UTF-16 that is cut short");
    expect_error(convert + " plain | coordctl import", 1, "line 1: the text is not UTF-8");
  }
}

TEST_F(Transfer, Import_DecodesTheJsonOfEtcdAndConsul) {
  serve();
  out(R"(sed 's/$/\r/' | coordctl import --leased)",
      "\xef\xbb\xbf"
      R"({"header":{"revision":3}}
{"header":{},"kvs":[{"key":"YQ==","mod_revision":2,"value":"MQ==","lease":-7}],"count":1}
{"key":"Yg==","create_revision":2,"mod_revision":2,"version":1}
[
  {"key": "c/", "flags": 0, "value": ""}, {"key": "c/d", "flags": 4, "value": null},
  {"key": "c/e", "flags": 0, "value": "Mg=="}
]
{
  "key": "mode", "value": "blue", "create_revision": 2, "mod_revision": 2
})");
  EXPECT_EQ(out("coordctl export ''"), record("a", "1") + record("b", "") + record("c/d", "") +
                                           record("c/e", "2") + record("mode", "blue"));
}

TEST_F(Transfer, Import_Warns_OfAnIncompleteResponseOfEtcd) {
  serve();
  expect_error("coordctl import", 0, "--limit",
               R"({"kvs":[{"key":"YQ==","mod_revision":2,"value":"MQ=="}],"more":true})");
}

TEST_F(Transfer, Import_WritesNothing_UntilToldWhatDoubtfulInputMeans) {
  serve();
  struct Case {
    std::string input;
    std::string flags;   // that the refusal must name
    std::string stored;  // with those flags
  };
  const std::string etcd = R"({"key":"YQ==","create_revision":2,"mod_revision":2)";
  const std::string own = R"("create_revision":2,"mod_revision":2,"version":1,"lease":)";
  const std::string consul = R"({"key":"b","flags":0,"value":"Mg=="})";
  const std::string array = R"([{"key":"a","value":"MQ=="},{"key":"b","value":""}])";
  for (const Case& each : std::vector<Case>{
           {R"({"kvs":[)" + etcd + "}]}", "--empty-values", record("a", "")},
           {etcd + "}\n" + etcd + "}", "--empty-values", record("a", "")},
           {consul + "\n" + R"({"kvs":[)" + etcd + "}]}", "--empty-values",
            record("a", "") + record("b", "2")},
           {R"({"key":"a",)" + own + "0}", "--empty-values", record("a", "")},
           {R"({"key":"mode",)" + own + "0}", "--empty-values",
            record("a", "old") + record("mode", "")},
           {record("YQ==", "MQ=="), "--base64 all", record("a", "1")},
           {record("YQ==", "MQ==") + record("w6k=", "") + record("AQ==", ""), "--base64 all",
            record("\\u0001", "") + record("a", "1") + record("\u00e9", "")},
           {record("YQ==", "MQ=="), "--base64 none", kMarkedRecord + record("a", "old")},
           {array, "--base64 values", record("a", "1") + record("b", "")},
           {array, "--base64 none", record("a", "MQ==") + record("b", "")},
           {record("a", "MQ==") + consul, "--base64 values", record("a", "1") + record("b", "2")},
           {etcd + R"(,"value":"MQ==","lease":7})", "--leased", record("a", "1")},
           {record("b") + R"({"key":"a","value":"1",)" + own + "7}", "--leased",
            record("a", "1") + record("b")},
           {R"({"key":"a","value":"1",)" + own + R"(0,"remaining_ms":5})", "--leased",
            record("a", "1")},
       }) {
    SCOPED_TRACE(each.input);
    out("coordctl del --all; coordctl put a old");
    expect_error("coordctl import", 1, each.flags, each.input);
    expect_error("cat > f; coordctl import f", 1, each.flags, each.input);
    expect_error("coordctl -o json import f --dry-run", 1, each.flags);
    EXPECT_EQ(out("coordctl export ''"), record("a", "old"));
    out("coordctl import f " + each.flags);
    EXPECT_EQ(out("coordctl export ''"), each.stored);
  }
}

TEST_F(Transfer, Import_NeedsNoFlag_ForAnExportOfEmptyOrBase64Values) {
  serve();
  for (const std::string& data : {records("set/", 3, ""), records("key/", 3, "MQ=="),
                                  record("mode", "blue"), kMarkedRecord + record("b", "")}) {
    out("coordctl del --all; coordctl import", data);
    out("coordctl export '' | coordctl import; coordctl -o json get '' --prefix | coordctl import");
    EXPECT_EQ(out("coordctl export ''"), data);
  }
}

TEST_F(Transfer, Import_RefusesAKey_ThatIsInTwoOfConsulsNamespaces) {
  serve();
  const auto entry = [](const std::string& key, const std::string& fields) {
    return R"([{"key":")" + key + R"(","flags":0,"value":"MQ==")" + fields + "}]\n";
  };
  for (const char* other : {"", R"(,"namespace":"y")", R"(,"namespace":"x","partition":"p")"}) {
    expect_error("coordctl import", 1, "its own --add-prefix",
                 entry("a", R"(,"namespace":"x")") + entry("a", other));
  }
  EXPECT_EQ(out("coordctl export ''"), "");
  out("coordctl import",
      entry("a", "") + entry("a", R"(,"namespace":"default")") + entry("b", R"(,"namespace":"x")"));
  EXPECT_EQ(out("coordctl export ''"), record("a", "1") + record("b", "1"));
}

TEST_F(Transfer, EmptyPrefix_DeletesAndReplacesNothing_WithoutTheWordAll) {
  serve();
  const std::string data = record("a/1") + record("b/1");
  out("coordctl import", data);
  for (const char* flags : {"", " --yes", " --prev", " --dry-run", " -o json"}) {
    expect_error(std::string("coordctl del '' --prefix") + flags, 2, "--all deletes every key");
  }
  expect_error("coordctl del --prefix", 2, "KEY is required");
  expect_error("coordctl del a/ --all", 2, "did you mean --prefix?");
  expect_error("coordctl del --all --expect v", 2, "excludes");
  expect_error("coordctl txn", 2, "del-all", "then\nput c v\ndel-prefix \"\"\n");
  expect_error("coordctl import --add-prefix ''", 2, "must not be empty", record("a/1", "new"));
  expect_error("coordctl import --strip-prefix ''", 2, "must not be empty", record("a/1", "new"));
  EXPECT_EQ(out("coordctl del --all --dry-run"), "would delete 2\n");
  EXPECT_EQ(out("coordctl export ''"), data);
  for (const char* line : {"coordctl del --all", "coordctl del '' --prefix --all",
                           "printf 'then\\ndel-all' | coordctl txn"}) {
    out("coordctl import", data);
    out(line);
    EXPECT_EQ(out("coordctl export ''"), "") << line;
  }
}

TEST_F(Transfer, Guard_IsCheckedOrRefused_ByEveryCommandThatTakesOne) {
  serve();
  out("coordctl put a 1; mkdir in; echo 2 > in/a; printf 'then\\nput a 2' > txn");
  const std::string stale =
      out("coordctl lock l -- sh -c 'printf %s --guard=lock:l:$COORD_LOCK_TOKEN'");
  for (const std::string command :
       {"put a 2", "del a", "del a --expect 1", "del a --prefix", "del --all", "del a --dry-run",
        "cas a --expect 1 --set 2", "increment a", "increment b", "txn < txn", "cp a b", "mv a b",
        "import --dir in", "import --dir in --dry-run", "import < /dev/null"}) {
    const std::string line = "coordctl " + command + " ";
    EXPECT_EQ(sh(line + stale).exit_code, 5) << line;
    expect_error(line + "--guard ''", 2, "--guard: must be");
    expect_error(line + "--guard lock::7", 2, "the name is empty");
    expect_error(line + stale + " --guard lock:m:7", 2, "given twice");
  }
  expect_error("coordctl cas a --expect 1 --set $UNSET " + stale, 2, "--set needs a value");
  expect_error("coordctl import --dir in --add-prefix $UNSET --dry-run", 2, "needs a value");
  expect_error("coordctl lease grant 1h " + stale, 2, "has no flag");
  EXPECT_EQ(out("coordctl export ''"), record("a", "1"));
  EXPECT_EQ(out("coordctl lock l -- coordctl del a --dry-run --guard lock"), "would delete 1\n");
}

TEST_F(Transfer, Import_WritesNothing_WhenALateLineIsBad) {
  serve({"--max-value-bytes", "100", "--max-key-bytes", "50"});
  const std::string good = records("a/", 200);
  expect_error("coordctl import", 1, "line 202: invalid JSON", good + "\noops\n");
  expect_error("cat > f; coordctl import f", 8,
               "f:201: ", good + record("b", std::string(101, 'x')));
  expect_error("coordctl import", 8, "line 201: ", good + record(std::string(51, 'k')));
  expect_error("coordctl import", 8, "line 201: keys under _coord/", good + record("_coord/x"));
  expect_error("coordctl import --strip-prefix a/", 1, "nothing was imported", good + record("b"));
  EXPECT_EQ(out("coordctl get '' --prefix --count"), "0\n");
}

TEST_F(Transfer, Import_SaysHowFarItGot_WhenAQuotaStopsIt) {
  serve({"--max-txn-operations", "20", "--max-prefix-keys", "q/=150"});
  const RunResult result = sh("coordctl import", records("q/", 400));
  EXPECT_EQ(result.exit_code, 8);
  const int count = std::stoi(out("coordctl get q/ --prefix --count"));
  EXPECT_THAT(result.err, HasSubstr("line " + std::to_string(count + 1) + ": "));
  EXPECT_THAT(result.err, HasSubstr("the first " + std::to_string(count) + " of 400 keys"));
  EXPECT_EQ(out("coordctl export q/"), records("q/", count));
  EXPECT_THAT(out("coordctl status"),
              ::testing::ContainsRegex("n1 +max-prefix-keys +q/ +[0-9]+ +150"));
  EXPECT_THAT(out("coordctl -o json status"),
              HasSubstr(R"("setting":"max-prefix-keys","prefix":"q/")"));
}

TEST_F(Transfer, Import_KeepsTheLastValue_WhenAKeyRepeats) {
  serve();
  out("coordctl import", record("a", "1") + record("a", "2"));
  EXPECT_EQ(out("coordctl get a"), "2\n");
}

TEST_F(Transfer, Folder_SurvivesTheRoundTrip_WithoutLinksAndSpecialFiles) {
  serve();
  out(R"(mkdir -p in/sub in/.git outside; printf 'a\0\377' > in/sub/bin; : > in/.empty
         echo s > outside/secret; echo g > in/.git/config; mkfifo in/pipe
         ln -s ../outside in/dir; ln -s ../outside/secret in/file)");
  expect_error("coordctl import --dir in --add-prefix c", 2, "did you mean --add-prefix c/?");
  expect_error("coordctl import --dir in --add-prefix c/", 0, "skipped in/file: a symbolic link");
  EXPECT_EQ(out("coordctl get '' --prefix --keys-only"), "c/.empty\nc/sub/bin\n");
  out("umask 0; coordctl export c/ --dir back; cmp in/sub/bin back/sub/bin; test -f back/.empty");
  EXPECT_EQ(out("find back -perm /077"), "");
  expect_error("coordctl export c/ --dir back", 1, "--overwrite");
}

TEST_F(Transfer, ImportOfFolder_GivesTheVisibleNames_OfAMountedConfigMap) {
  serve();
  out(R"(mkdir -p in/map/..2026_01/sub; cd in/map; echo 1 > ..2026_01/mode; echo 2 > ..2026_01/sub/x
         ln -s ..2026_01 ..data; ln -s ..data/mode ..data/sub .; echo 3 > ../..plain)");
  out("coordctl import --dir in/map --add-prefix a/; coordctl import --dir in --add-prefix b/");
  EXPECT_EQ(out("coordctl get '' --prefix --keys-only"),
            "a/mode\na/sub/x\nb/..plain\nb/map/mode\nb/map/sub/x\n");
  EXPECT_EQ(out("coordctl get a/sub/x"), "2\n\n");
}

TEST_F(Transfer, ImportOfFolder_SkipsLinks_ThatLoopDangleOrLeave) {
  serve();
  out(R"(mkdir -p in/a in/b in/.git in2; echo g > in/.git/config; echo s > in2/secret; cd in
         ln -s .. a/up; ln -s ../b a/b; ln -s ../a b/a; ln -s self self; ln -s none dangling
         ln -s .git/config config; ln -s .git git; ln -s ../in2/secret secret)");
  expect_error("coordctl import --dir in", 1, "only symbolic links");
  out("echo 1 > in/a/f; ln -s \"$PWD/in/a/f\" in/absolute; coordctl import --dir in");
  EXPECT_EQ(out("coordctl get '' --prefix --keys-only"), "a/f\nabsolute\nb/a/f\n");
}

TEST_F(Transfer, ExportToFolder_StaysInside_WhateverTheKeys) {
  serve();
  std::string data = record("k/" + path("outside/absolute"));
  for (const char* key : {"../escaped", "a//b", "./c", "both", "both/below", "end/", "n\\u0000ul",
                          "dir/x", "file", "hard", "pipe", ".git/config", "ok/fine"}) {
    data += record(std::string("k/") + key);
  }
  out("coordctl import", data + record("k/" + std::string(256, 'x')));
  out("mkdir to outside; echo old > outside/f; ln outside/f to/hard; mkfifo to/pipe;"
      "ln -s ../outside to/dir; ln -s ../outside/f to/file");
  const RunResult result = sh("coordctl export k/ --dir to --overwrite");
  EXPECT_EQ(result.exit_code, 1);
  EXPECT_THAT(result.out, StartsWith("exported 3 keys"));
  for (const char* cause : {"\"..\"", "two slashes", "to/both is a file, not a directory", "NUL",
                            "to/dir is a symbolic link", "special file", "left out 12 keys"}) {
    EXPECT_THAT(result.err, HasSubstr(cause));
  }
  EXPECT_EQ(out("find . -type f | LC_ALL=C sort; cat outside/f"),
            "./outside/f\n./to/both\n./to/hard\n./to/ok/fine\nold\n");
}

TEST_F(Transfer, Ls_PrintsEachChildOnce_WhenSubtreesAndLevelsExceedAPage) {
  serve();
  out("coordctl import", records("t/big/", 500) + records("t/flat", 200) + record("t/big") +
                             record("t/big0") + record("t/z/y/x") + record("u:v"));
  const std::string listed = out("coordctl ls t");
  EXPECT_THAT(listed, StartsWith("t/big\nt/big/\nt/big0\nt/flat10000\n"));
  EXPECT_THAT(listed, EndsWith("t/flat10199\nt/z/\n"));
  EXPECT_EQ(lines(listed).size(), 204U);
  EXPECT_EQ(out("coordctl ls"), "t/\nu:v\n");
  EXPECT_EQ(out("coordctl -o json ls u --separator :"), "{\"key\":\"u:v\",\"prefix\":false}\n");
  EXPECT_THAT(out("coordctl du t/big/"), StartsWith("keys 500\tbytes 6000\t"));
  EXPECT_EQ(out("coordctl get t/ --prefix --from t/big/10100 --to t/big/10103 --count"), "3\n");
}

TEST_F(Transfer, CopyAndMove_KeepTheTarget_UnlessAskedToOverwrite) {
  serve();
  out("printf 1 > f; coordctl put a --file f; coordctl put b 2; coordctl cp a c");
  expect_error("coordctl mv a b", 4, "--overwrite");
  expect_error("coordctl mv a a --overwrite", 2, "the same key");
  expect_error("coordctl cp none d", 3, "there is no key");
  EXPECT_EQ(out("coordctl get '' --prefix"), "a\t1\nb\t2\nc\t1\n");
  EXPECT_EQ(out("coordctl mv a b --overwrite"), "revision 5\n");
  EXPECT_EQ(out("coordctl watch '' --prefix --rev 5 --until-now --prev | sort"),
            "5\tdelete\ta\n5\tprevious\ta\t1\n5\tprevious\tb\t2\n5\tput\tb\t1\n");
}

TEST_F(Transfer, Delete_Applies_OnlyWhenTheExpectationHolds) {
  serve();
  out("coordctl put a 1; coordctl put b 2");
  expect_error("coordctl del a --expect 2", 4, "\"a\" is \"1\" (mod revision 2)");
  expect_error("coordctl del a --expect-rev 3", 4, "compare failed");
  EXPECT_EQ(out("coordctl del a --expect-rev 2 --prev"), "deleted 1, revision 4\na\t1\n");
  out("coordctl del b --expect 2");
  expect_error("coordctl del b --expect 2", 4, "there is no key");
}

TEST_F(Transfer, SessionKill_ReleasesTheLock_ButSparesAPlainLease) {
  serve();
  expect_error("coordctl session kill $(coordctl lease grant 1h)", 3, "not a session");
  const RunResult result =
      sh(R"(coordctl lock job -- sh -c 'coordctl session show $COORD_LOCK_SESSION
      coordctl session kill $COORD_LOCK_SESSION; exec sleep 20')");
  EXPECT_THAT(result.out, HasSubstr("holds job"));
  EXPECT_EQ(result.exit_code, 5);
}

TEST_F(Transfer, LogLevel_IsSetAndShown) {
  serve();
  out("coordctl log-level debug --member n1");
  EXPECT_EQ(out("coordctl log-level"), "n1\tdebug\n");
  expect_error("coordctl log-level loud", 2, "loud");
}

}  // namespace
}  // namespace coord::test
