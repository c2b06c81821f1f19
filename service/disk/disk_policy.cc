#include "service/disk/disk_policy.h"

#include <spdlog/spdlog.h>

#include <algorithm>
#include <utility>

namespace coord::service {

namespace {

// The number of proposals that may queue while the disk cannot keep up: about half a second's
// worth.
constexpr std::size_t kWritesWaitingMax = 8192;
// The history that is kept even on a full disk.
constexpr std::uint64_t kHistoryBytesMin = limits::kMiB;
constexpr seconds kCompactTimeout{10};
constexpr std::uint64_t kPollEveryBytes = 2 * limits::kMiB;

}  // namespace

std::optional<Error> DiskPolicy::refuse_writes() const {
  if (deps_.store.has_room() || deps_.applier.pending() < kWritesWaitingMax) return std::nullopt;
  return make_overload(ErrorCause::kDisk, milliseconds(100),
                       "the disk is too slow: the write backlog is full");
}

std::uint64_t DiskPolicy::pending_bytes() const {
  return deps_.store.pending_bytes() + deps_.node.core().unapplied_bytes();
}

void DiskPolicy::poll_if_written() {
  const std::uint64_t pending = pending_bytes();
  pending_bytes_ = std::min(pending_bytes_, pending);
  if (pending >= pending_bytes_ + kPollEveryBytes) poll();
}

void DiskPolicy::poll_space() {
  const bool has_history = deps_.state.oldest_within(kHistoryBytesMin) > deps_.state.compacted() ||
                           deps_.state.compacting();
  const Store::Stats store = deps_.store.stats();
  const std::uint64_t log_waits = deps_.log_files != nullptr ? deps_.log_files->waits() : 0;
  pending_bytes_ = pending_bytes();
  deps_.space.poll({.reusable = store.disk.free_bytes,
                    .log_room = deps_.log.stats().room_bytes,
                    .checkpoint_blocked = deps_.store.is_stuck(),
                    .pinned = deps_.store.is_pinned(),
                    .log_blocked = std::exchange(log_waits_, log_waits) != log_waits,
                    .pending = pending_bytes_,
                    .state_bytes = store.disk.file_bytes,
                    .log_bytes = deps_.log.stats().disk_bytes,
                    .ballast = deps_.ballast.bytes(),
                    .quota = deps_.ballast.quota(),
                    .map_bytes = store.disk.map_bytes,
                    .map_room = store.disk.map_room},
                   has_history);
  deps_.ballast.poll(
      deps_.space,
      {.failed_writes = store.failed_writes + log_waits + deps_.snapshots.failed_writes(),
       .snapshot = deps_.snapshots.is_receiving()},
      deps_.worker, deps_.clock.now());
}

void DiskPolicy::poll() {
  poll_space();
  const DiskUsage& usage = deps_.space.usage();
  deps_.store.reclaim({.available = usage.total == 0 ? UINT64_MAX : usage.available,
                       .spare = deps_.space.temporary_bytes_max()});
  const SpaceStatus& space_status = deps_.api.space.status();
  // The budgets of the log and of checkpoints were chosen before a quota was known.
  deps_.checkpoints.set_low_space(
      space_status.amount != SpaceStatus::Amount::kEnough ||
      (usage.quota != 0 && usage.free() < disk_budget(UINT64_MAX).reserve));
  deps_.node.set_log_bytes_kept(std::min(log_bytes_kept_, disk_budget(usage.quota).log_bytes_kept));
  deps_.node.set_has_log_reader(deps_.clock.now() < deps_.api.archive_expected_until &&
                                space_status.amount == SpaceStatus::Amount::kEnough);
  deps_.applier.limit_deletes(space_status.delete_bytes_max);
  const bool refuses =
      deps_.node.confirmed_leader() && space_status.amount == SpaceStatus::Amount::kNone;
  if (refuses != std::exchange(refuses_data_, refuses)) {
    if (refuses) {
      spdlog::error("the leader refuses new data: {}", space_status.reason);
    } else {
      spdlog::info("this member has stopped refusing new data");
    }
  }
  if (space_status.amount == SpaceStatus::Amount::kEnough) {
    history_bytes_ = deps_.space.reserve();
    compacted_at_checkpoint_.reset();
  } else if (deps_.node.confirmed_leader()) {
    compact_for_space();
  }
}

// Halves the history once per checkpoint, because only a checkpoint shows how much space was freed.
void DiskPolicy::compact_for_space() {
  const std::uint64_t checkpoints = deps_.store.stats().checkpoints;
  if (deps_.compactor.backlog() > 0 || checkpoints == compacted_at_checkpoint_) return;
  compacted_at_checkpoint_ = checkpoints;
  history_bytes_ =
      std::max(std::min(history_bytes_, deps_.state.history_bytes()) / 2, kHistoryBytesMin);
  const Revision revision = deps_.state.oldest_within(history_bytes_);
  if (revision <= deps_.state.compacted()) return;
  compacting_ =
      deps_.compactor.compact(revision, deps_.clock.now() + kCompactTimeout).ignoreResult();
}

}  // namespace coord::service
