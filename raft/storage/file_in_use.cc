#include "raft/storage/file_in_use.h"

#include <fcntl.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <string>
#include <system_error>

#include "raft/storage/files.h"

namespace coord::raft {

namespace {

// Returns what happened, and the next step. Leaves a file at `path` as it is.
std::string rescue(int descriptor, const struct stat& file, const std::filesystem::path& path) {
  const std::string draft = path.string() + ".rescuing";
  const std::string beside = path.string() + kRescuedSuffix;
  const int copy =
      ::open(draft.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, file.st_mode & 0777);
  bool copied = copy >= 0;
  for (off_t at = 0; copied && at < file.st_size;) {
    copied = ::sendfile(copy, descriptor, &at, static_cast<std::size_t>(file.st_size - at)) > 0;
  }
  copied = copied && ::fsync(copy) == 0;
  const bool is_back = copied && ::link(draft.c_str(), path.c_str()) == 0;
  copied = is_back || (copied && ::rename(draft.c_str(), beside.c_str()) == 0);
  const std::string why = std::generic_category().message(errno);
  if (copy >= 0) ::close(copy);
  ::unlink(draft.c_str());
  if (!copied) {
    return "deleted, and cannot be written back (" + why + "). The next start reports what is lost";
  }
  static_cast<void>(sync_directory(path.parent_path()).ok());
  if (is_back) return "deleted. It has been written back";
  return "replaced. The right content is now in " + beside + ": move that file over it";
}

}  // namespace

std::shared_timed_mutex& file_checks() {
  static std::shared_timed_mutex mutex;
  return mutex;
}

Status check_file_in_use(int descriptor, const std::filesystem::path& path,
                         std::uint64_t bytes_min) {
  // Other errors prove nothing, and the next read or write reports a failed disk.
  struct stat file = {};
  struct stat named = {};
  if (descriptor < 0) return {};
  const bool exists = ::stat(path.c_str(), &named) == 0;
  if ((!exists && errno != ENOENT && errno != ENOTDIR) || ::fstat(descriptor, &file) != 0)
    return {};
  if (!exists || named.st_ino != file.st_ino || named.st_dev != file.st_dev) {
    return make_error(
        ErrorCode::kIo, "the data directory was damaged while in use: {} was {}", path.string(),
        file.st_nlink == 0 ? rescue(descriptor, file, path) : "moved away. Move it back");
  }
  if (static_cast<std::uint64_t>(file.st_size) >= bytes_min) return {};
  return make_error(ErrorCode::kCorrupt,
                    "{} was damaged while in use: it is truncated to {} of {} bytes", path.string(),
                    file.st_size, bytes_min);
}

}  // namespace coord::raft
