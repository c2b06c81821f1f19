// Chooses the snapshot and the logs to read, and looks for signs of missing writes.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <memory>
#include <optional>
#include <utility>

#include "schema/tree.h"
#include "service/backup/zookeeper_import/formats.h"
#include "service/backup/zookeeper_import/import.h"
#include "service/store/lmdb/fault_guard.h"

namespace coord::service::zookeeper {

namespace {

// A zxid is a leader's epoch and a counter. The counter 0 marks the election, and is in no log.
std::uint32_t zxid_counter(std::int64_t zxid) {
  return static_cast<std::uint32_t>(zxid);
}

class TreeLoader final {
 public:
  TreeLoader(const DataFiles& files, ImportReport& report) : files_(files), report_(report) {}

  Result<SourceTree> load() {
    if (files_.snapshots.empty()) {
      start_empty();
    } else if (Status read = read_snapshot(); !read) {
      return read.error();
    }
    auto log = files_.logs.upper_bound(applied_);
    if (log != files_.logs.begin()) --log;
    for (; log != files_.logs.end(); ++log) {
      if (Status replayed = replay_log(log->second); !replayed) return replayed.error();
    }
    check_complete();
    report_.zxid = std::max(applied_, needed_);
    return std::move(tree_);
  }

  std::string_view current_file() const { return current_file_; }

 private:
  void start_empty() {
    for (const std::string_view path : kBuiltInPaths) {
      if (path == kConfigPath) continue;
      tree_.put(path, {.data = "", .acl = std::make_shared<const std::string>()});
    }
    report_.snapshot = "none";
    report_.doubts.emplace_back(
        "the directory has no snapshot, which is normal only for the dataDir of a ZooKeeper 3.4 "
        "with few writes");
  }

  Status read_snapshot() {
    std::string newest_problem;
    for (auto at = files_.snapshots.rbegin(); at != files_.snapshots.rend(); ++at) {
      const auto& [zxid, file] = *at;
      // Even the name of a damaged snapshot shows how far the log must reach.
      need(zxid);
      current_file_ = file.name;
      const Result<FileContents> contents = file.read();
      if (!contents) return contents.error();
      Result<SnapshotFile> snapshot = read_snapshot_file(contents->bytes);
      if (snapshot) {
        need(snapshot->end_zxid);
        tree_ = std::move(snapshot->tree);
        applied_ = zxid;
        report_.snapshot = file.name;
        return {};
      }
      const std::string problem = file.name + " " + snapshot.error().message;
      if (at == files_.snapshots.rbegin()) newest_problem = problem;
      report_.notes.push_back("skipped a snapshot: " + problem);
    }
    return make_error(ErrorCode::kCorrupt, "no snapshot is usable: {}", newest_problem);
  }

  void need(std::int64_t zxid) {
    if (zxid_counter(zxid) != 0) needed_ = std::max(needed_, zxid);
  }

  Status replay_log(const DataFile& file) {
    if (file.is_being_written) {
      report_.doubts.push_back(file.name + " is open for writing, so ZooKeeper still runs");
    }
    current_file_ = file.name;
    const Result<FileContents> contents = file.read();
    if (!contents) return contents.error();
    const auto end =
        read_log_file(contents->bytes, [this](const auto& next) { return take(next); });
    if (!end) {
      return make_error(end.error().code, "{} {}; use the files of another server", file.name,
                        end.error().message);
    }
    const bool is_last = &file == &files_.logs.rbegin()->second;
    if (*end == LogEnd::kCut || (*end == LogEnd::kUnpadded && is_last)) {
      report_.doubts.push_back(
          fmt::format("{} is cut short after {} bytes", file.name, contents->bytes.size()));
    } else if (*end == LogEnd::kTorn) {
      report_.notes.push_back(file.name + " ends with a torn record, which is ignored");
    }
    return {};
  }

  Status take(const LoggedTransaction& next) {
    logged_ = std::max(logged_, next.zxid);
    if (next.zxid <= applied_) return {};
    if (next.zxid - 1 != applied_ && zxid_counter(next.zxid) != 1) {
      return make_error(ErrorCode::kCorrupt, "leaves a gap in the log, from zxid {:#x} to {:#x}",
                        applied_, next.zxid);
    }
    // A server that got a snapshot from its leader never logs the writes in it. Only the digest can
    // show whether the end of an epoch is missing.
    if (next.zxid - 1 != applied_ &&
        files_.snapshots.upper_bound(applied_) != files_.snapshots.end()) {
      jumps_before_snapshot_ = true;
    }
    applied_ = next.zxid;
    ++report_.transactions;
    return replay(next, tree_);
  }

  void check_complete() {
    if (files_.logs.empty()) {
      report_.doubts.emplace_back("there is no log (a dataLogDir needs --log-dir)");
    } else if (logged_ < needed_) {
      report_.doubts.push_back(fmt::format(
          "the log ends at zxid {:#x}, before the snapshot at {:#x}", logged_, needed_));
    }
    if (jumps_before_snapshot_ && !tree_.digest) {
      report_.doubts.emplace_back(
          "the log jumps to a new epoch, and a skipped snapshot may have writes from between");
    }
    if (!tree_.digest) return;
    report_.digest_matches = tree_.has_digest(*tree_.digest);
    if (!report_.digest_matches) {
      report_.doubts.emplace_back("the tree differs from ZooKeeper's digest");
    }
  }

  const DataFiles& files_;
  ImportReport& report_;
  std::string_view current_file_;
  SourceTree tree_;
  std::int64_t applied_ = 0;            // the tree has every transaction up to this zxid
  std::int64_t needed_ = 0;             // the last transaction of which a snapshot has a trace
  std::int64_t logged_ = 0;             // the last transaction in the logs so far
  bool jumps_before_snapshot_ = false;  // to a new epoch, from below a skipped snapshot's zxid
};

Result<SourceTree> load_complete_tree(const ImportOptions& options, ImportReport& report) {
  const Result<DataFiles> files = find_data_files(options);
  if (!files) return files.error();
  Result<SourceTree> tree = load_mapped_tree(*files, report);
  if (!tree) return tree.error();
  if (!report.doubts.empty() && !options.force) {
    return make_error(ErrorCode::kCorrupt,
                      "writes may be missing: {}. Use the complete files of a stopped server, or "
                      "accept the loss with --force",
                      fmt::join(report.doubts, "; "));
  }
  return tree;
}

}  // namespace

Status import_files(const ImportOptions& options, const ByteSink& sink, ImportReport& report) {
  Result<SourceTree> tree = load_complete_tree(options, report);
  return tree ? write_as_backup(std::move(*tree), sink, report) : Status(tree.error());
}

Status import_files(const ImportOptions& options, const BaseState& base, ImportReport& report) {
  Result<SourceTree> tree = load_complete_tree(options, report);
  return tree ? add_to_state(std::move(*tree), base, report) : Status(tree.error());
}

Result<SourceTree> load_mapped_tree(const DataFiles& files, ImportReport& report) {
  TreeLoader loader(files, report);
  std::optional<Result<SourceTree>> tree;
  if (guard_faults([&] { tree = loader.load(); }).ok()) return std::move(*tree);
  return make_error(ErrorCode::kIo,
                    "cannot read {}: the disk has failed, or the file was truncated meanwhile",
                    loader.current_file());
}

Result<SourceTree> load_tree(const DataFiles& files, ImportReport& report) {
  return TreeLoader(files, report).load();
}

}  // namespace coord::service::zookeeper
