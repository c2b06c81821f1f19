#include "client/lib/routing/login_file.h"

#include <kj/common.h>
#include <string.h>

#include <algorithm>
#include <cctype>
#include <cerrno>
#include <filesystem>
#include <fstream>
#include <system_error>

#include "raft/base/ascii.h"
#include "schema/rpc/secret_text.h"
#include "schema/rpc/tls/tls.h"

namespace coord::internal {
namespace {

constexpr std::uintmax_t kFileBytesMax = 2 << 20;  // TlsContext refuses larger ones

bool is_base64(std::string_view text) {
  constexpr std::size_t kBytesMin = 64;
  return trim(text).size() >= kBytesMin && std::ranges::all_of(text, [](unsigned char c) {
           return std::isalnum(c) || std::isspace(c) || c == '+' || c == '/' || c == '=';
         });
}

// PEM's base64 cannot look like this line, so the blocks need not be skipped.
std::string endpoints_line(std::string_view text) {
  constexpr std::string_view kName = "endpoints";
  while (!text.empty()) {
    std::string_view line = text.substr(0, text.find_first_of("\r\n"));
    text.remove_prefix(std::min(line.size() + 1, text.size()));
    line = line.substr(0, line.find('#'));
    if (line.starts_with("\xef\xbb\xbf")) line.remove_prefix(3);
    const std::size_t sign = line.find_first_of("=:");
    if (sign == line.npos || !equals_ignoring_case(trim(line.substr(0, sign)), kName)) continue;
    std::string value(line.substr(sign + 1));
    std::erase_if(value, [](char c) { return c == '"' || c == '\''; });
    std::ranges::replace(value, '\t', ' ');
    return std::string(trim(value));
  }
  return {};
}

}  // namespace

Result<std::string> read_login_file(const std::string& path) {
  const Status is_path = rpc::check_is_path("the login (COORDCTL_LOGIN)", path);
  if (!is_path.ok()) return is_path.error();
  const auto unusable = [&path](const std::string& why) {
    return make_error(ErrorCode::kInvalidArgument, "cannot use the login file {:?}: {}", path, why);
  };
  std::error_code error;
  // The file is read more than once, so a pipe would not do.
  if (!std::filesystem::is_regular_file(path, error)) {
    return unusable(error ? error.message() : "it is not a regular file");
  }
  std::ifstream file;
  file.rdbuf()->pubsetbuf(nullptr, 0);  // a buffer would keep a copy of the key
  file.open(path);
  if (!file) return unusable(std::generic_category().message(errno));
  const std::uintmax_t size = std::filesystem::file_size(path, error);
  std::string text(error || size > kFileBytesMax ? 0 : size, '\n');
  KJ_DEFER(explicit_bzero(text.data(), text.size()));
  file.read(text.data(), std::ssize(text));
  if (is_base64(text)) return unusable("it is in base64, so decode it with base64 -d");
  const auto loaded = rpc::TlsContext::load({.certificate = path, .key = path});
  if (!loaded.ok()) return unusable(loaded.error().message);
  return endpoints_line(text);
}

}  // namespace coord::internal
