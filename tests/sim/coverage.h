// Situations that the simulation must reach. A run that never reaches one has not tested it, so
// each must occur within a given number of seeds.
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <vector>

namespace coord::sim {

enum class Situation : std::uint8_t {
  kLeaderElected,
  kLeaderReplaced,
  kElectionUndecided,
  kJointElection,
  kPreVoteRefused,
  kQuorumLost,
  kLeaderVotedOut,
  kRemovalApplied,
  kMemberAdded,
  kLearnerPromoted,
  kChangeRefused,
  kConfigurationRolledBack,
  kTransferred,
  kTransferFailed,
  kSnapshotTaken,
  kSnapshotReplaced,
  kSnapshotDamaged,
  kSnapshotForgotten,
  kSnapshotStale,
  kSnapshotInstalled,
  kSnapshotAmidAppends,
  kRemovedMemberRefused,
  kLeaderGaveWay,
  kConnectionCloseHint,
  kFastFailover,
  kOldLeaderSawNewTerm,
  kLogTruncated,
  kTruncatedWhileBeingWritten,
  kAppendRejected,
  kProbeWhileReplicating,
  kStateLags,
  kCommitAheadOfDisk,
  kSingleMemberCommit,
  kManyEventsInOneOutput,
  kGroupCommit,
  kCrashWithWritesPending,
  kTornBatch,
  kRestartedFromFlush,
  kLogCut,
  kLoadedFromDisk,
  kStoppedByDisk,
  kDamageDone,
  kDamageFound,
  kDiskFull,
  kOverloaded,
  kProposalLost,
  kRetried,
  kOperationFailed,
  kOutcomeUnknown,
  kReadOnLeader,
  kReadOnFollower,
  kReadAfterLeaderChange,
  kReadRefused,
  kWatched,
  kWatchCompacted,
  kPartition,
  kClog,
  kReset,
  kDuplicateDelivered,
  kReplayDelivered,
  kOldIncarnationDelivered,
  kNumbersAtTheEdge,
  kCoreHealedAlone,
  kDeafMember,
  // From here on: the cluster simulation (cluster/).
  kClusterWrite,
  kClusterWriteFailed,
  kClusterWriteUnknown,
  kClusterRead,
  kClusterSwapped,
  kClusterNotSwapped,
  kClusterTxnApplied,
  kClusterTxnNotApplied,
  kClusterCounted,
  kClusterWatched,
  kClusterListed,
  kClusterProgress,
  kClusterWatchCompacted,
  kClusterLocked,
  kClusterElected,
  kClusterFenced,
  kClusterHoldLost,
  kClusterLeaseEnded,
  kClusterLeaseOutlivedOutage,
  kClusterTransferred,
  kClusterMemberAdded,
  kClusterMemberPromoted,
  kClusterMemberRemoved,
  kClusterPastRead,
  kClusterPastCompacted,
  kClusterRelaxedRead,
  kClusterDamageFound,
  kClusterEmptyDiskRefused,
  kClusterFoundedAgain,
  kClusterClientCrash,
  kClusterPartition,
  kClusterOneWayCut,
  kConnectionReset,
  kClusterKill,
  kClusterPowerCut,
  kClusterSlowDisk,
  kClusterSuspended,
  kClusterClientCut,
  kClusterClockJump,
  kClusterSnapshot,
  kClusterStaleRead,
  kClusterBreakNoticed,
  kClusterPermitsShared,
  kClusterLockSet,
  kClusterLargeDelete,
  kClusterPartialEvents,
  kClusterDeepRead,
  kClusterLongQueue,
  kClusterAuthorized,
  kClusterRevoked,
  kClusterWatchRevoked,
  kClusterRevocationLagged,
  kEtcdWrite,
  kEtcdRefused,
  kEtcdTimedOut,
  kEtcdLoggedIn,
  kEtcdNested,
  kEtcdPaged,
  kEtcdDeleted,
  kEtcdResumed,
  kEtcdProgress,
  kEtcdCompacted,
  kEtcdWaited,
  kEtcdLockServed,
  kEtcdFenced,
  kEtcdLeaseLost,
  kClusterFollowerStalled,
  kClusterLeaderStalled,
  kClusterAllStalled,
  kClusterRepeatedElections,
  kClusterRiseDisturbed,
  // From here on: also the trials of renewals.
  kRenewedEarly,
  kEarlyRenewalLost,
  kRenewedLate,
  kRenewalFoundEnd,
  kRenewalReportedBreak,
  kRenewalDenied,
  // From here on: only those trials.
  kRenewalAtDeposedLeader,
  kRenewalAtLaggingLeader,
  kRenewedInStall,
  kRenewedAfterExcess,
  kRenewalLeftBehind,
  kLeaseEndedUnderElections,
  kEtcdRenewedSlowly,
  kHttpRenewedSlowly,
  kZooKeeperRenewedSlowly,
  kCount,
};

// What is simulated: cores with their logs, whole members with clients, or those in trials of
// renewals.
enum class Level : std::uint8_t { kCores, kMembers, kRenewals };

// This many seeds, from the first, must reach every situation.
constexpr std::uint64_t seeds_that_reach_all(Level level) {
  return level == Level::kCores ? 1000 : 200;
}

std::string_view to_string(Situation situation);

class Coverage {
 public:
  void reached(Situation situation) { ++counts_[static_cast<std::size_t>(situation)]; }
  std::uint64_t count(Situation situation) const {
    return counts_[static_cast<std::size_t>(situation)];
  }
  void add(const Coverage& other);
  std::vector<Situation> never_reached(Level level) const;
  // A line for each situation.
  std::string report(Level level) const;

 private:
  std::array<std::uint64_t, static_cast<std::size_t>(Situation::kCount)> counts_{};
};

}  // namespace coord::sim
