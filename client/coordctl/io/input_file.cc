#include "client/coordctl/io/input_file.h"

#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdlib>

namespace coord::ctl {

namespace {

using namespace std::string_view_literals;

struct Signature {
  std::size_t offset;
  std::string_view bytes;
  FileKind kind;
};

constexpr FileKind foreign(std::string_view what, std::string_view advice = {}) {
  return {FileKind::Type::kForeign, what, advice};
}

constexpr FileKind kBackupKind{FileKind::Type::kBackup, "a backup",
                               "coordctl snapshot restore creates a cluster from it"};
constexpr FileKind kExportKind{FileKind::Type::kExport, "an export",
                               "coordctl import writes its keys to a running cluster"};

constexpr std::size_t kSignatureBytesMax = 512;
constexpr auto kSignatures = std::to_array<Signature>({
    // The header of service/store/record_file.h. Kind 1 is a checkpoint's journal.
    {0, "coordrec\1\0\0\0\1\0\0\0"sv, foreign("the journal of a member's state")},
    {0, "coordrec", kBackupKind},
    {0, "ZKSN\0"sv,
     foreign("a snapshot of ZooKeeper",
             "coordctl snapshot import-zookeeper makes a backup from its data directory")},
    // The magic numbers of bbolt and LMDB follow a page header.
    {16,
     "\xed\xda\x0c\xed",
     {FileKind::Type::kEtcdSnapshot, "a snapshot of etcd", kBackupKind.advice}},
    {16, "\xde\xc0\xef\xbe",
     foreign("a member's state file",
             "coordctl snapshot recover makes a backup from its data directory")},
});

// Whether the text starts like something that `import` reads.
bool starts_like_export(std::string_view bytes) {
  constexpr std::string_view kMarkAndSpaces = "\xef\xbb\xbf \t\r\n";
  std::string text(bytes);
  std::erase_if(text, [&](char c) { return kMarkAndSpaces.contains(c); });
  return text.starts_with(R"({"key":)") || text.starts_with(R"([{"key":)") ||
         text.starts_with(R"({"header":)");
}

}  // namespace

Result<InputFile> InputFile::open(const std::string& path) {
  const std::string name = path == "-" ? "standard input" : path;
  FileDescriptor file(path == "-" ? ::fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, 0)
                                  : ::open(path.c_str(), O_RDONLY | O_NOCTTY | O_CLOEXEC));
  if (!file.valid()) return file_error("open", name);
  InputFile input(name, std::move(file));
  if (input.is_terminal()) return input;
  std::string first(kSignatureBytesMax, '\0');
  const Result<std::size_t> size = input.read(first);
  if (!size) return size.error();
  input.first_bytes_ = first.substr(0, *size);
  return input;
}

bool InputFile::is_terminal() const {
  return ::isatty(file_.get()) == 1;
}

bool InputFile::is_block_device() const {
  struct stat status {};
  return ::fstat(file_.get(), &status) == 0 && S_ISBLK(status.st_mode);
}

FileKind InputFile::kind() const {
  const std::string_view bytes = first_bytes_;
  if (bytes.empty()) return {FileKind::Type::kEmpty, "empty", {}};
  if (starts_like_export(bytes)) return kExportKind;
  for (const Signature& signature : kSignatures) {
    if (bytes.substr(std::min(signature.offset, bytes.size())).starts_with(signature.bytes)) {
      return signature.kind;
    }
  }
  return {};
}

Error InputFile::wrong_kind(std::string_view wanted) const {
  const FileKind found = kind();
  if (found.what.empty()) {
    return make_error(ErrorCode::kCorrupt, "{} is not {}, unless it is compressed or encrypted",
                      name_, wanted);
  }
  return make_error(ErrorCode::kCorrupt, "{} is {}, not {}{}{}", name_, found.what, wanted,
                    found.advice.empty() ? "" : ": ", found.advice);
}

Result<std::size_t> InputFile::read(std::span<char> buffer) {
  const std::size_t kept = first_bytes_.copy(buffer.data(), buffer.size(), first_bytes_taken_);
  first_bytes_taken_ += kept;
  const Result<std::size_t> size = read_fully(file_.get(), buffer.subspan(kept), name_);
  if (!size) return size.error();
  return kept + *size;
}

std::string temporary_directory() {
  const char* const variable = std::getenv("TMPDIR");
  return variable != nullptr && *variable != '\0' ? variable : "/tmp";
}

Result<FileDescriptor> open_temporary_copy() {
  std::string path = temporary_directory() + "/coordctl-XXXXXX";
  FileDescriptor file(::mkostemp(path.data(), O_CLOEXEC));
  if (!file.valid()) return temporary_copy_error();
  ::unlink(path.c_str());
  return file;
}

Error temporary_copy_error() {
  return file_error("keep a temporary copy of the input (TMPDIR) in", temporary_directory());
}

}  // namespace coord::ctl
