// All limits of the product, and the relations that must hold between them.
#pragma once

#include <cstddef>
#include <cstdint>

namespace coord::limits {

inline constexpr std::size_t kKiB = 1024;
inline constexpr std::size_t kMiB = 1024 * kKiB;

// Requests. These are defaults; coordd can be configured higher or lower. They are checked when a
// write is proposed, never when it is applied, because members may be configured differently.
inline constexpr std::size_t kKeyBytesMax = 4 * kKiB;
inline constexpr std::size_t kValueBytesMax = 1 * kMiB;
inline constexpr std::size_t kRequestBytesMax = 3 * kMiB / 2;
inline constexpr std::size_t kTransactionOperationsMax = 128;
// Writes, or reads, in one call, each with its own outcome.
inline constexpr std::size_t kCallOperationsMax = 1024;
inline constexpr std::size_t kTransactionDepthMax = 8;  // also enforced on apply: see "State"
// A longer response is truncated and carries a cursor to continue from.
inline constexpr std::size_t kResponseBytesMax = 2 * kMiB;  // also when applying a transaction
inline constexpr std::size_t kNameBytesMax = 1 * kKiB;      // of a lock, election or session

// The defaults for an extended protocol (service/api/profile.h), whose clients store objects of up
// to 1.5 MiB.
inline constexpr std::size_t kExtendedKeyBytesMax = 8 * kKiB;
inline constexpr std::size_t kExtendedValueBytesMax = 3 * kMiB / 2;
inline constexpr std::size_t kExtendedRequestBytesMax = 2 * kMiB;
// For a transaction with `comparesFirst`, also on apply. Each level takes two of the 64 levels of
// pointers that Cap'n Proto reads.
inline constexpr std::size_t kExtendedTransactionDepthMax = 24;
// Keys and values in its reply. With the framing of all keys that it may scan, the reply fits in a
// message between members.
inline constexpr std::size_t kExtendedReplyBytesMax = 8 * kMiB;

// The range of limits that coordd's configuration accepts. The minimum request size is what the
// client library batches into one call when many small writes are queued.
inline constexpr std::size_t kConfigurableKeyBytesMax = 8 * kKiB;
inline constexpr std::size_t kConfigurableRequestBytesMin = 1 * kMiB;
inline constexpr std::size_t kConfigurableRequestBytesMax = 8 * kMiB;
inline constexpr std::size_t kConfigurableTransactionOperationsMax = 4096;

// The log. An entry is the largest request that any member may accept, plus what the leader adds.
inline constexpr std::size_t kEntryBytesMax = kConfigurableRequestBytesMax + kMiB / 2;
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

// Stream buffers. Writes wait once the write buffer is full because the other side is not reading.
inline constexpr std::size_t kStreamReadBuffer = 256 * kKiB;
inline constexpr std::size_t kStreamWriteBufferMax = 4 * kMiB;

// State.
// A checkpoint starts when this many bytes of changes are in memory. About as much again may
// accumulate while it runs. A higher value uses more memory and makes checkpoints cheaper.
inline constexpr std::size_t kCheckpointBytes = 64 * kMiB;
// These affect the result of applying a command, so they must be equal on all members. Changing one
// changes the meaning of the log and needs a new command version.
inline constexpr std::size_t kSessionRepliesMax = 4096;  // kept until the client acknowledges them
inline constexpr std::size_t kSessionReplyBytesMax = 16 * kMiB;
inline constexpr std::size_t kLockHoldersMax = 1024;  // of a shared lock; further ones wait
inline constexpr std::size_t kLockWaitersMax = 16 * 1024;
// Holders listed in a shared lock's mirror key. Each grant adds the whole list to the history.
inline constexpr std::size_t kLockHoldersMirrored = 32;
inline constexpr std::uint64_t kLeaseTtlMsMax = 10ull * 365 * 24 * 3600 * 1000;  // API: 366 days
// Keys changed by one write, or by anything else that one entry does. Larger work continues in
// later entries, or is rejected if it must be atomic. Not enforced below feature level 2.
inline constexpr std::size_t kWriteKeysMax = 10'000;
// Keys that one write scans to count, read or delete them.
inline constexpr std::size_t kWriteKeysScannedMax = 10 * kWriteKeysMax;
// Values that the puts of one transaction keep, and so copy to the history.
inline constexpr std::size_t kKeptValueBytesMax = 8 * kMiB;
inline constexpr std::size_t kAlarmsMax = 128;
// The minimum accounted size of a change in the history. This also bounds the number of changes.
inline constexpr std::uint64_t kChangeBytesMin = kKiB / 2;

// The revision and the epoch (which grows when a cluster is restored from a backup) fit together
// into one positive 64-bit number, which clients of other protocols use as the revision.
inline constexpr int kRevisionBits = 48;
inline constexpr int kEpochBits = 15;
inline constexpr std::uint64_t kRevisionMax = (1ull << kRevisionBits) - 1;
inline constexpr std::uint64_t kEpochMax = (1ull << kEpochBits) - 1;

// History. One compaction command covers this many deletes and about this many bytes of changes,
// but at least one whole revision. Applying it takes tens of microseconds plus a lookup per delete.
// Compacting a revision that deleted very many keys takes as long as the deletion did.
inline constexpr std::size_t kCompactDeletesMax = 256;
inline constexpr std::uint64_t kCompactBytesMax = kMiB / 2;
// Compaction commands that may be proposed but not yet applied.
inline constexpr std::size_t kCompactCommandsMax = 8;
// Versions returned by one read of a key's history.
inline constexpr std::size_t kHistoryItemsMax = 1000;

// Watches.
inline constexpr std::size_t kWatchesMax = 100'000;             // per member
inline constexpr std::size_t kWatchRangesMax = 1024;            // per watch
inline constexpr std::size_t kWatchBatchBytesMax = 128 * kKiB;  // but always at least one event
inline constexpr std::size_t kWatchRingBytesMax = 16 * kMiB;

// Leases.
inline constexpr std::size_t kRenewalsMax = 4096;  // in one command
inline constexpr std::size_t kExpireBatchMax = 256;

// Access control. All but the last affect the result of applying a command: see "State".
inline constexpr std::size_t kAccountNameBytesMax = 128;  // of a user or role
inline constexpr std::size_t kUsersMax = 10'000;
inline constexpr std::size_t kRolesMax = 10'000;
inline constexpr std::size_t kUserRolesMax = 64;
inline constexpr std::size_t kRoleRulesMax = 1000;
inline constexpr std::size_t kRoleBytesMax = 128 * kKiB;  // of the ranges of a role's rules
// Beyond these, a login evicts the token that expires first.
inline constexpr std::size_t kUserTokensMax = 25'000;
inline constexpr std::size_t kTokensMax = 100'000;
inline constexpr std::size_t kTokensPurgedMax = 16;  // by one command
// A page of users or roles ends once it has about this size.
inline constexpr std::size_t kAccountPageBytes = 128 * kKiB;

static_assert(kUsersMax <= kWriteKeysMax);  // removing a role rewrites its users in one entry
static_assert(kUserTokensMax < kTokensMax);
static_assert(kRevisionBits + kEpochBits == 63);
static_assert(kWatchBatchBytesMax < kWatchRingBytesMax);
static_assert(kRenewalsMax * 8 < kEntryBytesMax);
static_assert(kKeyBytesMax + kValueBytesMax < kRequestBytesMax);
static_assert(kExtendedKeyBytesMax + kExtendedValueBytesMax < kExtendedRequestBytesMax);
static_assert(kExtendedKeyBytesMax <= kConfigurableKeyBytesMax);
static_assert(kExtendedRequestBytesMax <= kConfigurableRequestBytesMax);
static_assert(kExtendedReplyBytesMax + 80 * kWriteKeysScannedMax < 2 * kEntryBytesMax);
static_assert(kConfigurableRequestBytesMax <= kKeptValueBytesMax);
static_assert(kConfigurableRequestBytesMin <= kRequestBytesMax);
static_assert(kRequestBytesMax <= kConfigurableRequestBytesMax);
static_assert(kEntryBytesMax < kUncommittedBytesMax);
static_assert(kEntryBytesMax < kSegmentBytes);
static_assert(kAppendBytesMax <= kInflightBytesMax);
static_assert(kTransactionOperationsMax <= kCallOperationsMax);
static_assert(kCallOperationsMax <= kSessionRepliesMax);
static_assert(kResponseBytesMax <= kSessionReplyBytesMax);
// A reply that carries one previous value must fit in the session's reply cache.
static_assert(kEntryBytesMax <= kSessionReplyBytesMax);

}  // namespace coord::limits
