// The changes of one key in an archive. Only a replay shows what a transaction, a range delete or
// an expiry did, so this replays from each backup to the next, the newest first. Blocks on the
// disk.
#pragma once

#include <functional>
#include <string_view>

#include "service/backup/archive/replay.h"

namespace coord::service::archive {

// Visits the versions, newest first, until `visit` returns false. Ignores `options.moment`. Errors:
// as replay(). kCompacted comes after the visits, if changes among them may be missing.
Status key_history(const Contents& archive, std::string_view key, ReplayOptions options,
                   const std::function<bool(const KeyVersion&)>& visit);

}  // namespace coord::service::archive
