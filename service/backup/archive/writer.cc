#include "service/backup/archive/writer.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cerrno>
#include <utility>

#include "service/state/command_reader.h"

namespace coord::service::archive {

namespace fs = std::filesystem;

namespace {

// False for the entries that an idle cluster makes too.
bool is_change(const raft::Entry& entry) try {
  if (entry.type != raft::EntryType::kCommand) return false;
  CommandReader reader(entry.payload);
  const auto command = reader.get();
  return !command.isRenew() && !command.isCompact() && !command.isRecordBackup();
} catch (const kj::Exception&) {
  return false;
}

Status write_at(const FileDescriptor& file, std::uint64_t offset, std::string_view bytes,
                const fs::path& path) {
  if (::lseek(file.get(), static_cast<off_t>(offset), SEEK_SET) < 0) {
    return file_error("write", path);
  }
  return write_fully(file.get(), bytes, path);
}

Status cut_to(const FileDescriptor& file, std::uint64_t bytes, const fs::path& path) {
  return ::ftruncate(file.get(), static_cast<off_t>(bytes)) == 0 ? Status()
                                                                 : file_error("truncate", path);
}

// `bytes`: the size that it must have, if that is known.
Status check_same(const FileDescriptor& file, const fs::path& path,
                  std::optional<std::uint64_t> bytes = {}) {
  struct stat open {};
  struct stat named {};
  if (::fstat(file.get(), &open) == 0 && ::stat(path.c_str(), &named) == 0 &&
      open.st_dev == named.st_dev && open.st_ino == named.st_ino &&
      (!bytes || std::cmp_equal(open.st_size, *bytes))) {
    return {};
  }
  return make_error(ErrorCode::kIo, "{} was moved, deleted or changed while in use", path.string());
}

}  // namespace

Result<Writer> Writer::open(const fs::path& directory, milliseconds finish_after) {
  if (Status made = make_private_directory(directory); !made.ok()) return made.error();
  if (::access((directory / kClosedName).c_str(), F_OK) == 0) {
    return make_error(ErrorCode::kWrongCluster,
                      "the archive is closed, because its cluster's disks were put back to an "
                      "older copy");
  }
  Writer writer;
  writer.directory_ = directory;
  writer.finish_after_ = finish_after;
  const fs::path path = directory / kEndName;
  writer.end_file_ = FileDescriptor(::open(path.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, 0600));
  if (!writer.end_file_.valid()) return file_error("create", path);
  if (::flock(writer.end_file_.get(), LOCK_EX | LOCK_NB) != 0) {
    if (errno != EWOULDBLOCK) return file_error("lock", path);
    return make_error(ErrorCode::kInUse, "another snapshot follow is writing to {}",
                      directory.string());
  }
  const auto archive = list_contents(directory);
  if (!archive.ok()) return archive.error();
  if (Status resumed = writer.resume(*archive); !resumed.ok()) return resumed.error();
  return writer;
}

// Continues after the last intact entry. Those in a damaged part are fetched again, if possible.
Status Writer::resume(const Contents& archive) {
  cluster_ = archive.cluster;
  if (archive.end) promised_ = archive.end->entry.index;
  for (auto file = archive.entries.rbegin(); file != archive.entries.rend(); ++file) {
    auto reader =
        file->current ? Result<BlockReader>(*file->current) : BlockReader::open(file->path);
    if (!reader.ok() && reader.error().code == ErrorCode::kCorrupt) continue;
    if (!reader.ok()) return reader.error();
    auto block = reader->next();
    for (; block.ok() && !block->is_last; block = reader->next()) mark_ = block->mark;
    if (!block.ok() && block.error().code != ErrorCode::kCorrupt) return block.error();
    if (reader->end().entry.index == file->after) continue;
    end_.entry = reader->end().entry;
    continues_ = end_.entry.index;
    if (!file->current) return {};
    file_ = FileDescriptor(::open(file->path.c_str(), O_WRONLY | O_CLOEXEC));
    if (!file_.valid()) return file_error("open", file->path);
    first_ = file->after.next();
    end_ = reader->end();
    finish_at_ = Time::min();  // its age is unknown
    return cut_to(file_, end_.bytes, file->path);
  }
  if (archive.backups.empty()) return {};
  if (const auto mark = peek_backup(archive.backups.back()); mark.ok()) end_.entry = mark->entry;
  continues_ = end_.entry.index;
  return {};
}

Status Writer::append(std::vector<raft::Entry> entries, const std::optional<Mark>& mark) {
  if (Status in_place = check_in_place(); !in_place.ok()) return in_place;
  const Time now = std::chrono::steady_clock::now();
  if (!entries.empty()) {
    const bool changes = std::ranges::any_of(entries, is_change);
    Status written = write({.entries = std::move(entries), .mark = mark.value_or(mark_)});
    if (!written.ok()) return written;
    const milliseconds wait = changes ? finish_after_ : milliseconds(kIdleFileAge);
    finish_at_ = std::min(finish_at_, now + wait);
  }
  if (mark) {
    mark_ = *mark;
    if (Status written = write_end(); !written.ok()) return written;
  }
  return now >= finish_at_ || end_.bytes >= kFileBytes ? finish() : Status();
}

Status Writer::skip_to(ClusterId cluster, raft::LogId entry) {
  if (Status finished = finish(); !finished.ok()) return finished;
  cluster_ = cluster;
  end_.entry = entry;
  return {};
}

Status Writer::finish() {
  if (end_.bytes == 0) return {};
  Status done = check_in_place();
  if (done.ok()) done = write({.mark = mark_, .is_last = true});
  if (!done.ok()) return done;
  done = rename_durably(directory_ / kCurrentName,
                        directory_ / entries_name(cluster_, first_, end_.entry.index));
  // Never kStorageFull: the file may have either name now, which only a new look tells.
  if (!done.ok()) return make_error(ErrorCode::kIo, "{}", done.error().message);
  file_ = {};
  end_.bytes = 0;
  continues_ = end_.entry.index;
  finish_at_ = Time::max();
  return {};
}

Status Writer::close_for_good(const std::string& why) const {
  const Status written = write_and_sync(directory_ / kClosedName, why + "\n");
  return written.ok() ? sync_directory(directory_) : written;
}

Status Writer::write(const Block& block) {
  const fs::path path = directory_ / kCurrentName;
  FileEnd end = end_;
  std::string bytes;
  if (end_.bytes == 0) {
    // A file of that name has no intact entry. It is not reused, because it may have other names.
    ::unlink(path.c_str());
    file_ = FileDescriptor(::open(path.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
    if (!file_.valid()) return file_error("create", path);
    if (Status synced = sync_directory(directory_); !synced.ok()) return synced;
    first_ = end_.entry.index.next();
    bytes = encode(FileHeader{cluster_, end_.entry, continues_}, end);
  }
  bytes += encode(block, end);
  Status written = write_at(file_, end_.bytes, bytes, path);
  if (written.ok() && ::fdatasync(file_.get()) != 0) written = file_error("sync", path);
  if (written.ok()) end_ = end;
  // After a failed sync the pages look intact, but may never reach the disk.
  if (!written.ok()) static_cast<void>(cut_to(file_, end_.bytes, path).ok());
  return written;
}

// Not synced: an older end only promises less.
Status Writer::write_end() {
  if (mark_.entry.index < promised_) return {};
  FileEnd end;
  std::string bytes = encode(FileHeader{.cluster = cluster_}, end);
  bytes += encode(Block{.mark = mark_}, end);
  return write_at(end_file_, 0, bytes, directory_ / kEndName);
}

Status Writer::check_in_place() const {
  const Status locked = check_same(end_file_, directory_ / kEndName);
  if (!locked.ok() || end_.bytes == 0) return locked;
  return check_same(file_, directory_ / kCurrentName, end_.bytes);
}

}  // namespace coord::service::archive
