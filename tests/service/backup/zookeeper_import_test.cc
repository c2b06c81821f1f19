// The import of ZooKeeper's files. tests/zookeeper/import_test.py uses those of a real server.
#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <rapidcheck/gtest.h>
#include <sys/mman.h>

#include <cstdlib>

#include "raft/base/prng.h"
#include "schema/tree.h"
#include "tests/service/backup/zookeeper_files.h"

namespace coord::service::zookeeper {
namespace {

using testing::HasSubstr;

// A server that makes random writes, also between the nodes of its snapshot.
struct BusyServer {
  std::vector<std::string> children(const std::string& parent) const {
    std::vector<std::string> paths;
    for (const auto& [path, node] : nodes) {
      if (path != "/" && parent_path(path) == parent) paths.push_back(path);
    }
    return paths;
  }

  void write() {
    const auto zxid = std::ssize(log) + 1;
    auto& [path, node] = *std::next(nodes.begin(), random.between(0, nodes.size() - 1));
    const std::string child = descendants_prefix(path) + "ab"[random.between(0, 1)];
    const auto choice = random.between(0, 4);
    if (choice < 2 && path.size() < 8 && !nodes.contains(child)) {
      log.push_back(logged(zxid, 1, new_node(child) + jute_of(false, ++node.creates)));
      node.pzxid = zxid;
      SourceNode& made = nodes[child] = {.data = ""};
      made.czxid = made.mzxid = made.pzxid = made.ctime_ms = made.mtime_ms = zxid;
    } else if (choice < 4 && path != "/" && children(path).empty()) {
      log.push_back(logged(zxid, 2, jute_of(path)));
      nodes[std::string(parent_path(path))].pzxid = zxid;
      nodes.erase(std::string(path));
    } else {
      node.data = std::to_string(zxid);
      node.mzxid = node.mtime_ms = zxid;
      log.push_back(logged(zxid, 5, jute_of(path, node.data, ++node.version)));
    }
  }

  std::string snapshot(const std::string& path) {
    for (auto writes = random.between(0, 12); writes > 0; --writes) write();
    if (!nodes.contains(path)) return "";
    std::string bytes = snapshot_node(path, nodes[path]);
    for (const std::string& child : children(path)) bytes += snapshot(child);
    return bytes;
  }

