// An open directory, and a path that leads to it after any rename or mount.
//
// LMDB takes only paths, so the descriptor is handed out as one: /proc/self/fd/N/. Without /proc it
// is the given path, and only is_in_place() protects a directory that has taken this one's place.
//
// Any thread.
#pragma once

#include <filesystem>
#include <string>

#include "raft/base/result.h"
#include "raft/storage/files.h"

namespace coord::service {

class Anchor final {
 public:
  // Both follow symbolic links. Errors: kIo.
  static Result<Anchor> open(const std::filesystem::path& given) { return open(given, given); }
  Result<Anchor> open_child(const std::string& name) const {
    return open(path_ / name, given_ / name);
  }

  int descriptor() const { return file_.get(); }
  // For file operations. Valid as long as this object.
  const std::filesystem::path& path() const { return path_; }
  // For messages.
  const std::filesystem::path& given() const { return given_; }
  // False if given() leads to another directory, or to none.
  bool is_in_place() const;

 private:
  Anchor() = default;
  static Result<Anchor> open(const std::filesystem::path& through,
                             const std::filesystem::path& given);

  FileDescriptor file_;
  std::filesystem::path path_;
  std::filesystem::path given_;
};

// Replaces each anchor's path() in a message with its given(). That works for a closed anchor too,
// until another is opened.
std::string with_given_paths(std::string message);

}  // namespace coord::service
