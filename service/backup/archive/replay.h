// Makes a backup of one moment from an archive: loads the newest backup before that moment, and
// applies the entries up to it. The state is a pure function of the log (P8), and is compared with
// the cluster's digests on the way. Blocks on the disk.
#pragma once

#include <cstdint>
#include <filesystem>
#include <functional>
#include <string>

#include "service/backup/archive/contents.h"
#include "service/state/state.h"

namespace coord::service::archive {

struct Moment {
  enum class Kind : std::uint8_t { kEnd, kTime, kRevision, kIndex };
  Kind kind = Kind::kEnd;
  std::uint64_t value = 0;  // a time counts ms since 1970
};

struct ReplayOptions {
  Moment moment;
  std::filesystem::path scratch;  // an empty directory for the state
  std::function<void(const std::string&)> note;
  std::function<void(const std::string&)> progress;  // called very often
};

// Writes exactly that moment, or nothing. The label's time is the moment's. Errors: kCompacted (the
// archive lacks the moment, or a clock was wrong; the message names the nearest), kCorrupt,
// kUnsupported, kStorageFull, kIo, and those of the sink.
Status replay(const Contents& archive, const ReplayOptions& options, const ByteSink& sink);

// Replays from that backup towards the moment, as far as the files allow, and returns how far that
// is. Calls `visit` at the start and after each entry, with the time that its leader recorded.
using VisitState = std::function<void(const State& state, std::uint64_t time_ms)>;
Result<Mark> visit_states(const Contents& archive, const BackupFile& backup,
                          const ReplayOptions& options, StateObserver& observer,
                          const VisitState& visit);

}  // namespace coord::service::archive
