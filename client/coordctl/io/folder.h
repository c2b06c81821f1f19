// A folder of files as keys: the key is the path below the folder, the value is the contents.
//
// Keys come from the cluster and files from anywhere, so neither is trusted. Every path is opened
// one name at a time, relative to its parent and without letting the kernel follow a link. Nothing
// outside the folder is read or written, even if the folder changes meanwhile.
#pragma once

#include <functional>
#include <string>
#include <string_view>
#include <utility>

#include "raft/base/result.h"
#include "raft/storage/files.h"

namespace coord::ctl {

struct FolderVisitor {
  // An error stops the walk.
  std::function<Status(const std::string& path, std::string contents)> file;
  // For a special file, .git, or a symbolic link that is not followed. `what`: "a special file".
  std::function<void(const std::string& path, std::string_view what)> skipped;
};
// Visits each directory's entries in the order of their names. A symbolic link that stays inside
// the folder counts as what it leads to. kInvalidArgument if there are other links and no file.
Status read_folder(const std::string& directory, const FolderVisitor& visitor);

// Creates files with mode 0600 and directories with mode 0700.
class FolderWriter final {
 public:
  // Creates the directory if necessary. kInUse if it has entries, unless `overwrite`.
  static Result<FolderWriter> open(const std::string& directory, bool overwrite);

  // Creates or atomically replaces a file. kInvalidArgument: this path cannot be a file here, and
  // the message says why. Any other error is the disk's.
  Status write(std::string_view path, std::string_view contents);
  // Makes all files durable.
  Status finish();

 private:
  FolderWriter(std::string directory, FileDescriptor root)
      : directory_(std::move(directory)), root_(std::move(root)) {}

  std::string directory_;
  FileDescriptor root_;
};

}  // namespace coord::ctl
