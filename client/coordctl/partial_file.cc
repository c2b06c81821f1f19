#include "client/coordctl/partial_file.h"

#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <cstdio>
#include <utility>

namespace coord::ctl {

PartialFile::PartialFile(std::filesystem::path path, int directory)
    : path_(std::move(path)), directory_(directory) {
  ::unlinkat(directory_, path_.c_str(), 0);
  file_ = service::FileDescriptor(
      ::openat(directory_, path_.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
  if (!file_.valid()) failure_ = service::file_error("create", path_);
}

PartialFile::~PartialFile() {
  if (!path_.empty() && file_.valid()) ::unlinkat(directory_, path_.c_str(), 0);
}

Status PartialFile::append(std::string_view data) {
  while (!data.empty() && !failure_) {
    const ssize_t written = ::write(file_.get(), data.data(), data.size());
    if (written < 0 && errno == EINTR) continue;
    if (written <= 0) failure_ = service::file_error("write", path_);
    data.remove_prefix(static_cast<std::size_t>(std::max<ssize_t>(written, 0)));
  }
  return status();
}

Status PartialFile::set_mode(mode_t mode) {
  if (!failure_ && ::fchmod(file_.get(), mode) != 0) {
    failure_ = service::file_error("set the mode of", path_);
  }
  return status();
}

void PartialFile::copy_owner(const std::filesystem::path& name) {
  struct stat old {};
  if (failure_ || ::fstatat(directory_, name.c_str(), &old, AT_SYMLINK_NOFOLLOW) != 0) return;
  [[maybe_unused]] const int ignored = ::fchown(file_.get(), old.st_uid, old.st_gid);
}

Status PartialFile::sync() {
  if (!failure_ && ::fsync(file_.get()) != 0) failure_ = service::file_error("sync", path_);
  return status();
}

Status PartialFile::rename(const std::filesystem::path& name, IfExists if_exists) {
  if (failure_) return *failure_;
  const unsigned flags = if_exists == IfExists::kFail ? RENAME_NOREPLACE : 0;
  if (::renameat2(directory_, path_.c_str(), directory_, name.c_str(), flags) == 0) {
    path_.clear();
    return {};
  }
  // NFS lacks RENAME_NOREPLACE. A link also fails if the name exists; the destructor then deletes
  // the temporary name.
  if (errno == EINVAL && flags != 0 &&
      ::linkat(directory_, path_.c_str(), directory_, name.c_str(), 0) == 0) {
    return {};
  }
  failure_ = service::file_error("create", name);
  return *failure_;
}

}  // namespace coord::ctl
