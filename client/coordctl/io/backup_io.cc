#include "client/coordctl/io/backup_io.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <array>
#include <cstddef>
#include <future>
#include <memory>
#include <span>
#include <utility>

#include "client/coordctl/io/input_file.h"
#include "client/coordctl/io/text.h"
#include "service/backup/archive/contents.h"
#include "service/backup/etcd_snapshot/reader.h"

namespace coord::ctl {

namespace {

// File systems leave up to 64 KiB at the start of a device unused.
Result<bool> is_blank_device(InputFile& file) {
  if (!file.is_block_device()) return false;
  std::string start(std::size_t{1} << 20, '\0');
  if (const Result<std::size_t> size = file.read(start); !size) return size.error();
  return start.find_first_not_of('\0') == std::string::npos;
}

Status check_replaceable(const std::string& path) {
  const auto refuse = [](const Error& why) {
    return make_error(ErrorCode::kInUse, "{}; name another file, or add --overwrite to replace it",
                      why.message);
  };
  Result<InputFile> old = InputFile::open(path);
  if (!old) return refuse(old.error());
  const FileKind kind = old->kind();
  if (kind.type == FileKind::Type::kBackup || kind.type == FileKind::Type::kEmpty) return {};
  const Result<bool> blank = is_blank_device(*old);
  if (!blank) return refuse(blank.error());
  if (*blank) return {};
  return refuse(make_error(ErrorCode::kInUse, "{} exists and is {}{}not a backup", path, kind.what,
                           kind.what.empty() ? "" : ", "));
}

// etcd's file is not read in order, so a pipe is copied first.
Result<service::BackupSource> open_etcd_snapshot(InputFile& input) {
  FileDescriptor file(::fcntl(input.descriptor(), F_DUPFD_CLOEXEC, 0));
  if (service::etcd::is_snapshot(file)) {
    return service::etcd::open_snapshot(std::move(file), input.name());
  }
  auto copy = open_temporary_copy();
  if (!copy) return copy.error();
  std::string buffer(std::size_t{1} << 20, '\0');
  while (true) {
    const Result<std::size_t> size = input.read(buffer);
    if (!size) return size.error();
    if (*size == 0) return service::etcd::open_snapshot(*std::move(copy), input.name());
    const Status written =
        write_fully(copy->get(), {buffer.data(), *size}, "a copy of the input in TMPDIR");
    if (!written) return written.error();
  }
}

}  // namespace

Result<service::BackupSource> open_backup(const std::string& path) {
  if (const auto archive = service::archive::list_contents(path);
      path != "-" && archive && !archive->cluster.is_zero()) {
    return make_error(ErrorCode::kCorrupt,
                      "{} is an archive: coordctl snapshot replay makes a backup from it", path);
  }
  Result<InputFile> opened =
      InputFile::open(path == "-" ? path : service::etcd::find_database(path).string());
  if (!opened) return opened.error();
  const auto file = std::make_shared<InputFile>(*std::move(opened));
  if (file->is_terminal()) {
    return make_error(ErrorCode::kInvalidArgument,
                      "{} is a terminal: name a backup, or pipe one in", file->name());
  }
  if (file->kind().type == FileKind::Type::kEtcdSnapshot) return open_etcd_snapshot(*file);
  if (file->kind().type != FileKind::Type::kBackup) return file->wrong_kind("a backup");
  return service::BackupSource{
      .read = [file](std::span<char> buffer) { return file->read(buffer); },
      .name = file->name(),
      .is_padded = file->is_block_device()};
}

Result<OutputFile> create_backup(const std::string& path, bool overwrite) {
  if (struct stat old{}; path != "-" && ::stat(path.c_str(), &old) == 0) {
    if (S_ISDIR(old.st_mode)) {
      return make_error(ErrorCode::kInvalidArgument,
                        "{} is a directory: name a file in it, or use snapshot save with --keep N",
                        brief(path));
    }
    const bool holds_data = S_ISBLK(old.st_mode) || (S_ISREG(old.st_mode) && old.st_size > 0);
    if (holds_data && !overwrite) {
      if (Status replaceable = check_replaceable(path); !replaceable) return replaceable.error();
    }
  }
  Result<OutputFile> output = OutputFile::open(path);
  if (output && output->is_terminal()) {
    return make_error(ErrorCode::kInvalidArgument,
                      "a backup is binary and cannot go to a terminal: name a file, or redirect "
                      "standard output (with ssh, docker or kubectl, leave out -t)");
  }
  if (output && output->is_standard_error()) {
    return make_error(ErrorCode::kInvalidArgument,
                      "standard error goes to the same place as the backup (as after 2>&1 or "
                      "under nohup), where messages would damage it: redirect it elsewhere");
  }
  return output;
}

// The producer pushes bytes and the verifier pulls them, so a pipe and a thread connect the two.
Result<service::BackupSummary> write_backup(const service::ByteSink& output,
                                            const ProduceBackup& produce) {
  const std::string name = "the new backup";
  std::array<int, 2> ends{};
  if (::pipe2(ends.data(), O_CLOEXEC) != 0) return file_error("create a pipe for", name);
  const FileDescriptor to_verify(ends[0]);
  const service::ByteSource read = [&](std::span<char> buffer) {
    return read_fully(to_verify.get(), buffer, name);
  };
  std::future<Result<service::BackupSummary>> verified;
  Status produced;
  {
    // Closing it ends the verifier, also when `produce` throws.
    const FileDescriptor to_verifier(ends[1]);
    verified = std::async(std::launch::async, [&] {
      Result<service::BackupSummary> summary = service::read_backup({.read = read, .name = name});
      // After an error, the producer must not block on a full pipe.
      std::array<char, 4096> rest{};
      while (true) {
        const Result<std::size_t> size = read(rest);
        if (!size || *size == 0) return summary;
      }
    });
    produced = produce([&](std::string_view bytes) {
      const Status written = output(bytes);
      return written ? write_fully(to_verifier.get(), bytes, name) : written;
    });
  }
  Result<service::BackupSummary> summary = verified.get();
  if (!produced) return produced.error();
  return summary;
}

}  // namespace coord::ctl
