// An LD_PRELOAD library for coordd: a slow disk behind an empty page cache. A pread() waits if it
// covers a page that the process has not read before. Mapped files are not slowed.
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <array>
#include <atomic>
#include <chrono>
#include <thread>

namespace {

// A small cloud volume: 500 reads or 125 MB a second.
constexpr std::chrono::microseconds kReadTime{2000};
constexpr std::chrono::microseconds kPageTime{32};
constexpr std::size_t kPageBytes = 4096;

// A direct-mapped cache of 4 GiB. Returns whether the page was missing.
bool load(std::size_t inode, std::size_t page) {
  static std::array<std::atomic<std::size_t>, 1 << 20> cache;
  const std::size_t tag = inode * 0x9e3779b97f4a7c15 + page;
  return cache[tag % cache.size()].exchange(tag) != tag;
}

}  // namespace

extern "C" ssize_t pread(int file, void* data, std::size_t bytes, off_t at) {
  const ssize_t result = ::syscall(SYS_pread64, file, data, bytes, at);
  struct stat status {};
  if (result <= 0 || ::fstat(file, &status) != 0) return result;
  const auto last = static_cast<std::size_t>(at + result - 1) / kPageBytes;
  int missing = 0;
  for (auto page = static_cast<std::size_t>(at) / kPageBytes; page <= last; ++page) {
    if (load(status.st_ino, page)) ++missing;
  }
  if (missing > 0) std::this_thread::sleep_for(kReadTime + missing * kPageTime);
  return result;
}
