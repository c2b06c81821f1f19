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
    auto committing = scheduler_.commit_bulk(encode_continue_delete(removal, committer_.stamp()),
                                             clock_.now() + kCommitTime);
    const auto result = co_await kj::mv(committing);
    if (!result.ok() || result->writes.empty()) co_return;  // run() retries it
    if (!std::holds_alternative<Unfinished>(result->writes.front().value)) co_return;
  }
}

}  // namespace coord::service
