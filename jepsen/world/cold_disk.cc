// cold-disk FOLDER: mounts a FUSE file system over the folder, which passes every call through. The
// kernel's page cache is in front of it, so it also serves the faults of mapped files.
//
// Opening a file with O_NOATIME evicts that file from the cache. From then on, all reads are slow.
#define FUSE_USE_VERSION 312
#include <dirent.h>
#include <err.h>
#include <fcntl.h>
#include <fuse3/fuse.h>
#include <sys/resource.h>
#include <unistd.h>

#include <atomic>
#include <cerrno>
#include <chrono>
#include <cstdio>
#include <string>
#include <thread>

namespace {

// A busy network volume: 5 ms for each read, and 125 MB a second. Concurrent reads overlap.
constexpr std::chrono::milliseconds kSeekTime{5};
constexpr std::chrono::nanoseconds kByteTime{8};
constexpr unsigned kConcurrentCallsMax = 128;

std::atomic<bool> is_cold = false;

using Path = const char*;
using File = fuse_file_info*;

// The working directory is the folder that the mount hides.
std::string hidden(Path path) {
  return std::string(".") + path;
}

int descriptor(File file) {
  return static_cast<int>(file->fh);
}

int reply(long result) {
  return result < 0 ? -errno : static_cast<int>(result);
}

void* configure(fuse_conn_info* connection, fuse_config* config) {
  connection->max_background = connection->congestion_threshold = kConcurrentCallsMax;
  connection->want &= ~unsigned{FUSE_CAP_AUTO_INVAL_DATA};  // or each write would empty the cache
  config->use_ino = 1;
  config->nullpath_ok = 1;  // for files that are deleted while open
  config->hard_remove = 1;
  return nullptr;
}

int create_file(Path path, mode_t mode, File file) {
  const int opened = ::open(hidden(path).c_str(), file->flags & ~(O_DIRECT | O_DSYNC), mode);
  if (opened < 0) return -errno;
  file->fh = static_cast<unsigned>(opened);
  if ((file->flags & O_NOATIME) != 0) {
    is_cold = true;
  } else {
    file->keep_cache = 1;
  }
  return 0;
}

int read_file(Path, char* data, std::size_t bytes, off_t at, File file) {
  if (is_cold) std::this_thread::sleep_for(kSeekTime + bytes * kByteTime);
  return reply(::pread(descriptor(file), data, bytes, at));
}

int list_folder(Path, void* list, fuse_fill_dir_t add, off_t, File file, fuse_readdir_flags) {
  DIR* const folder = ::fdopendir(::dup(descriptor(file)));
  if (folder == nullptr) return -errno;
  ::rewinddir(folder);
  while (const dirent* entry = ::readdir(folder)) add(list, entry->d_name, nullptr, 0, {});
  return reply(::closedir(folder));
}

// Without `fsync`, a sync succeeds at once. sick_disk.cc gives it a duration.
fuse_operations operations() {
  fuse_operations all = {};
  all.init = configure;
  all.create = create_file;
  all.open = all.opendir = [](Path path, File file) { return create_file(path, 0, file); };
  all.release = all.releasedir = [](Path, File file) { return reply(::close(descriptor(file))); };
  all.read = read_file;
  all.readdir = list_folder;
  all.write = [](Path, const char* data, std::size_t bytes, off_t at, File file) {
    return reply(::pwrite(descriptor(file), data, bytes, at));
  };
  all.getattr = [](Path path, struct stat* status, File file) {
    return reply(file ? ::fstat(descriptor(file), status) : ::lstat(hidden(path).c_str(), status));
  };
  all.truncate = [](Path path, off_t bytes, File file) {
    return reply(file ? ::ftruncate(descriptor(file), bytes)
                      : ::truncate(hidden(path).c_str(), bytes));
  };
  all.fallocate = [](Path, int mode, off_t at, off_t bytes, File file) {
    return reply(::fallocate(descriptor(file), mode, at, bytes));
  };
  all.rename = [](Path from, Path to, unsigned flags) {
    return reply(::renameat2(AT_FDCWD, hidden(from).c_str(), AT_FDCWD, hidden(to).c_str(), flags));
  };
  all.link = [](Path from, Path to) {
    return reply(::link(hidden(from).c_str(), hidden(to).c_str()));
  };
  all.mkdir = [](Path path, mode_t mode) { return reply(::mkdir(hidden(path).c_str(), mode)); };
  all.unlink = all.rmdir = [](Path path) { return reply(std::remove(hidden(path).c_str())); };
  all.statfs = [](Path, struct statvfs* space) { return reply(::statvfs(".", space)); };
  return all;
}

}  // namespace

int main(int count, char** arguments) {
  if (count != 2 || arguments[1][0] != '/') ::errx(2, "usage: cold-disk /FOLDER");
  if (::chdir(arguments[1]) != 0) ::err(1, "%s", arguments[1]);
  ::setpriority(PRIO_PROCESS, 0, -15);  // a busy machine must not slow the disk
  const fuse_operations all = operations();
  fuse_args no_options = FUSE_ARGS_INIT(1, arguments);
  fuse* const file_system = ::fuse_new(&no_options, &all, sizeof(all), nullptr);
  if (file_system == nullptr || ::fuse_mount(file_system, arguments[1]) != 0) return 1;
  fuse_loop_config* const threads = ::fuse_loop_cfg_create();
  ::fuse_loop_cfg_set_max_threads(threads, kConcurrentCallsMax);
  return ::fuse_loop_mt(file_system, threads);
}
