#include "service/upkeep/delete_finisher.h"

#include <algorithm>
#include <map>
#include <utility>
#include <variant>

#include "schema/rpc/sync.h"
#include "service/replica/commands.h"

namespace coord::service {

void DeleteFinisher::on_fact(const raft::Fact& fact) {
  if (std::holds_alternative<raft::LeadershipConfirmed>(fact)) {
    running_ = run();
  } else if (std::holds_alternative<raft::SteppedDown>(fact) ||
             std::holds_alternative<raft::BecameFollower>(fact)) {
    shut_down();
  }
}

void DeleteFinisher::shut_down() {
  running_.reset();
}

bool DeleteFinisher::has_room() {
  const SpaceStatus& space = space_.status();
  if (space.deletes_wait) return false;
  if (space.amount != SpaceStatus::Amount::kEnough) {
    return state_.oldest_within(SpaceStatus::kDeleteBytesMin) <= state_.compacted();
  }
  if (clock_.now() - sampled_at_ >= milliseconds(250)) {
    sampled_at_ = clock_.now();
    history_bytes_ = state_.history_bytes();
  }
  return state_.history_bytes() <= history_bytes_ + space.delete_bytes_max / 2;
}

rpc::Task<Status> DeleteFinisher::wait(Size size, Instant deadline) {
  constexpr milliseconds kPause{20};
  while (size == Size::kSmall ? space_.status().deletes_wait : committing_ || !has_room()) {
    if (clock_.now() + 2 * kPause >= deadline) {
      const std::string& reason = space_.status().reason;
      co_return make_overload(ErrorCause::kDisk, milliseconds(100),
                              "{}; deletes wait until more history is compacted",
                              reason.empty() ? "the disk is nearly full" : reason);
    }
    co_await clock_.timer.afterDelay(to_kj(kPause));
  }
  co_return Status::success();
}

rpc::Task<Result<CommandResults>> DeleteFinisher::commit(Bytes command, Instant deadline) {
  do {
    const Status room = co_await wait(Size::kLarge, deadline);
    if (!room.ok()) co_return room.error();
  } while (committing_);
  // With plenty of room, the scheduler's queue alone keeps the order.
  const bool exclusive = committer_.stamp().delete_bytes_max != 0;
  committing_ = exclusive;
  KJ_DEFER(committing_ = committing_ && !exclusive);
  co_return co_await scheduler_.commit_bulk(std::move(command), deadline);
}

rpc::Task<Result<CommandResults>> DeleteFinisher::commit_batch(Unfinished removal,
                                                               Instant deadline) {
  const auto driving = driven_.insert(removal.number);
  KJ_DEFER(driven_.erase(driving));
  // Batches outpace a checkpoint, and a full store stops every write. The wait is limited, because
  // other writes may keep the store nearly full.
  const Instant latest =
      clock_.now() + std::min<Duration>(seconds(1), (deadline - clock_.now()) / 2);
  while (store_is_nearly_full_() && clock_.now() < latest) {
    co_await clock_.timer.afterDelay(5 * kj::MILLISECONDS);
  }
  co_return co_await commit(encode_continue_delete(removal, committer_.stamp()), deadline);
}

rpc::Task<void> DeleteFinisher::run() {
  std::map<std::uint64_t, Index> seen;
  while (true) {
    co_await rpc::tick(clock_.timer, to_kj(kInterval));
    std::map<std::uint64_t, Index> now;
    for (const State::Removing& removing : state_.removals()) {
      const std::uint64_t number = removing.removal.number;
      // The request would lose its result if another batch were the last.
      if (driven_.contains(number)) continue;
      const auto before = seen.find(number);
      if (before != seen.end() && before->second == removing.last_batch) {
        co_await finish(removing.removal);
      } else {
        now.emplace(number, removing.last_batch);
      }
    }
    seen = std::move(now);
  }
}

rpc::Task<void> DeleteFinisher::finish(Unfinished removal) {
  constexpr seconds kCommitTime{5};
  while (true) {
    const auto result = co_await commit_batch(removal, clock_.now() + kCommitTime);
    if (!result.ok() || result->writes.empty()) co_return;  // run() retries it
    if (!std::holds_alternative<Unfinished>(result->writes.front().value)) co_return;
  }
}

}  // namespace coord::service
