// InputFile: a file, pipe or device that is read once from its start; "-" is standard input.
//
// It recognizes the files that are mistaken for a backup or an export, so that an error can say
// what the file is and what to do with it.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "raft/base/result.h"
#include "raft/storage/files.h"

namespace coord::ctl {

struct FileKind {
  enum class Type : std::uint8_t { kUnknown, kEmpty, kBackup, kEtcdSnapshot, kExport, kForeign };

  Type type = Type::kUnknown;
  std::string_view what = {};    // completes "FILE is ..."
  std::string_view advice = {};  // may be empty
};

class InputFile final {
 public:
  // Reads the first bytes, unless the file is a terminal.
  static Result<InputFile> open(const std::string& path);

  const std::string& name() const { return name_; }  // for messages
  bool is_terminal() const;
  bool is_block_device() const;
  FileKind kind() const;
  // kCorrupt: "FILE is an export, not `wanted`: ...".
  Error wrong_kind(std::string_view wanted) const;

  // Fills the buffer, unless the file ends first. Returns the number of bytes.
  Result<std::size_t> read(std::span<char> buffer);
  // For a caller that does not use read(): the descriptor is positioned after first_bytes().
  std::string_view first_bytes() const { return first_bytes_; }
  int descriptor() const { return file_.get(); }

 private:
  InputFile(std::string name, FileDescriptor file)
      : name_(std::move(name)), file_(std::move(file)) {}

  std::string name_;
  FileDescriptor file_;
  std::string first_bytes_;
  std::size_t first_bytes_taken_ = 0;  // by read()
};

// TMPDIR, or its default.
std::string temporary_directory();
// An unnamed file in TMPDIR, for a copy of input that can be read only once.
Result<FileDescriptor> open_temporary_copy();
// For a failed system call on that file.
Error temporary_copy_error();

}  // namespace coord::ctl