  Prng random;
  decltype(SourceTree::nodes) nodes = {{"/", {}}};
  std::vector<std::string> log = {};
};

std::string snapshot_of_root(const std::string& other_nodes = "") {
  return snapshot_with(jute_of(0, 0) + snapshot_node("/") + other_nodes);
}

std::string created(std::int64_t zxid, const std::string& path, const std::string& data = "") {
  return logged(zxid, 1, new_node(path, data) + jute_of(false, 1));
}

// The error, or the doubts, or the number of nodes beyond the built-in ones with the notes.
std::string outcome(const DataFiles& files) {
  ImportReport report;
  auto tree = load_tree(files, report);
  if (!tree) return "refused: " + tree.error().message;
  if (!report.doubts.empty()) return "refused without force: " + report.doubts.front();
  const auto discard = [](std::string_view) { return Status(); };
  const Status written = write_as_backup(std::move(*tree), discard, report);
  if (!written) return "refused: " + written.error().message;
  std::string text = std::to_string(report.nodes - kBuiltInPaths.size());
  for (const std::string& note : report.notes) text += "; " + note;
  return text;
}

std::string outcome(const std::string& snapshot, const std::string& log) {
  return outcome(files_of(snapshot, log));
}

std::string outcome_of_log(const std::vector<std::string>& transactions) {
  return outcome(snapshot_of_root(), log_with(transactions));
}

RC_GTEST_PROP(TreeImport, GivesTheFinalTree_WhenTheSnapshotRacedWithWrites, (std::uint64_t seed)) {
  BusyServer server{Prng(seed)};
  for (int i = 0; i < 20; ++i) server.write();
  const std::string snapshot = snapshot_with(jute_of(0, 0) + server.snapshot("/"));
  ImportReport report;
  auto tree = load_tree(files_of(snapshot, log_with(server.log), 20), report);
  RC_ASSERT(report.doubts.empty());
  RC_ASSERT(tree->nodes.size() == server.nodes.size());
  for (const auto& node : server.nodes) {
    RC_ASSERT(snapshot_node("", tree->nodes.at(node.first)) == snapshot_node("", node.second));
  }
}

TEST(TreeImport, Refuses_WhenAFileIsCutOrAnyBitIsFlipped) {
  const std::string snapshot = snapshot_of_root(snapshot_node("/s"));
  const std::string log = log_with({created(1, "/a", "BB"), created(2, "/b"), created(3, "/c")});
  ASSERT_EQ(outcome(snapshot, log), "4");
  const auto damaged = [](const std::string& file, std::size_t at) {
    std::vector<std::string> files = {file.substr(0, at)};
    for (int bit = 0; bit < 8; ++bit) files.emplace_back(file)[at] ^= static_cast<char>(1 << bit);
    return files;
  };
  for (std::size_t at = 0; at < snapshot.size(); ++at) {
    for (const auto& file : damaged(snapshot, at)) {
      EXPECT_THAT(outcome(file, log), HasSubstr("no snapshot is usable")) << at;
    }
  }
  for (std::size_t at = 0; at < log.size() - kLogPaddingBytes; ++at) {
    if (at >= kLogFileStart.size() && at < kFileHeaderBytes) continue;  // the unused database id
    for (const auto& file : damaged(log, at)) {
      EXPECT_THAT(outcome(snapshot, file), HasSubstr(file.size() == at ? "cut short" : "damaged"))
          << at;
    }
  }
}

TEST(TreeImport, IgnoresATornLastRecord) {
  std::string log = log_with({created(1, "/a"), created(2, "/b")});
  log.replace(log.size() - kLogPaddingBytes - 20, 20, 20, '\0');
  EXPECT_THAT(outcome(snapshot_of_root(), log), HasSubstr("1; log ends with a torn record"));
}

TEST(TreeImport, AcceptsALogWithoutPadding_AfterALargeRecord) {
  std::string log = log_with({created(1, "/a", std::string(5000, 'x'))});
  log.resize(log.size() - kLogPaddingBytes);
  EXPECT_EQ(outcome(snapshot_of_root(), log), "1");
  EXPECT_THAT(outcome(snapshot_of_root(), log + '\0'), HasSubstr("cut short"));
}

TEST(TreeImport, DoubtsTheEndOfAnEpoch_ThatOnlyASkippedSnapshotMayHave) {
  const auto with_damaged_snapshot = [](std::int64_t zxid) {
    DataFiles files =
        files_of(snapshot_of_root(), log_with({created(1, "/a"), created(0x200000001, "/b")}));
    files.snapshots.merge(files_of("", "", zxid).snapshots);
    return outcome(files);
  };
  EXPECT_THAT(with_damaged_snapshot(1), HasSubstr("2; skipped a snapshot"));
  EXPECT_THAT(with_damaged_snapshot(9), HasSubstr("without force: the log jumps"));
  EXPECT_THAT(with_damaged_snapshot(0x200000000), HasSubstr("without force: the log jumps"));
}

TEST(TreeImport, NotesDigestIds_OfAnotherHashThanSha1) {
  const auto with_hash = [](std::size_t size) {
    return outcome_of_log(
        {logged(1, 7, jute_of("/", 1, 31, "digest", "u:" + std::string(size, 'h'), 1))});
  };
  EXPECT_EQ(with_hash(28), "0");
  EXPECT_THAT(with_hash(44), HasSubstr("matches nobody"));
}

TEST(TreeImport, NoticesMissingWrites) {
  EXPECT_EQ(outcome_of_log({created(1, "/a"), created(0x300000001, "/b")}), "2");
  EXPECT_THAT(outcome_of_log({created(1, "/a"), created(0x300000002, "/b")}), HasSubstr("gap"));
  EXPECT_THAT(outcome_of_log({created(2, "/a")}), HasSubstr("gap"));
  EXPECT_THAT(outcome_of_log({logged(1, 99, "")}), HasSubstr("unknown format"));
  EXPECT_THAT(outcome_of_log({created(1, "/a/b")}), HasSubstr("no parent"));
  EXPECT_THAT(outcome_of_log({created(1, "/a") + jute_of(2, 5L), logged(2, -1, jute_of(-101))}),
              HasSubstr("without force: the tree differs"));
  EXPECT_THAT(outcome(snapshot_of_root(snapshot_node("/a", {.mzxid = 1})), log_with({})),
              HasSubstr("without force: the log ends"));
}

TEST(TreeImport, TakesAnAclFromTheLog_WhenItIsNewerThanTheSnapshotsList) {
  const std::string snapshot = snapshot_of_root(snapshot_node("/a", {}, 5));
  EXPECT_THAT(outcome(snapshot, log_with({})), HasSubstr("lack the ACL"));
  EXPECT_THAT(outcome(snapshot, log_with({logged(1, 7, jute_of("/a", 1, 31, "sasl", "u", 1))})),
              HasSubstr("1; nodes whose ACL has sasl"));
}

TEST(TreeImport, DeletesEphemerals_WhenTheEndOfTheirSessionDoesNotListThem) {
  const std::string snapshot = snapshot_of_root(snapshot_node("/a", {.owner = 7}));
  EXPECT_EQ(outcome(snapshot, log_with({logged(1, -11, "")})), "0");
  EXPECT_THAT(outcome(snapshot, log_with({})), HasSubstr("1; nodes of ended sessions"));
}

TEST(TreeImport, ReportsWhatIsTooLarge) {
  const auto text = [](std::size_t size) { return std::string(size, 'x'); };
  EXPECT_THAT(outcome_of_log({created(1, "/a", text(1 << 20))}), HasSubstr("max-packet-bytes"));
  EXPECT_THAT(outcome_of_log({created(1, "/a", text(8 << 20))}), HasSubstr("refused: the data"));
  EXPECT_EQ(outcome_of_log({created(1, "/" + text(7999))}), "1");
  EXPECT_THAT(outcome_of_log({created(1, "/" + text(8000))}), HasSubstr("refused: the path"));
  EXPECT_THAT(outcome_of_log({logged(1, 7, jute_of("/", 1, 1, "x509", text(32 << 10), 1))}),
              HasSubstr("refused: the ACL"));
}

// A fault skips destructors, so a leak check must not see this process.
[[noreturn]] void load_unreadable_log() {
  const int empty_file = ::memfd_create("log", 0);
  const void* page = ::mmap(nullptr, 100, PROT_READ, MAP_PRIVATE, empty_file, 0);
  DataFiles files = files_of(snapshot_of_root(), "");
  files.logs.begin()->second.read = [page] {
    return FileContents{{static_cast<const char*>(page), 100}};
  };
  ImportReport report;
  fmt::print(stderr, "{}", load_mapped_tree(files, report).error().message);
  std::_Exit(0);
}

TEST(ZooKeeperImportDeathTest, ReadError_NamesTheFile) {
  EXPECT_EXIT(load_unreadable_log(), testing::ExitedWithCode(0), "cannot read log: ");
}

}  // namespace
}  // namespace coord::service::zookeeper
