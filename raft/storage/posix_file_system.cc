#include "raft/storage/posix_file_system.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <string>
#include <system_error>

#include "raft/storage/files.h"

namespace coord::raft {

namespace {

// Uses the file's current name: the log renames segments while they are open.
Error io_error(int number, const char* failed_to, int descriptor) {
  std::error_code error;
  const auto path =
      std::filesystem::read_symlink("/proc/self/fd/" + std::to_string(descriptor), error);
  return file_error(failed_to, error ? "an open file" : path, number);
}

Status write_all(int descriptor, std::uint64_t offset, std::span<const std::byte> bytes) {
  while (!bytes.empty()) {
    const ssize_t count =
        ::pwrite(descriptor, bytes.data(), bytes.size(), static_cast<off_t>(offset));
    if (count < 0 && errno == EINTR) continue;
    if (count < 0) return io_error(errno, "write", descriptor);
    offset += static_cast<std::uint64_t>(count);
    bytes = bytes.subspan(static_cast<std::size_t>(count));
  }
  return {};
}

class PosixFile final : public File {
 public:
  explicit PosixFile(int descriptor) : file_(descriptor) {}

  Status write_at(std::uint64_t offset, std::span<const std::byte> bytes) override {
    return write_all(file_.get(), offset, bytes);
  }

  Result<std::size_t> read_at(std::uint64_t offset, std::span<std::byte> buffer) override {
    std::size_t done = 0;
    while (done < buffer.size()) {
      const ssize_t count = ::pread(file_.get(), buffer.data() + done, buffer.size() - done,
                                    static_cast<off_t>(offset + done));
      if (count < 0 && errno == EINTR) continue;
      if (count < 0) return io_error(errno, "read", file_.get());
      if (count == 0) break;
      done += static_cast<std::size_t>(count);
    }
    return done;
  }

  Status sync() override {
    // Never retried: after a failure the kernel has marked the pages clean, so a second call would
    // falsely report success.
    if (::fdatasync(file_.get()) != 0) return io_error(errno, "sync", file_.get());
    return {};
  }

  Status allocate(std::uint64_t size) override {
    if (const int number = ::posix_fallocate(file_.get(), 0, static_cast<off_t>(size))) {
      return io_error(number, "allocate", file_.get());
    }
    return {};
  }

  Status truncate(std::uint64_t size) override {
    if (::ftruncate(file_.get(), static_cast<off_t>(size)) != 0) {
      return io_error(errno, "truncate", file_.get());
    }
    return {};
  }

  Result<std::uint64_t> size() override {
    struct stat status = {};
    if (::fstat(file_.get(), &status) != 0) return io_error(errno, "examine", file_.get());
    return static_cast<std::uint64_t>(status.st_size);
  }

  int descriptor() const override { return file_.get(); }

 private:
  const FileDescriptor file_;
};

class PosixBlockFile final : public BlockFile {
 public:
  // If `background` is null, asynchronous writes are disabled.
  PosixBlockFile(int descriptor, BackgroundWrite* background)
      : file_(descriptor), background_(background) {}
  ~PosixBlockFile() override {
    if (writing_) background_->wait();
  }

  Status write(std::uint64_t offset, std::span<const Block> blocks) override {
    return write_all(file_.get(), offset, std::as_bytes(blocks));
  }

  bool can_begin_write() const override { return background_ != nullptr && background_->is_fast(); }

  void begin_write(std::uint64_t offset, std::span<const Block> blocks,
                   std::function<void(Status)> done) override {
    writing_ = true;
    const auto bytes = std::as_bytes(blocks);
    background_->begin(file_.get(), offset, bytes,
                       [this, offset, bytes, done = std::move(done)](std::int64_t result) {
                         writing_ = false;
                         if (result < 0 && result != -EAGAIN && result != -EINTR) {
                           return done(io_error(static_cast<int>(-result), "write", file_.get()));
                         }
                         // A short write is rare: write the rest synchronously.
                         const std::size_t written =
                             result < 0 ? 0 : static_cast<std::size_t>(result);
                         done(write_all(file_.get(), offset + written, bytes.subspan(written)));
                       });
  }

 private:
  const FileDescriptor file_;
  BackgroundWrite* const background_;
  bool writing_ = false;
};

}  // namespace

Result<std::unique_ptr<BlockFile>> PosixFileSystem::open_blocks(const std::filesystem::path& path) {
  constexpr int kFlags = O_WRONLY | O_CLOEXEC | O_DSYNC;
  BackgroundWrite* background = background_;
  int descriptor = ::open(path.c_str(), kFlags | O_DIRECT);
  if (descriptor < 0 && errno == EINVAL) {
    // Not every file system supports O_DIRECT, and without it io_submit() blocks.
    background = nullptr;
    descriptor = ::open(path.c_str(), kFlags);
  }
  if (descriptor < 0) return file_error("open", path);
  return std::unique_ptr<BlockFile>(std::make_unique<PosixBlockFile>(descriptor, background));
}

Result<std::unique_ptr<File>> PosixFileSystem::open(const std::filesystem::path& path, Mode mode) {
  const int access = mode == Mode::kReadExisting ? O_RDONLY : O_RDWR;
  const int create = mode == Mode::kCreateNew ? O_CREAT | O_EXCL : 0;
  const int descriptor = ::open(path.c_str(), access | O_CLOEXEC | create, 0600);
  if (descriptor < 0) return file_error("open", path);
  return std::unique_ptr<File>(std::make_unique<PosixFile>(descriptor));
}

Result<std::vector<std::string>> PosixFileSystem::list(const std::filesystem::path& directory) {
  std::vector<std::string> names;
  std::error_code error;
  std::filesystem::directory_iterator at(directory, error);
  for (; !error && at != std::filesystem::directory_iterator(); at.increment(error)) {
    names.push_back(at->path().filename().string());
  }
  if (error) return file_error("list", directory, error.value());
  std::sort(names.begin(), names.end());
  return names;
}

Status PosixFileSystem::create_directories(const std::filesystem::path& directory) {
  std::error_code error;
  // Outermost first, syncing each parent, so that a power loss cannot remove the log's directory.
  std::filesystem::path made;
  for (const auto& part : directory) {
    made /= part;
    if (::mkdir(made.c_str(), 0700) == 0) {
      const auto parent = made.parent_path();
      const Status synced = sync_directory(parent.empty() ? "." : parent);
      if (!synced.ok()) return synced;
    } else if (const int number = errno; !std::filesystem::is_directory(made, error)) {
      return file_error("create", made, number);
    }
  }
  return {};
}

Status PosixFileSystem::rename(const std::filesystem::path& from, const std::filesystem::path& to) {
  if (::rename(from.c_str(), to.c_str()) != 0) return file_error("rename", from);
  return {};
}

Status PosixFileSystem::remove(const std::filesystem::path& path) {
  if (::unlink(path.c_str()) != 0) return file_error("remove", path);
  return {};
}

// Stricter than coord::sync_directory(): the log refuses a file system that cannot do this.
Status PosixFileSystem::sync_directory(const std::filesystem::path& directory) {
  const FileDescriptor file(::open(directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!file.valid()) return file_error("open", directory);
  if (::fsync(file.get()) != 0) return file_error("sync", directory);
  return {};
}

}  // namespace coord::raft
