// Saves whole files: one with save_file(), or several or none with NewFiles, which never replaces
// one.
#pragma once

#include <filesystem>
#include <functional>
#include <list>
#include <vector>

#include "client/coordctl/io/partial_file.h"

namespace coord::ctl {

// True for a dangling symbolic link too.
bool is_taken(const std::filesystem::path& path);

// Atomic and durable. A replaced file keeps its owner, and the links that lead to it.
Status save_file(const std::filesystem::path& path, mode_t mode, PartialFile::IfExists if_exists,
                 const std::function<Status(PartialFile&)>& write);

class NewFiles final {
 public:
  NewFiles() = default;
  // Deletes the published files again, unless keep() was called.
  ~NewFiles();
  NewFiles(const NewFiles&) = delete;
  NewFiles& operator=(const NewFiles&) = delete;

  // Returns the file to write to. It gets exactly this mode, whatever the umask is.
  PartialFile& add(const std::filesystem::path& path, mode_t mode);
  // Gives the files their names, durably and in the order of add(). Fails with kInUse if one is
  // taken.
  Status publish();
  void keep() { published_.clear(); }

 private:
  std::list<PartialFile> files_;
  std::vector<std::filesystem::path> published_;
};

}  // namespace coord::ctl
