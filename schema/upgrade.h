// Why an upgrade cannot finish, as members and clients report it.
#pragma once

#include <cstdint>
#include <string_view>

#include "raft/base/result.h"
#include "schema/model.h"

namespace coord::service {

// `level` is the highest that the member supports.
inline Error unfinished_upgrade(std::string_view member, std::uint16_t level) {
  return make_error(
      ErrorCode::kUnsupported,
      "{} runs version {} or older: upgrade every member, and then finish the upgrade", member,
      oldest_version(level));
}

// A leader of the previous release reports success, at its own level.
inline Status check_finished(std::uint16_t level) {
  return level >= kFeatureLevel ? Status::success() : unfinished_upgrade("the leader", level);
}

}  // namespace coord::service
