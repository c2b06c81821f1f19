#include "raft/storage/files.h"

#include <fcntl.h>
#include <poll.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>
#include <cstring>
#include <memory>

namespace coord {

namespace {

// Whether to repeat a read or write that has just failed. Waits if it would have blocked.
bool may_retry(int file, short event) {
  if (errno != EAGAIN) return errno == EINTR;
  pollfd waiting{.fd = file, .events = event, .revents = 0};
  return ::poll(&waiting, 1, -1) >= 0 || errno == EINTR;
}

}  // namespace

Error file_error(const char* what, const std::filesystem::path& path, int number) {
  const bool full = number == ENOSPC || number == EDQUOT;
  return make_error(full ? ErrorCode::kStorageFull : ErrorCode::kIo, "cannot {} {}: {}", what,
                    path.string(), std::strerror(number));
}

FileDescriptor::~FileDescriptor() {
  if (fd_ >= 0) ::close(fd_);
}

Status write_and_sync(const std::filesystem::path& path, std::string_view bytes) {
  const FileDescriptor file(::open(path.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600));
  if (!file.valid()) return file_error("create", path);
  if (Status written = write_fully(file.get(), bytes, path); !written) return written;
  if (::fsync(file.get()) != 0) return file_error("sync", path);
  return Status::success();
}

Status sync_directory(const std::filesystem::path& path) {
  const FileDescriptor directory(::open(path.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!directory.valid()) return file_error("open", path);
  // Some file systems cannot sync a directory, and return EINVAL.
  if (::fsync(directory.get()) != 0 && errno != EINVAL) return file_error("sync", path);
  return Status::success();
}

Status make_private_directory(const std::filesystem::path& path) {
  if (::mkdir(path.c_str(), 0700) == 0) return sync_directory(path / "..");
  return errno == EEXIST ? Status() : file_error("create", path);
}

Status rename_durably(const std::filesystem::path& from, const std::filesystem::path& to) {
  if (::rename(from.c_str(), to.c_str()) != 0) return file_error("rename", from);
  return sync_directory(to.parent_path());
}

Result<std::size_t> read_fully(int file, std::span<char> buffer,
                               const std::filesystem::path& name) {
  std::size_t size = 0;
  while (size < buffer.size()) {
    const ssize_t got = ::read(file, buffer.data() + size, buffer.size() - size);
    if (got == 0) break;
    if (got > 0) {
      size += static_cast<std::size_t>(got);
    } else if (!may_retry(file, POLLIN)) {
      return file_error("read", name);
    }
  }
  return size;
}

Status write_fully(int file, std::string_view bytes, const std::filesystem::path& name) {
  while (!bytes.empty()) {
    const ssize_t written = ::write(file, bytes.data(), bytes.size());
    if (written == 0) errno = ENOSPC;  // the end of a device
    if (written > 0) {
      bytes.remove_prefix(static_cast<std::size_t>(written));
    } else if (!may_retry(file, POLLOUT)) {
      return file_error("write", name);
    }
  }
  return Status::success();
}

void prefetch_file(const std::filesystem::path& path, const std::function<bool()>& keep_going) {
  const FileDescriptor file(::open(path.c_str(), O_RDONLY | O_CLOEXEC));
  const auto buffer = std::make_unique<char[]>(kPrefetchBytes);
  for (off_t offset = 0; file.valid() && keep_going();
       offset += static_cast<off_t>(kPrefetchBytes)) {
    if (::pread(file.get(), buffer.get(), kPrefetchBytes, offset) <= 0) return;
  }
}

}  // namespace coord
