#include "service/directory/member_files.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <fnmatch.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <set>
#include <string>
#include <system_error>

#include "raft/storage/files.h"

namespace coord::service {

namespace fs = std::filesystem;

namespace {

// Shell patterns, in which # stands for 16 hexadecimal digits. A new kind of file in the
// data directory must be added here, or it outlives a rebuild.
using Patterns = std::vector<std::string>;

Patterns record_names() {
  Patterns names = {"met-#", "ballast", "suspect"};
  for (const std::string name : {"identity", "founding", "met", "begun", "removed", "damaged",
                                 "cluster-file.last", "cluster-events"}) {
    names.insert(names.end(), {name, name + ".new"});
  }
  return names;
}

struct Subdirectory {
  const char* name;
  Patterns contents;  // a directory among them is Coord's with all that it holds
};

std::vector<Subdirectory> subdirectories() {
  return {{"log", {"#.log", "[0-9]*.spare", "segment.tmp", "spare.tmp", "#.log.rescu*"}},
          {"state",
           {"data.mdb", "lock.mdb", "lock", "journal", "journal.new", "migrating", "#.values",
            "shrinking", "receiving", "data.mdb.rescu*", "#.values.rescu*"}},
          {"snapshot", {"in", "out"}}};
}

bool matches(const Patterns& patterns, const fs::path& path) {
  return std::ranges::any_of(patterns, [&path](std::string pattern) {
    if (const auto at = pattern.find('#'); at != std::string::npos) {
      pattern.erase(at, 1);
      for (int digit = 0; digit < 16; ++digit) pattern.insert(at, "[0-9a-f]");
    }
    return ::fnmatch(pattern.c_str(), path.filename().c_str(), 0) == 0;
  });
}

// Empty if the directory does not exist.
Result<MemberFiles::Paths> entries_of(const fs::path& directory) {
  MemberFiles::Paths paths;
  std::error_code error;
  for (fs::directory_iterator entry(directory, error), end; !error && entry != end;
       entry.increment(error)) {
    paths.push_back(entry->path());
  }
  if (!error || error == std::errc::no_such_file_or_directory) return paths;
  return make_error(ErrorCode::kIo, "cannot list {}: {}", directory.string(), error.message());
}

bool is_real_directory(const fs::path& path) {
  std::error_code error;
  return fs::is_directory(fs::symlink_status(path, error));
}

Status add_tree(const fs::path& path, MemberFiles::Paths& paths) {
  if (is_real_directory(path)) {
    const auto entries = entries_of(path);
    if (!entries) return entries.error();
    for (const fs::path& entry : *entries) {
      if (Status added = add_tree(entry, paths); !added.ok()) return added;
    }
  }
  paths.push_back(path);
  return Status::success();
}

fs::perms mode_of(const fs::path& path) {
  std::error_code error;
  return fs::status(path, error).permissions();
}

constexpr fs::perms kNotOwner = fs::perms::group_all | fs::perms::others_all;

void restrict_to_owner(const fs::path& path) {
  const fs::perms mode = mode_of(path);
  if ((mode & kNotOwner) == fs::perms::none || (mode & fs::perms::sticky_bit) != fs::perms::none) {
    return;
  }
  std::error_code ignored;
  fs::permissions(path, mode & ~kNotOwner, ignored);
}

}  // namespace

Result<MemberFiles> find_member_files(const fs::path& directory) {
  MemberFiles files;
  const auto top = entries_of(directory);
  if (!top) return top.error();
  for (const fs::path& entry : *top) {
    if (matches(record_names(), entry)) files.records.push_back(entry);
  }
  for (const Subdirectory& subdirectory : subdirectories()) {
    const auto entries = entries_of(directory / subdirectory.name);
    if (!entries) return entries.error();
    for (const fs::path& entry : *entries) {
      if (matches(subdirectory.contents, entry)) {
        if (Status added = add_tree(entry, files.data); !added.ok()) return added.error();
      } else if (entry.filename() != "lost+found") {
        files.foreign.push_back(entry);
      }
    }
  }
  return files;
}

std::string stamp_member_files(const fs::path& directory) {
  const auto files = find_member_files(directory);
  if (!files) return files.error().message;
  std::set<fs::path> paths = {directory / "rebuild"};
  paths.insert(files->records.begin(), files->records.end());
  paths.insert(files->data.begin(), files->data.end());
  paths.erase(directory / "state" / "lock.mdb");  // LMDB's readers write it too
  std::string stamp;
  for (const fs::path& path : paths) {
    struct stat file = {};
    if (::stat(path.c_str(), &file) != 0) continue;
    stamp += fmt::format("{} {} {} {} {}.{}\n", path.filename().string(), file.st_dev, file.st_ino,
                         file.st_size, file.st_ctim.tv_sec, file.st_ctim.tv_nsec);
  }
  return stamp;
}

Status check_removable(const fs::path& directory, const MemberFiles& files) {
  for (const fs::path& record : files.records) {
    if (!is_real_directory(record)) continue;
    return make_error(ErrorCode::kIo, "{} is a directory, but Coord needs that name for a file",
                      record.string());
  }
  std::set<fs::path> parents = {directory};
  for (const fs::path& path : files.data) parents.insert(path.parent_path());
  for (const Subdirectory& subdirectory : subdirectories()) {
    std::error_code error;
    const fs::path path = directory / subdirectory.name;
    if (fs::exists(fs::symlink_status(path, error))) parents.insert(path);
  }
  for (const fs::path& parent : parents) {
    if (::faccessat(AT_FDCWD, parent.c_str(), R_OK | W_OK | X_OK, AT_EACCESS) != 0) {
      return file_error("write to", parent);
    }
  }
  return Status::success();
}

void make_private(const fs::path& directory) {
  const auto files = find_member_files(directory);
  const auto top = entries_of(directory);
  if (!files || !top) return;
  std::ranges::for_each(files->data, restrict_to_owner);
  std::set<fs::path> shared;
  for (const fs::path& path : files->foreign) shared.insert(path.parent_path());
  Patterns own = record_names();
  own.insert(own.end(), {"lock", "rebuild", "kerberos.replays"});
  for (const Subdirectory& subdirectory : subdirectories()) own.emplace_back(subdirectory.name);
  bool is_shared = false;
  for (const fs::path& entry : *top) {
    if (matches(own, entry)) {
      if (!shared.contains(entry)) restrict_to_owner(entry);
    } else if (matches({"audit.log*"}, entry)) {
      is_shared = is_shared || (mode_of(entry) & kNotOwner) != fs::perms::none;
    } else {
      is_shared = is_shared || entry.filename() != "lost+found";
    }
  }
  if (!is_shared) restrict_to_owner(directory);
}

Status remove_durably(const MemberFiles::Paths& paths) {
  std::set<fs::path> parents;
  for (const fs::path& path : paths) {
    std::error_code error;
    fs::remove(path, error);
    if (error) {
      return make_error(ErrorCode::kIo, "cannot delete {}: {}", path.string(), error.message());
    }
    parents.erase(path);
    parents.insert(path.parent_path());
  }
  for (const fs::path& parent : parents) {
    if (Status synced = sync_directory(parent); !synced.ok()) return synced;
  }
  return Status::success();
}

}  // namespace coord::service
