#include "service/disk/full_follower.h"

#include <variant>

#include "raft/core/quorum.h"
#include "service/disk/checkpoints.h"

namespace coord::service {

namespace {

// Long enough for the leader to poll the disks, and to refuse new data if a majority is full.
constexpr seconds kStallTime{2};
// A snapshot shows the leader's last checkpoint, so wait for one that shows the present size.
constexpr Duration kRebuildDelay = CheckpointOptions().age + kStallTime;

}  // namespace

bool FullFollower::may_receive(const raft::Message& message, Instant now) {
  if (deps_.space.level() < DiskLevel::kExhausted) return true;
  const auto* append = std::get_if<raft::AppendRequest>(&message.body);
  if (append == nullptr || append->entries.empty()) return true;
  const DiskUsage& usage = deps_.space.usage();
  // No delete can free this state any more, and only a member that is behind gets a snapshot.
  const bool must_replace_state = usage.checkpoint_blocked && deps_.ballast.is_spent() &&
                                  usage.state_bytes > deps_.space.working_bytes();
  const bool is_small = fits_log(usage, message);
  if (is_small && !must_replace_state) return true;
  if (append->commit > deps_.node.status().last.index) {
    awaited_since_.reset();
    return false;
  }
  // Entries that cannot commit without this member get its last room: all deletes wait for them.
  if (!awaited_since_) awaited_since_ = now;
  return now - *awaited_since_ >= kStallTime && (is_small || deps_.space.log_has_room());
}

void FullFollower::poll(Instant now) {
  if (deps_.space.level() < DiskLevel::kExhausted) awaited_since_.reset();
  const raft::CoreStatus core = deps_.node.status();
  request_snapshot(core, now);
  consider_rebuild(core, now);
}

// The leader ignores the request if this member has all committed entries.
void FullFollower::request_snapshot(const raft::CoreStatus& core, Instant now) {
  const bool is_stalled = std::exchange(durable_, core.durable) == core.durable &&
                          deps_.space.level() == DiskLevel::kExhausted &&
                          core.role == raft::RoleName::kFollower && !core.leader.is_zero();
  if (is_stalled && now < request_at_) return;
  request_at_ = now + kStallTime;
  if (!is_stalled) return;
  deps_.links.send({{.cluster = {},
                     .from = core.self,
                     .to = core.leader,
                     .term = core.term,
                     .body = raft::SnapshotReply{}}});
}

void FullFollower::consider_rebuild(const raft::CoreStatus& core, Instant now) {
  const std::uint64_t refusals = deps_.node.counts().snapshot_receive_failures;
  const bool was_just_refused = std::exchange(refusals_, refusals) != refusals;
  const auto is_available = [&](MemberId id) { return id != core.self && deps_.is_connected(id); };
  // A snapshot beyond the durable log was committed by a majority without this member.
  if (!deps_.snapshots.fits_only_alone(core.durable) ||
      !raft::reached_by_quorum(core.configuration, false, is_available)) {
    fits_alone_since_.reset();
    return;
  }
  if (!fits_alone_since_) fits_alone_since_ = now;
  if (!was_just_refused || now - *fits_alone_since_ < kRebuildDelay) return;
  deps_.rebuild(make_error(ErrorCode::kStorageFull,
                           "the leader's state fits this member's disk, but not beside its own "
                           "outdated state: rebuilding this member, as with --rebuild"));
}

}  // namespace coord::service
