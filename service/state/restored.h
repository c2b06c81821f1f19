// Where the revisions of a restored cluster start.
//
// A backup does not say which revisions and fencing tokens were granted after it, by its own
// cluster or by one that was restored earlier. Time does: a restored cluster starts at a revision
// that grows with the wall clock, faster than clusters make revisions. So it starts above all of
// them.
//
// The members are restored independently, at different times, and must agree. So the restore only
// leaves a record, and the first command in the new log supplies the time.
//
// A cluster that is founded from a cluster file starts likewise, because it may replace another at
// the same addresses: see Command.startsFromClock.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "schema/limits.h"

namespace coord::service {

// A restored state has at least this level, so that a coordd that would ignore the record refuses
// it.
inline constexpr std::uint16_t kRestoreLevel = 4;

// In Table::kMeta, from the restore until the first command. Sorts before kMetaKey.
inline constexpr std::string_view kRestoredKey = "restored";
struct RestoredRecord {
  std::uint16_t level = 0;  // the backup's; the first command raises the state from there
  std::uint64_t skip = 0;   // for first_number_after(); zero: the numbers continue without a gap
};
// Stored as: version u8, level u16, skip u64.
void encode(const RestoredRecord& record, std::string& out);
[[nodiscard]] bool decode(std::string_view bytes, RestoredRecord& record);

// In Table::kMeta, from the first command on. Stored as: version u8, revision u64.
inline constexpr std::string_view kRestoredAtKey = "restored-at";
struct RestoredAtRecord {
  std::uint64_t revision = 0;
};
void encode(const RestoredAtRecord& record, std::string& out);
[[nodiscard]] bool decode(std::string_view bytes, RestoredAtRecord& record);

// The first revision, or sequential number, of a cluster that starts at `now_ms` since 1970, if the
// backup's was `last`. A clock that is behind the backup or out of range gives `last` + `skip`.
constexpr std::uint64_t first_number_after(std::uint64_t last, std::uint64_t now_ms,
                                           const RestoredRecord& restored) {
  constexpr std::uint64_t kOriginMs = 1'704'067'200'000;  // 2024-01-01
  constexpr std::uint64_t kPerMs = 200;
  // Until 2065. The remaining revisions are left for the cluster to use.
  constexpr std::uint64_t kEndMs = kOriginMs + limits::kRevisionMax / 16 * 15 / kPerMs;
  const bool in_range = now_ms > kOriginMs && now_ms < kEndMs;
  const std::uint64_t by_clock = in_range ? (now_ms - kOriginMs) * kPerMs : 0;
  return by_clock > last ? by_clock : last + restored.skip;
}

}  // namespace coord::service
