// Prepares the next start when coordd crashes. The process still dies of the signal.
//
// LMDB trusts its pages, so a damaged one can cause any crash. The next start therefore reads the
// whole state, where it can survive such a fault and report the damage. SIGBUS may also mean that a
// copy-on-write file system had no room for LMDB's mapped lock file, so it releases the ballast.
#pragma once

#include <filesystem>
#include <string>

namespace coord::service {

// Call it once, before other threads start. SIGBUS writes that line to standard error.
void install_crash_handler(const std::filesystem::path& data_directory, std::string sigbus_line);

}  // namespace coord::service
