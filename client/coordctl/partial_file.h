// PartialFile: a file that is written under a temporary name and renamed once it is complete.
//
// It is created with mode 0600, so other users can never read it unless set_mode() allows that. It
// is deleted on destruction unless it was renamed. After a failure, every call returns that
// failure.
#pragma once

#include <fcntl.h>
#include <sys/types.h>

#include <cstdint>
#include <filesystem>
#include <optional>
#include <string_view>

#include "raft/base/result.h"
#include "service/store/files.h"

namespace coord::ctl {

class PartialFile final {
 public:
  enum class IfExists : std::uint8_t { kReplace, kFail };

  // Paths are relative to `directory`. A leftover at `path` is deleted, never opened or followed.
  explicit PartialFile(std::filesystem::path path, int directory = AT_FDCWD);
  ~PartialFile();
  PartialFile(const PartialFile&) = delete;
  PartialFile& operator=(const PartialFile&) = delete;

  const std::filesystem::path& path() const { return path_; }
  Status status() const { return failure_ ? Status(*failure_) : Status::success(); }
  Status append(std::string_view data);
  Status set_mode(mode_t mode);
  // Takes the owner and group of `name` if that file exists and this process may, so that a service
  // can still read a file that root has replaced.
  void copy_owner(const std::filesystem::path& name);
  Status sync();
  // Atomic. Durable only after the caller has synced the directory.
  Status rename(const std::filesystem::path& name, IfExists if_exists = IfExists::kReplace);

 private:
  std::filesystem::path path_;  // empty after rename()
  const int directory_;
  service::FileDescriptor file_;
  std::optional<Error> failure_;
};

}  // namespace coord::ctl
