#include "schema/rpc/sync.h"

#include <kj/debug.h>

#include <utility>

#include "raft/base/fair_queue.h"
#include "schema/rpc/kj_compat.h"

namespace coord::rpc {

class Signal::Waiter final : public internal::Node {
 public:
  explicit Waiter(Signal& signal) : signal_(&signal) {}

  void wake() {
    std::exchange(signal_, nullptr)->waiter_ = nullptr;
    set_ready();
  }
  void abandon() {
    outcome_.fail(KJ_EXCEPTION(FAILED, "the signal no longer wakes this waiter"));
    wake();
  }
  void get(Output& output) noexcept override {
    outcome_.succeed();
    outcome_.move_to(output);
  }
  void destroy() override {
    if (signal_ != nullptr) signal_->waiter_ = nullptr;
    delete this;
  }

 private:
  Signal* signal_;  // until it wakes
  internal::Outcome<void> outcome_;
};

Signal::~Signal() noexcept {
  if (waiter_ != nullptr) waiter_->abandon();
}

kj::Promise<void> Signal::wait() {
  if (waiter_ != nullptr) waiter_->abandon();
  waiter_ = new Waiter(*this);
  return internal::to_promise<void>(internal::own(waiter_));
}

void Signal::notify() {
  if (waiter_ != nullptr) waiter_->wake();
}

kj::Promise<void> Broadcast::wait() {
  if (!waiters_) waiters_.emplace(signal_.wait().fork());
  return waiters_->addBranch();
}

void Broadcast::notify() {
  signal_.notify();
  waiters_.reset();
}

ByteSemaphore::Permit::Permit(ByteSemaphore& semaphore, std::size_t bytes, Signal& granted)
    : semaphore_(semaphore),
      bytes_(bytes),
      signal_(granted),
      place_(semaphore.waiting_.insert(semaphore.waiting_.end(), this)) {
  semaphore_.grant();
}

ByteSemaphore::Permit::~Permit() {
  if (granted_) {
    semaphore_.bytes_ -= bytes_;
  } else {
    semaphore_.waiting_.erase(place_);
  }
  semaphore_.grant();
}

void ByteSemaphore::grant() {
  while (!waiting_.empty()) {
    Permit& next = *waiting_.front();
    if (bytes_ > 0 && bytes_ + next.bytes_ > bytes_max_) return;
    waiting_.pop_front();
    bytes_ += next.bytes_;
    next.granted_ = true;
    next.signal_.notify();
  }
}

struct FifoMutex::Queue {
  // Lives in the promise of a waiter.
  struct Waiter {
    Waiter(kj::PromiseFulfiller<Guard>& fulfiller_in, std::shared_ptr<Queue> queue_in,
           std::string_view sender)
        : fulfiller(fulfiller_in),
          queue(std::move(queue_in)),
          place(queue->waiters.push(sender, this)) {}
    ~Waiter() {
      if (queue != nullptr) queue->waiters.erase(place);
    }
    Waiter(const Waiter&) = delete;

    kj::PromiseFulfiller<Guard>& fulfiller;
    std::shared_ptr<Queue> queue;  // null once dequeued
    FairQueue<Waiter*>::Place place;
  };

  bool locked = false;
  FairQueue<Waiter*> waiters;  // empty unless locked
};

bool FifoMutex::locked() const {
  return queue_ != nullptr && queue_->locked;
}

std::size_t FifoMutex::waiters() const {
  return locked() ? queue_->waiters.size() : 0;
}

std::size_t FifoMutex::waiters_of(std::string_view sender) const {
  return locked() ? queue_->waiters.size_of(sender) : 0;
}

FifoMutex::Guard FifoMutex::try_lock() {
  if (queue_ == nullptr) queue_ = std::make_shared<Queue>();
  return queue_->locked ? nullptr : make_guard(queue_);
}

kj::Promise<FifoMutex::Guard> FifoMutex::lock(std::string_view sender) {
  if (!locked()) return try_lock();
  return kj::newAdaptedPromise<Guard, Queue::Waiter>(queue_, sender);
}

FifoMutex::Guard FifoMutex::make_guard(const std::shared_ptr<Queue>& queue) {
  queue->locked = true;
  const auto unlock = [queue](void*) {
    queue->locked = false;
    if (queue->waiters.empty()) return;
    Queue::Waiter& next = *queue->waiters.pop();
    next.queue = nullptr;
    next.fulfiller.fulfill(make_guard(queue));
  };
  return {queue.get(), unlock};
}

}  // namespace coord::rpc
