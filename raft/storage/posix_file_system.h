// The real file system. Any thread; asynchronous writes follow the rules of BackgroundWrite.
#pragma once

#include "raft/storage/background_write.h"
#include "raft/storage/file_system.h"

namespace coord::raft {

class PosixFileSystem final : public FileSystem {
 public:
  // `background` is optional. It must outlive the files, and its owner must poll it.
  explicit PosixFileSystem(BackgroundWrite* background = nullptr) : background_(background) {}

  Result<std::unique_ptr<File>> open(const std::filesystem::path& path, Mode mode) override;
  Result<std::unique_ptr<BlockFile>> open_blocks(const std::filesystem::path& path) override;
  Result<std::vector<std::string>> list(const std::filesystem::path& directory) override;
  Status create_directories(const std::filesystem::path& directory) override;
  Status rename(const std::filesystem::path& from, const std::filesystem::path& to) override;
  Status remove(const std::filesystem::path& path) override;
  Status sync_directory(const std::filesystem::path& directory) override;

 private:
  BackgroundWrite* const background_;
};

}  // namespace coord::raft
