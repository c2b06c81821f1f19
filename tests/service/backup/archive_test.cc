// Archives on a real disk: the format, the writer's recovery, replays and retention.
#include <gtest/gtest.h>
#include <rapidcheck/gtest.h>

#include <fstream>
#include <map>
#include <optional>

#include "raft/base/date_time.h"
#include "service/backup/archive/key_history.h"
#include "service/backup/archive/upkeep.h"
#include "tests/file_text.h"
#include "tests/service/backup/archived.h"

namespace coord::service::archive {
namespace {

bool has(const std::string& text, const std::string& part) {
  return text.find(part) != std::string::npos;
}

// Archives of every released format must stay readable. Never change these bytes.
TEST(ArchiveFormat, Version1_IsPinned) {
  const FileHeader header{kCluster, {Term(2), Index(9)}, Index(7)};
  const Block block{
      .entries = {{{Term(3), Index(10)}, raft::EntryType::kCommand, Bytes::copy_of("ab")}},
      .mark = {{Term(3), Index(10)}, Revision(5), 6, 0xd1, 3}};
  FileEnd end;
  std::string bytes = encode(header, end);
  bytes += encode(block, end);
  bytes += encode(Block{.mark = block.mark, .is_last = true}, end);
  EXPECT_EQ(fmt::format("{:02x}", fmt::join(std::as_bytes(std::span(bytes)), "")),
            "636f6f726461726301000000c1000000000000000200000000000000090000000000000007000000"
            "0000000048c846e90a0e30e53a0000006bbfc13c3ab1dcc20003000000000000000a000000000000"
            "0005000000000000000600000000000000d100000000000000030003000000000000000102000000"
            "61622b000000382d8bcbfb91f3590103000000000000000a00000000000000050000000000000006"
            "00000000000000d1000000000000000300");
  EXPECT_EQ(entries_name(kCluster, Index(10), Index(11)),
            "00000000000000c1-000000000010-000000000011.entries");
  EXPECT_EQ(backup_name(kCluster, Index(9)), "00000000000000c1-000000000009.backup");

  const test::TemporaryDirectory directory;
  overwrite(directory.path() / "file", bytes);
  BlockReader reader = BlockReader::open(directory.path() / "file").value();
  EXPECT_EQ(reader.header().continues, header.continues);
  const Block read = reader.next().value();
  EXPECT_EQ(read.entries, block.entries);
  EXPECT_EQ(read.mark, block.mark);
  EXPECT_TRUE(reader.next().value().is_last);
}

RC_GTEST_PROP(ArchiveFormat, Name_IsParsed_OnlyAsItWasMade, (std::uint64_t id, std::uint32_t n)) {
  const Index index(std::uint64_t{n} + 1);
  std::string name = id % 2 == 0 ? backup_name(ClusterId(id), index)
                                 : entries_name(ClusterId(id), index, index.next());
  RC_ASSERT(parse_name(name).value().cluster == ClusterId(id));
  name.insert(*rc::gen::inRange<std::size_t>(0, name.size() + 1), 1,
              *rc::gen::elementOf(std::string(" -.+xZ~")));
  RC_ASSERT(!parse_name(name));
}

TEST(ArchiveReplay, RandomCommands_GiveTheMachinesState_AtEveryEntryAndTime) {
  Archived a;
  a.add(writes({grant(1, {.session = true}), grant(2), grant(3)}));
  for (std::uint64_t seed = 0; seed < 120; ++seed) {
    a.add(random_command(seed, a.state().revision().value(), a.index()));
    if (seed % 17 == 0) {
      ASSERT_TRUE(a.writer().finish().ok());
    }
    if (seed % 23 == 0) a.reopen();
    if (seed == 70) a.back_up();
  }
  for (std::uint64_t index = 1; index <= a.index(); index += 7) {
    EXPECT_EQ(a.outcome({Kind::kIndex, index}), fmt::format("entry {}", index));
    EXPECT_EQ(a.outcome({Kind::kTime, Archived::at(index + 1) - 1}),
              fmt::format("entry {}", index));
  }
  EXPECT_EQ(a.outcome({}), fmt::format("entry {}", a.index()));
}

TEST(ArchiveReplay, RevisionAmongTheWritesOfOneEntry_IsExact) {
  Archived a;
  a.add(writes({put("a", "1"), put("b", "2"), erase(single("a"))}));
  const std::uint64_t deleted = a.state().revision().value();
  for (const auto& [revision, keys] :
       {std::pair(deleted - 2, 1u), {deleted - 1, 2u}, {deleted, 1u}}) {
    const BackupSummary backup = a.replay_to({Kind::kRevision, revision}).value();
    EXPECT_EQ(backup.revision, Revision(revision));
    EXPECT_EQ(backup.keys, keys);
  }
  EXPECT_PRED2(has, a.outcome({Kind::kRevision, deleted + 1}),
               fmt::format("(revision {},", deleted));
}

TEST(ArchiveReplay, MomentOutsideTheSpans_IsRefused_WithTheNearest) {
  Archived a;
  a.add_file(3);
  for (int i = 0; i < 3; ++i) a.apply(writes({put("lost", "x")}));
  a.skip_gap();
  a.add_file(2);
  const auto nearest = [&](std::uint64_t index) {
    return fmt::format("{} (revision {}, entry {})", format_time(Archived::at(index)),
                       a.mark(index).revision, index);
  };
  for (const Moment in_gap : {Moment{Kind::kTime, Archived::at(4) + 1}, Moment{Kind::kIndex, 6},
                              Moment{Kind::kRevision, a.mark(5).revision.value()}}) {
    EXPECT_PRED2(has, a.outcome(in_gap), "are " + nearest(4) + " and " + nearest(7));
  }
  EXPECT_PRED2(has, a.outcome({Kind::kTime, Archived::at(1) - 1}), "is " + nearest(1));
  EXPECT_PRED2(has, a.outcome({Kind::kTime, Archived::at(9) + 1}), "is " + nearest(9));
  const Survey found = survey(a.contents());
  EXPECT_EQ(found.spans.size(), 2u);
  EXPECT_EQ(found.damage, std::vector<std::string>());

  // An idle cluster's archive covers later times without another entry.
  Mark later = a.mark(9);
  later.time_ms = Archived::at(50);
  ASSERT_TRUE(a.writer().append({}, later).ok());
  EXPECT_EQ(a.outcome({Kind::kTime, Archived::at(50)}), "entry 9");
}

TEST(ArchiveReplay, EachFileCutFlippedOrRemoved_IsExactOrRefused) {
  Archived a;
  a.add_file(2);
  a.add_file(2);
  a.back_up();
  a.add_file(2);
  a.add(writes({put("a", "1")}));
  a.add(writes({put("b", "2")}));
  std::map<fs::path, std::string> files;
  for (const auto& file : fs::directory_iterator(a.folder())) files[file] = test::file_text(file);
  ASSERT_EQ(files.size(), 7u);
  for (const auto& [path, intact] : files) {
    std::vector<std::optional<std::string>> variants = {std::nullopt, "", intact + "x"};
    for (const std::size_t at : {std::size_t{9}, intact.size() / 2, intact.size() - 1}) {
      variants.emplace_back(intact.substr(0, at));
      variants.emplace_back(intact)->at(at) ^= 1;
    }
    for (const auto& variant : variants) {
      variant ? overwrite(path, *variant) : void(fs::remove(path));
      SCOPED_TRACE(fmt::format("{} with {} bytes", path.string(), variant.value_or("").size()));
      const std::string end = a.outcome({});
      const std::string middle = a.outcome({Kind::kTime, Archived::at(4)});
      EXPECT_TRUE(end == "entry 9" || has(end, "The nearest moment")) << end;
      EXPECT_TRUE(middle == "entry 4" || has(middle, "The nearest moment")) << middle;
      // The other backup stands in for the newer one.
      if (path.extension() == ".backup") {
        EXPECT_EQ(end, "entry 9");
      }
      const bool is_finished =
          path.stem() != "current" && (variant || path.extension() != ".backup");
      if (is_finished || end != "entry 9") {
        EXPECT_FALSE(survey(a.contents()).damage.empty());
      }
    }
    overwrite(path, intact);
  }
}

TEST(ArchiveReplay, EntriesOfAnotherHistory_AreRefused) {
  Archived a;
  raft::Entry entry = a.apply(writes({put("k", "real")}));
  entry.payload = Archived().apply(writes({put("k", "fake")})).payload;
  ASSERT_TRUE(a.writer().append({entry}, a.mark(2)).ok());
  EXPECT_PRED2(has, a.outcome({}), "differs from the cluster's state at entry 2");
}

// The values, a dash for a delete, and then any error.
std::string history_of(const Archived& a, std::size_t limit = 0) {
  const test::TemporaryDirectory scratch;
  const auto ignore = [](const std::string&) {};
  std::string text;
  const Status done = key_history(a.contents(), "k", {{}, scratch.path(), ignore, ignore},
                                  [&](const KeyVersion& version) {
                                    text += (version.deleted ? "-" : version.value) + " ";
                                    return --limit != 0;
                                  });
  return done.ok() ? text : text + done.error().message;
}

TEST(ArchiveHistory, HasEachChangeOnce_OrReportsTheGap) {
  Archived a;
  const auto forget = [&] {
    return std::array{writes({put("other", "")}), compact(a.state().revision().value() + 1)};
  };
  a.add(writes({put("k", "a"), erase(prefix("")), put("k", "b")}));
  for (const auto& command : forget()) a.add(command);
  a.back_up();
  a.add(writes({put("k", "c")}));
  a.apply(writes({put("k", "d")}));
  a.skip_gap();
  EXPECT_EQ(history_of(a), "d c b - a ") << "the backup's own history covers the gap";
  fs::resize_file(a.contents().backups[1].path, 60);
  EXPECT_EQ(history_of(a), "d c b - a ");

  a.apply(writes({put("k", "lost"), put("k", "e")}));
  for (const auto& command : forget()) a.apply(command);
  a.skip_gap();
  a.add(writes({put("k", "f")}));
  EXPECT_EQ(history_of(a, 1), "f ");
  EXPECT_PRED2(has, history_of(a), "f e d c b - a changes may be missing");
}

TEST(ArchiveUpkeep, Monitor_FindsOldFilesThatAreCutOrGone_ButAcceptsPruning) {
  Archived a;
  DamageMonitor monitor;
  for (int i = 0; i < 4; ++i) {
    a.add_file(2);
    a.back_up();
    EXPECT_TRUE(monitor.check(a.contents()).empty());
  }
  EXPECT_GT(prune(a.contents(), seconds(1), Archived::at(4)).value(), 0u);
  EXPECT_TRUE(monitor.check(a.contents()).empty());
  fs::remove(a.contents().entries[2].path);
  EXPECT_EQ(monitor.check(a.contents()).size(), 1u);
  fs::resize_file(a.contents().backups[1].path, 60);
  EXPECT_EQ(monitor.check(a.contents()).size(), 2u);
}

TEST(ArchiveWriter, AfterATornWrite_Continues_AndKeepsOthersOut) {
  Archived a;
  a.add(writes({put("a", "1")}));
  EXPECT_EQ(Writer::open(a.folder(), {}).error().code, ErrorCode::kInUse);
  std::ofstream(a.folder() / kCurrentName, std::ios::app) << std::string(500, '\1');
  a.reopen();
  EXPECT_EQ(a.writer().last().index, Index(2));
  a.add_file(1);
  EXPECT_EQ(a.outcome({}), "entry 3");
  EXPECT_EQ(survey(a.contents()).damage, std::vector<std::string>());

  fs::remove(a.folder() / kEndName);
  EXPECT_PRED2(has, a.writer().append({}, a.mark(3)).error().message, "moved, deleted or changed");
}

TEST(ArchiveWriter, OnlyAChange_FinishesAFileEarly) {
  Archived a;
  const test::TemporaryDirectory directory;
  Writer writer = Writer::open(directory.path(), milliseconds(0)).value();
  ASSERT_TRUE(writer.skip_to(kCluster, a.mark(1).entry).ok());
  ASSERT_TRUE(writer.append({a.apply(renew({1})), a.apply(compact(0))}, {}).ok());
  EXPECT_TRUE(fs::exists(directory.path() / kCurrentName));
  ASSERT_TRUE(writer.append({a.apply(writes({put("a", "1")}))}, {}).ok());
  EXPECT_TRUE(fs::exists(directory.path() / entries_name(kCluster, Index(2), Index(4))));
}

TEST(ArchiveUpkeep, Prune_KeepsEveryRecentMoment_AndTrustsNoDamagedBackup) {
  Archived a;
  for (int i = 0; i < 3; ++i) {
    a.add_file(2);
    a.add_file(2);
    a.back_up();  // at 5, 9 and 13
  }
  const auto prune_before = [&](std::uint64_t ms) {
    return prune(a.contents(), seconds(100), ms + 100'000);
  };
  EXPECT_EQ(prune_before(Archived::at(5) - 1).value(), 0u);
  const fs::path kept = a.folder() / backup_name(kCluster, Index(9));
  const std::string intact = test::file_text(kept);
  overwrite(kept, intact.substr(0, intact.size() - 1));
  EXPECT_FALSE(prune_before(Archived::at(10)).ok());
  EXPECT_EQ(a.outcome({Kind::kIndex, 2}), "entry 2");

  overwrite(kept, intact);
  EXPECT_EQ(prune_before(Archived::at(10)).value(), 5u);
  EXPECT_EQ(a.outcome({Kind::kTime, Archived::at(10)}), "entry 10");
  EXPECT_EQ(survey(a.contents()).damage, std::vector<std::string>());
}

TEST(ArchiveUpkeep, MissingOrDamagedFile_NeedsANewBackup) {
  Archived a;
  a.add_file(2);
  a.add_file(2);
  EXPECT_TRUE(looks_complete(a.contents()) && is_complete(a.contents()));
  EXPECT_FALSE(wants_backup(a.contents(), std::chrono::days(7)));
  fs::last_write_time(a.contents().backups[0].path,
                      fs::file_time_type::clock::now() - std::chrono::hours(25));
  EXPECT_TRUE(wants_backup(a.contents(), std::chrono::days(7)));
  const fs::path first = a.contents().entries[0].path;
  fs::resize_file(first, 60);
  EXPECT_FALSE(is_complete(a.contents()));
  fs::remove(first);
  EXPECT_FALSE(looks_complete(a.contents()));
}

}  // namespace
}  // namespace coord::service::archive
