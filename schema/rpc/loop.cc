#include "schema/rpc/loop.h"

#include <sched.h>

#include <algorithm>
#include <chrono>
#include <ctime>
#include <functional>
#include <utility>

#include "schema/rpc/loop_impl.h"
#include "schema/rpc/net/network.h"
#include "schema/rpc/net/resolver.h"
#include "schema/rpc/net/stream.h"

namespace coord::rpc {

namespace {
// The limit on handlers per turn, and on posted work. The rest waits for the next turn, so that
// work that reposts itself cannot starve KJ.
constexpr int kHandlersPerTurnMax = 1024;
// A turn starts with one handler or with posted work, and then polls the kernel for more. When
// events come one at a time that system call is wasted, so each empty poll skips one more of the
// following polls, up to this limit. A missed event starts the next turn.
constexpr int kPollsSkippedMax = 7;
// Further clients wait for later turns. The members do not wait behind them, or a crowd would delay
// their heartbeats until the leader steps down.
constexpr std::size_t kClientsPerTurnMax = 1024;
// The same for the bytes of clients. A request may cost its time only in a later turn, so no clock
// ends the reads. Instead, the limit falls in proportion after a turn longer than kTurnTime.
constexpr std::uint64_t kClientBytesPerTurnMin = 32 * limits::kKiB;
constexpr std::uint64_t kClientBytesPerTurnMax = 512 * limits::kKiB;
constexpr Duration kTurnTime = milliseconds(20);  // a commit takes a few turns
constexpr std::uint64_t kLightBytes = 512;        // a renewal, or a request for a lock
constexpr std::uint64_t kMediumBytes = 4096;      // the same with long names or headers
// Once this many streams have written, their output leaves while it is still in the cache. In much
// smaller groups, each response would have to wake its receiver.
constexpr std::size_t kUnsentStreamsMax = 32;
// Above the default heartbeat interval, so that a heartbeat's Finish shares the next one's write.
// A cancellation is a Finish too, so it may take this long on a quiet connection.
constexpr Duration kLinger = milliseconds(60);
// The kernel timer is moved to a later time only when it is this close to firing.
constexpr Duration kAboutToFire = microseconds(500);
}  // namespace

// A client is weighed when its turn comes, because it may send more or close while it waits.
void ClientQueue::push(Stream& stream) {
  lanes_.front().push_back(&stream);
}

void ClientQueue::begin_turn(std::uint64_t bytes_max) {
  // Weighing takes a system call. While no busy client waits, it begins only once the clients of
  // this turn have taken that much more than light ones would.
  turn_ = {.bytes_max = bytes_max, .excess_max = lanes_in_use() == 1 ? bytes_max / 2 : 0};
  begin_lane(0);
}

void ClientQueue::begin_lane(std::size_t lane) {
  while (lane < kLanes && lanes_[lane].empty()) ++lane;
  turn_.lane = lane;
  if (lane == kLanes) return;
  turn_.clients_left = std::min(lanes_[lane].size(), kClientsPerTurnMax);
  turn_.share = turn_.bytes_max / lanes_in_use();
  turn_.bytes = 0;
}

bool ClientQueue::serve_next() {
  while (turn_.lane < kLanes) {
    if (turn_.clients_left == 0 || turn_.bytes >= turn_.share) {
      begin_lane(turn_.lane + 1);
      continue;
    }
    --turn_.clients_left;
    Stream* const stream = lanes_[turn_.lane].front();
    lanes_[turn_.lane].pop_front();
    if (stream == nullptr) continue;
    const bool is_first = turn_.lane == 0;
    const bool is_presumed_light = is_first && turn_.excess < turn_.excess_max;
    const std::uint64_t pending = is_first && !is_presumed_light ? stream->pending_bytes() : 0;
    if (pending > kLightBytes) {
      lanes_[pending > kMediumBytes ? 2 : 1].push_back(stream);
      continue;
    }
    const std::uint64_t cost = stream->transfer();
    const std::uint64_t charged = is_presumed_light ? std::min(cost, kLightBytes) : cost;
    turn_.bytes += charged;
    turn_.excess += cost - charged;
    return true;
  }
  return false;
}

void ClientQueue::forget(Stream& stream) {
  for (std::deque<Stream*>& lane : lanes_) std::ranges::replace(lane, &stream, nullptr);
}

std::size_t ClientQueue::lanes_in_use() const {
  return static_cast<std::size_t>(
      std::ranges::count_if(lanes_, [](const auto& lane) { return !lane.empty(); }));
}

Loop::Impl::Impl()
    : io_(std::make_unique<asio::io_context>(1)), now_(Loop::clock()), turn_began_(now_) {
  mailbox_ = std::make_unique<Mailbox>(*io_);
  poller_.emplace(*io_);
  kernel_timer_.emplace(*io_);
  timer_ = kj::heap<kj::TimerImpl>(to_kj(now_));
  kj_loop_.emplace(*this);
  wait_scope_.emplace(*kj_loop_);
  network = make_network(*this, Resolver::of_process());
}

Loop::Impl::~Impl() {
  // Posted work that never ran may own promises: drop it while KJ's loop still exists.
  mailbox_->drop();
  network = nullptr;
  kernel_timer_.reset();
  poller_.reset();
  mailbox_.reset();
  io_.reset();
  wait_scope_.reset();
  // This drops detached tasks, such as the calls of closed connections, which may wait on the
  // timer.
  kj_loop_.reset();
  timer_ = nullptr;
}

bool Loop::Impl::wait() {
  if (serve_next_client() || end_turn()) return take_wake();
  poller_->arm();
  const Instant ended = Loop::clock();
  arm_timer(ended);
  stats_.longest_turn = std::max(stats_.longest_turn, nanoseconds(ended - turn_began_));
  turn_durations_.record(ended - turn_began_);
  client_bytes_per_turn_ /= 1 + static_cast<std::uint64_t>((ended - turn_began_) / kTurnTime);
  // Re-arming the timer interrupts the wait, but is no reason to start a turn.
  bool found = false;
  do {
    timer_moved_ = false;
    found = wait_for_work();
  } while (timer_moved_);
  mailbox_->run(kHandlersPerTurnMax);
  // Input that arrived before a timer was due is handled before the timer, even if this process was
  // stalled in between.
  const Instant clock = Loop::clock();
  if (should_poll(clock)) {
    polls_skipped_ = 0;
    empty_polls_ = run_handlers() > 0 ? 0 : std::min(empty_polls_ + 1, kPollsSkippedMax);
  } else {
    ++polls_skipped_;
  }
  serve_streams();
  // Clients usually follow the timers, but must not time out because this process was stalled.
  if (is_timer_due(clock - kTurnTime)) serve_all_clients();
  begin_turn(clock);
  stats_.found += found ? 1 : 0;
  busy_poll.note_wait(now_ - ended);
  return take_wake();
}

bool Loop::Impl::wait_for_work() {
  if (has_ready_streams()) return true;
  Instant clock = Loop::clock();
  const Instant until = clock + busy_poll.window(clock);
  while (clock < until && busy_poll.window(clock) > Duration(0)) {
    if (!mailbox_->empty() || io_->poll_one() > 0) return true;
    ::sched_yield();
    const Instant back = Loop::clock();
    busy_poll.note_yield(clock, back);
    clock = back;
  }
  if (!mailbox_->begin_sleep()) return true;
  io_->run_one();
  mailbox_->end_sleep();
  return false;
}

int Loop::Impl::run_handlers() {
  int count = 0;
  while (count < kHandlersPerTurnMax && io_->poll_one() > 0) ++count;
  return count;
}

bool Loop::Impl::is_timer_due(Instant at) {
  KJ_IF_MAYBE (next, timer_->nextEvent()) return from_kj(*next) <= at;
  return false;
}

bool Loop::Impl::should_poll(Instant clock) {
  return is_timer_due(clock) || has_ready_streams() || polls_skipped_ >= empty_polls_;
}

bool Loop::Impl::poll() {
  end_turn();
  int count = 0;
  for (int found = 1; found > 0 && count < kHandlersPerTurnMax; count += found) {
    // Handlers may have started reads or posted work.
    poller_->arm();
    mailbox_->run(kHandlersPerTurnMax);
    found = run_handlers() + (has_ready_streams() ? 1 : 0);
    serve_streams();
    serve_all_clients();
  }
  begin_turn(Loop::clock());
  return take_wake();
}

void Loop::Impl::wake() const {
  woken_.store(true, std::memory_order_release);
  post([] {});
}

bool Loop::Impl::end_turn() {
  running_hooks_ = true;
  // By index: a hook may add others.
  for (std::size_t i = 0; i < hooks_.size(); ++i) {
    if (hooks_[i] != nullptr) hooks_[i]->run();
  }
  running_hooks_ = false;
  std::erase(hooks_, nullptr);
  if (kj_loop_->isRunnable()) return true;

  for (std::size_t i = 0; i < dirty_.size(); ++i) {
    if (dirty_[i] != nullptr) dirty_[i]->flush_turn();
  }
  dirty_.clear();
  // Output that has left with other output needs no timer.
  while (!lingering_.empty() && lingering_.back()->queued_bytes() == 0) {
    lingering_.back()->flush_overdue();
    lingering_.pop_back();
  }
  if (after_output) after_output();
  return kj_loop_->isRunnable();
}

void Loop::Impl::serve_streams() {
  poller_->collect();
  // A stream that has more to read goes on in the next turn.
  for (std::size_t left = ready_.size(); left > 0; --left) {
    Stream* const stream = ready_.front();
    ready_.pop_front();
    if (stream != nullptr) stream->transfer();
  }
  // It rises slowly, because a request may cost its time some turns later, after a read barrier.
  client_bytes_per_turn_ =
      std::clamp(client_bytes_per_turn_ / 16 * 17, kClientBytesPerTurnMin, kClientBytesPerTurnMax);
  begun_clients_.begin_turn(client_bytes_per_turn_);
  ready_clients_.begin_turn(client_bytes_per_turn_);
}

void Loop::Impl::serve_all_clients() {
  while (serve_next_client()) {
  }
}

void Loop::Impl::begin_turn(Instant clock) {
  now_ = turn_began_ = clock;
  timer_->advanceTo(to_kj(now_));
  ++stats_.turns;
  if (!lingering_.empty() && now_ >= lingering_due_) {
    for (Stream* stream : std::exchange(lingering_, {})) stream->flush_overdue();
  }
}

void Loop::Impl::arm_timer(Instant clock) {
  Instant at = lingering_.empty() ? Instant::max() : lingering_due_;
  KJ_IF_MAYBE (next, timer_->nextEvent()) at = std::min(at, from_kj(*next));
  if (at == Instant::max()) return;
  if (kernel_timer_at_ == at) return;
  if (kernel_timer_at_ < at && kernel_timer_at_ > clock + kAboutToFire) return;
  kernel_timer_at_ = at;
  kernel_timer_->expires_at(std::chrono::steady_clock::time_point(at.time_since_epoch()));
  kernel_timer_->async_wait([this](const asio::error_code& error) {
    if (error) {
      timer_moved_ = true;
    } else {
      kernel_timer_at_.reset();
    }
  });
}

void Loop::Impl::mark_dirty(Stream& stream) {
  // They stay in the list, so each sends at most twice in a turn.
  if (!dirty_.empty() && dirty_.size() % kUnsentStreamsMax == 0) {
    for (std::size_t i = dirty_.size() - kUnsentStreamsMax, end = dirty_.size(); i < end; ++i) {
      if (dirty_[i] != nullptr) dirty_[i]->flush_now();
    }
  }
  dirty_.push_back(&stream);
}

void Loop::Impl::mark_lingering(Stream& stream) {
  if (lingering_.empty()) lingering_due_ = now_ + kLinger;
  lingering_.push_back(&stream);
}

void Loop::Impl::forget(Stream& stream) {
  std::ranges::replace(ready_, &stream, nullptr);
  ready_clients_.forget(stream);
  begun_clients_.forget(stream);
  std::ranges::replace(dirty_, &stream, nullptr);
  std::erase(lingering_, &stream);
}

void Loop::Impl::remove_hook(Hook& hook) {
  if (running_hooks_) {
    std::replace(hooks_.begin(), hooks_.end(), &hook, static_cast<Hook*>(nullptr));
  } else {
    std::erase(hooks_, &hook);
  }
}

void Loop::Impl::run() {
  if (!stopped_) {
    auto paf = kj::newPromiseAndFulfiller<void>();
    stop_ = kj::mv(paf.fulfiller);
    paf.promise.wait(wait_scope());
    stop_ = nullptr;
  }
  stopped_ = false;
}

void Loop::Impl::stop() {
  stopped_ = true;
  KJ_IF_MAYBE (stop, stop_) (*stop)->fulfill();
}

Loop::Stats Loop::Impl::take_stats() {
  Stats stats = stats_;
  stats_.longest_turn = nanoseconds(0);
  return stats;
}

Loop::Loop() : impl_(std::make_unique<Impl>()) {}
Loop::~Loop() = default;

asio::io_context& Loop::io() {
  return impl_->io();
}
kj::WaitScope& Loop::wait_scope() {
  return impl_->wait_scope();
}
kj::Timer& Loop::timer() {
  return impl_->timer();
}
kj::Network& Loop::network() {
  return *impl_->network;
}
Instant Loop::now() const {
  return impl_->now();
}

Instant Loop::clock() {
  return Instant(
      std::chrono::duration_cast<nanoseconds>(std::chrono::steady_clock::now().time_since_epoch()));
}

Instant Loop::boot_clock() {
  timespec time{};
  ::clock_gettime(CLOCK_BOOTTIME, &time);
  return Instant(seconds(time.tv_sec) + nanoseconds(time.tv_nsec));
}

void Loop::post(std::function<void()> work) {
  impl_->post(std::move(work));
}

Loop::HookHandle Loop::on_turn_end(std::function<void()> hook) {
  return HookHandle(new Hook(*impl_, std::move(hook)));
}
void Loop::HookDeleter::operator()(Hook* hook) const {
  delete hook;
}

void Loop::run() {
  impl_->run();
}
void Loop::stop() {
  impl_->stop();
}
void Loop::set_busy_poll(Duration most) {
  impl_->busy_poll = BusyPoll(most);
}
Loop::Stats Loop::take_stats() {
  return impl_->take_stats();
}
const DurationHistogram& Loop::turn_durations() const {
  return impl_->turn_durations();
}

}  // namespace coord::rpc
