// An LD_PRELOAD library for coordd that slows down syncs and logs those on the event loop. Every
// sync or synchronous write takes COORD_TEST_SYNC_MS longer. Each one on the main thread, which
// runs the loop, appends "pid call" to the file COORD_TEST_LOOP_SYNCS. While the file named by
// COORD_TEST_DISK_HANGS contains the process id, all of them block.
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <cstdlib>
#include <fstream>

namespace {

bool names_this_process(const char* path) {
  pid_t pid = 0;
  return std::ifstream(path) >> pid && pid == ::getpid();
}

void take_long(const char* call) {
  if (::syscall(SYS_gettid) == ::getpid()) {
    const int file = ::open(std::getenv("COORD_TEST_LOOP_SYNCS"),
                            O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0600);
    if (file >= 0) ::dprintf(file, "%d %s\n", ::getpid(), call);  // it leaks if it fails
    ::close(file);
  }
  const timespec time{0, std::atol(std::getenv("COORD_TEST_SYNC_MS")) * 1'000'000};
  ::nanosleep(&time, nullptr);  // the injected latency
  const char* hangs = std::getenv("COORD_TEST_DISK_HANGS");
  const timespec moment{0, 10'000'000};
  while (hangs != nullptr && names_this_process(hangs)) ::nanosleep(&moment, nullptr);
}

}  // namespace

extern "C" {

int fsync(int file) {
  take_long("fsync");
  return static_cast<int>(::syscall(SYS_fsync, file));
}
int fdatasync(int file) {
  take_long("fdatasync");
  return static_cast<int>(::syscall(SYS_fdatasync, file));
}
int msync(void* begin, std::size_t bytes, int flags) {
  if ((flags & MS_SYNC) != 0) take_long("msync");
  return static_cast<int>(::syscall(SYS_msync, begin, bytes, flags));
}

ssize_t pwrite(int file, const void* data, std::size_t bytes, off_t at) {
  if ((::fcntl(file, F_GETFL) & O_DSYNC) != 0) take_long("pwrite");
  return ::syscall(SYS_pwrite64, file, data, bytes, at);
}
// Disable asynchronous I/O, which this library cannot slow down.
int io_setup(int, void*) {
  return -ENOSYS;
}

}  // extern "C"
