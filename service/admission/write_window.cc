#include "service/admission/write_window.h"

#include <algorithm>
#include <utility>

namespace coord::service {

namespace {

// The time that a write may take. Under any concurrency it also waits for the previous sync, and
// syncs vary. A smaller window shortens neither, so the goal must be far above both.
constexpr Duration kGoalMin = milliseconds(400);
constexpr int kTypicalTimesPerGoal = 4;
// The typical time includes the load of other members, whose goals could raise each other.
constexpr Duration kGoalMax = milliseconds(1200);
// With its origin, its entry's header and its answer, no call takes less.
constexpr std::size_t kCallBytesMin = 512;
// The largest call in each queue but the last. A request for a lock fits in the first.
constexpr std::array kQueueCallBytes = {3 * limits::kKiB, 16 * limits::kKiB, 128 * limits::kKiB};
// The typical time moves by this fraction of a difference, once in the time of a write.
constexpr int kTypicalTimeSteps = 4;
// Abandoned calls leave the window at one member's share of a slow link.
constexpr Duration kAbandonedTimePerByte = microseconds(1);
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
  typical_time_.reset();
  abandoned_.clear();
  bulk_.bytes = 0;
  for (Queue& queue : queues_) queue.bytes = 0;
  grant_waiting();
}

void WriteWindow::fix_size(std::size_t bytes) {
  fixed_bytes_ = bytes;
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
  return std::clamp(kTypicalTimesPerGoal * typical_time(), kGoalMin, kGoalMax);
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
  if (permit.age() > goal() && &permit.queue_ != &bulk_) resize(permit, permit.age());
  // One client that is interrupted must delay nobody.
  const std::size_t counted = abandoned_.empty() ? 0 : permit.bytes_;
  permit.queue_.bytes += counted;
  if (abandoned_.empty()) draining_since_ = *permit.granted_at_;
  const Duration time = static_cast<Duration::rep>(permit.bytes_) * kAbandonedTimePerByte;
  abandoned_.push_back(
      {&permit.queue_, counted, *permit.granted_at_, std::min(time, kAbandonedMax)});
  sweeper_.wake();
}

void WriteWindow::release_first_abandoned() {
  abandoned_.front().queue->bytes -= abandoned_.front().bytes;
  abandoned_.pop_front();
}

bool WriteWindow::sweep() {
  while (!abandoned_.empty() && draining_since_ + abandoned_.front().drain_time <= clock_.now()) {
    draining_since_ += abandoned_.front().drain_time;
    release_first_abandoned();
  }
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
  // Not behind more bytes, or the goal would rise with the delay that it allows.
  if (permit.in_flight_ - permit.bytes_ <= 2 * kBytesMin && *permit.granted_at_ >= sampled_at_) {
    const Duration before = typical_time_.value_or(time);
    typical_time_ = before + (time - before) / kTypicalTimeSteps;
    sampled_at_ = now;
  }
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
