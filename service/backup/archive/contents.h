// What an archive's folder holds: its files by their names, and the spans of time that they cover.
// A writer may be running meanwhile. Any thread; blocks on the disk.
#pragma once

#include <cstdint>
#include <filesystem>
#include <functional>
#include <optional>
#include <string>
#include <vector>

#include "service/backup/archive/format.h"
#include "service/backup/backup_file.h"

namespace coord::service::archive {

struct EntriesFile {
  std::filesystem::path path;
  Index after;
  Index last;                               // Index::max() while it grows
  std::optional<BlockReader> current = {};  // open already, because its writer renames it
};

struct Contents {
  std::filesystem::path directory;
  ClusterId cluster = {};  // zero: it is no archive yet
  std::vector<BackupFile> backups = {};
  std::vector<EntriesFile> entries = {};  // both in the order of the log
  std::optional<Mark> end = {};           // nothing in a copy of the finished files

  // An entry that the archive is known to have had. Nothing after it can be missed.
  Index newest() const;
};

// Reads only names, and the headers of the writer's two files. Errors: kInvalidArgument (files of
// several clusters), kUnsupported, kIo.
Result<Contents> list_contents(const std::filesystem::path& directory);

// Visits the blocks until `visit` returns false. The current file ends without an error where it
// stops being intact, because its last write may be in progress or torn.
Status read_blocks(const Contents& archive, const EntriesFile& file,
                   const std::function<bool(const FileHeader&, const Block&)>& visit);

// Reads only the start of the backup. The mark's time is that of its last entry.
Result<Mark> peek_backup(const BackupFile& file);

// Every moment from `first` to `last` can be replayed.
struct Span {
  Mark first;
  Mark last;
  Index reach;  // the last entry; a writer that was behind may have stored no mark for it
};
struct Survey {
  std::vector<Span> spans = {};
  std::vector<std::string> damage = {};
};
// Reads and verifies every file.
Survey survey(const Contents& archive);

}  // namespace coord::service::archive
