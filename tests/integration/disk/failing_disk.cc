// An LD_PRELOAD library for coordd. Files in the directory FAILING_DISK cause faults in LMDB:
//
//   short  writes of several pages stop after the first
//   meta   a quota refuses the meta page, which LMDB writes synchronously
//   sync   fdatasync() fails
//   lock   the next mapping of the lock file raises SIGBUS; that removes this file
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#include <cerrno>
#include <cstdlib>
#include <filesystem>
#include <string>

namespace {

namespace fs = std::filesystem;

fs::path path_of(const char* fault) {
  return fs::path(std::getenv("FAILING_DISK")) / fault;
}

bool fails(const char* fault, int file, const char* name = "data.mdb") {
  std::error_code error;
  return fs::exists(path_of(fault), error) &&
         fs::read_symlink("/proc/self/fd/" + std::to_string(file), error).filename() == name;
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
void* mmap(void* address, size_t size, int protection, int flags, int file, off_t offset) noexcept {
  constexpr off_t kPastTheEnd = 1 << 20;
  const bool faults = file >= 0 && fails("lock", file, "lock.mdb") && fs::remove(path_of("lock"));
  return ::mmap64(address, size, protection, flags, file, faults ? kPastTheEnd : offset);
}
int fdatasync(int file) {
  if (!fails("sync", file)) return static_cast<int>(::syscall(SYS_fdatasync, file));
  errno = EIO;
  return -1;
}

}  // extern "C"
