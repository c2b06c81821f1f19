// An LD_PRELOAD library for coordd. While the directory FAILING_DISK holds a file "short", LMDB's
// writes of several pages stop after the first. While it holds a file "sync", fdatasync() fails.
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <filesystem>
#include <string>

namespace {

bool fails(const char* fault, int file) {
  namespace fs = std::filesystem;
  std::error_code error;
  return fs::exists(fs::path(std::getenv("FAILING_DISK")) / fault, error) &&
         fs::read_symlink("/proc/self/fd/" + std::to_string(file), error).filename() == "data.mdb";
}

}  // namespace

extern "C" {

ssize_t writev(int file, const iovec* parts, int count) {
  return ::syscall(SYS_writev, file, parts, fails("short", file) ? 1 : count);
}
int fdatasync(int file) {
  if (!fails("sync", file)) return static_cast<int>(::syscall(SYS_fdatasync, file));
  errno = EIO;
  return -1;
}

}  // extern "C"
