#include "schema/rpc/sync.h"

#include <utility>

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
    Waiter(kj::PromiseFulfiller<Guard>& fulfiller_in, std::shared_ptr<Queue> queue_in)
        : fulfiller(fulfiller_in),
          queue(std::move(queue_in)),
          place(queue->waiters.insert(queue->waiters.end(), this)) {}
    ~Waiter() { leave(); }
    Waiter(const Waiter&) = delete;

    void leave() {
      if (queue != nullptr) std::exchange(queue, nullptr)->waiters.erase(place);
    }

    kj::PromiseFulfiller<Guard>& fulfiller;
    std::shared_ptr<Queue> queue;  // null once dequeued
    std::list<Waiter*>::iterator place;
  };

  bool locked = false;
  std::list<Waiter*> waiters;  // empty unless locked
};

FifoMutex::FifoMutex() : queue_(std::make_shared<Queue>()) {}

bool FifoMutex::locked() const {
  return queue_->locked;
}

std::size_t FifoMutex::waiters() const {
  return queue_->waiters.size();
}

FifoMutex::Guard FifoMutex::try_lock() {
  return queue_->locked ? nullptr : make_guard(queue_);
}

kj::Promise<FifoMutex::Guard> FifoMutex::lock() {
  if (!locked()) return try_lock();
  return kj::newAdaptedPromise<Guard, Queue::Waiter>(queue_);
}

FifoMutex::Guard FifoMutex::make_guard(const std::shared_ptr<Queue>& queue) {
  queue->locked = true;
  const auto unlock = [queue](void*) {
    queue->locked = false;
    if (queue->waiters.empty()) return;
    Queue::Waiter& next = *queue->waiters.front();
    next.leave();
    next.fulfiller.fulfill(make_guard(queue));
  };
  return {queue.get(), unlock};
}

}  // namespace coord::rpc
