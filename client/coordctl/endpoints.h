// Endpoints as people write them.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "raft/base/result.h"

namespace coord::ctl {

// Parses a list of HOST:PORT, or HOST for coordd's default port, separated by commas, semicolons or
// whitespace. Fails with kInvalidArgument, naming the invalid endpoint.
Result<std::vector<std::string>> read_endpoints(std::string_view text);

}  // namespace coord::ctl
