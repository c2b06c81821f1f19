#include "service/directory/anchor.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <map>
#include <mutex>

namespace coord::service {

namespace {

// One table for the process, like that of the descriptors.
std::mutex given_paths_mutex;
std::map<std::string, std::string> given_paths;

}  // namespace

Result<Anchor> Anchor::open(const std::filesystem::path& through,
                            const std::filesystem::path& given) {
  Anchor anchor;
  anchor.file_ = FileDescriptor(::open(through.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!anchor.file_.valid()) return file_error("open", given);
  anchor.path_ = anchor.given_ = given;
  // With the dot, calls that do not follow a final link see the directory too.
  const std::string path = fmt::format("/proc/self/fd/{}/.", anchor.descriptor());
  if (::access(path.c_str(), F_OK) == 0) {
    anchor.path_ = path;
    const std::lock_guard lock(given_paths_mutex);
    given_paths[path] = (given.has_filename() ? given : given.parent_path()).string();
  }
  return anchor;
}

bool Anchor::is_in_place() const {
  struct stat there = {};
  struct stat held = {};
  // Other errors, such as a parent's changed mode, say nothing about where the path leads.
  if (::stat(given_.c_str(), &there) != 0) return errno != ENOENT && errno != ENOTDIR;
  return ::fstat(descriptor(), &held) == 0 && there.st_dev == held.st_dev &&
         there.st_ino == held.st_ino;
}

std::string with_given_paths(std::string message) {
  const std::lock_guard lock(given_paths_mutex);
  for (const auto& [path, given] : given_paths) {
    for (auto at = message.find(path); at != std::string::npos;
         at = message.find(path, at + given.size())) {
      message.replace(at, path.size(), given);
    }
  }
  return message;
}

}  // namespace coord::service
