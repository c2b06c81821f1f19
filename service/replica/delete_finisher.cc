#include "service/replica/delete_finisher.h"

#include <map>
#include <utility>
#include <variant>

#include "service/replica/commands.h"

namespace coord::service {

void DeleteFinisher::on_fact(const raft::Fact& fact) {
  if (std::holds_alternative<raft::LeadershipConfirmed>(fact)) {
    running_ = run();
  } else if (std::holds_alternative<raft::SteppedDown>(fact) ||
             std::holds_alternative<raft::BecameFollower>(fact)) {
    running_.reset();
  }
}

// On a short disk, also waits until the history has at most that size.
rpc::Task<Status> DeleteFinisher::wait(Instant deadline, std::uint64_t history_bytes_max) {
  constexpr milliseconds kPause{20};
  while (true) {
    const SpaceStatus& space = levels_.space_status();
    const bool behind = space.amount != SpaceStatus::Amount::kEnough &&
                        state_.oldest_within(history_bytes_max) > state_.compacted();
    if (!space.deletes_wait && !behind) co_return Status::success();
    if (clock_.now() + 2 * kPause >= deadline) {
      Error error = make_error(ErrorCode::kOverloaded,
                               "{}; deletes wait until more history is compacted", space.reason);
      error.retry_after = milliseconds(100);
      co_return error;
    }
    co_await clock_.timer.afterDelay(to_kj(kPause));
  }
}

rpc::Task<Result<CommandResults>> DeleteFinisher::commit_batch(Unfinished removal,
                                                               Instant deadline) {
  auto waiting = wait(deadline, SpaceStatus::kDeleteBytesMin);
  const Status room = co_await std::move(waiting);
  if (!room.ok()) co_return room.error();
  auto committing =
      scheduler_.commit_bulk(encode_continue_delete(removal, committer_.stamp()), deadline);
  co_return co_await kj::mv(committing);
}

rpc::Task<void> DeleteFinisher::run() {
  std::map<std::uint64_t, Index> seen;
  while (true) {
    co_await clock_.timer.afterDelay(kInterval.count() * kj::MILLISECONDS);
    std::map<std::uint64_t, Index> now;
    for (const State::Removing& removing : state_.removals()) {
      const std::uint64_t number = removing.removal.number;
      const auto before = seen.find(number);
      if (before != seen.end() && before->second == removing.last_batch) {
        auto finishing = finish(removing.removal);
        co_await std::move(finishing);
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
    auto committing = commit_batch(removal, clock_.now() + kCommitTime);
    const auto result = co_await kj::mv(committing);
    if (!result.ok() || result->writes.empty()) co_return;  // run() retries it
    if (!std::holds_alternative<Unfinished>(result->writes.front().value)) co_return;
  }
}

}  // namespace coord::service
