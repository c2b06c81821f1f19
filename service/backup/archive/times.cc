#include "service/backup/archive/times.h"

#include <algorithm>
#include <cstdlib>
#include <optional>
#include <vector>

#include "raft/base/date_time.h"
#include "service/state/command_reader.h"

namespace coord::service::archive {

namespace {

// A mark's time precedes a read barrier, so it may be older than its entries by a timeout.
constexpr std::uint64_t kMarkLagMs = 60'000;

// The readings of the two commands around a moment, and of each one that changes the offset.
class Timeline {
 public:
  Timeline(Index reached, ClockReading last) : reached_(reached), last_(last) {}

  void add(const raft::Entry& entry) {
    const auto clocks = clocks_of(entry);
    if (!clocks.ok() || clocks->wall_ms == 0 || entry.id.index <= newest_index_) return;
    // A command that is behind the cluster clock was stamped earlier than its place suggests.
    if (clocks->clock_ms < newest_.clock_ms) return;
    newest_ = *clocks;
    newest_index_ = entry.id.index;
    if (newest_index_ > reached_ && later_.empty()) next_index_ = newest_index_;
    auto& side = newest_index_ > reached_ ? later_ : earlier_;
    if (side.empty() ||
        std::abs(clock_offset(newest_) - clock_offset(side.back())) > kClockJumpMs / 10) {
      side.push_back(newest_);
    }
  }

  void add(const Mark& mark) {
    if (!next_stored_ms_ && mark.entry.index >= next_index_) next_stored_ms_ = mark.time_ms;
    if (mark.entry.index >= newest_index_) end_ = mark;
  }

  bool is_certain(std::uint64_t time_ms, std::uint64_t now_ms) const {
    // The clocks of `follow` and of this machine reveal a jump forward that was never taken back.
    const std::uint64_t existed_ms = std::min(now_ms, next_stored_ms_.value_or(now_ms));
    if (!later_.empty() && later_.front().wall_ms > existed_ms + kMarkLagMs) return false;
    std::vector<ClockReading> all = earlier_;
    all.push_back(last_);
    all.insert(all.end(), later_.begin(), later_.end());
    ClockReading present = later_.empty() ? last_ : newest_;
    const bool only_lags =
        end_.time_ms <= present.wall_ms && present.wall_ms <= end_.time_ms + kMarkLagMs;
    if (end_.entry.index >= std::max(newest_index_, reached_) && !only_lags) {
      present.wall_ms = end_.time_ms;
    }
    all.push_back(present);
    return is_time_certain(all, earlier_.size() + 1, time_ms);
  }

 private:
  const Index reached_;
  const ClockReading last_;
  std::vector<ClockReading> earlier_;  // up to `reached_`
  std::vector<ClockReading> later_;
  Index next_index_ = Index::max();              // of the first later command
  std::optional<std::uint64_t> next_stored_ms_;  // the time of the first mark that covers it
  ClockReading newest_;
  Index newest_index_;
  Mark end_;
};

}  // namespace

Result<ClockReading> clocks_of(const raft::Entry& entry) try {
  if (entry.type != raft::EntryType::kCommand) return ClockReading();
  CommandReader reader(entry.payload);
  const auto command = reader.get();
  if (command.getVersion() <= kFeatureLevel) {
    return ClockReading{command.getStampMs(), command.getClockMs()};
  }
  return make_error(ErrorCode::kUnsupported,
                    "entry {} needs feature level {}, and this version of coordctl knows {}",
                    entry.id.index, command.getVersion(), kFeatureLevel);
} catch (const kj::Exception&) {
  return ClockReading();  // it has no effect, as on every member
}

Status check_time(const Contents& archive, const ReplayOptions& options, const Mark& reached,
                  ClockReading last) {
  Timeline timeline(reached.entry.index, last);
  for (const EntriesFile& file : archive.entries) {
    const Status read = read_blocks(archive, file, [&](const FileHeader&, const Block& block) {
      for (const raft::Entry& entry : block.entries) timeline.add(entry);
      timeline.add(block.mark);
      return true;
    });
    // The replay did not need a damaged file, and the offsets around it still compare.
    if (read.ok()) options.progress("checking the times in " + file.path.filename().string());
  }
  if (archive.end) timeline.add(*archive.end);
  if (timeline.is_certain(options.moment.value, new_label({}).saved_ms)) return {};
  return make_error(ErrorCode::kCompacted,
                    "a clock was wrong, so the state at {} is uncertain. The recorded times give "
                    "revision {}, entry {}. Find the change with coordctl history KEY --from, and "
                    "use --rev or --index",
                    format_time(options.moment.value), reached.revision, reached.entry.index);
}

}  // namespace coord::service::archive
