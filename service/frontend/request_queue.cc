#include "service/frontend/request_queue.h"

#include <algorithm>
#include <vector>

#include "service/frontend/memory_budget.h"

namespace coord::frontend {

namespace {

// A sender that only announces a request takes no turn.
constexpr std::size_t kStartBytes = 16 * limits::kKiB;
// With its call, no request takes less.
constexpr std::size_t kTurnBytesMin = 8 * limits::kKiB;
// The largest write window.
constexpr std::size_t kWindowBytesMax = limits::kUncommittedBytesMax / 8;
constexpr kj::Duration kCheckInterval = 100 * kj::MILLISECONDS;
constexpr kj::Duration kSlowArrival = 2 * kCheckInterval;

int size_class(std::size_t bytes) {
  if (bytes <= MemoryBudget::kSmallBytes) return 0;
  return bytes <= 2 * limits::kMiB ? 1 : 2;
}

}  // namespace

struct RequestQueue::Request : std::enable_shared_from_this<Request> {
  Request(Sender& from, Lane& in, std::size_t size)
      : queue(from.queue_), sender(from), lane(in), bytes(size), queued_at(queue.timer_.now()) {}
  ~Request() {
    if (stage == Stage::kNone) return;
    if (stage == Stage::kWaiting)
      queue.member_.left_unserved(from_kj(queue.timer_.now()) - from_kj(queued_at));
    queue.set_stage(*this, Stage::kNone);
    queue.grant();
  }

