// Keeps a secret out of messages when it was put into the wrong setting, as happens with the
// secrets of a CI system. client/holders.md has the rule that all clients follow.
#pragma once

#include <algorithm>
#include <filesystem>
#include <string>
#include <string_view>

#include "raft/base/result.h"

namespace coord::rpc {

// Fails, without showing the value, unless that is empty or evidently a path.
inline Status check_is_path(std::string_view setting, const std::filesystem::path& value) {
  std::error_code error;
  const std::filesystem::path folder = value.parent_path(), type = value.extension();
  if (value.empty() || type == ".pem" || type == ".crt" || type == ".key" ||
      std::filesystem::exists(value, error) ||
      (folder.has_relative_path() && std::filesystem::is_directory(folder, error))) {
    return {};
  }
  return make_error(ErrorCode::kInvalidArgument,
                    "{} must be the path of a file that exists, and not its content", setting);
}

// Replaces the keys and tokens in a message. For programs, which have too many flags to check each.
inline std::string hide_secrets(std::string_view message) {
  constexpr std::string_view kBase64 =
      "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/=";
  constexpr std::size_t kSecretMin = 32, kFingerprintSize = 64, kWordMax = 16;
  std::string shown;
  for (bool hiding = false; !message.empty();) {
    const std::string_view gap = message.substr(0, message.find_first_of(kBase64));
    message.remove_prefix(gap.size());
    const std::string_view run = message.substr(0, message.find_first_not_of(kBase64));
    message.remove_prefix(run.size());
    // The further lines of a key, and the further parts of a signed token.
    const bool is_joined = gap.find_first_not_of("-_.\\\r\n") == gap.npos ||
                           (gap == " " && (run.size() > kWordMax || run.ends_with('=')));
    if (hiding && is_joined && !run.empty()) continue;
    shown += gap;
    // Base64 has both cases, and more capitals than a name or a path.
    const auto count = [run](char first, char last) {
      return std::ranges::count_if(run, [&](char c) { return c >= first && c <= last; });
    };
    const bool is_mixed = 5 * count('A', 'Z') >= std::ssize(run) && count('a', 'z') > 0;
    hiding = (run.size() >= kSecretMin && (is_mixed || shown.ends_with("coord_"))) ||
             (run.size() > kFingerprintSize && !run.contains('/')) ||
             (run.size() > kWordMax && (run.starts_with("eyJ") || gap.starts_with("-----")));
    shown += hiding ? "[hidden]" : run;
  }
  return shown;
}

}  // namespace coord::rpc
