#include "client/coordctl/io/new_files.h"

#include <unistd.h>

#include <system_error>

namespace coord::ctl {

bool is_taken(const std::filesystem::path& path) {
  std::error_code ignored;
  return std::filesystem::exists(std::filesystem::symlink_status(path, ignored));
}

Status save_file(const std::filesystem::path& path, mode_t mode, PartialFile::IfExists if_exists,
                 const std::function<Status(PartialFile&)>& write) {
  const Result<std::filesystem::path> target =
      if_exists == PartialFile::IfExists::kReplace ? follow_links(path) : path;
  if (!target) return target.error();
  PartialFile file(*target);
  file.copy_owner();
  Status done = write(file);
  if (done) done = file.set_mode(mode);
  if (done) done = file.sync();
  if (done) done = file.publish(if_exists);
  return done ? sync_directory(target->parent_path() / ".") : done;
}

NewFiles::~NewFiles() {
  for (const std::filesystem::path& path : published_) ::unlink(path.c_str());
}

PartialFile& NewFiles::add(const std::filesystem::path& path, mode_t mode) {
  (void)files_.emplace_back(path).set_mode(mode);  // publish() reports a failure
  return files_.back();
}

Status NewFiles::publish() {
  for (PartialFile& file : files_) {
    if (is_taken(file.path())) {
      return make_error(ErrorCode::kInUse, "{} exists, and is never overwritten",
                        file.path().string());
    }
    if (Status synced = file.sync(); !synced) return synced;
  }
  for (PartialFile& file : files_) {
    if (Status named = file.publish(PartialFile::IfExists::kFail); !named) return named;
    published_.push_back(file.path());
    if (Status synced = sync_directory(file.path().parent_path() / "."); !synced) return synced;
  }
  return {};
}

}  // namespace coord::ctl
