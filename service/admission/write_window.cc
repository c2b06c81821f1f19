#include "service/admission/write_window.h"

#include <algorithm>
#include <utility>

namespace coord::service {

namespace {

// What the window itself may add to a write. The rest of the 50 ms is for the one call by which
// each member exceeds its window.
constexpr Duration kDelay = milliseconds(30);
// With its origin, its entry's header and its answer, no call takes less.
constexpr std::size_t kCallBytesMin = 512;
// The largest call in each queue but the last. A request for a lock fits in the first.
constexpr std::array kQueueCallBytes = {3 * limits::kKiB, 16 * limits::kKiB, 128 * limits::kKiB};
// The idle time rises by this fraction of a difference, so that a few slow writes hardly move it.
constexpr int kIdleTimeSteps = 16;
// If no write meets the goal for this long, the disks or links may have become slower, so the idle
// time is taken again. Under a load that never pauses, that could raise it without end.
constexpr Duration kMissedGoalTime = seconds(30);
constexpr Duration kRetakenTimeMax = milliseconds(250);
// An abandoned call counts for this multiple of its expected time: other members share the log.
constexpr int kAbandonedTimes = 8;
// Below the default deadline of the calls that wait meanwhile.
constexpr Duration kAbandonedMax = seconds(3);

}  // namespace

WriteWindow::Permit::Permit(WriteWindow& window, Call call)
    : window_(window), bytes_(std::max(call.bytes, kCallBytesMin)), queue_(window.queue_for(call)) {
  if (queue_.waiting.empty() && window_.has_room(queue_)) {
    window_.grant(*this);
  } else {
    place_ = queue_.waiting.push(call.sender, this);
  }
}

WriteWindow::Permit::~Permit() {
  if (!granted()) {
    queue_.waiting.erase(place_);
  } else if (epoch_ == window_.epoch_) {
    queue_.bytes -= bytes_;
    if (!finished_) window_.abandon(*this);
    window_.grant_waiting();
  }
}

WriteWindow::WriteWindow(Clock clock)
    : clock_(std::move(clock)), sweeper_(clock_.timer, [this] { return sweep(); }) {}

void WriteWindow::on_leader_changed() {
  ++epoch_;
  idle_time_.reset();
  abandoned_.clear();
  bulk_.bytes = 0;
  for (Queue& queue : queues_) queue.bytes = 0;
  grant_waiting();
}

std::size_t WriteWindow::waiting() const {
  std::size_t calls = bulk_.waiting.size();
  for (const Queue& queue : queues_) calls += queue.waiting.size();
  return calls;
}

std::size_t WriteWindow::bytes() const {
  std::size_t sum = 0;
  for (const Queue& queue : queues_) sum += queue.bytes;
  return sum;
}

Duration WriteWindow::goal() const {
  return idle_time() + kDelay;
}

WriteWindow::Queue& WriteWindow::queue_for(Call call) {
  if (call.is_bulk) return bulk_;
  return queues_[std::ranges::lower_bound(kQueueCallBytes, call.bytes) - kQueueCallBytes.begin()];
}

bool WriteWindow::has_room(const Queue& queue) const {
  return queue.bytes < kBytesMin || (&queue != &bulk_ && bytes() < bytes_max());
}

void WriteWindow::grant(Permit& permit) {
  permit.queue_.bytes += permit.bytes_;
  permit.granted_at_ = clock_.now();
  permit.in_flight_ = std::max(bytes(), permit.bytes_);
  permit.epoch_ = epoch_;
  permit.signal_.notify();
}

void WriteWindow::grant_waiting() {
  const auto grant_in = [this](Queue& queue) {
    while (!queue.waiting.empty() && has_room(queue)) grant(*queue.waiting.pop());
  };
  for (Queue& queue : queues_) grant_in(queue);
  grant_in(bulk_);
}

void WriteWindow::abandon(const Permit& permit) {
  const Duration waited = clock_.now() - *permit.granted_at_;
  if (waited > goal() && &permit.queue_ != &bulk_) resize(permit, waited);
  const auto windows = static_cast<Duration::rep>(1 + permit.in_flight_ / bytes_max());
  // One client that is interrupted must delay nobody.
  const std::size_t counted = abandoned_.empty() ? 0 : permit.bytes_;
  permit.queue_.bytes += counted;
  abandoned_.push_back(
      {&permit.queue_, counted, *permit.granted_at_,
       *permit.granted_at_ + std::min(kAbandonedTimes * windows * goal(), kAbandonedMax)});
  sweeper_.wake();
}

void WriteWindow::release_first_abandoned() {
  abandoned_.front().queue->bytes -= abandoned_.front().bytes;
  abandoned_.pop_front();
}

bool WriteWindow::sweep() {
  while (!abandoned_.empty() && abandoned_.front().counts_until <= clock_.now())
    release_first_abandoned();
  grant_waiting();
  return !abandoned_.empty();
}

void WriteWindow::measure(const Permit& permit) {
  if (&permit.queue_ == &bulk_ || permit.epoch_ != epoch_) return;
  // These were ahead of it in the log.
  while (!abandoned_.empty() && abandoned_.front().granted_at < *permit.granted_at_)
    release_first_abandoned();
  const Instant now = clock_.now();
  const Duration time = std::max<Duration>(now - *permit.granted_at_, microseconds(1));
  const bool is_outdated = now - met_goal_at_ >= kMissedGoalTime && time <= kRetakenTimeMax &&
                           permit.in_flight_ <= 2 * kBytesMin;
  if (!idle_time_ || time < *idle_time_ || is_outdated) {
    idle_time_ = time;
  } else if (permit.in_flight_ <= kQueueCallBytes[0]) {
    // Not under load, or the goal would rise with the delay that it allows.
    *idle_time_ += std::min(time - *idle_time_, kDelay) / kIdleTimeSteps;
  }
  if (time <= goal()) met_goal_at_ = now;
  resize(permit, time);
}

// Moves towards the bytes that would have met the goal at this call's rate. Each call has the
// weight of its share of the window, so a whole window's calls make about one step.
void WriteWindow::resize(const Permit& permit, Duration time) {
  const double fitting = static_cast<double>(permit.in_flight_) *
                         static_cast<double>(goal().count()) / static_cast<double>(time.count());
  if (time <= goal() && fitting < bytes_max_) return;  // the window was not what limited the rate
  const double weight = std::min(1.0, static_cast<double>(permit.bytes_) / bytes_max_);
  bytes_max_ += weight * (std::clamp<double>(fitting, kBytesMin, kBytesMax) - bytes_max_);
}

}  // namespace coord::service
