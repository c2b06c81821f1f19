#include "tests/sim/coverage.h"

#include <fmt/format.h>

#include <utility>

namespace coord::sim {

namespace {
constexpr std::size_t kSituations = static_cast<std::size_t>(Situation::kCount);

template <class Visit>
void for_each(Level level, Visit visit) {
  // For each level, its first situation and the one after its last.
  constexpr std::pair<Situation, Situation> kRanges[] = {
      {Situation(), Situation::kClusterWrite},
      {Situation::kClusterWrite, Situation::kRenewalAtDeposedLeader},
      {Situation::kRenewedEarly, Situation::kCount}};
  const auto [first, end] = kRanges[static_cast<std::size_t>(level)];
  for (auto i = static_cast<std::size_t>(first); i < static_cast<std::size_t>(end); ++i) visit(i);
}
}  // namespace

std::string_view to_string(Situation situation) {
  switch (situation) {
    case Situation::kLeaderElected:
      return "a leader was elected";
    case Situation::kLeaderReplaced:
      return "a leader was replaced";
    case Situation::kElectionUndecided:
      return "an election was lost or undecided";
    case Situation::kJointElection:
      return "a leader was elected in a joint configuration";
    case Situation::kPreVoteRefused:
      return "a pre-vote was refused";
    case Situation::kLeaderVotedOut:
      return "a leader that was voted out stepped down";
    case Situation::kRemovalApplied:
      return "a member applied its own removal";
    case Situation::kMemberAdded:
      return "a member was added";
    case Situation::kLearnerPromoted:
      return "a learner was promoted";
    case Situation::kChangeRefused:
      return "a membership change was refused";
    case Situation::kConfigurationRolledBack:
      return "a configuration was truncated off a log";
    case Situation::kTransferred:
      return "leadership was transferred";
    case Situation::kTransferFailed:
      return "a leadership transfer failed";
    case Situation::kSnapshotTaken:
      return "a snapshot was taken for a lagging member";
    case Situation::kSnapshotReplaced:
      return "a new snapshot replaced one being received";
    case Situation::kSnapshotDamaged:
      return "a received snapshot was damaged";
    case Situation::kSnapshotForgotten:
      return "a discarded part of a snapshot was requested";
    case Situation::kSnapshotStale:
      return "a received snapshot was obsolete";
    case Situation::kSnapshotInstalled:
      return "a snapshot was installed";
    case Situation::kSnapshotAmidAppends:
      return "a snapshot was installed and the log was kept";
    case Situation::kRemovedMemberRefused:
      return "a member unaware of its removal was refused";
    case Situation::kQuorumLost:
      return "a leader stepped down without a quorum";
    case Situation::kLeaderGaveWay:
      return "a leader stepped down after it had failed to hand over";
    case Situation::kConnectionCloseHint:
      return "a follower saw its leader's connection close";
    case Situation::kFastFailover:
      return "a crashed leader was replaced before a timeout";
    case Situation::kOldLeaderSawNewTerm:
      return "an old leader saw a new term";
    case Situation::kLogTruncated:
      return "a log was truncated";
    case Situation::kTruncatedWhileBeingWritten:
      return "entries were truncated while being written";
    case Situation::kAppendRejected:
      return "an append was rejected";
    case Situation::kProbeWhileReplicating:
      return "a stalled window was probed";
    case Situation::kStateLags:
      return "a lagging state machine throttled replication";
    case Situation::kCommitAheadOfDisk:
      return "an entry was committed before it was durable here";
    case Situation::kSingleMemberCommit:
      return "a cluster of one committed";
    case Situation::kManyEventsInOneOutput:
      return "several events shared one output";
    case Situation::kGroupCommit:
      return "several batches shared a sync";
    case Situation::kCrashWithWritesPending:
      return "a crash lost writes";
    case Situation::kTornBatch:
      return "a crash tore a write";
    case Situation::kRestartedFromFlush:
      return "a restart began from a flushed state";
    case Situation::kLogCut:
      return "a log was cut";
    case Situation::kLoadedFromDisk:
      return "a follower was served from disk";
    case Situation::kStoppedByDisk:
      return "a member stopped because of its disk";
    case Situation::kDamageDone:
      return "a disk was damaged";
    case Situation::kDamageFound:
      return "a member found its disk damaged and halted";
    case Situation::kDiskFull:
      return "a disk was full";
    case Situation::kOverloaded:
      return "a proposal was refused: overloaded";
    case Situation::kProposalLost:
      return "a proposal was overwritten by another entry";
    case Situation::kRetried:
      return "a client tried again";
    case Situation::kOperationFailed:
      return "an operation failed for certain";
    case Situation::kOutcomeUnknown:
      return "an operation's outcome stayed unknown";
    case Situation::kReadOnLeader:
      return "a read was answered by its leader";
    case Situation::kReadOnFollower:
      return "a read was answered on a follower";
    case Situation::kReadAfterLeaderChange:
      return "a read was answered after a change of leader";
    case Situation::kReadRefused:
      return "a read was refused";
    case Situation::kWatched:
      return "a watcher received a change";
    case Situation::kWatchCompacted:
      return "a watcher's revision was compacted";
    case Situation::kPartition:
      return "a partition began";
    case Situation::kClog:
      return "a link was clogged";
    case Situation::kReset:
      return "a connection reset dropped messages in flight";
    case Situation::kDuplicateDelivered:
      return "a duplicate was delivered";
    case Situation::kReplayDelivered:
      return "an old message was replayed";
    case Situation::kOldIncarnationDelivered:
      return "a message from before a restart arrived";
    case Situation::kNumbersAtTheEdge:
      return "a log began near 2^31, 2^32, 2^53 or 2^62";
    case Situation::kCoreHealedAlone:
      return "a minimal quorum made progress without the others";
    case Situation::kDeafMember:
      return "a cluster made progress with a member that cannot receive";
    case Situation::kClusterWrite:
      return "a write was acknowledged";
    case Situation::kClusterWriteFailed:
      return "a write failed for certain";
    case Situation::kClusterWriteUnknown:
      return "a write's outcome stayed unknown";
    case Situation::kClusterRead:
      return "a read was answered";
    case Situation::kClusterSwapped:
      return "a compare-and-swap succeeded";
    case Situation::kClusterNotSwapped:
      return "a compare-and-swap failed its comparison";
    case Situation::kClusterTxnApplied:
      return "a transaction changed several keys";
    case Situation::kClusterTxnNotApplied:
      return "a transaction's compares did not hold";
    case Situation::kClusterCounted:
      return "a counter went up";
    case Situation::kClusterWatched:
      return "a watch delivered changes";
    case Situation::kClusterListed:
      return "a watch listed existing keys";
    case Situation::kClusterProgress:
      return "a watch reported progress";
    case Situation::kClusterWatchCompacted:
      return "a watch's revision was compacted";
    case Situation::kClusterLocked:
      return "a lock was held";
    case Situation::kClusterElected:
      return "a client was elected";
    case Situation::kClusterFenced:
      return "a write with a stale token was refused";
    case Situation::kClusterHoldLost:
      return "a holder lost its lock or leadership";
    case Situation::kClusterLeaseEnded:
      return "a lease ended";
    case Situation::kClusterLeaseOutlivedOutage:
      return "a lease was renewed after an outage of the quorum";
    case Situation::kClusterTransferred:
      return "leadership was transferred";
    case Situation::kClusterMemberAdded:
      return "a member was added";
    case Situation::kClusterMemberPromoted:
      return "a new member became a voter";
    case Situation::kClusterMemberRemoved:
      return "a member was removed";
    case Situation::kClusterPastRead:
      return "a past revision was read";
    case Situation::kClusterPastCompacted:
      return "a requested past revision was compacted";
    case Situation::kClusterRelaxedRead:
      return "a read with relaxed consistency was answered";
    case Situation::kClusterDamageFound:
      return "a member found its state damaged";
    case Situation::kClusterEmptyDiskRefused:
      return "a member with an emptied disk was refused";
    case Situation::kClusterFoundedAgain:
      return "a cluster was founded again";
    case Situation::kClusterClientCrash:
      return "a client crashed";
    case Situation::kClusterPartition:
      return "a partition began";
    case Situation::kClusterOneWayCut:
      return "a partition cut one way only";
    case Situation::kConnectionReset:
      return "a connection was reset";
    case Situation::kClusterKill:
      return "a member was killed";
    case Situation::kClusterPowerCut:
      return "a member lost power";
    case Situation::kClusterSlowDisk:
      return "a disk became slow";
    case Situation::kClusterSuspended:
      return "a member was suspended";
    case Situation::kClusterClientCut:
      return "a client was cut off from all members";
    case Situation::kClusterClockJump:
      return "a wall clock jumped";
    case Situation::kClusterSnapshot:
      return "a member installed a snapshot";
    case Situation::kClusterStaleRead:
      return "a read of bounded staleness was served locally";
    case Situation::kClusterBreakNoticed:
      return "a holder noticed that its lock was broken";
    case Situation::kClusterPermitsShared:
      return "several holders shared the permits of a lock";
    case Situation::kClusterLockSet:
      return "several locks were granted at once";
    case Situation::kClusterLargeDelete:
      return "a delete took several revisions";
    case Situation::kClusterPartialEvents:
      return "a watch delivered a revision in parts";
    case Situation::kClusterDeepRead:
      return "a key was read thousands of changes back";
    case Situation::kClusterLongQueue:
      return "a long queue for a lock was served";
    case Situation::kClusterAuthorized:
      return "a user with the right was served";
    case Situation::kClusterRevoked:
      return "a user was refused after a revocation";
    case Situation::kClusterWatchRevoked:
      return "a revocation ended a watch";
    case Situation::kClusterRevocationLagged:
      return "a member that was cut off served a local read by the old rules";
    case Situation::kEtcdWrite:
      return "an etcd client's write was acknowledged";
    case Situation::kEtcdRefused:
      return "an etcd client's call was refused for lack of a leader";
    case Situation::kEtcdTimedOut:
      return "a member answered an etcd client that its call timed out";
    case Situation::kEtcdLoggedIn:
      return "an etcd client logged in";
    case Situation::kEtcdNested:
      return "an etcd client's nested transaction was applied";
    case Situation::kEtcdPaged:
      return "an etcd client read a range in pages";
    case Situation::kEtcdDeleted:
      return "an etcd client deleted several keys";
    case Situation::kEtcdResumed:
      return "an etcd client's watch delivered events after it was resumed";
    case Situation::kEtcdProgress:
      return "an etcd client's progress request was answered for several watches";
    case Situation::kEtcdCompacted:
      return "an etcd client's watch ended because its history was compacted";
    case Situation::kEtcdWaited:
      return "an etcd client got a lock after watching its holder";
    case Situation::kEtcdLockServed:
      return "an etcd client got a lock from the lock service";
    case Situation::kEtcdFenced:
      return "an etcd client's write was fenced by a create revision";
    case Situation::kEtcdLeaseLost:
      return "a keep-alive found an etcd client's lease expired";
    case Situation::kClusterFollowerStalled:
      return "the disks of a follower stalled";
    case Situation::kClusterLeaderStalled:
      return "the disks of the leader stalled";
    case Situation::kClusterAllStalled:
      return "the disks of all members stalled";
    case Situation::kClusterRiseDisturbed:
      return "a fault came while a leader raised the feature level";
    case Situation::kClusterRepeatedElections:
      return "several leaders were restarted in a row";
    case Situation::kRenewedEarly:
      return "a renewal was acknowledged before any member had applied it";
    case Situation::kEarlyRenewalLost:
      return "a lease expired although no member had applied its acknowledged renewal";
    case Situation::kRenewedLate:
      return "a renewal succeeded in the last tenth of the TTL, or later";
    case Situation::kRenewalFoundEnd:
      return "a renewal reported the end of its lease";
    case Situation::kRenewalReportedBreak:
      return "a renewal reported an earlier break";
    case Situation::kRenewalDenied:
      return "a renewal was denied after its right was revoked";
    case Situation::kRenewalAtDeposedLeader:
      return "a renewal was sent to a leader that had a successor";
    case Situation::kRenewalAtLaggingLeader:
      return "a renewal was sent while a stalled leader had over ten entries to apply";
    case Situation::kRenewedInStall:
      return "a renewal succeeded in time while all disks stalled";
    case Situation::kRenewedAfterExcess:
      return "so did one whose last committed renewal was over a grace period old";
    case Situation::kEtcdRenewedSlowly:
      return "etcd's keep-alive was answered after more than 2 s";
    case Situation::kHttpRenewedSlowly:
      return "so was a renewal over HTTP";
    case Situation::kZooKeeperRenewedSlowly:
      return "so was ZooKeeper's ping";
    case Situation::kRenewalLeftBehind:
      return "a call was answered without a renewal that had to wait";
    case Situation::kLeaseEndedUnderElections:
      return "an abandoned lease ended during repeated elections";
    case Situation::kCount:
      break;
  }
  return "?";
}

void Coverage::add(const Coverage& other) {
  for (std::size_t i = 0; i < kSituations; ++i) counts_[i] += other.counts_[i];
}

std::vector<Situation> Coverage::never_reached(Level level) const {
  std::vector<Situation> missing;
  for_each(level, [&](std::size_t i) {
    if (counts_[i] == 0) missing.push_back(static_cast<Situation>(i));
  });
  return missing;
}

std::string Coverage::report(Level level) const {
  std::string text;
  for_each(level, [&](std::size_t i) {
    text += fmt::format("{:>12}  {}\n", counts_[i], to_string(static_cast<Situation>(i)));
  });
  return text;
}

}  // namespace coord::sim
