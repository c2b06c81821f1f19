#include "schema/rpc/threads/io_threads.h"

#include <fmt/format.h>
#include <pthread.h>

#include <algorithm>
#include <ranges>
#include <utility>

#include "raft/base/check.h"
#include "schema/rpc/loop_impl.h"
#include "schema/rpc/net/stream.h"
#include "schema/rpc/threads/relayed_sockets.h"

namespace coord::rpc {

namespace {

constexpr Duration kSilenceMax = 2 * IoThread::kMarkInterval;
constexpr std::size_t kAbandonedPerTurnMax = 32;

}  // namespace

IoThread::IoThread(Loop& main, std::string name)
    : main_(main), name_(std::move(name)), orders_([this](auto orders) {
        loop_->post(
            [sockets = sockets_, orders = std::move(orders)] { sockets->carry_out(*orders); });
      }) {
  std::promise<void> started;
  const std::future<void> is_started = started.get_future();
  thread_ = std::thread(&IoThread::run, this, std::weak_ptr(self_), std::move(started));
  is_started.wait();
  CHECK_EQ(::pthread_getcpuclockid(thread_.native_handle(), &processor_clock_), 0);
}

IoThread::~IoThread() noexcept {
  CHECK(streams_.empty(), "{} streams outlive their thread", streams_.size());
  orders_.flush();
  loop_->post([loop = loop_] { loop->stop(); });
  thread_.join();
}

// The only function that runs on the thread.
void IoThread::run(const std::weak_ptr<IoThread*>& self, std::promise<void> started) {
  ::pthread_setname_np(::pthread_self(), name_.c_str());
  Loop loop;
  RelayedSockets sockets(loop, [&main = main_, &self](auto reports) {
    main.post([self, reports = std::move(reports)] {
      if (const auto thread = self.lock()) (*thread)->receive(*reports);
    });
  });
  loop_ = &loop;
  sockets_ = &sockets;
  started.set_value();
  loop.run();
}

relay::Id IoThread::adopt(Stream& stream, relay::Socket socket) {
  if (streams_.empty() && !marked_at_) heard_at_ = main_.now();
  streams_.emplace(++last_id_, &stream);
  order(last_id_, relay::Adopt{std::make_unique<relay::Socket>(std::move(socket))});
  return last_id_;
}

void IoThread::close(relay::Id id, relay::Close how) {
  streams_.erase(id);
  ++unclosed_;
  order(id, how);
  if (streams_.empty()) marked_.notify();
}

void IoThread::receive(Reports& reports) {
  const Instant now = Loop::clock();
  const Duration silence = now - std::exchange(heard_at_, now);
  if (silence > kSilenceMax) {
    caught_up_at_ = std::max(caught_up_at_, now + std::min(silence, kCatchUpMax));
  }
  main_.impl().busy_poll.note_rare_event();
  for (auto& [id, report] : reports) {
    if (std::holds_alternative<relay::Marked>(report)) {
      marked_at_.reset();
      ++marks_returned_;
      marked_.notify();
    } else if (std::holds_alternative<relay::Closed>(report)) {
      --unclosed_;
    } else if (const auto found = streams_.find(id); found != streams_.end()) {
      found->second->on_report(report);
    }
  }
}

void IoThread::mark() {
  if (marked_at_ || streams_.empty()) return;
  marked_at_ = Loop::clock();
  order(0, relay::Mark{});
  orders_.flush();  // or the rest of this turn would count as the thread's delay
}

Task<void> IoThread::await_input() {
  // A mark that is under way may have polled already.
  const std::uint64_t wanted = marks_returned_ + (marked_at_ ? 2 : 1);
  while (marks_returned_ < wanted && !streams_.empty()) {
    mark();
    co_await marked_.wait();
  }
  if (main_.now() < caught_up_at_) co_await main_.timer().atTime(to_kj(caught_up_at_));
}

Task<void> IoThread::abandon_streams() {
  const auto ids = streams_ | std::views::keys | std::ranges::to<std::vector>();
  for (std::size_t i = 0; i < ids.size(); ++i) {
    if (i % kAbandonedPerTurnMax == 0) co_await main_.timer().afterDelay(1 * kj::NANOSECONDS);
    if (const auto found = streams_.find(ids[i]); found != streams_.end()) found->second->abandon();
  }
}

bool IoThread::is_behind() const {
  return main_.now() > heard_at_ + kSilenceMax || main_.now() < caught_up_at_;
}

Duration IoThread::busy() const {
  timespec time{};
  ::clock_gettime(processor_clock_, &time);
  return seconds(time.tv_sec) + nanoseconds(time.tv_nsec);
}

// A busy thread may take long for a mark, but sends other reports meanwhile.
Duration IoThread::stall() const {
  if (!marked_at_) return Duration(0);
  return std::max(Duration(0), main_.now() - std::max(*marked_at_, heard_at_));
}

IoThreads::IoThreads(Loop& main, std::size_t count) : main_(main), marking_(keep_marking()) {
  for (std::size_t i = 1; i <= count; ++i) {
    threads_.push_back(std::make_unique<IoThread>(main, fmt::format("io-{}", i)));
  }
  main_.impl().after_output = [this] {
    for (const auto& thread : threads_) thread->orders_.flush();
  };
}

IoThreads::~IoThreads() noexcept {
  main_.impl().after_output = nullptr;
}

Task<void> IoThreads::keep_marking() {
  while (true) {
    co_await tick(main_.timer(), to_kj(IoThread::kMarkInterval));
    for (const auto& thread : threads_) thread->mark();
  }
}

bool IoThreads::take(kj::AsyncIoStream& stream) {
  IoThread* chosen = nullptr;
  for (const auto& thread : threads_) {
    if (thread->stall() >= IoThread::kMarkInterval) continue;
    if (chosen == nullptr || thread->connections() < chosen->connections()) chosen = thread.get();
  }
  auto* const ours = dynamic_cast<Stream*>(&stream);
  return chosen != nullptr && ours != nullptr && ours->hand_over(*chosen);
}

Task<void> IoThreads::await_input() {
  std::vector<Task<void>> fences;
  fences.reserve(threads_.size());
  for (const auto& thread : threads_) fences.push_back(thread->await_input());
  for (Task<void>& fence : fences) co_await std::move(fence);
}

Duration IoThreads::stall() const {
  Duration longest(0);
  for (const auto& thread : threads_) longest = std::max(longest, thread->stall());
  return longest;
}

void IoThreads::abandon_stalled() {
  for (const auto& thread : threads_) {
    const bool is_under_way = thread->abandoning_ && !thread->abandoning_->done();
    if (thread->stall() < kSilenceMax || is_under_way) continue;
    thread->abandoning_.emplace(thread->abandon_streams());
  }
}

std::size_t IoThreads::unclosed() const {
  std::size_t count = 0;
  for (const auto& thread : threads_) count += thread->unclosed_;
  return count;
}

}  // namespace coord::rpc
