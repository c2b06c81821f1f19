// The limits of the replicated state, and the relations that must hold between them.
#pragma once

#include "schema/limits.h"

namespace coord::limits {

// These affect the result of applying a command, so they must be equal on all members. Changing one
// changes the meaning of the log and needs a new command version.
inline constexpr std::size_t kSessionRepliesMax = 4096;  // kept until the client acknowledges them
inline constexpr std::size_t kSessionReplyBytesMax = 16 * kMiB;
inline constexpr std::size_t kLockHoldersMax = 1024;  // including delays; further ones wait
inline constexpr std::size_t kLockWaitersMax = 16 * 1024;
// Names that one operation checks in order to grant them. Only sets and delays can reach it.
inline constexpr std::size_t kLockStepsMax = 2 * kLockHoldersMax;
// The steps that dismissing one waiter of a settled run counts as.
inline constexpr std::size_t kDismissalSteps = 8;
// A job remembers an id for at least this long after its last call: see locks/older_ids.h.
inline constexpr std::uint64_t kOlderIdsMs = 400 * std::uint64_t{86'400'000};
inline constexpr std::size_t kSweptIdsMax = 512;  // erased by one advanceLocks command
// Holders listed in a lock's mirror key. Each grant adds the whole list to the history.
inline constexpr std::size_t kLockHoldersMirrored = 32;
// The shards of all groups together. They are in memory, and one small write creates thousands.
inline constexpr std::size_t kShardsMax = 64 * kGroupShardsMax;
inline constexpr std::size_t kGroupsMax =
    kShardsMax;  // which only groups without shards can exceed
// Mirror keys that one command changes, or work of that size: to move shards, and to remove the
// workers whose leases have ended.
inline constexpr std::size_t kGroupStepsMax = 256;
inline constexpr std::size_t kGroupDropStepsMax = 512;
// Keys changed by one write, or by anything else that one entry does. Larger work continues in
// later entries, or is rejected if it must be atomic. Not enforced below feature level 2.
inline constexpr std::size_t kWriteKeysMax = 10'000;
// From level 4, such work also ends at this many bytes, as change_cost() counts them. A transaction
// cannot continue later, and is rejected only beyond the second limit.
inline constexpr std::size_t kWriteBytesMax = 16 * kMiB;
inline constexpr std::size_t kTransactionBytesMax = 64 * kMiB;
// A larger value is stored once, in Table::kValues. A smaller one is copied into each record.
inline constexpr std::size_t kInlineValueBytesMax = 512;
// The changes of the compaction revision keep the large values that they replaced, unless the
// revision is larger than this. Otherwise one large delete would hold its space until the next
// write.
inline constexpr std::uint64_t kOldestRevisionBytesMax = 4 * kMiB;
// Keys that one write scans to count, read or delete them.
inline constexpr std::size_t kWriteKeysScannedMax = 10 * kWriteKeysMax;
// Values that the puts of one transaction keep, and so copy to the history.
inline constexpr std::size_t kKeptValueBytesMax = 8 * kMiB;
// One sweep of containers and nodes with a TTL ends at either.
inline constexpr std::size_t kSweptNodesMax = 1000;
inline constexpr std::size_t kSweptBytesMax = 1 * kMiB;
// The change_cost() of the keys that one advanceLocks command expires: about 200 short ones.
inline constexpr std::size_t kExpiredBytesMax = 64 * kKiB;
// Writes that set a TTL also expire the keys that are overdue by this much.
inline constexpr std::uint64_t kExpiryLagMsMax = 1000;
inline constexpr std::size_t kAlarmsMax = 128;
// The minimum accounted size of a change in the history. This also bounds the number of changes.
inline constexpr std::uint64_t kChangeBytesMin = kKiB / 2;
// Keys and values in the reply of a transaction with `comparesFirst`. With the framing of all keys
// that it may scan, the reply fits in a message between members.
inline constexpr std::size_t kEtcdReplyBytesMax = 8 * kMiB;

// Access control. All but the last affect the result of applying a command, as above.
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

// Deletes that one compaction command covers. Applying it takes tens of microseconds plus a lookup
// per delete. Compacting a revision that deleted very many keys takes as long as the deletion did.
inline constexpr std::size_t kCompactDeletesMax = 256;
// Large values that one compaction command erases. That takes no lookup.
inline constexpr std::size_t kCompactValuesMax = 2048;
// Versions returned by one read of a key's history.
inline constexpr std::size_t kHistoryItemsMax = 1000;
// State::lock_blockers(): locks, and entries in each of their lists.
inline constexpr std::size_t kBlockersListed = 4;
inline constexpr std::size_t kBlockerClaimsListed = 5;

static_assert(kUsersMax <= kWriteKeysMax);       // removing a role rewrites its users in one entry
static_assert(kLockHoldersMax < kLockStepsMax);  // below level 4, no command continues a grant
static_assert(kGroupWorkersMax * kWorkerValueBytesMax < kResponseBytesMax);
static_assert(kTreeOperationsMax <= kWriteKeysMax);
// A session keeps the results of the largest write to the tree, each of under 128 bytes.
static_assert(128 * kTreeOperationsMax + 512 * kCallOperationsMax < kSessionReplyBytesMax);
static_assert(kUserTokensMax < kTokensMax);
static_assert(kEtcdReplyBytesMax + 80 * kWriteKeysScannedMax < 2 * kEntryBytesMax);
static_assert(kConfigurableRequestBytesMax <= kKeptValueBytesMax);
static_assert(kCallOperationsMax <= kSessionRepliesMax);
static_assert(kResponseBytesMax <= kSessionReplyBytesMax);
// A reply that carries one previous value must fit in the session's reply cache.
static_assert(kEntryBytesMax <= kSessionReplyBytesMax);

}  // namespace coord::limits
