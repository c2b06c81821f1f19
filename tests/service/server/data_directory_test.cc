#include "service/directory/data_directory.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <fstream>
#include <string>

#include "service/directory/member_files.h"
#include "tests/temporary_directory.h"

namespace coord::service {
namespace {

namespace fs = std::filesystem;

class DataDirectories : public testing::Test {
 protected:
  ErrorCode error(const Identity& identity) const {
    const auto opened = DataDirectory::open(path_, identity);
    if (opened.ok()) {
      ADD_FAILURE() << "opened";
      return ErrorCode::kInternal;
    }
    return opened.error().code;
  }

  const test::TemporaryDirectory directory_;
  const fs::path& path_ = directory_.path();
  const Identity self_ = [] {
    Identity identity{.cluster = ClusterId(0xabc),
                      .member = MemberId(2),
                      .name = "n2",
                      .incarnation = Incarnation(0x123)};
    identity.add_initial(MemberId(1), "n1", "h:1");
    identity.add_initial(MemberId(2), "n2", "h:2");
    return identity;
  }();
};

TEST_F(DataDirectories, Open_Succeeds_ForTheSameMember) {
  ASSERT_TRUE(DataDirectory::open(path_ / "deep" / "er", self_).ok());
  EXPECT_TRUE(DataDirectory::open(path_ / "deep" / "er", self_).ok());
}

TEST_F(DataDirectories, Open_Fails_ForAnotherMemberOrCluster) {
  ASSERT_TRUE(DataDirectory::open(path_, self_).ok());
  Identity other = self_;
  other.cluster = ClusterId(0xabd);
  EXPECT_EQ(error(other), ErrorCode::kWrongCluster);
  other = self_;
  other.member = MemberId(1);
  EXPECT_EQ(error(other), ErrorCode::kWrongMember);
  other = self_;
  other.incarnation = Incarnation(0x124);
  EXPECT_EQ(error(other), ErrorCode::kWrongMember);
}

TEST_F(DataDirectories, ReadIdentity_NeitherLocksNorCreates) {
  const auto unowned = DataDirectory::read_identity(path_ / "none");
  ASSERT_TRUE(unowned.ok());
  EXPECT_FALSE(unowned->has_value());
  EXPECT_FALSE(fs::exists(path_ / "none"));
  auto holder = DataDirectory::open(path_, self_);
  ASSERT_TRUE(holder.ok());
  const auto found = DataDirectory::read_identity(path_);
  ASSERT_TRUE(found.ok());
  EXPECT_EQ(*found, self_);
  std::ofstream(path_ / "identity", std::ios::app) << "x";
  EXPECT_EQ(DataDirectory::read_identity(path_).error().code, ErrorCode::kCorrupt);
}

TEST_F(DataDirectories, Open_FailsWithTheStoredReason_WhenMarkedRemoved) {
  {
    auto holder = DataDirectory::open(path_, self_);
    ASSERT_TRUE(holder.ok());
    ASSERT_TRUE(holder->mark_removed("gone for good").ok());
  }
  const auto again = DataDirectory::open(path_, self_);
  ASSERT_FALSE(again.ok());
  EXPECT_EQ(again.error().code, ErrorCode::kMemberRemoved);
  EXPECT_EQ(again.error().message, "gone for good");
}

TEST_F(DataDirectories, RemovedMember_LeavesNoMarker_InADirectoryThatIsEmptied) {
  for (const bool is_emptied_first : {true, false}) {
    {
      const auto holder = DataDirectory::open(path_, self_);
      ASSERT_TRUE(holder.ok());
      if (is_emptied_first) std::filesystem::remove(path_ / "identity");
      ASSERT_TRUE(holder->mark_removed("gone").ok());
      EXPECT_NE(std::filesystem::exists(path_ / "removed"), is_emptied_first);
      std::filesystem::remove(path_ / "identity");
    }
    EXPECT_FALSE(std::filesystem::exists(path_ / "removed"));
  }
  ASSERT_TRUE(replace_file(path_ / "removed", "left by a crash").ok());
  EXPECT_TRUE(DataDirectory::open(path_, self_).ok());
}

TEST_F(DataDirectories, Open_FailsWithTheStoredReason_WhenMarkedDamaged) {
  {
    auto holder = DataDirectory::open(path_, self_);
    ASSERT_TRUE(holder.ok());
    ASSERT_TRUE(holder->mark_damaged("a file is damaged").ok());
    ASSERT_TRUE(holder->why_unusable());
  }
  const auto again = DataDirectory::open(path_, self_);
  ASSERT_FALSE(again.ok());
  EXPECT_EQ(again.error().code, ErrorCode::kCorrupt);
  EXPECT_EQ(again.error().message, "a file is damaged");
}

TEST_F(DataDirectories, Open_IgnoresTheMarkerOfAnOlderVersion_ForAShortStateFile) {
  ASSERT_TRUE(DataDirectory::open(path_, self_).ok());
  const std::string why = "state: the file is truncated: it has 8192 bytes, and should have 12288";
  ASSERT_TRUE(DataDirectory::mark_damaged(path_, why).ok());
  EXPECT_TRUE(DataDirectory::open(path_, self_).ok());
}

TEST_F(DataDirectories, ResetForRebuild_KeepsOnlyThePlanAndTheNewIdentity) {
  const RebuildPlan plan{.member = MemberId(9), .learner = true, .others = {"h:1", "h:2"}};
  Identity fresh = self_;
  fresh.member = plan.member;
  fresh.initial.clear();
  {
    auto holder = DataDirectory::open(path_, self_);
    ASSERT_TRUE(holder.ok());
    ASSERT_TRUE(holder->mark_participated().ok());
    ASSERT_TRUE(holder->mark_damaged("a file is damaged").ok());
    ASSERT_TRUE(holder->set_founding({ClusterId(1), ClusterId(1)}).ok());
    fs::create_directories(holder->log());
    std::ofstream(holder->log() / "000000000000000a.log") << "x";
    std::ofstream(holder->incarnations()) << "x";
    ASSERT_TRUE(holder->reset_for_rebuild(fresh, plan).ok());
    EXPECT_TRUE(fs::is_empty(holder->log()));
    EXPECT_FALSE(fs::exists(holder->incarnations()));
    EXPECT_EQ(DataDirectory::read_founding(path_).value(), FoundingRecord());
  }
  EXPECT_EQ(error(self_), ErrorCode::kCorrupt);
  auto again = DataDirectory::open(path_, fresh);
  ASSERT_TRUE(again.ok()) << again.error().message;
  const auto found = again->rebuild_plan();
  ASSERT_TRUE(found.ok() && found->has_value());
  EXPECT_EQ((*found)->member, plan.member);
  EXPECT_TRUE((*found)->learner);
  EXPECT_EQ((*found)->others, plan.others);
  ASSERT_TRUE(again->end_rebuild().ok());
  EXPECT_FALSE(again->rebuild_plan()->has_value());
}

TEST_F(DataDirectories, ResetForRebuild_DeletesOnlyTheMembersFiles) {
  const test::TemporaryDirectory other_disk;
  ASSERT_TRUE(DataDirectory::open(path_, self_).ok());
  fs::create_directory_symlink(other_disk.path(), path_ / "log");
  auto holder = DataDirectory::open(path_, self_);
  const auto own = {"met-0000000000000abc", "log/1.spare", "state/data.mdb", "snapshot/in/state"};
  const auto foreign = {"coord.backup", "lost+found/x",       "met-notes",    "log/syslog.log",
                        "audit.log.1",  "state/data.mdb.bak", "snapshot/mine"};
  for (const auto& names : {own, foreign}) {
    for (const char* name : names) {
      fs::create_directories((path_ / name).parent_path());
      std::ofstream(path_ / name) << "x";
    }
  }
  ASSERT_TRUE(holder->check_reset().ok());
  ASSERT_TRUE(holder->reset_for_rebuild(self_, {self_.member, false, {}}).ok());
  for (const char* name : own) EXPECT_FALSE(fs::exists(path_ / name)) << name;
  for (const char* name : foreign) EXPECT_TRUE(fs::exists(path_ / name)) << name;
  EXPECT_TRUE(fs::is_symlink(holder->log()));
}

TEST_F(DataDirectories, ReplacedDirectory_IsNeitherWrittenNorErased) {
  for (const std::string name : {"a", "b/log", "c/state"}) {
    auto holder = DataDirectory::open(path_ / name.substr(0, 1) / "", self_);
    const fs::path place = path_ / name;
    const fs::path aside = path_ / (name + ".aside");
    EXPECT_TRUE(holder->check_in_place().ok());
    fs::rename(place, aside);
    EXPECT_FALSE(holder->check_in_place().ok());
    fs::create_directory(place);
    EXPECT_FALSE(holder->reset_for_rebuild(self_, {self_.member, false, {}}).ok());
    EXPECT_FALSE(holder->start_over(self_).ok());
    EXPECT_TRUE(holder->mark_participated().ok());
    EXPECT_TRUE(replace_file(holder->anchored(place / "x"), "x").ok());
    EXPECT_TRUE(fs::is_empty(place)) << name;
    EXPECT_TRUE(fs::exists(aside / "x")) << name;
    EXPECT_EQ(with_given_paths(holder->anchored(place / "x")), (place / "x").string());
    EXPECT_EQ(holder->anchored(path_ / "outside"), path_ / "outside");
    EXPECT_EQ(holder->anchored({}), fs::path());
  }
}

TEST_F(DataDirectories, CheckUnchanged_NoticesOnlyTheMembersFiles) {
  const auto holder = DataDirectory::open(path_, self_);
  for (const std::string name : {"state/data.mdb", "state/data.mdb", "begun", "notes"}) {
    const std::string stamp = stamp_member_files(path_);
    ASSERT_TRUE(replace_file(path_ / name, "x").ok());
    EXPECT_EQ(holder->check_unchanged(stamp).ok(), name == "notes") << name;
  }
}

TEST_F(DataDirectories, CheckReset_Fails_InTheDirectoryOfAnotherProgram) {
  fs::create_directories(path_ / "log" / "apt");
  const Status checked = DataDirectory::lock(path_)->check_reset();
  ASSERT_FALSE(checked.ok());
  EXPECT_NE(checked.error().message.find("log/apt is not Coord's"), std::string::npos);
}

// The plan is written first, and the new identity last.
TEST_F(DataDirectories, Open_Fails_WhenTheResetForRebuildWasInterrupted) {
  {
    auto holder = DataDirectory::open(path_, self_);
    ASSERT_TRUE(
        holder->reset_for_rebuild(self_, {.member = MemberId(9), .learner = false, .others = {}})
            .ok());
  }
  EXPECT_EQ(error(self_), ErrorCode::kCorrupt) << "still with the old identity";
  fs::remove(path_ / "identity");
  EXPECT_EQ(error(self_), ErrorCode::kCorrupt) << "with none";
  EXPECT_FALSE(fs::exists(path_ / "identity"));
}

// The member list is corrected before the cluster has started.
TEST_F(DataDirectories, StartOver_ChangesTheCluster_AndKeepsRecordedIncarnations) {
  const auto has_incarnations = [this] { return std::ifstream(path_ / "met").good(); };
  Identity corrected = self_;
  corrected.cluster = ClusterId(0xdef);
  {
    auto directory = DataDirectory::open(path_, self_);
    ASSERT_TRUE(directory.ok());
    ASSERT_TRUE(directory->mark_participated().ok());
    ASSERT_TRUE(directory->set_founding({ClusterId(1), ClusterId(1)}).ok());
    fs::create_directories(directory->log());
    std::ofstream(directory->log() / "1.spare") << "x";
    std::ofstream(directory->incarnations()) << "x";
    ASSERT_TRUE(directory->start_over(corrected).ok());
    EXPECT_FALSE(directory->has_participated());
    EXPECT_TRUE(fs::is_empty(directory->log()));
    EXPECT_EQ(DataDirectory::read_founding(path_).value(), FoundingRecord());
    EXPECT_FALSE(has_incarnations()) << "member ids differ between clusters";
  }
  EXPECT_EQ(error(self_), ErrorCode::kWrongCluster);
  auto again = DataDirectory::open(path_, corrected);
  ASSERT_TRUE(again.ok());
  // And back.
  ASSERT_TRUE(again->start_over(self_).ok());
  EXPECT_TRUE(has_incarnations());
}

TEST_F(DataDirectories, Open_RestoresIncarnations_WhenStartOverWasInterrupted) {
  { ASSERT_TRUE(DataDirectory::open(path_, self_).ok()); }
  std::ofstream(path_ / "met-0000000000000abc") << "x";
  ASSERT_TRUE(DataDirectory::open(path_, self_).ok());
  EXPECT_TRUE(fs::exists(path_ / "met"));
}

TEST_F(DataDirectories, Open_Fails_WhileLocked) {
  auto holder = DataDirectory::open(path_, self_);
  ASSERT_TRUE(holder.ok());
  EXPECT_EQ(error(self_), ErrorCode::kInUse);
  fs::remove(path_ / "lock");
  EXPECT_EQ(error(self_), ErrorCode::kInUse);
  { const DataDirectory gone = std::move(*holder); }
  EXPECT_TRUE(DataDirectory::open(path_, self_).ok());
}

TEST_F(DataDirectories, Open_Fails_WhenTheIdentityIsCorrupt) {
  ASSERT_TRUE(DataDirectory::open(path_, self_).ok());
  std::ofstream(path_ / "identity", std::ios::app) << "x";
  EXPECT_EQ(error(self_), ErrorCode::kCorrupt);
  std::string format;
  std::getline(std::ifstream(path_ / "identity") >> std::ws, format);
  std::ofstream(path_ / "identity") << format << "\nmember\n";
  EXPECT_EQ(error(self_), ErrorCode::kCorrupt);
  std::ofstream(path_ / "identity") << "";
  EXPECT_EQ(error(self_), ErrorCode::kCorrupt);
}

TEST_F(DataDirectories, Open_Fails_WithALogButNoIdentity) {
  fs::create_directories(path_ / "log");
  EXPECT_EQ(error(self_), ErrorCode::kCorrupt);
}

TEST_F(DataDirectories, Open_Fails_WhenTheDirectoryCannotBeCreated) {
  std::ofstream(path_ / "file") << "x";
  EXPECT_EQ(DataDirectory::open(path_ / "file" / "data", self_).error().code, ErrorCode::kIo);
}

TEST(Identities, UnknownFormat_IsUnsupported) {
  const std::string text = to_text(
      Identity{.cluster = ClusterId(1), .member = MemberId(1), .name = "n1", .incarnation = {}});
  const auto found = parse_identity("coord-data 99" + text.substr(text.find('\n')));
  ASSERT_FALSE(found.ok());
  EXPECT_EQ(found.error().code, ErrorCode::kUnsupported);
}

}  // namespace
}  // namespace coord::service
