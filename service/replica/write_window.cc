#include "service/replica/write_window.h"

#include <algorithm>
#include <utility>

namespace coord::service {

namespace {

// What the window itself may add to a write. The rest of the 50 ms is for the one call by which
// each member exceeds its window.
constexpr Duration kDelay = milliseconds(30);
// With its origin, its entry's header and its answer, no call takes less.
constexpr std::size_t kCallBytesMin = 512;
// A request for a lock with the longest name fits.
constexpr std::size_t kSmallCallBytes = 2 * limits::kKiB;
// The idle time rises by this fraction of a difference, so that a few slow writes hardly move it.
constexpr int kIdleTimeSteps = 16;
// An abandoned call counts for this multiple of its expected time: other members share the log.
constexpr int kAbandonedTimes = 4;
// Below the default deadline of the calls that wait meanwhile.
constexpr Duration kAbandonedMax = seconds(3);

}  // namespace

WriteWindow::Permit::Permit(WriteWindow& window, Call call)
    : window_(window), bytes_(std::max(call.bytes, kCallBytesMin)), queue_(window.queue_for(call)) {
  if (queue_.waiting.empty() && window_.has_room(queue_)) {
    window_.grant(*this);
  } else {
    place_ = queue_.waiting.emplace(queue_.rank + bytes_, this);
  }
}

WriteWindow::Permit::~Permit() {
  if (!granted()) {
    queue_.waiting.erase(place_);
  } else if (finished_) {
    window_.release(queue_, bytes_);
  } else {
    window_.abandon(*this);
  }
}

WriteWindow::WriteWindow(Clock clock)
    : clock_(std::move(clock)), sweeper_(clock_.timer, [this] { return sweep(); }) {}

Duration WriteWindow::goal() const {
  return idle_time_.value_or(Duration(0)) + kDelay;
}

std::size_t WriteWindow::waiting() const {
  return small_.waiting.size() + large_.waiting.size() + bulk_.waiting.size();
}

WriteWindow::Queue& WriteWindow::queue_for(Call call) {
  if (call.is_bulk) return bulk_;
  return call.bytes <= kSmallCallBytes ? small_ : large_;
}

bool WriteWindow::has_room(const Queue& queue) const {
  if (queue.bytes < kBytesMin) return true;
  return &queue != &bulk_ && small_.bytes + large_.bytes < bytes_max();
}

void WriteWindow::grant(Permit& permit) {
  permit.queue_.bytes += permit.bytes_;
  permit.granted_at_ = clock_.now();
  permit.in_flight_ = std::max(small_.bytes + large_.bytes, permit.bytes_);
  permit.signal_.notify();
}

void WriteWindow::release(Queue& queue, std::size_t bytes) {
  queue.bytes -= bytes;
  for (Queue* each : {&small_, &large_, &bulk_}) {
    while (!each->waiting.empty() && has_room(*each)) {
      const auto next = each->waiting.extract(each->waiting.begin());
      each->rank = next.key();
      grant(*next.mapped());
    }
  }
}

void WriteWindow::abandon(const Permit& permit) {
  const Duration waited = clock_.now() - *permit.granted_at_;
  if (waited > goal()) resize(permit, waited);
  const auto windows = static_cast<Duration::rep>(1 + permit.in_flight_ / bytes_max());
  abandoned_.emplace(
      *permit.granted_at_ + std::min(kAbandonedTimes * windows * goal(), kAbandonedMax),
      Abandoned{&permit.queue_, permit.bytes_});
  sweeper_.wake();
}

bool WriteWindow::sweep() {
  while (!abandoned_.empty() && abandoned_.begin()->first <= clock_.now()) {
    const Abandoned call = abandoned_.extract(abandoned_.begin()).mapped();
    release(*call.queue, call.bytes);
  }
  return !abandoned_.empty();
}

void WriteWindow::measure(const Permit& permit) {
  if (&permit.queue_ == &bulk_) return;
  const Duration time = std::max<Duration>(clock_.now() - *permit.granted_at_, microseconds(1));
  if (!idle_time_ || time < *idle_time_) {
    idle_time_ = time;
  } else if (permit.in_flight_ <= kSmallCallBytes) {
    // Not under load, or the goal would rise with the delay that it allows.
    *idle_time_ += std::min(time - *idle_time_, kDelay) / kIdleTimeSteps;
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
