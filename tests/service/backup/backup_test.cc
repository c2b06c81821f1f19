// Backup files, and restoring data directories from them.
#include <gtest/gtest.h>

#include <iterator>
#include <span>
#include <utility>
#include <vector>

#include "service/backup/backup_file.h"
#include "service/backup/restore.h"
#include "service/directory/data_directory.h"
#include "service/state/lease_time.h"
#include "service/state/restored.h"
#include "service/store/lmdb/lmdb_database.h"
#include "service/store/snapshot.h"
#include "tests/file_text.h"
#include "tests/service/state/auth_commands.h"
#include "tests/service/state/machine.h"
#include "tests/temporary_directory.h"

namespace coord::service {
namespace {

using namespace commands;  // NOLINT: the command builders of these tests
namespace fs = std::filesystem;

const std::map<std::string, std::string> kMembers = {
    {"n1", "10.0.0.1:4702"}, {"n2", "10.0.0.2:4702"}, {"n3", "10.0.0.3:4702"}};

constexpr std::uint64_t kIn2030Ms = 1'900'000'000'000;

BackupSource source_of(std::string bytes) {
  return {.read =
              [bytes = std::move(bytes), at = std::size_t{0}](std::span<char> buffer) mutable {
                const std::size_t size = bytes.copy(buffer.data(), buffer.size(), at);
                at += size;
                return Result<std::size_t>(size);
              },
          .name = "backup"};
}

class Backups : public ::testing::Test {
 protected:
  // A backup of a small state with every kind of record.
  void save() {
    m_.set_now(5000);
    m_.apply(raise_level());
    m_.state().apply(m_.next_configuration(members({1, 2, 3})), nullptr);
    m_.state().apply(m_.next_configuration(members({1, 2})), nullptr);
    m_.write_all({grant(7, {.ttl_ms = 60'000}), put("a", "1"), put("b", "old"), put("b", "2"),
                  put("c", "3", {.lease = 7}), put("gone", "x"), acquire(lock("l"), 7)});
    m_.set_now(6000);
    m_.write(erase(single("gone")));
    write_file();
  }

  void write_file() { file_ = backup_of(m_); }

  std::string backup_of(Machine& machine) const {
    machine.state().save();
    std::string file;
    const auto append = [&](std::string_view bytes) {
      file += bytes;
      return Status::success();
    };
    EXPECT_TRUE(write_snapshot(machine.tables(), machine.state().position().applied, append).ok());
    return file + label_text(label_);
  }

  // Restores a member of three into a directory of its own, and loads it.
  void restore(const std::string& file, Machine& machine, const std::string& name = "n1") {
    const fs::path directory = in(std::to_string(++restores_));
    const auto restored = restore_member(
        source_of(file), {.data_directory = directory, .name = name, .initial_cluster = kMembers});
    ASSERT_TRUE(restored.ok()) << restored.error().message;
    load(directory, machine);
  }

  // Opens the state in a data directory, as a member would.
  static void load(const fs::path& data_directory, Machine& machine) {
    const auto database = open_lmdb(data_directory / "state");
    ASSERT_TRUE(database.ok()) << database.error().message;
    const auto read = (*database)->read();
    machine.tables().replace(contents_of(StoredTables(*read)));
    machine.state().reload();
  }

  fs::path in(const std::string& name) const { return directory_.path() / name; }

  test::TemporaryDirectory directory_;
  std::string file_;
  const BackupLabel label_ = new_label(ClusterId(0x1234));
  Machine m_;
  int restores_ = 0;
};

TEST_F(Backups, Summary_DescribesTheContents) {
  save();
  const auto summary = read_backup(source_of(file_));
  ASSERT_TRUE(summary.ok()) << summary.error().message;
  EXPECT_EQ(summary->label, label_);
  EXPECT_EQ(summary->position, m_.state().position().applied);
  EXPECT_EQ(summary->revision, m_.state().revision());
  EXPECT_EQ(summary->keys, 4u) << "a, b, c, and the holder of the lock";
  EXPECT_EQ(summary->changed_ms, 6000u);
  EXPECT_EQ(summary->bytes, file_.size());
}

TEST_F(Backups, AreRefused_WhenCorruptOrTruncated) {
  save();
  for (std::size_t i = 0; i < file_.size(); ++i) {
    std::string bad = file_;
    bad[i] = static_cast<char>(bad[i] ^ 0x10);
    EXPECT_FALSE(read_backup(source_of(bad)).ok()) << "byte " << i;
    const auto cut = read_backup(source_of(file_.substr(0, i)));
    ASSERT_FALSE(cut.ok()) << "the first " << i;
    EXPECT_NE(cut.error().message.find("is cut short"), std::string::npos) << cut.error().message;
  }
}

TEST_F(Backups, MayBeFollowedByOtherBytes_OnlyIfPadded) {
  save();
  EXPECT_FALSE(read_backup(source_of(file_ + "x")).ok());
  BackupSource device = source_of(file_ + std::string(10'000, 'x'));
  device.is_padded = true;
  const auto summary = read_backup(device);
  ASSERT_TRUE(summary.ok()) << summary.error().message;
  EXPECT_EQ(summary->bytes, file_.size());
}

TEST_F(Backups, Restore_DropsTheAlarms) {
  m_.apply(raise_level(kEtcdLevel));
  ASSERT_FALSE(m_.apply(change_alarms({{MemberId(1)}})).failure);
  write_file();
  Machine machine;
  ASSERT_NO_FATAL_FAILURE(restore(file_, machine));
  EXPECT_TRUE(machine.state().alarms().empty());
}

TEST_F(Backups, Restore_StartsEveryTtlAgain) {
  m_.apply(raise_level(kLeaseTimeLevel));
  m_.write(grant(7, {.ttl_ms = 60'000}));
  m_.set_clock(59'000);
  m_.write(put("a", "1"));
  write_file();
  Machine machine;
  ASSERT_NO_FATAL_FAILURE(restore(file_, machine));
  EXPECT_EQ(machine.state().lease_time().started_ms, 59'000u);
}

TEST_F(Backups, Restore_KeepsDelays_AndCountsAsALossForEveryLease) {
  m_.apply(raise_level(kLockTermsLevel));
  m_.write_all({grant(7), grant(8), with_terms({.delay_ms = 500}, acquire(lock("l"), 8))});
  m_.apply(expire({m_.expiry(8)}));
  write_file();
  const LockToken later = token_of(m_.write(acquire(lock("later"), 7)));
  Machine machine;
  ASSERT_NO_FATAL_FAILURE(restore(file_, machine));
  machine.apply(renew({7}));
  EXPECT_GT(machine.state().lease(LeaseId(7))->lost_at, Revision(later.value()));
  EXPECT_EQ(machine.state().locks_due_ms(), 501u);
}

TEST_F(Backups, Restore_KeepsGroups_AndGrantsTheirShardsWithHigherTokens) {
  m_.apply(raise_level(kGroupsLevel));
  m_.write_all({grant(7), grant(8), join_group("g", 7, {.shards = 1})});
  const WriteFill by_owner = shard_guarded("g", {0, m_.state().revision().value()}, put("k", "v"));
  m_.write(join_group("g", 8, {.shards = 1}));
  write_file();
  m_.write(revoke(7));
  Machine machine;
  ASSERT_NO_FATAL_FAILURE(restore(file_, machine));
  EXPECT_FALSE(machine.write(by_owner).failed());
  machine.write(revoke(7));
  const KeyValue owner =
      machine.state().range({.range = key("_coord/group/g/@owner/0")})->items.at(0);
  EXPECT_EQ(owner.value, "8");
  EXPECT_GT(owner.create_revision.value(), m_.state().revision().value() + 1);
}

TEST_F(Backups, Restore_CreatesMembersOfOneNewCluster) {
  save();
  std::optional<ClusterId> cluster;
  std::optional<std::uint64_t> digest;
  for (const auto& [name, address] : kMembers) {
    const auto restored = restore_member(
        source_of(file_), {.data_directory = in(name), .name = name, .initial_cluster = kMembers});
    ASSERT_TRUE(restored.ok()) << restored.error().message;
    const auto identity = DataDirectory::read_identity(in(name));
    ASSERT_TRUE(identity.ok() && *identity);
    EXPECT_EQ((*identity)->name, name);
    EXPECT_EQ((*identity)->cluster, restored->cluster);
    EXPECT_EQ((*identity)->initial.at((*identity)->member).peer_address, address);
    if (!cluster) cluster = restored->cluster;
    EXPECT_EQ(restored->cluster, *cluster);
    EXPECT_NE(restored->cluster, label_.cluster);
    Machine machine;
    load(in(name), machine);
    if (!digest) digest = machine.state().position().digest;
    EXPECT_EQ(machine.state().position().digest, *digest);
  }
}

TEST_F(Backups, Restore_SkipsPastAllRevisionsOfTheOldCluster) {
  save();
  Machine machine;
  ASSERT_NO_FATAL_FAILURE(restore(file_, machine));
  State& state = machine.state();
  const Revision old = m_.state().revision();
  EXPECT_EQ(state.epoch(), m_.state().epoch() + 1);
  EXPECT_EQ(state.revision(), Revision(old.value() + kRevisionsSkipped));
  EXPECT_EQ(machine.read(with_prefix("")), m_.read(with_prefix("")));
  // A watcher of the old cluster must be notified of the gap in the history.
  EXPECT_EQ(m_.state().restored_at(), Revision());
  EXPECT_EQ(state.restored_at(), state.revision());
  const auto ignore = [](Revision, std::span<const Change>) {};
  EXPECT_EQ(state.changes_since(old.next(), 1 << 20, ignore).error().code, ErrorCode::kCompacted);
  EXPECT_TRUE(state.changes_since(state.revision(), 1 << 20, ignore).ok());

  EXPECT_EQ(state.configuration(), std::nullopt);
  EXPECT_TRUE(m_.state().was_removed(MemberId(3)));
  EXPECT_FALSE(state.was_removed(MemberId(3)));
  EXPECT_GT(state.members_version(), m_.state().members_version());

  machine.set_now(kIn2030Ms);
  machine.apply(writes({}));
  const Revision first = state.revision();
  EXPECT_EQ(state.compacted(), first);
  machine.write_all({put("gone", "back"), put("b", "3")});
  EXPECT_EQ(state.revision(), Revision(first.value() + 2));
  EXPECT_EQ(state.restored_at(), first);
  EXPECT_EQ(machine.get("b", first), "b=2");
  EXPECT_EQ(machine.get("gone", first), "");
  machine.apply(compact(state.revision().value()));
  EXPECT_EQ(machine.get("b"), "b=3");
  EXPECT_GT(token_of(machine.write_all({grant(8), acquire(lock("other"), 8)})[1]).value(),
            first.value());
}

TEST_F(Backups, Restore_KeepsUsersAndOwners_ButNoTokens) {
  for (const CommandFill& command :
       {raise_level(kAccessControlLevel), add_user("root"), grant_role("root", "admin"),
        add_user("ann", "hash"), add_role("app"), allow("app", Right::kWrite, prefix("app/")),
        grant_role("ann", "app"), enable_auth(), as("ann", "token", add_token("hash", 1000)),
        as("ann", "token", writes({grant(7)}))}) {
    ASSERT_FALSE(m_.apply(command).failure);
  }
  write_file();
  Machine machine;
  ASSERT_NO_FATAL_FAILURE(restore(file_, machine));
  const auto writing = writes({put("app/a", "1", {.lease = 7}), put("other", "1")});
  EXPECT_EQ(error_of(machine.apply(as("ann", "token", writing)).writes.at(0)),
            ErrorCode::kUnauthenticated);
  ASSERT_FALSE(machine.apply(as("ann", "new", add_token("hash", 1000))).failure);
  machine.apply(as("ann", "new", writing));
  EXPECT_EQ(machine.read(with_prefix("")), "app/a=1");
}

TEST_F(Backups, SecondRestore_CreatesAnotherCluster_WithHigherRevisions) {
  save();
  RestoreOptions member{.data_directory = in("first"), .name = "n1", .initial_cluster = kMembers};
  const auto first = restore_member(source_of(file_), member);
  member.data_directory = in("second");
  member.attempt = 2;
  const auto second = restore_member(source_of(file_), member);
  ASSERT_TRUE(first.ok() && second.ok());
  EXPECT_NE(second->cluster, first->cluster);
  EXPECT_EQ(second->epoch, first->epoch + 1);
  EXPECT_EQ(second->revision.value(), first->revision.value() + kRevisionsSkipped);
}

TEST_F(Backups, AnySeriesOfRestores_GrantsEverHigherTokens) {
  save();
  std::vector<std::string> backups = {file_};
  m_.write_all({put("later", "1"), put("later", "2")});
  backups.push_back(backup_of(m_));
  std::uint64_t highest = m_.state().revision().value();
  std::uint64_t now_ms = kIn2030Ms;
  std::uint64_t lease = 100;
  // Each cluster adds two backups: from before its start, and from its end.
  for (const std::size_t backup : {1, 0, 0, 3, 1, 2, 9, 3, 0}) {
    Machine machine;
    restore(backups.at(backup), machine);
    backups.push_back(backup_of(machine));
    machine.set_now(++now_ms);
    for (int i = 0; i < 5; ++i, ++lease) {
      const auto results =
          machine.write_all({grant(lease), acquire(lock(std::to_string(lease)), lease)});
      const std::uint64_t token = token_of(results[1]).value();
      EXPECT_GT(token, std::exchange(highest, token)) << "from backup " << backup;
    }
    backups.push_back(backup_of(machine));
  }
}

TEST_F(Backups, RestoredMembers_SkipOnceAndAgree_WheneverTheyRestart) {
  save();
  Machine steady;
  Machine restarting;
  restore(file_, steady, "n1");
  restore(file_, restarting, "n2");
  EXPECT_GE(steady.state().level(), kRestoreLevel);
  std::vector<Revision> revisions;
  for (const std::uint64_t now_ms : {kIn2030Ms, kIn2030Ms + 1000}) {
    restarting.restart();
    for (Machine* machine : {&steady, &restarting}) {
      machine->set_now(now_ms);
      machine->write(put("a", "2"));
    }
    EXPECT_EQ(restarting.state().position().digest, steady.state().position().digest);
    revisions.push_back(restarting.state().revision());
  }
  EXPECT_EQ(revisions[1], revisions[0].next());
}

TEST_F(Backups, Restore_SkipsAFixedAmount_WhenTheClockIsUnusable) {
  save();
  Machine first;
  restore(file_, first);
  first.set_now(kIn2030Ms);
  first.write(put("a", "2"));
  for (const std::uint64_t now_ms : {std::uint64_t{1}, kIn2030Ms - 1000, 3 * kIn2030Ms}) {
    Machine second;
    restore(backup_of(first), second);
    second.set_now(now_ms);
    second.apply(writes({}));
    EXPECT_EQ(second.state().revision().value(),
              first.state().revision().value() + 1 + kRevisionsSkipped);
  }
}

TEST_F(Backups, Restore_ConvertsAStateOfTheFirstLevel) {
  m_.write(put("a", "1"));
  ASSERT_EQ(m_.state().level(), 1);
  Machine unstarted;
  restore(backup_of(m_), unstarted);
  Machine machine;
  restore(backup_of(unstarted), machine);
  machine.set_now(kIn2030Ms);
  machine.write(put("a", "2"));
  EXPECT_TRUE(machine.state().revision_at(kIn2030Ms).ok());
}

TEST_F(Backups, Restore_RefusesANonEmptyDirectory) {
  save();
  fs::create_directories(in("n1") / "lost+found");
  const RestoreOptions member{
      .data_directory = in("n1"), .name = "n1", .initial_cluster = kMembers};
  ASSERT_TRUE(restore_member(source_of(file_), member).ok());
  const std::string identity = test::file_text(in("n1") / "identity");
  EXPECT_EQ(restore_member(source_of(file_), member).error().code, ErrorCode::kInUse);
  EXPECT_EQ(test::file_text(in("n1") / "identity"), identity);
}

TEST_F(Backups, Restore_CreatesNoMember_WhenTheFileIsCorrupt) {
  save();
  file_[file_.size() - 3] ^= 1;  // found only after all records are written
  const auto restored = restore_member(
      source_of(file_), {.data_directory = in("n1"), .name = "n1", .initial_cluster = kMembers});
  EXPECT_EQ(restored.error().code, ErrorCode::kCorrupt);
  EXPECT_FALSE(fs::exists(in("n1")));
}

}  // namespace
}  // namespace coord::service
