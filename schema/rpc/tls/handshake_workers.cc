#include "schema/rpc/tls/handshake_workers.h"

#include <unistd.h>

#include <asio/post.hpp>
#include <utility>

#include "schema/rpc/loop_impl.h"

namespace coord::rpc {

namespace {

// A worker that competes with the loop for a processor gets a quarter of it. On Linux the nice
// value belongs to the thread: see BUGS in setpriority(2).
void lower_priority_once() {
  constexpr int kNiceness = 5;
  [[maybe_unused]] thread_local const int lowered = ::nice(kNiceness);
}

}  // namespace

HandshakeWorkers::HandshakeWorkers(kj::Timer& timer, const HandshakeLimits& limits)
    : timer_(timer), limits_(limits), threads_(limits.threads) {}

HandshakeWorkers::~HandshakeWorkers() noexcept {}

void HandshakeWorkers::begin_waiting() {
  while (!waiting_.empty() && busy_ < limits_.threads * kStepsPerThread && make_room()) {
    Handshake& newest = *waiting_.back();
    newest.move_to(&begun_);
    newest.began_ = from_kj(timer_.now());
    newest.set_busy(true);
    newest.ready_.notify();
  }
}

bool HandshakeWorkers::make_room() {
  if (begun_.size() + unanswered_.size() < limits_.begun_max) return true;
  Handshake& oldest = *(unanswered_.empty() ? begun_ : unanswered_).front();
  if (unanswered_.empty() && timer_.now() < to_kj(oldest.began_ + kStalledAfter)) {
    if (!stall_check_ || stall_check_->done()) stall_check_.emplace(check_stalls());
    return false;
  }
  oldest.move_to(nullptr);
  oldest.evict_();
  return true;
}

Task<void> HandshakeWorkers::check_stalls() {
  while (!waiting_.empty()) {
    co_await timer_.afterDelay(to_kj(kStalledAfter) / 20);
    begin_waiting();
  }
}

HandshakeWorkers::Handshake::Handshake(HandshakeWorkers& workers, Loop::Impl& loop,
                                       std::function<void()> evict)
    : workers_(workers), loop_(loop), evict_(std::move(evict)) {}

HandshakeWorkers::Handshake::~Handshake() noexcept {
  move_to(nullptr);
  set_busy(false);
  workers_.begin_waiting();
}

kj::Promise<void> HandshakeWorkers::Handshake::begin() {
  auto ready = ready_.wait();
  move_to(&workers_.waiting_);
  workers_.begin_waiting();
  return ready;
}

kj::Promise<void> HandshakeWorkers::Handshake::run(std::function<void()> step) {
  set_busy(true);
  if (list_ == &workers_.unanswered_) move_to(&workers_.begun_);
  auto finish = [weak = std::weak_ptr(self_)] {
    if (const auto self = weak.lock()) (*self)->ready_.notify();
  };
  asio::post(workers_.threads_,
             [weak = std::weak_ptr(self_), &loop = loop_, step = std::move(step), finish] {
               if (weak.expired()) return;
               lower_priority_once();
               step();
               loop.post(finish);
             });
  return ready_.wait();
}

void HandshakeWorkers::Handshake::await_client(Answered answered) {
  set_busy(false);
  if (answered == Answered::kNotYet && list_ != nullptr) move_to(&workers_.unanswered_);
  workers_.begin_waiting();
}

void HandshakeWorkers::Handshake::move_to(std::list<Handshake*>* list) {
  if (list_ != nullptr) list_->erase(place_);
  list_ = list;
  if (list_ != nullptr) place_ = list_->insert(list_->end(), this);
}

void HandshakeWorkers::Handshake::set_busy(bool busy) {
  if (std::exchange(is_busy_, busy)) --workers_.busy_;
  if (busy) ++workers_.busy_;
}

}  // namespace coord::rpc
