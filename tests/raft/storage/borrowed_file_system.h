// Passes every call on to a file system that it does not own.
#pragma once

#include "raft/storage/file_system.h"

namespace coord::raft::testing {

class BorrowedFileSystem : public FileSystem {
 public:
  explicit BorrowedFileSystem(FileSystem& files) : files_(files) {}
  Result<std::unique_ptr<File>> open(const std::filesystem::path& path, Mode mode) override {
    return files_.open(path, mode);
  }
  Result<std::unique_ptr<BlockFile>> open_blocks(const std::filesystem::path& path) override {
    return files_.open_blocks(path);
  }
  Result<std::vector<std::string>> list(const std::filesystem::path& directory) override {
    return files_.list(directory);
  }
  Status create_directories(const std::filesystem::path& directory) override {
    return files_.create_directories(directory);
  }
  Status rename(const std::filesystem::path& from, const std::filesystem::path& to) override {
    return files_.rename(from, to);
  }
  Status remove(const std::filesystem::path& path) override { return files_.remove(path); }
  Status sync_directory(const std::filesystem::path& directory) override {
    return files_.sync_directory(directory);
  }

 private:
  FileSystem& files_;
};

}  // namespace coord::raft::testing
