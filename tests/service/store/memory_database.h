// A database in memory, on a disk of the test's own: it forgets what was not committed, and a
// commit that the machine did not survive has happened or not, as the seed says.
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

// What is durable of all databases. Its commits are operations of `files`, so that a test can stop
// the machine at each of them.
class MemoryDisk {
 public:
  struct Contents {
    std::array<std::map<std::string, std::string>, kTableCount> tables;
    std::map<std::string, std::string> properties;
  };

  explicit MemoryDisk(raft::testing::FaultFileSystem& files, std::uint64_t seed = 1)
      : files_(files), random_(seed) {}

  OpenDatabase opener();
  // Damage at rest.
  Contents& at(const std::filesystem::path& directory) { return databases_[directory]; }

 private:
  class Open;
  class Read;
  class Write;

  // Puts the contents there, unless the machine stops first: then perhaps, and an error.
  Status store(const std::filesystem::path& directory, const Contents& contents);

  raft::testing::FaultFileSystem& files_;
  Prng random_;
  std::map<std::filesystem::path, Contents> databases_;
};

}  // namespace coord::service
