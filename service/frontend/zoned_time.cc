#include "service/frontend/zoned_time.h"

#include <absl/time/time.h>

namespace coord::service {

std::optional<std::uint64_t> parse_zoned_time(std::string text) {
  if (text.size() > 10 && text[10] == ' ') text[10] = 'T';
  if (text.ends_with("UTC")) text.replace(text.size() - 3, 3, "Z");
  if (text.size() > 6 && text[text.size() - 6] == ' ' && text[text.size() - 3] == ':') {
    text[text.size() - 6] = '+';
  }
  for (const char* const format :
       {"%E4Y-%m-%d%ET%H:%M:%E*S %Ez", "%E4Y-%m-%d%ET%H:%M %Ez", "%E4Y%m%d%ET%H%M%E*S %Ez"}) {
    absl::Time time;
    if (absl::ParseTime(format, text, &time, nullptr) && time >= absl::UnixEpoch() &&
        time != absl::InfiniteFuture()) {
      return static_cast<std::uint64_t>(absl::ToUnixMillis(time));
    }
  }
  return std::nullopt;
}

}  // namespace coord::service
