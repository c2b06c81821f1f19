// An LD_PRELOAD library for coordd. The file named by SICK_DISK may have lines "FOLDER MS [N]":
// every Nth durable write in that folder of the data directory takes so much longer, or fails if MS
// is -1. While a file of that name plus ".stall" exists, no durable write completes.
#include <fcntl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <chrono>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <string>
#include <thread>

namespace {

constexpr std::chrono::milliseconds kStallPoll{10};

bool succeeds(int file) {
  const int error_number = errno;
  std::error_code error;
  const auto path = std::filesystem::read_symlink("/proc/self/fd/" + std::to_string(file), error);
  std::ifstream faults(std::getenv("SICK_DISK"));
  bool fails = false;
  long delay_ms = 0;
  static std::atomic<long> writes = 0;
  for (std::string folder; faults >> folder >> delay_ms;) {
    long period = 1;
    if (faults.peek() == ' ') faults >> period;
    if (path.parent_path().filename() != folder || (period > 1 && ++writes % period != 0)) continue;
    fails = fails || delay_ms < 0;
    std::this_thread::sleep_for(std::chrono::milliseconds(delay_ms));
  }
  const std::string stall = std::string(std::getenv("SICK_DISK")) + ".stall";
  while (::access(stall.c_str(), F_OK) == 0) std::this_thread::sleep_for(kStallPoll);
  errno = fails ? EIO : error_number;
  return !fails;
}

}  // namespace

extern "C" {

int fsync(int file) {
  return succeeds(file) ? static_cast<int>(::syscall(SYS_fsync, file)) : -1;
}
int fdatasync(int file) {
  return succeeds(file) ? static_cast<int>(::syscall(SYS_fdatasync, file)) : -1;
}
ssize_t pwrite(int file, const void* data, std::size_t bytes, off_t at) {
  if ((::fcntl(file, F_GETFL) & O_DSYNC) != 0 && !succeeds(file)) return -1;
  return ::syscall(SYS_pwrite64, file, data, bytes, at);
}
// Asynchronous writes could not be delayed.
int io_setup(int, void*) {
  return -ENOSYS;
}

}  // extern "C"
