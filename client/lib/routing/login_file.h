// Reads a login file: a PEM file with a key, its certificate, the CA, and a line of endpoints.
// Shared by ClientOptions and coordctl.
#pragma once

#include <string>

#include "raft/base/result.h"

namespace coord::internal {

// Checks that the file has a certificate and its key, and returns the unparsed value of its line
// `endpoints`: empty if there is none. An error names the file.
Result<std::string> read_login_file(const std::string& path);

}  // namespace coord::internal
