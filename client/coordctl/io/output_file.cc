#include "client/coordctl/io/output_file.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cerrno>

namespace coord::ctl {

namespace {

// /dev/null is not, even if the stream goes there too.
bool is_same_as_stream(const struct stat& file, int stream) {
  struct stat output {};
  return !S_ISCHR(file.st_mode) && ::fstat(stream, &output) == 0 && output.st_dev == file.st_dev &&
         output.st_ino == file.st_ino;
}

}  // namespace

Result<OutputFile> OutputFile::open(const std::string& path) {
  OutputFile output;
  struct stat found {};
  const bool exists = path != "-" && ::stat(path.c_str(), &found) == 0;
  if (path == "-" || (exists && is_same_as_stream(found, STDOUT_FILENO))) {
    output.path_ = "standard output";
    output.is_standard_output_ = true;
    output.in_place_ = FileDescriptor(::fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, 0));
  } else {
    Result<std::filesystem::path> target = follow_links(path);
    if (!target) return target.error();
    output.path_ = *target;
    if (!exists || (::lstat(target->c_str(), &found) == 0 && S_ISREG(found.st_mode))) {
      output.replacement_ = std::make_unique<PartialFile>(*target);
      if (Status created = output.replacement_->status(); !created) return created.error();
      return output;
    }
    output.in_place_ =
        FileDescriptor(::open(path.c_str(), O_WRONLY | O_TRUNC | O_NOCTTY | O_CLOEXEC));
  }
  if (!output.in_place_.valid()) return file_error("open", output.path_);
  return output;
}

bool OutputFile::is_standard_error() const {
  struct stat file {};
  return ::fstat(in_place_.get(), &file) == 0 && is_same_as_stream(file, STDERR_FILENO);
}

bool OutputFile::is_terminal() const {
  return ::isatty(in_place_.get()) == 1;
}

Status OutputFile::append(std::string_view data) {
  if (replacement_) return replacement_->append(data);
  return write_fully(in_place_.get(), data, path_);
}

Status OutputFile::finish() {
  if (!replacement_) {
    // Pipes, sockets and most character devices cannot be synced.
    if (::fsync(in_place_.get()) == 0 || errno == EINVAL || errno == EROFS) return {};
    return file_error("sync", path_);
  }
  Status done = replacement_->sync();
  if (done) done = replacement_->publish();
  return done ? sync_directory(path_.parent_path()) : done;
}

}  // namespace coord::ctl
