#include "service/admission/scheduler.h"

#include <algorithm>
#include <utility>

namespace coord::service {

namespace {

// Reads that may take turns with more than kSmallBytes held. Each holds up to two responses' worth.
constexpr long kHoldersMax = 8;
// Limit for each sender in a queue.
constexpr std::size_t kQueuedCallsMax = 16 * 1024;
// An entry lost in a leader change may stay pending until its deadline; do not wait that long.
constexpr Duration kBulkWaitMax = seconds(1);
// A slower bulk entry has blocked the members. They get a pause of twice the excess, to serve what
// arrived meanwhile, before the next one blocks them again.
constexpr Duration kBulkTimeUsual = milliseconds(50);
constexpr Duration kBulkPauseMax = milliseconds(300);
// Interleaved reads would all miss their deadlines together, so a started read may finish.
constexpr Duration kStartedReadMax = std::chrono::hours(1);

std::size_t index_of(Lane lane) {
  return static_cast<std::size_t>(lane);
}

Error queued_too_long(ErrorCause queue) {
  constexpr milliseconds kPause{50};
  if (queue == ErrorCause::kClientMemory)
    return make_overload(queue, kPause,
                         "this member's memory for clients is in use (client-memory)");
  return make_overload(queue, kPause, "too many requests are before this one in the queue {:?}",
                       overload_name(queue));
}

kj::Maybe<kj::Promise<void>> ask(const Flow::Backlog& backlog) {
  if (!backlog) return nullptr;
  return backlog();
}

}  // namespace

Scheduler::Scheduler(Committer& committer, RequestStats& stats, Clock clock,
                     std::size_t records_per_turn)
    : committer_(committer),
      stats_(stats),
      clock_(std::move(clock)),
      records_per_turn_(records_per_turn) {}

rpc::Task<Status> Scheduler::read(Flow& flow, Lane lane, Instant deadline,
                                  std::function<Slice(Lane)> read) {
  bool at_once = lane == Lane::kSmall && is_idle(flow, Lane::kLarge);
  if (at_once) lane = Lane::kLarge;
  if (lane == Lane::kSmall) at_once = is_idle(flow, lane);
  Place place;
  bool was_late = false;
  for (;;) {
    if (!std::exchange(at_once, false)) {
      const Status entered = co_await enter(flow, lane, deadline, place);
      if (!entered.ok()) co_return entered;
    }
    Budget& budget = budgets_[index_of(lane)];
    timer_.start();
    KJ_DEFER(budget.time += timer_.stop());
    const Slice slice = read(lane);
    const bool discarded = lane == Lane::kSmall && !slice.done;
    budget.spent += slice.records + (discarded ? 0 : slice.bytes / kBytesPerRecord);
    if (slice.done) co_return Status::success();
    if (discarded) {
      place = {};
      // It may only have been preempted, or have waited for a page that is now in memory.
      if (was_late || !timer_.is_over()) lane = Lane::kLarge;
      was_late = true;
      continue;
    }
    deadline = clock_.now() + kStartedReadMax;
    // A read that is filling its response keeps its place: it ends within a few slices, and taking
    // turns would keep a partial response in memory for every connection in the queue.
    // A sorted read, or one from a slow disk, holds memory for long, so some of those do take
    // turns.
    const bool holds = slice.bytes_held > kSmallBytes;
    if (holds && holders_.use_count() <= kHoldersMax) place.holding = holders_;
    if (slice.bytes <= kSmallBytes && (!holds || place.holding)) place.in_lane.reset();
  }
}

template <class T>
kj::Promise<T> Scheduler::until(ErrorCause queue, Instant deadline, kj::Promise<T> promise) {
  auto served = std::make_shared<bool>(false);
  auto count = kj::defer([this, queue, served, since = clock_.now()] {
    if (!*served) stats_.count_timeout(queue, clock_.now() - since);
  });
  promise = promise.then([served](T value) {
    *served = true;
    return value;
  });
  auto timeout = clock_.timer.afterDelay(to_kj(deadline - clock_.now())).then([] { return T(); });
  return waits_.wrap(promise.exclusiveJoin(kj::mv(timeout)).attach(kj::mv(count)));
}

kj::Promise<Status> Scheduler::wait(ErrorCause queue, Instant deadline, kj::Promise<void> promise) {
  return until(queue, deadline, promise.then([] { return true; })).then([queue](bool in_time) {
    return in_time ? Status::success() : Status(queued_too_long(queue));
  });
}

rpc::Task<Status> Scheduler::enter(Flow& flow, Lane lane, Instant deadline, Place& place) {
  Budget& budget = budgets_[index_of(lane)];
  const ErrorCause queue = kLaneCauses[index_of(lane)];
  if (place.in_flow == nullptr) {
    auto guard = co_await lock(flow.reads[index_of(lane)], queue, deadline);
    if (!guard) co_return guard.error();
    place.in_flow = std::move(*guard);
    auto backlog = ask(flow.backlog);
    KJ_IF_MAYBE (taken, backlog) {
      const Status has_read = co_await wait(queue, deadline, kj::mv(*taken));
      if (!has_read.ok()) co_return has_read;
    }
  }
  while (place.in_lane == nullptr) {
    auto guard = co_await lock(budget.queue, queue, deadline, flow.sender);
    if (!guard) co_return guard.error();
    place.in_lane = std::move(*guard);
    if (lane != Lane::kLarge) break;
    // Only at the head of the lane, because the reads before it may have taken the room.
    auto room = ask(flow.room);
    KJ_IF_MAYBE (freed, room) {
      place.in_lane.reset();
      const Status has_room = co_await wait(ErrorCause::kClientMemory, deadline, kj::mv(*freed));
      if (!has_room.ok()) co_return has_room;
    }
  }
  while (!has_budget(budget)) co_await next_turn(budget);
  co_return Status::success();
}

kj::Promise<void> Scheduler::next_turn(Budget& budget) {
  return waits_.wrap(
      clock_.timer.afterDelay(0 * kj::NANOSECONDS).then([this, &budget] { refill(budget); }));
}

bool Scheduler::is_idle(const Flow& flow, Lane lane) {
  Budget& budget = budgets_[index_of(lane)];
  return !budget.queue.locked() && has_budget(budget) && !flow.reads[index_of(lane)].locked() &&
         ask(flow.backlog) == nullptr && ask(flow.room) == nullptr;
}

bool Scheduler::has_budget(Budget& budget) {
  if (budget.turn != clock_.now()) refill(budget);
  return budget.spent < records_per_turn_ && budget.time < SliceTimer::kSliceTime;
}

void Scheduler::refill(Budget& budget) {
  budget.turn = clock_.now();
  budget.time = {};
  budget.spent -= std::min(budget.spent, records_per_turn_);
}

rpc::Task<Status> Scheduler::estimate(std::string_view sender, Instant deadline,
                                      std::function<Slice()> slice) {
  Budget& budget = budgets_[index_of(Lane::kEstimates)];
  while (true) {
    const auto in_lane = co_await lock(budget.queue, ErrorCause::kWriteEstimates, deadline, sender);
    if (!in_lane) co_return in_lane.error();
    while (!has_budget(budget)) co_await next_turn(budget);
    timer_.start();
    KJ_DEFER(budget.time += timer_.stop());
    const Slice cost = slice();
    budget.spent += cost.records + cost.bytes / kBytesPerRecord;
    if (cost.done) co_return Status::success();
  }
}

rpc::Task<Status> Scheduler::await_room(Flow& flow, Instant deadline) {
  while (true) {
    auto blocked = ask(flow.backlog);
    const bool by_backlog = blocked != nullptr;
    if (!by_backlog) blocked = ask(flow.room);
    if (blocked == nullptr) co_return Status::success();
    const Status freed =
        co_await wait(by_backlog ? ErrorCause::kLargeReads : ErrorCause::kClientMemory, deadline,
                      kj::mv(blocked).orDefault(kj::Promise<void>(kj::READY_NOW)));
    if (!freed.ok()) co_return freed;
  }
}

rpc::Task<Status> Scheduler::await_grant(WriteWindow::Permit& permit, Instant deadline) {
  if (permit.granted()) co_return Status::success();
  co_await wait(ErrorCause::kWrites, deadline, permit.when_granted()).ignoreResult();
  if (permit.granted() && clock_.now() < deadline) co_return Status::success();
  permit.finish();
  co_return queued_too_long(ErrorCause::kWrites);
}

rpc::Task<Result<CommandResults>> Scheduler::commit_bulk(Bytes command, Instant deadline,
                                                         std::string_view sender) {
  auto guard = co_await lock(bulk_, ErrorCause::kBulkWrites, deadline, sender);
  if (!guard) co_return guard.error();
  if (bulk_pause_ > Duration(0)) {
    // From the next turn on: timers count from the start of this one, which was long.
    co_await waits_.wrap(clock_.timer.afterDelay(0 * kj::NANOSECONDS).then([this] {
      return clock_.timer.afterDelay(to_kj(std::exchange(bulk_pause_, {})));
    }));
  }
  // Unlike now(), this clock also runs within the turn that applies the entry.
  const Instant proposed = clock_.boot_clock();
  const auto unlock_late = clock_.timer.afterDelay(to_kj(kBulkWaitMax))
                               .then([&guard] { (*guard).reset(); })
                               .eagerlyEvaluate(nullptr);
  auto applied = co_await committer_.commit(std::move(command), deadline);
  const Duration excess = clock_.boot_clock() - proposed - window_.typical_time() - kBulkTimeUsual;
  bulk_pause_ = std::min(2 * excess, kBulkPauseMax);
  co_return applied;
}

rpc::Task<Result<rpc::FifoMutex::Guard>> Scheduler::lock(rpc::FifoMutex& mutex, ErrorCause queue,
                                                         Instant deadline,
                                                         std::string_view sender) {
  rpc::FifoMutex::Guard guard = mutex.try_lock();
  if (guard == nullptr && mutex.waiters_of(sender) < kQueuedCallsMax) {
    guard = co_await until(queue, deadline, mutex.lock(sender));
  }
  if (guard == nullptr) co_return queued_too_long(queue);
  co_return guard;
}

}  // namespace coord::service
