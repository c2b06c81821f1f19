#include "service/replica/read_barrier.h"

#include <algorithm>
#include <iterator>
#include <utility>

namespace coord::service {

namespace {

Error not_confirmed() {
  Error error = make_error(ErrorCode::kNoQuorum,
                           "no majority of the members confirmed the read before its deadline");
  error.retry_after = milliseconds(100);
  return error;
}

// Errors that a retry may resolve, at another leader or at the same one.
bool is_transient(ErrorCode code) {
  return code == ErrorCode::kNotLeader || code == ErrorCode::kNoQuorum ||
         code == ErrorCode::kCancelled;
}

// Retry interval while the leader is known but does not serve reads yet.
constexpr milliseconds kRetryInterval{2};

}  // namespace

ReadBarrier::ReadBarrier(raft::Node& node, LeaderTracker& leader, Clock clock,
                         std::size_t waiting_max, std::function<bool()> is_readable)
    : node_(node),
      leader_(leader),
      clock_(std::move(clock)),
      waiting_max_(waiting_max),
      is_readable_(std::move(is_readable)),
      table_(std::make_shared<Table>()),
      sweeper_(clock_.timer, [this] { return sweep(); }) {}

void ReadBarrier::Table::settle(std::uint64_t id, Result<Index> answer) {
  const auto it = waiting.find(id);
  if (it == waiting.end()) return;
  it->second.answer->fulfill(std::move(answer));
  waiting.erase(it);
}

kj::Promise<Result<Index>> ReadBarrier::request_index(Instant deadline) {
  auto waiter = kj::newPromiseAndFulfiller<Result<Index>>();
  const std::uint64_t id = ++table_->last;
  table_->waiting.emplace(id, Waiting{kj::mv(waiter.fulfiller), deadline});
  sweeper_.wake();
  node_.read_index([weak = std::weak_ptr<Table>(table_), id](Result<Index> answer) {
    if (const auto table = weak.lock()) table->settle(id, std::move(answer));
  });
  return kj::mv(waiter.promise);
}

rpc::Task<Status> ReadBarrier::wait(Instant deadline, Index* index) {
  for (;;) {
    if (shut_down_) co_return shutting_down();
    if (table_->waiting.size() >= waiting_max_) {
      co_return make_error(ErrorCode::kOverloaded, "{} reads are waiting", table_->waiting.size());
    }
    if (node_.leader().is_zero()) {
      // The node would also wait for a leader, but without a timeout.
      auto waiting = leader_.known(deadline);
      const Status known = co_await kj::mv(waiting);
      if (!known.ok()) co_return known;
    }
    const Instant started = clock_.boot_clock();
    Result<Index> answer = co_await request_index(deadline);
    if (answer.ok() && !fresh_as_of_ && !is_readable_()) answer = not_confirmed();
    if (answer.ok()) {
      fresh_as_of_ = std::max(fresh_as_of_.value_or(started), started);
      if (index != nullptr) *index = *answer;
      co_return Status::success();
    }
    if (!is_transient(answer.error().code) || clock_.now() >= deadline) co_return answer.error();
    co_await clock_.timer.afterDelay(kRetryInterval.count() * kj::MILLISECONDS);
  }
}

std::optional<milliseconds> ReadBarrier::staleness() const {
  if (!fresh_as_of_) return std::nullopt;
  return std::chrono::ceil<milliseconds>(clock_.boot_clock() - *fresh_as_of_);
}

bool ReadBarrier::sweep() {
  const Instant now = clock_.now();
  auto& waiting = table_->waiting;
  for (auto it = waiting.begin(); it != waiting.end();) {
    const bool over = it->second.deadline <= now || !it->second.answer->isWaiting();
    if (over) it->second.answer->fulfill(Result<Index>(not_confirmed()));
    it = over ? waiting.erase(it) : std::next(it);
  }
  return !waiting.empty();
}

void ReadBarrier::shut_down() {
  shut_down_ = true;
  for (auto& [id, waiting] : table_->waiting) {
    waiting.answer->fulfill(Result<Index>(shutting_down()));
  }
  table_->waiting.clear();
}

}  // namespace coord::service
