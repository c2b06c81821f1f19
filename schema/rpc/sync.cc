#include "schema/rpc/sync.h"

#include <utility>

#include "raft/base/fair_queue.h"

namespace coord::rpc {

kj::Promise<void> Signal::wait() {
  auto pair = kj::newPromiseAndFulfiller<void>();
  waiter_ = kj::mv(pair.fulfiller);
  return kj::mv(pair.promise);
}

void Signal::notify() {
  if (waiter_.get() == nullptr) return;
  waiter_->fulfill();
  waiter_ = nullptr;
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

FifoMutex::FifoMutex() : queue_(std::make_shared<Queue>()) {}

bool FifoMutex::locked() const {
  return queue_->locked;
}

std::size_t FifoMutex::waiters() const {
  return queue_->waiters.size();
}

std::size_t FifoMutex::waiters_of(std::string_view sender) const {
  return queue_->waiters.size_of(sender);
}

FifoMutex::Guard FifoMutex::try_lock() {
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
