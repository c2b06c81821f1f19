// An in-memory Database on a simulated disk. It loses what was not committed, and the random seed
// decides whether a commit that a crash interrupted took effect.
#pragma once

#include <array>
#include <filesystem>
#include <map>
#include <memory>
#include <string>

#include "raft/base/prng.h"
#include "service/store/database.h"
#include "tests/raft/storage/fault_file_system.h"

namespace coord::service {

// The durable contents of all databases. Commits count as operations of `files`, so that a test can
// crash the machine at each of them.
class MemoryDisk {
 public:
  struct Contents {
    std::array<std::map<std::string, std::string>, kTableCount> tables;
    std::map<std::string, std::string> properties;
  };

  explicit MemoryDisk(raft::testing::FaultFileSystem& files, std::uint64_t seed = 1)
      : files_(files), random_(seed) {}

  // With small value files on the simulated disk.
  OpenDatabase opener();
  // For injecting corruption into stored data.
  Contents& at(const std::filesystem::path& directory) { return databases_[directory]; }

 private:
  class Open;
  class Read;
  class Write;

  // Stores the contents. If the machine crashes first, returns an error and may or may not store.
  Status store(const std::filesystem::path& directory, const Contents& contents);

  raft::testing::FaultFileSystem& files_;
  Prng random_;
  std::map<std::filesystem::path, Contents> databases_;
};

}  // namespace coord::service
