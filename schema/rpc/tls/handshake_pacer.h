// Runs the steps of TLS handshakes, which take up to a millisecond each, within a third of the
// loop's time, so that a flood of them cannot starve consensus. Owned by an Acceptor; must outlive
// its promises. Loop thread only.
#pragma once

#include <kj/async.h>
#include <kj/timer.h>

#include <algorithm>
#include <functional>
#include <list>
#include <utility>

#include "raft/base/types.h"
#include "schema/rpc/sync.h"

namespace coord::rpc {

class HandshakePacer final : private kj::TaskSet::ErrorHandler {
 public:
  using Step = std::function<bool()>;

  // `clock` must advance while a step runs, unlike the timer.
  HandshakePacer(kj::Timer& timer, std::function<Instant()> clock)
      : timer_(timer), clock_(std::move(clock)), rests_(*this) {}

  // Both resolve with the step's result; dropping the promise cancels the step. Handshakes that
  // have begun come first, so that their work is not wasted. Of the others the newest comes first:
  // under overload, the oldest are those whose clients have already given up.
  kj::Promise<bool> begin(Step step) { return enqueue(new_, new_.begin(), std::move(step)); }
  kj::Promise<bool> resume(Step step) { return enqueue(begun_, begun_.end(), std::move(step)); }

 private:
  static constexpr Duration kSlice = milliseconds(1);
  // A step may only seem long, because the process was preempted.
  static constexpr Duration kRestMax = milliseconds(30);

  struct Waiter;
  using Queue = std::list<Waiter*>;

  struct Waiter {
    Waiter(kj::PromiseFulfiller<bool>& fulfiller, Queue& queue, Queue::iterator before, Step step)
        : fulfiller(fulfiller),
          queue(&queue),
          position(queue.insert(before, this)),
          step(std::move(step)) {}
    ~Waiter() { leave(); }
    Waiter(const Waiter&) = delete;

    void leave() {
      if (queue != nullptr) std::exchange(queue, nullptr)->erase(position);
    }

    kj::PromiseFulfiller<bool>& fulfiller;
    Queue* queue;  // null once it has left
    Queue::iterator position;
    Step step;
  };

  kj::Promise<bool> enqueue(Queue& queue, Queue::iterator before, Step step) {
    auto result = kj::newAdaptedPromise<bool, Waiter>(queue, before, std::move(step));
    run();
    return result;
  }

  void run() {
    while (!resting_ && !(begun_.empty() && new_.empty())) {
      Waiter& waiter = *(begun_.empty() ? new_ : begun_).front();
      waiter.leave();
      const Instant start = clock_();
      waiter.fulfiller.rejectIfThrows([&] { waiter.fulfiller.fulfill(waiter.step()); });
      spent_ += clock_() - start;
      if (spent_ >= kSlice) rest();
    }
  }

  // The timer counts from the start of the turn, so the delay includes the time spent.
  void rest() {
    resting_ = true;
    const Duration delay = std::min(3 * std::exchange(spent_, {}), kRestMax);
    rests_.add(timer_.afterDelay(to_kj(delay)).then([this, due = clock_() + delay] {
      // With one slice in each long turn of a busy loop, a crowd's handshakes would time out.
      spent_ = -std::clamp<Duration>(clock_() - due, {}, kRestMax) / 3;
      resting_ = false;
      run();
    }));
  }

  void taskFailed(kj::Exception&&) override {}

  kj::Timer& timer_;
  const std::function<Instant()> clock_;
  Queue begun_;
  Queue new_;
  Duration spent_{0};  // since the last rest, less a credit if that ended late
  bool resting_ = false;
  kj::TaskSet rests_;
};

}  // namespace coord::rpc
