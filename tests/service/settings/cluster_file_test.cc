#include "service/settings/cluster_file.h"

#include <gtest/gtest.h>

#include <fstream>
#include <string>
#include <utility>
#include <vector>

#include "service/settings/config.h"
#include "tests/temporary_directory.h"

namespace coord::service {
namespace {

const MemberList kTwoListed = {{"a", "h:1"}, {"b", "h:2"}};

TEST(ClusterFile, AsPeopleWriteIt_GivesTheSameMembers) {
  for (const char* text :
       {"members = a=h:1, b=h:2\n", "\xEF\xBB\xBFMembers=\"b=h:2,a=h:1\"\r\n",
        "members = a=h:1,  # first\r\n  b = h:2\r\n", "members = ['a=h:1',\n 'b=h:2']\n",
        "members:\n  - a=h:1\n  - b=h:2\n# end", "members = a=h:1, b=h:2\nfound_before ="}) {
    const auto file = parse_cluster_file(text, "f");
    ASSERT_TRUE(file.ok()) << file.error().message;
    EXPECT_EQ(file->members, kTwoListed) << text;
    EXPECT_FALSE(file->may_be_cut_off) << text;
  }
}

TEST(ClusterFile, Learners_AreMembersThatDoNotVote) {
  for (const char* text :
       {"members = a=h:1\nlearners = b=h:2\n", "Learners=\"b=h:2\"\r\nmembers = a=h:1\r\n",
        "members:\n  - a=h:1\nlearners:\n  - b=h:2\n# end"}) {
    const auto file = parse_cluster_file(text, "f");
    ASSERT_TRUE(file.ok()) << file.error().message;
    EXPECT_EQ(file->members, kTwoListed) << text;
    EXPECT_EQ(file->voters(), (MemberList{{"a", "h:1"}})) << text;
    EXPECT_FALSE(file->may_be_cut_off) << text;
  }
  EXPECT_TRUE(parse_cluster_file("members = a=h:1\nlearners = b=h:2", "f")->may_be_cut_off);
}

TEST(ClusterFile, WithoutLearners_IsEncodedAsByVersion05) {
  for (const std::string line : {"", "learners =\n", "learners = []\n", "learners = \"\"\n"}) {
    const auto file = parse_cluster_file("members = b=h:2, a=h:1\n" + line, "f");
    ASSERT_TRUE(file.ok()) << file.error().message;
    EXPECT_EQ(encode_list(*file), "a=h:1,b=h:2");
  }
}

TEST(ClusterFile, EveryAssignmentOfRoles_SurvivesItsEncoding) {
  ClusterFile previous;
  for (int roles = 0; roles < 81; ++roles) {
    ClusterFile file;
    for (int i = 0, rest = roles; i < 4; ++i, rest /= 3) {
      const std::string name(1, "abcd"[i]);
      if (rest % 3 > 0) file.members.emplace(name, name + ":1");
      if (rest % 3 > 1) file.learners.insert(name);
    }
    const auto decoded = decode_list(encode_list(file));
    ASSERT_EQ(decoded.ok(), !file.voters().empty()) << roles;
    if (!decoded.ok()) continue;
    EXPECT_EQ(decoded->members, file.members);
    EXPECT_EQ(decoded->learners, file.learners);
    EXPECT_EQ(list_difference(file, *decoded), "");
    EXPECT_NE(list_difference(std::exchange(previous, file), file), "");
  }
}

TEST(ClusterFile, Mistake_IsRefusedWithItsLine) {
  for (const auto& [text, cause] : std::vector<std::pair<std::string, std::string>>{
           {"# nothing\n", "f has no line members"},
           {"members = a=h:1\n  b=h:2\n", "f:2: \"b\": a cluster file has only"},
           {"members = a=h:1 b=h:2\n", "f:1: "},
           {"members = a=h:1 ; b=h:2\n", "f:1: "},
           {"learners = a=h:1\n", "f has no line members"},
           {"members =\nlearners = a=h:1\n", "f:1: "},
           {"members = a=h:1\nlearners = a=h:1\n", "f:2: \"learners\": a is in both"},
           {"learners = a=h:1\nmembers = b=h:1\n", "f:2: \"members\": a and b have the same"},
           {"members = a=h:1\nlearners = a\n", "f:2: "},
           {"members = a=h:1,\nlearners = b=h:2, c=h:3\n", "f:1: \"members\": remove the comma"},
           {"learners = a=h:1,\nMembers = b=h:2\n", "f:1: \"learners\": remove the comma"},
           {"members = a=h:0\n", "f:1: "},
           {"members = a=h:1\nmembers = b=h:2\n", "f:2: \"members\": it was already set"},
           {"members = a=h:1\nfound-before = 2027-01-05\n", "f:2: "},
           {"members = a=h:1\nrestore-attempt = 0\n", "f:2: "}}) {
    const auto file = parse_cluster_file(text, "f");
    ASSERT_FALSE(file.ok()) << text;
    EXPECT_TRUE(file.error().message.starts_with(cause)) << file.error().message;
  }
}

TEST(ClusterFile, Deadline_TakesTheUsualForms_ButNeedsAZone) {
  const auto deadline = [](const std::string& time) -> std::uint64_t {
    const auto file = parse_cluster_file("members = a=h:1\nfound-before = " + time, "f");
    return file.ok() ? file->found_before_ms.value() : 0;
  };
  for (const char* time :
       {"1970-01-02T00:00:00+0000", "1970-01-02T01:00:00+01", "1970-01-02T00:00Z",
        "1970-01-01 22:30:00 -0130", "1970-01-02 00:00:00 UTC", "19700102T000000Z",
        "1970-01-02T00:00:00.000+0000"}) {
    EXPECT_EQ(deadline(time), 86'400'000u) << time;
  }
  for (const char* time :
       {"1970-01-02T00:00:00", "1970-13-02T00:00Z", "10:00Z", "1970-01-02 00:00:00 CET"}) {
    EXPECT_EQ(deadline(time), 0u) << time;
  }
}

TEST(ClusterFile, CutAnywhere_NeverPassesForAShorterList) {
  for (const std::string text : {"members = a=h:11, b=h:22\n", "members = a=h:11,\r\n b=h:22\r\n",
                                 "members:\n- a=h:11\n- b=h:22\n# end\n"}) {
    const MemberList whole = parse_cluster_file(text, "f")->members;
    for (std::size_t size = 0; size < text.size(); ++size) {
      const auto cut = parse_cluster_file(text.substr(0, size), "f");
      EXPECT_TRUE(!cut.ok() || cut->may_be_cut_off || cut->members == whole)
          << text.substr(0, size);
    }
  }
}

class ClusterFileOnDisk : public testing::Test {
 protected:
  void write(const std::string& text) { std::ofstream(path_) << text; }
  ParsedConfig start(std::vector<std::string> flags = {}) {
    flags.insert(flags.end(), {"--name=b", "--cluster-file=" + path_.string(),
                               "--data-dir=" + directory_.path().string()});
    return parse_config(flags, [](const char*) -> const char* { return nullptr; });
  }
  int exit_code(std::vector<std::string> flags) {
    return std::get<PrintAndExit>(start(std::move(flags))).exit_code;
  }

