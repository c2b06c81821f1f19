// Finds the snapshots and logs in ZooKeeper's directories, which are only read.
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>

#include <cerrno>
#include <charconv>
#include <csignal>
#include <optional>
#include <system_error>

#include "raft/storage/files.h"
#include "service/backup/zookeeper_import/import.h"

namespace coord::service::zookeeper {

namespace fs = std::filesystem;

namespace {

// Does not wait for the writer of a pipe.
FileDescriptor open_data_file(const fs::path& path) {
  return FileDescriptor(::open(path.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK));
}

// Maps the file, because even a small tree may have a log that exceeds the memory.
Result<FileContents> read_data_file(const fs::path& path) {
  const FileDescriptor file = open_data_file(path);
  struct stat status {};
  if (!file.valid() || ::fstat(file.get(), &status) != 0) return file_error("open", path);
  const auto size = static_cast<std::size_t>(status.st_size);
  if (size == 0) return FileContents();
  void* const start = ::mmap(nullptr, size, PROT_READ, MAP_PRIVATE, file.get(), 0);
  if (start == MAP_FAILED) return file_error("map", path);
  return FileContents{.bytes = {static_cast<const char*>(start), size},
                      .mapping = {start, [size](void* mapped) { ::munmap(mapped, size); }}};
}

// ZooKeeper takes no lock, but the kernel refuses a read lease on a file that is open for writing.
// Only the file's owner and root may ask for one.
bool has_writer(const fs::path& path) {
  const FileDescriptor file = open_data_file(path);
  // A broken lease would otherwise end this process with SIGIO.
  return file.valid() && ::fcntl(file.get(), F_SETSIG, SIGURG) == 0 &&
         ::fcntl(file.get(), F_SETLEASE, F_RDLCK) != 0 && errno == EAGAIN;
}

std::optional<std::int64_t> zxid_in_name(std::string_view name, std::string_view prefix) {
  if (!name.starts_with(prefix)) return std::nullopt;
  std::int64_t zxid = -1;
  const char* const end = name.data() + name.size();
  const std::string_view suffix(std::from_chars(name.data() + prefix.size(), end, zxid, 16).ptr,
                                end);
  if (zxid < 0 || !(suffix.empty() || suffix == ".gz" || suffix == ".snappy")) return std::nullopt;
  return zxid;
}

Status list_data_files(fs::path directory, std::string_view prefix,
                       std::multimap<std::int64_t, DataFile>& files) {
  std::error_code error;
  if (fs::exists(directory / "version-2", error)) directory /= "version-2";
  for (fs::directory_iterator entry(directory, error), end; !error && entry != end;
       entry.increment(error)) {
    const fs::path& path = entry->path();
    if (const auto zxid = zxid_in_name(path.filename().string(), prefix)) {
      files.emplace(*zxid, DataFile{.name = path.string(),
                                    .read = [path] { return read_data_file(path); },
                                    .is_being_written = has_writer(path)});
    }
  }
  if (!error) return {};
  return make_error(ErrorCode::kIo, "cannot list {}: {}", directory.string(), error.message());
}

}  // namespace

Result<DataFiles> find_data_files(const ImportOptions& options) {
  const fs::path& data = options.data_directory;
  const fs::path& logs = options.log_directory.empty() ? data : options.log_directory;
  DataFiles files;
  if (Status listed = list_data_files(data, "snapshot.", files.snapshots); !listed) {
    return listed.error();
  }
  if (Status listed = list_data_files(logs, "log.", files.logs); !listed) return listed.error();
  // The first zxid of a single server, and that of an ensemble.
  const bool has_first_log = files.logs.contains(1) || files.logs.contains(0x100000001);
  if (files.snapshots.empty() && !has_first_log) {
    return make_error(ErrorCode::kCorrupt, "{} has no snapshot: name the dataDir of zoo.cfg",
                      data.string());
  }
  return files;
}

}  // namespace coord::service::zookeeper
