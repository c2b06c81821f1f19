// Where backups are written to and read from, and what is said about a wrong file.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include "tests/client/coordctl/shell.h"

namespace coord::test {
namespace {

class BackupFiles : public ShellTest {
 protected:
  // With more data than a pipe holds.
  void serve_data() {
    serve();
    out("head -c 300000 /dev/urandom | coordctl put big -");
  }
};

TEST_F(BackupFiles, GoThroughStandardOutputAndInput) {
  serve_data();
  out("coordctl snapshot save - | gzip > a.gz; coordctl -o json snapshot save /dev/stdout > b");
  out("gzip -dc a.gz | coordctl snapshot status -; cat b | coordctl snapshot status /dev/stdin");
  EXPECT_THAT(out("gzip -dc a.gz | coordctl snapshot restore - --data-dir new --name n1 "
                  "--initial-cluster n1=127.0.0.1:1"),
              ::testing::HasSubstr("with 1 keys"));
  out("coordctl snapshot recover - --data-dir new --yes | coordctl snapshot status -");
  EXPECT_EQ(out("ls -A"), "a.gz\nb\nnew\n");
  expect_error("coordctl snapshot save - > /dev/full", 8, "cannot write standard output");
}

TEST_F(BackupFiles, AreNotMixedWithStandardError) {
  serve();
  const RunResult piped = sh("coordctl snapshot save - 2>&1");
  EXPECT_EQ(piped.exit_code, 2);
  EXPECT_THAT(piped.out, ::testing::HasSubstr("standard error goes to the same place"));
  EXPECT_EQ(sh("coordctl snapshot save b > b 2>&1").exit_code, 2);
  out("coordctl snapshot save - > /dev/null 2>&1");
}

TEST_F(BackupFiles, StayIntact_IfAStandardStreamIsClosed) {
  serve();
  expect_error("coordctl snapshot save a >&-", 1, "cannot write to standard output");
  out("coordctl snapshot status a");
  out("coordctl snapshot save - 2>&- > b; coordctl snapshot status b");
  out("coordctl snapshot restore b --data-dir new --name n1 --initial-cluster n1=127.0.0.1:1");
  out("coordctl snapshot recover c --data-dir new --yes 2>&-; coordctl snapshot status c");
}

TEST_F(BackupFiles, LeavePipesDescriptorsAndLinksInPlace) {
  serve_data();
  out("mkfifo pipe; coordctl snapshot save pipe & coordctl snapshot status pipe; wait $!; "
      "test -p pipe");
  out("exec 3<> gone; rm gone; coordctl snapshot save /dev/fd/3; coordctl snapshot status - <&3");
  out("mkdir far; ln -s real far/link; ln -s far/link link");
  for (int round = 0; round < 2; ++round) {  // the target is missing at first
    out("coordctl snapshot save link; test -L link -a -L far/link; "
        "coordctl snapshot status far/real");
  }
  EXPECT_EQ(out("find . -type f -perm 600"), "./far/real\n");
  expect_error("ln -s loop loop; coordctl snapshot save loop", 1, "symbolic links");
}

TEST_F(BackupFiles, TwoAtOnce_BothSucceed) {
  serve_data();
  out(R"(for round in 1 2 3; do
           coordctl snapshot save b & coordctl snapshot save b; wait $!; coordctl snapshot status b
         done)");
  EXPECT_EQ(out("ls -A"), "b\n");
}

TEST_F(BackupFiles, ReplaceOnlyABackupOrAnEmptyFile_UnlessAsked) {
  serve();
  out(": > b; coordctl snapshot save b; truncate -s 100 b; coordctl snapshot save b");
  out("coordctl cert init pki; cp pki/ca.key kept; ln -s pki/ca.key link; echo notes > notes");
  expect_error("coordctl snapshot save pki/ca.key", 1, "exists and is not a backup");
  expect_error("coordctl snapshot save link", 1, "--overwrite");
  expect_error("coordctl snapshot recover notes --data-dir none --yes", 1, "is not a backup");
  out("cmp kept pki/ca.key; coordctl snapshot save notes --overwrite; "
      "coordctl snapshot status notes");
}

TEST_F(BackupFiles, WrongFile_IsNamed) {
  serve();
  out(R"(coordctl put a 1; coordctl snapshot save b; coordctl export a > keys; : > empty
         gzip < b > b.gz; gzip < keys > keys.gz; head -c 200 b > cut
         { head -c 16 /dev/zero; printf '\355\332\014\355\002'; } > etcd)");
  expect_error("coordctl snapshot status b.gz", 1, "b.gz is not a backup, unless it is compressed");
  expect_error("coordctl import etcd", 1, "a snapshot of etcd");
  expect_error("cat etcd | coordctl snapshot status -", 1, "it is cut short, after 21 bytes");
  expect_error("coordctl snapshot status keys", 1, "coordctl import");
  expect_error("coordctl snapshot status empty", 1, "is empty");
  expect_error("cat cut | coordctl snapshot status -", 1, "standard input is cut short");
  expect_error("coordctl snapshot restore cut --data-dir d --name n --initial-cluster n=[::1]:1", 1,
               "cut is cut short");
  out("test ! -e d");
  expect_error("coordctl import b", 1, "coordctl snapshot restore");
  expect_error("cat keys.gz | coordctl import", 1, "compressed");
}

TEST_F(BackupFiles, RenewedCertificate_IsWrittenThroughItsLink) {
  out(R"(coordctl cert init pki; coordctl cert issue pki --user ann
         mv pki/ann.crt real; cp real old; ln -s ../real pki/ann.crt
         coordctl cert issue pki --user ann --renew
         test -L pki/ann.crt; if cmp real old; then false; fi)");
}

}  // namespace
}  // namespace coord::test
