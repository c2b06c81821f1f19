// Converts the files of a stopped ZooKeeper server into a backup, in three steps: find the files,
// load the tree from them, and write it as Coord's records. Any thread; blocks on the disk.
#pragma once

#include <cstdint>
#include <filesystem>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/result.h"
#include "service/state/tables.h"
#include "service/store/record_file.h"

namespace coord::service::zookeeper {

struct SourceTree;

struct FileContents {
  std::string_view bytes = {};
  std::shared_ptr<void> mapping = {};  // keeps them valid
};

struct DataFile {
  std::string name;  // for messages
  std::function<Result<FileContents>()> read;
  bool is_being_written = false;
};

// By the zxid in their names: the last one before a snapshot began, and the first one in a log.
struct DataFiles {
  std::multimap<std::int64_t, DataFile> snapshots = {};
  std::multimap<std::int64_t, DataFile> logs = {};
};

struct ImportReport {
  std::int64_t zxid = 0;  // the highest in the files
  std::string snapshot;   // the one that was used
  std::uint64_t transactions = 0;
  std::uint64_t nodes = 0;
  std::uint64_t sessions = 0;
  bool digest_matches = false;  // false also if the files have none
  std::vector<std::string> notes;
  std::vector<std::string> doubts;  // signs that writes are missing
};

struct ImportOptions {
  // Each may also name its subdirectory version-2.
  std::filesystem::path data_directory = {};
  std::filesystem::path log_directory = {};  // empty: the data directory
  bool force = false;                        // go on despite doubts
};

// The state of a backup or of etcd's file, to which the tree is added.
struct BaseState {
  Tables& tables;
  std::string name = {};             // for messages
  bool continues = false;            // BackupSummary::continues
  std::function<void()> spill = {};  // called between nodes; may end all views
};

// These run the steps below. After an error, `report` has the notes and doubts so far.
// Errors: kCorrupt, kUnsupported, kIo, and those of the sink.
Status import_files(const ImportOptions& options, const ByteSink& sink, ImportReport& report);
// The tables keep their position, and must be saved as a backup next, or discarded after an error.
// Also fails with kInUse, if they have a tree or a lease with the id of a session.
Status import_files(const ImportOptions& options, const BaseState& base, ImportReport& report);

Result<DataFiles> find_data_files(const ImportOptions& options);
// Reads the newest usable snapshot, and replays the logs after it.
Result<SourceTree> load_tree(const DataFiles& files, ImportReport& report);
// The same, but a read error in a mapping gives kIo instead of SIGBUS.
Result<SourceTree> load_mapped_tree(const DataFiles& files, ImportReport& report);
// `report` is that of load_tree(). Writes nothing unless Coord can hold the whole tree.
Status write_as_backup(SourceTree tree, const ByteSink& sink, ImportReport& report);
Status add_to_state(SourceTree tree, const BaseState& base, ImportReport& report);

}  // namespace coord::service::zookeeper
