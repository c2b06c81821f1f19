#include "client/coordctl/io/partial_file.h"

#include <fmt/format.h>
#include <linux/magic.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <random>
#include <system_error>
#include <utility>

namespace coord::ctl {

namespace fs = std::filesystem;

namespace {

// An unnamed file gets its name through its entry here: see O_TMPFILE in open(2).
constexpr const char* kOwnDescriptors = "/proc/self/fd";

fs::path random_sibling(const fs::path& path) {
  std::random_device random;
  return path.parent_path() / fmt::format(".coordctl-{:08x}{:08x}.part", random(), random());
}

bool is_in_proc(const fs::path& path) {
  struct statfs system {};
  return ::statfs(path.parent_path().c_str(), &system) == 0 && system.f_type == PROC_SUPER_MAGIC;
}

}  // namespace

Result<fs::path> follow_links(const fs::path& path) {
  // The kernel detects loops, and may refuse another user's link in a shared directory.
  if (struct stat status{}; ::stat(path.c_str(), &status) != 0 && errno != ENOENT) {
    return file_error("access", path);
  }
  constexpr int kLinksMax = 40;  // as in the kernel; the links may change meanwhile
  std::error_code error;
  fs::path at = fs::absolute(path, error);
  if (error) return file_error("access", path, error.value());
  for (int links = 0; links < kLinksMax && !is_in_proc(at); ++links) {
    const fs::path target = fs::read_symlink(at, error);
    if (error) break;
    at = at.parent_path() / target;
  }
  return at;
}

PartialFile::PartialFile(fs::path path, int directory)
    : path_(std::move(path)), directory_(directory), temporary_path_(random_sibling(path_)) {
  const auto create = [this](const fs::path& where, int flags) {
    file_ = FileDescriptor(::openat(directory_, where.c_str(), flags | O_WRONLY | O_CLOEXEC, 0600));
    return file_.valid();
  };
  if (::access(kOwnDescriptors, X_OK) == 0 && create(path_.parent_path() / ".", O_TMPFILE)) return;
  has_temporary_path_ = create(temporary_path_, O_CREAT | O_EXCL);
  if (!has_temporary_path_) failure_ = file_error("create", path_);
}

PartialFile::~PartialFile() {
  if (has_temporary_path_) ::unlinkat(directory_, temporary_path_.c_str(), 0);
}

Status PartialFile::append(std::string_view data) {
  if (failure_) return *failure_;
  if (Status written = write_fully(file_.get(), data, path_); !written) {
    failure_ = written.error();
  }
  return status();
}

Status PartialFile::set_mode(mode_t mode) {
  if (!failure_ && ::fchmod(file_.get(), mode) != 0) {
    failure_ = file_error("set the mode of", path_);
  }
  return status();
}

void PartialFile::copy_owner() {
  struct stat old {};
  if (failure_ || ::fstatat(directory_, path_.c_str(), &old, AT_SYMLINK_NOFOLLOW) != 0) return;
  [[maybe_unused]] const int ignored = ::fchown(file_.get(), old.st_uid, old.st_gid);
}

Status PartialFile::sync() {
  if (!failure_ && ::fsync(file_.get()) != 0) failure_ = file_error("sync", path_);
  return status();
}

Status PartialFile::publish(IfExists if_exists) {
  if (failure_) return *failure_;
  struct stat old {};
  if (::fstatat(directory_, path_.c_str(), &old, AT_SYMLINK_NOFOLLOW) == 0 &&
      !S_ISREG(old.st_mode)) {
    failure_ =
        make_error(ErrorCode::kIo, "cannot replace {}: it is not a regular file", path_.string());
    return *failure_;
  }
  // A link cannot replace a file, so an unnamed file takes the temporary name first.
  has_temporary_path_ =
      has_temporary_path_ ||
      ::linkat(AT_FDCWD, fmt::format("{}/{}", kOwnDescriptors, file_.get()).c_str(), directory_,
               temporary_path_.c_str(), AT_SYMLINK_FOLLOW) == 0;
  if (!has_temporary_path_ || !rename(if_exists)) failure_ = file_error("create", path_);
  return status();
}

bool PartialFile::rename(IfExists if_exists) {
  const unsigned flags = if_exists == IfExists::kFail ? RENAME_NOREPLACE : 0;
  if (::renameat2(directory_, temporary_path_.c_str(), directory_, path_.c_str(), flags) == 0) {
    has_temporary_path_ = false;
    return true;
  }
  // NFS lacks RENAME_NOREPLACE. A link also fails if the name exists; the destructor then deletes
  // the temporary name.
  return errno == EINVAL && flags != 0 &&
         ::linkat(directory_, temporary_path_.c_str(), directory_, path_.c_str(), 0) == 0;
}

}  // namespace coord::ctl