  const test::TemporaryDirectory directory_;
  const std::filesystem::path path_ = directory_.path() / "cluster.conf";
};

TEST_F(ClusterFileOnDisk, NewText_CountsOnceItIsSettledAndValid) {
  ClusterFileWatch watch(path_, "members = a=h:1, b=h:2\n");
  Instant now{};
  const auto poll = [&] { return watch.poll(now += ClusterFileWatch::kSettleTime); };
  EXPECT_FALSE(poll() || poll());
  EXPECT_NE(watch.problem(), "");
  write("members = a=h:1\n");
  EXPECT_FALSE(poll());
  write("members = a=h:1, b=h:2, c=h:3\n");
  EXPECT_FALSE(poll());
  EXPECT_EQ(watch.file().members, kTwoListed);
  EXPECT_TRUE(poll());
  EXPECT_EQ(watch.file().members.size(), 3u);
  EXPECT_EQ(watch.problem(), "");
}

TEST_F(ClusterFileOnDisk, Settings_ComeFromIt_OrFromTheLastCopy) {
  write("members = a=h:1, b=h:2\nfirst-admin = root\nfirst-admin-password-file = /p\n");
  const auto config = std::get<ServerConfig>(start({"--listen-peer=0.0.0.0:2"}));
  EXPECT_EQ(config.advertise_peer, "h:2");
  EXPECT_EQ(config.first_admin, "root");
  EXPECT_EQ(config.first_admin_password_file, "/p");
  EXPECT_EQ(exit_code({"--join=h:9"}), 2);
  EXPECT_EQ(exit_code({"--advertise-peer=h:9"}), 2);

  std::filesystem::rename(path_, cluster_file_copy(directory_.path()));
  EXPECT_EQ(std::get<ServerConfig>(start()).cluster_text, config.cluster_text);
  EXPECT_EQ(exit_code({"--check-config"}), 2);
  write("members = a=h:1\n");
  EXPECT_EQ(std::get<ServerConfig>(start()).listen_peer, "h:2");
  EXPECT_EQ(std::get<ServerConfig>(start({"--advertise-peer=h:3"})).listen_peer, "h:3");
}

}  // namespace
}  // namespace coord::service
