// HoldFile: describes a hold to the descendants of its command, for as long as they work under it.
//
// A variable alone would outlive the hold in a daemon. So the description is in an anonymous file,
// which the command's watchdog keeps open: it ends with the last supervised process, even if
// coordctl was killed before. The variable lists such files as PID:FILE:NONCE, innermost first, and
// a descendant opens them under /proc. Each starts with its nonce, because process ids repeat.
#pragma once

#include <kj/io.h>
#include <sys/types.h>

#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/result.h"

namespace coord::ctl {

class HoldFile final {
 public:
  static constexpr const char* kVariable = "COORDCTL_HOLDS";

  static Result<HoldFile> create(std::string_view description);
  // The files that the variable lists, and that this process can still open.
  static std::vector<HoldFile> inherited();

  int file() const { return file_.get(); }
  // The value of the variable for the command, with a placeholder for set_owner().
  std::string variable() const;
  // `value` is a copy of variable(). Does not allocate.
  static void set_owner(char* value, pid_t watchdog);

  // Nothing after end().
  std::optional<std::string> description() const;
  // Call it before an orderly release that leaves descendants behind.
  void end() const;

 private:
  HoldFile(int file, std::string nonce) : file_(file), nonce_(std::move(nonce)) {}

  kj::AutoCloseFd file_;
  std::string nonce_;
};

}  // namespace coord::ctl
