// The files that are compiled into the server: the console and openapi.json.
#pragma once

#include <span>
#include <string_view>

namespace coord::service::http {

struct EmbeddedFile {
  std::string_view name;  // relative to this folder
  std::string_view etag;  // a hash of the content, in quotes
  std::string_view content;
};

// Defined in the source that embed.cmake generates.
std::span<const EmbeddedFile> embedded_files();

}  // namespace coord::service::http
