// Times in requests and in the cluster file. They need a zone, because each member may have
// another.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

namespace coord::service {

// Parses RFC 3339 and the usual forms of ISO 8601, into milliseconds since 1970. An offset's plus
// may be a space, which is how it arrives from a URL that does not escape it.
std::optional<std::uint64_t> parse_zoned_time(std::string text);

}  // namespace coord::service
