// OutputFile: the destination of a stream of bytes that the user names; "-" is standard output.
//
// A regular file is replaced atomically once it is complete, and symbolic links to it stay.
// Anything else is written in place: a pipe, a device, or a descriptor such as /dev/fd/3.
#pragma once

#include <filesystem>
#include <memory>
#include <string>
#include <string_view>

#include "client/coordctl/io/partial_file.h"
#include "raft/base/result.h"
#include "raft/storage/files.h"

namespace coord::ctl {

class OutputFile final {
 public:
  // Waits for the reader of a FIFO. Errors: kIo, kStorageFull.
  static Result<OutputFile> open(const std::string& path);

  // Under any name. The command must then print nothing else there.
  bool is_standard_output() const { return is_standard_output_; }
  bool is_standard_error() const;
  bool is_terminal() const;

  Status append(std::string_view data);
  // The bytes are durable when it returns, if the destination can be synced.
  Status finish();

 private:
  OutputFile() = default;

  std::filesystem::path path_;
  std::unique_ptr<PartialFile> replacement_;  // null: `in_place_` is written
  FileDescriptor in_place_;
  bool is_standard_output_ = false;
};

}  // namespace coord::ctl
