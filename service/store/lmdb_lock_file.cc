#include "service/store/lmdb_lock_file.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <sys/mman.h>
#include <sys/vfs.h>
#include <unistd.h>

#include <cstdint>
#include <cstdio>
#include <fstream>
#include <span>
#include <string>
#include <system_error>

#include "raft/base/check.h"
#include "raft/storage/files.h"
#include "service/store/fault_guard.h"
#include "service/store/layers.h"

namespace coord::service {

namespace {

bool is_on_btrfs(const std::filesystem::path& path) {
  struct statfs system = {};
  return ::statfs(path.c_str(), &system) == 0 &&
         static_cast<std::uint32_t>(system.f_type) == BTRFS_SUPER_MAGIC;
}

Status allocate_lock_file(const std::filesystem::path& path) {
  constexpr std::size_t kLockFileBytes = 8192;  // with the default number of readers
  const int create = is_on_btrfs(path) ? 0 : O_CREAT | O_EXCL;
  const FileDescriptor file(::open(path.c_str(), O_WRONLY | O_CLOEXEC | create, 0600));
  if (!file.valid()) return {};  // it has its blocks, or LMDB reports the error
  Status written = write_fully(file.get(), std::string(kLockFileBytes, '\0'), path);
  if (!written.ok() && create != 0) ::unlink(path.c_str());
  return written;
}

// Empty if there is none.
std::span<char> mapping_of(const std::filesystem::path& path) {
  std::error_code error;
  const std::string name = " " + std::filesystem::canonical(path, error).string();
  if (error) return {};
  std::ifstream mappings("/proc/self/maps");
  for (std::string line; std::getline(mappings, line);) {
    void* begin = nullptr;
    void* end = nullptr;
    if (!line.ends_with(name) || std::sscanf(line.c_str(), "%p-%p", &begin, &end) != 2) continue;
    return {static_cast<char*>(begin), static_cast<char*>(end)};
  }
  return {};
}

void replace_with_memory(std::span<char> mapping, const std::string& content) {
  if (mapping.empty()) return;
  const void* memory = ::mmap(mapping.data(), mapping.size(), PROT_READ | PROT_WRITE,
                              MAP_SHARED | MAP_ANONYMOUS | MAP_FIXED, -1, 0);
  CHECK(memory == mapping.data(), "no memory for LMDB's locks");
  content.copy(mapping.data(), mapping.size());
}

}  // namespace

void open_with_lock_file(const std::filesystem::path& path, const std::function<int()>& open) {
  if (const Status made = allocate_lock_file(path); !made.ok()) throw DatabaseFailure{made.error()};
  // btrfs reserves room once more at the first write through the mapping.
  int code = MDB_SUCCESS;
  if (!guard_faults([&] { code = open(); }).ok()) {
    // mdb_env_close() of LMDB 0.9.31 destroys the mutexes in the mapping, and would fault again.
    replace_with_memory(mapping_of(path), "");
    throw DatabaseFailure{
        make_error(ErrorCode::kStorageFull, "no room to write {}", path.string())};
  }
  lmdb_check(code, "env_open");
  if (is_on_btrfs(path)) {
    // It needs room again after each writeback.
    const std::span<char> mapping = mapping_of(path);
    replace_with_memory(mapping, std::string(mapping.begin(), mapping.end()));
  }
}

}  // namespace coord::service
