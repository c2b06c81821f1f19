// Units of size, and the limits of consensus and the log. The protocol's limits are in
// schema/limits.h, and those of the replicated state in service/state/limits.h.
#pragma once

#include <cstddef>
#include <cstdint>

namespace coord::limits {

inline constexpr std::size_t kKiB = 1024;
inline constexpr std::size_t kMiB = 1024 * kKiB;

// The log. An entry is the largest request that any member may accept, plus what the leader adds.
inline constexpr std::size_t kEntryBytesMax = 8 * kMiB + kMiB / 2;
// Startup reads every retained segment. Small segments retain few obsolete entries.
inline constexpr std::size_t kSegmentBytes = 16 * kMiB;
// Entries on the leader that are uncommitted or unapplied. Above this, writes are rejected with
// `overloaded`.
inline constexpr std::size_t kUncommittedBytesMax = 64 * kMiB;
// Committed but unapplied entries on a follower. Above this, the leader pauses replication to it.
// Entries already in flight and uncommitted entries are not counted.
inline constexpr std::size_t kUnappliedBytesMax = 8 * kMiB;

// Replication.
inline constexpr std::size_t kAppendBytesMax = 1 * kMiB;  // but always at least one entry
inline constexpr std::size_t kInflightBytesMax = 8 * kMiB;
inline constexpr std::size_t kInflightAppendsMax = 256;
// Small enough that a snapshot chunk does not delay the messages behind it.
inline constexpr std::size_t kSnapshotChunkBytes = 512 * kKiB;

// Consensus.
inline constexpr std::size_t kVotersMax = 31;  // in either half of a joint configuration
inline constexpr std::size_t kLearnersMax = 31;
inline constexpr std::size_t kAddressBytesMax = 1 * kKiB;  // HOST:PORT of a member
// Reads waiting for a read index, per member.
inline constexpr std::size_t kReadsWaitingMax = 64 * kKiB;

// Applying. One loop iteration stops at these limits, or after a few tenths of a millisecond.
inline constexpr std::size_t kApplyBytesMax = 256 * kKiB;
inline constexpr std::size_t kApplyEntriesMax = 1024;
// Entries kept in the log although every member has them and they are checkpointed. A member that
// turns out to need one of them avoids a snapshot.
inline constexpr std::uint64_t kLogEntriesKept = 4096;
// The approximate size limit for those entries.
inline constexpr std::uint64_t kLogTailBytesMax = 16 * kMiB;
// Log retained for lagging members.
inline constexpr std::uint64_t kLogBytesKept = 256 * kMiB;

static_assert(kEntryBytesMax < kUncommittedBytesMax);
static_assert(kEntryBytesMax < kSegmentBytes);
static_assert(kAppendBytesMax <= kInflightBytesMax);

}  // namespace coord::limits
