// Preloaded into coordd: a disk that is slow, and a list of who waited for it.
//
// Every sync, and every write that is one, takes COORD_TEST_SYNC_MS longer. Each one that a
// process's first thread asks for, which runs its loop, is a line in the file
// COORD_TEST_LOOP_SYNCS: the process's number and the call. While the file COORD_TEST_DISK_HANGS
// contains the process id, none of them returns.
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
    ::dprintf(file, "%d %s\n", ::getpid(), call);
    ::close(file);
  }
  const timespec time{0, std::atol(std::getenv("COORD_TEST_SYNC_MS")) * 1'000'000};
  ::nanosleep(&time, nullptr);  // not a wait for something: it is the slowness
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
// There is no asynchronous I/O here, which could not be made slow.
int io_setup(int, void*) {
  return -ENOSYS;
}

}  // extern "C"
