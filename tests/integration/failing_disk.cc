// An LD_PRELOAD library for coordd. Files in the directory FAILING_DISK cause faults in data.mdb:
//
//   short  writes of several pages stop after the first
//   meta   a quota refuses the meta page, which LMDB writes synchronously
//   sync   fdatasync() fails
#include <fcntl.h>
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
ssize_t pwrite(int file, const void* bytes, size_t size, off_t offset) {
  if (!fails("meta", file) || (::fcntl(file, F_GETFL) & O_DSYNC) == 0) {
    return ::syscall(SYS_pwrite64, file, bytes, size, offset);
  }
  errno = EDQUOT;
  return -1;
}
int fdatasync(int file) {
  if (!fails("sync", file)) return static_cast<int>(::syscall(SYS_fdatasync, file));
  errno = EIO;
  return -1;
}

}  // extern "C"
