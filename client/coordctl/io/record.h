// Record: a key and its value on their way into the cluster, and the JSON line that holds one.
#pragma once

#include <string>
#include <string_view>

#include "raft/base/result.h"

namespace coord::ctl {

struct Record {
  std::string key = {};
  std::string value = {};
  bool leased = false;  // it had a lease where it came from
};

// Parses a line of `export` or of `get -o json`. Fails with kInvalidArgument and the cause.
Result<Record> parse_record(std::string_view line);

}  // namespace coord::ctl