  RequestQueue& queue;
  Sender& sender;  // may dangle from kServed on
  Lane& lane;
  const std::size_t bytes;
  const kj::TimePoint queued_at;
  Stage stage = Stage::kNone;
  FairQueue<Request*>::Place in_lane;
  std::list<Request*>::iterator place;  // in turns_
  // Times are counted in checks, so that a pause of the member is not taken for the client's.
  kj::Duration in_stage = 0 * kj::SECONDS;
  kj::Duration in_step = 0 * kj::SECONDS;
  std::size_t step_start = 0;  // the bytes received when that step began
};

bool RequestQueue::Sender::admit(Progress progress) {
  if (request_ != nullptr && progress.bytes > request_->bytes) request_.reset();
  if (request_ == nullptr) {
    const bool has_begun = progress.received >= std::min(progress.bytes, kStartBytes);
    if (!has_begun || !queue_.needs_turn(progress.bytes)) return true;
    request_ = queue_.enqueue(*this, progress.bytes);
  }
  if (progress.received >= request_->step_start + MemoryBudget::step_bytes(request_->bytes)) {
    request_->step_start = progress.received;
    request_->in_step = 0 * kj::SECONDS;
  }
  return !is_waiting();
}

bool RequestQueue::Sender::is_waiting() const {
  return request_ != nullptr && request_->stage == Stage::kWaiting;
}

kj::Duration RequestQueue::Sender::blocked_for() const {
  if (!is_waiting()) return 0 * kj::SECONDS;
  return queue_.timer_.now() - std::max(request_->queued_at, request_->lane.last_arrival);
}

RequestQueue::RequestQueue(kj::Timer& timer, const MemoryBudget& budget)
    : timer_(timer), budget_(budget), checking_(check_turns()) {}

RequestQueue::~RequestQueue() noexcept {
  for (Request* request : turns_) request->stage = Stage::kNone;
}

bool RequestQueue::needs_turn(std::size_t bytes) const {
  if (bytes <= MemoryBudget::kUncountedBytes) return false;
  return bytes > MemoryBudget::kSmallBytes || budget_.bytes() > budget_.bytes_max() / 8 * 5;
}

std::shared_ptr<RequestQueue::Request> RequestQueue::enqueue(Sender& sender, std::size_t bytes) {
  Lane& lane = lanes_[{sender.protocol_, size_class(bytes)}];
  auto request = std::make_shared<Request>(sender, lane, std::max(bytes, kTurnBytesMin));
  set_stage(*request, Stage::kWaiting);
  grant();
  return request;
}

RequestQueue::Turn RequestQueue::serve(std::shared_ptr<Request> request) {
  if (request->stage == Stage::kNone || request->stage == Stage::kWaiting) return nullptr;
  request->lane.last_arrival = timer_.now();
  set_stage(*request, Stage::kServed);
  return request;
}

void RequestQueue::set_stage(Request& request, Stage stage) {
  Lane& lane = request.lane;
  if (request.stage == Stage::kWaiting) {
    lane.waiting.erase(request.in_lane);
    --waiting_;
  } else if (request.stage != Stage::kNone) {
    turns_.erase(request.place);
    lane.bytes -= request.bytes;
    bytes_ -= request.bytes;
    if (request.stage != Stage::kArrivingSlowly) window_bytes_ -= request.bytes;
  }
  if (stage == Stage::kNone && lane.in_order == &request) lane.in_order = nullptr;
  request.stage = stage;
  request.in_stage = 0 * kj::SECONDS;
  if (stage == Stage::kWaiting) {
    const service::PoolHolderPtr& holder = request.sender.holder_;
    request.in_lane = lane.waiting.push(holder ? holder->sender : "", &request);
    ++waiting_;
  } else if (stage != Stage::kNone) {
    request.place = turns_.insert(turns_.end(), &request);
    lane.bytes += request.bytes;
    bytes_ += request.bytes;
    if (stage != Stage::kArrivingSlowly) window_bytes_ += request.bytes;
  }
}

// The next requests arrive while those in the write window commit.
std::size_t RequestQueue::window_bytes_max() const {
  return std::min(kWindowBytesMax, 2 * member_.write_window() + limits::kMiB);
}

void RequestQueue::grant() {
  while (true) {
    Lane* least = nullptr;
    for (auto& [key, lane] : lanes_) {
      if (!lane.waiting.empty() && (least == nullptr || lane.bytes < least->bytes)) least = &lane;
    }
    if (least == nullptr) return;
    const bool oldest_is_due = least->bytes > 0 && least->in_order == nullptr;
    const bool newest_first = !oldest_is_due && timer_.now() < least->newest_first_until;
    Request& next = newest_first ? *least->waiting.back() : *least->waiting.front();
    const bool fits =
        window_bytes_ < window_bytes_max() && bytes_ + next.bytes <= budget_.bytes_max() / 4;
    if (!fits && least->bytes > 0) return;
    if (!newest_first) {
      least->in_order = &next;
      least->waiting.next_sender();
    }
    set_stage(next, Stage::kArriving);
    next.sender.granted_.notify();
    has_turns_.notify();
  }
}

rpc::Task<void> RequestQueue::check_turns() {
  while (true) {
    if (turns_.empty()) co_await has_turns_.wait();
    co_await timer_.afterDelay(kCheckInterval);
    // An eviction may end other requests.
    std::vector<std::weak_ptr<Request>> turns;
    turns.reserve(turns_.size());
    for (Request* request : turns_) turns.push_back(request->weak_from_this());
    for (const auto& turn : turns) {
      if (const auto request = turn.lock()) check(*request);
    }
    grant();
  }
}

void RequestQueue::check(Request& request) {
  request.in_stage += kCheckInterval;
  request.in_step += kCheckInterval;
  if (request.stage == Stage::kServed) {
    // A campaign, for one, may keep its request for days.
    const kj::Duration time_max =
        budget_.has_room() ? MemoryBudget::kStallTime : MemoryBudget::kMemberStallTime;
    if (request.in_stage >= time_max) set_stage(request, Stage::kNone);
  } else if (request.stage == Stage::kArriving) {
    if (request.in_stage >= kSlowArrival) set_stage(request, Stage::kArrivingSlowly);
  } else if (request.in_step >= MemoryBudget::kStallTime / 2 && waiting_ > 0) {
    // Ahead of the eviction, which the budget may get to first.
    request.lane.newest_first_until = timer_.now() + 2 * MemoryBudget::kStallTime;
    if (request.in_step <= MemoryBudget::kStallTime) return;
    set_stage(request, Stage::kNone);
    ++evictions_;
    request.sender.evict_();
  }
}

}  // namespace coord::frontend
