// PartialFile: a file that gets its name once it is complete.
//
// Until then it has no name, so a killed process leaves nothing behind. Where the file system
// cannot do that, it has a random one. Several processes may write the same file: the last to
// finish wins.
//
// It is created with mode 0600, so other users can never read it unless set_mode() allows that. It
// is deleted on destruction unless it was published. After a failure, every call returns that
// failure.
#pragma once

#include <fcntl.h>
#include <sys/types.h>

#include <cstdint>
#include <filesystem>
#include <optional>
#include <string_view>

#include "raft/base/result.h"
#include "raft/storage/files.h"

namespace coord::ctl {

// The absolute path that a chain of symbolic links ends at, which need not exist. It stops at a
// link in /proc, which stands for an open descriptor and not for a name.
Result<std::filesystem::path> follow_links(const std::filesystem::path& path);

class PartialFile final {
 public:
  enum class IfExists : std::uint8_t { kReplace, kFail };

  // `path` is the final name, relative to `directory`.
  explicit PartialFile(std::filesystem::path path, int directory = AT_FDCWD);
  ~PartialFile();
  PartialFile(const PartialFile&) = delete;
  PartialFile& operator=(const PartialFile&) = delete;

  const std::filesystem::path& path() const { return path_; }
  Status status() const { return failure_ ? Status(*failure_) : Status::success(); }
  Status append(std::string_view data);
  Status set_mode(mode_t mode);
  // Takes the owner and group of the file that it will replace, if this process may, so that a
  // service can still read a file that root has replaced.
  void copy_owner();
  Status sync();
  // For a final name that depends on the content. The directory stays.
  void set_name(const std::filesystem::path& name) { path_.replace_filename(name); }
  // Atomic. Replaces only a regular file. Durable only after the caller has synced the directory.
  Status publish(IfExists if_exists = IfExists::kReplace);

 private:
  bool rename(IfExists if_exists);

  std::filesystem::path path_;
  const int directory_;
  const std::filesystem::path temporary_path_;
  bool has_temporary_path_ = false;
  FileDescriptor file_;
  std::optional<Error> failure_;
};

}  // namespace coord::ctl
