#include "service/state/keys/clock_jumps.h"

#include <algorithm>
#include <vector>

#include "service/state/keys/history.h"

namespace coord::service {

bool is_time_certain(std::span<const ClockReading> readings, std::size_t next,
                     std::uint64_t time_ms) {
  if (readings.size() < 2) return true;
  const auto offset = [&](std::size_t i) { return clock_offset(readings[i]); };
  const auto exceeds = [](std::int64_t a, std::int64_t b) { return a > b + kClockJumpMs; };
  const auto was_later = [&](std::size_t i, std::int64_t true_offset) {
    return readings[i].clock_ms + static_cast<std::uint64_t>(true_offset) > time_ms;
  };
  // The present's offset is only an upper bound, because it includes the idle time.
  const std::int64_t present = offset(readings.size() - 1);
  const std::int64_t last = std::min(present, offset(readings.size() - 2));
  const std::int64_t first = offset(0);
  const bool has_fallen = exceeds(first, last);

  // Was the next command dated too late?
  for (std::size_t i = next + 1; i < readings.size(); ++i) {
    const bool contradicts =
        exceeds(offset(next), offset(i)) && !exceeds(std::min(first, last), offset(i));
    if (contradicts && (has_fallen || !was_later(next, first))) return false;
  }
  // Was the previous one dated too early?
  for (std::size_t i = 0; i + 1 < next; ++i) {
    const bool contradicts =
        exceeds(offset(i), offset(next - 1)) && !exceeds(offset(i), has_fallen ? present : last);
    if (contradicts && was_later(next - 1, std::max(last, offset(i)))) return false;
  }
  return true;
}

bool is_time_certain(const Keyspace& keys, Revision found, std::uint64_t time_ms,
                     const HistoryEnds& ends) {
  const auto& [raised_ms, last_command, now_ms] = ends;
  // More than passes between the two clock readings of one command.
  constexpr std::int64_t kStandstillMs = 20;
  std::vector<ClockReading> readings;
  // A history that is still whole began together with the cluster clock.
  if (raised_ms != 0) readings.push_back({raised_ms, 0});
  const auto add = [&](Revision revision) {
    const auto change = change_from(keys, revision);
    if (change && change->time_ms != 0) readings.push_back({change->time_ms, change->clock_ms});
  };
  const std::uint64_t before = found.value() - keys.compacted().value();
  for (std::uint64_t back = before; back > 0; back /= 2) add(Revision(found.value() - back));
  add(found);
  // A revision without changes has yielded those of the next.
  std::erase_if(readings, [&](ClockReading each) { return each.wall_ms > time_ms; });
  const std::size_t next = readings.size();
  const std::uint64_t after = keys.revision().value() - found.value();
  for (std::uint64_t on = 1; on < 2 * after; on *= 2) {
    add(Revision(found.value() + std::min(on, after)));
  }
  // The times of changes stand still instead of going back, which hides how far the offset fell.
  // So any fall counts as one to the offset before the time.
  for (std::size_t i = readings.size(); next > 0 && i-- > next + 1;) {
    ClockReading& later = readings[i];
    if (clock_offset(later) + kStandstillMs < clock_offset(readings[i - 1])) {
      const ClockReading last = readings[next - 1];
      later.wall_ms = std::min(later.wall_ms, last.wall_ms + (later.clock_ms - last.clock_ms));
    }
  }
  if (clock_offset(last_command) != 0) readings.push_back(last_command);
  readings.push_back({now_ms, last_command.clock_ms});
  return is_time_certain(readings, next, time_ms);
}

}  // namespace coord::service
