#include "schema/rpc/mailbox.h"

#include <sys/eventfd.h>

#include <algorithm>
#include <cerrno>
#include <system_error>
#include <thread>
#include <utility>

#include "raft/base/check.h"

namespace coord::rpc {

namespace {

int open_event() {
  const int event = ::eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
  if (event < 0) throw std::system_error(errno, std::generic_category(), "eventfd");
  return event;
}

}  // namespace

Mailbox::Mailbox(asio::io_context& io)
    : work_(asio::make_work_guard(io)), wake_(io, open_event()) {}

Mailbox::~Mailbox() {
  drop();
  while (wakers_.load(std::memory_order_acquire) > 0) std::this_thread::yield();
}

void Mailbox::drop() {
  do {
    taken_.clear();
  } while (take());
}

void Mailbox::post(Work work) {
  bool wake = false;
  {
    const std::lock_guard lock(mutex_);
    posted_.push_back(std::move(work));
    filled_.store(true, std::memory_order_relaxed);
    wake = std::exchange(asleep_, false);
    if (wake) wakers_.fetch_add(1, std::memory_order_relaxed);
  }
  if (!wake) return;
  CHECK_EQ(::eventfd_write(wake_.native_handle(), 1), 0);
  wakers_.fetch_sub(1, std::memory_order_release);
}

void Mailbox::run(std::size_t most) {
  if (next_ == taken_.size() && !take()) return;
  const std::size_t end = next_ + std::min(most, taken_.size() - next_);
  while (next_ < end) {
    // Destroy the work right after it runs, like an Asio handler: it may own resources.
    const Work work = std::move(taken_[next_++]);
    work();
  }
}

bool Mailbox::take() {
  taken_.clear();
  next_ = 0;
  if (!filled_.load(std::memory_order_relaxed)) return false;
  const std::lock_guard lock(mutex_);
  std::swap(taken_, posted_);
  filled_.store(false, std::memory_order_relaxed);
  return true;
}

bool Mailbox::begin_sleep() {
  if (next_ < taken_.size()) return false;
  if (!awaiting_wake_) await_wake();
  const std::lock_guard lock(mutex_);
  asleep_ = posted_.empty();
  return asleep_;
}

void Mailbox::end_sleep() {
  const std::lock_guard lock(mutex_);
  asleep_ = false;
}

void Mailbox::await_wake() {
  eventfd_t times = 0;
  ::eventfd_read(wake_.native_handle(), &times);
  awaiting_wake_ = true;
  wake_.async_wait(asio::posix::stream_descriptor::wait_read,
                   [this](const asio::error_code&) { awaiting_wake_ = false; });
}

}  // namespace coord::rpc
