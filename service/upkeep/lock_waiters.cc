#include "service/upkeep/lock_waiters.h"

#include <utility>

namespace coord::service {

namespace {

bool settled(const LockStanding& standing, LockToken held) {
  if (const auto* granted = std::get_if<Granted>(&standing)) return granted->token != held;
  return !std::holds_alternative<Queued>(standing);
}

}  // namespace

class LockWaiters::Waiting {
 public:
  Waiting(kj::PromiseFulfiller<Status>& answer, LockWaiters& all, Key key,
          std::function<bool()> is_over, Instant deadline, const PoolHolderPtr& holder)
      : answer_(answer),
        is_over_(std::move(is_over)),
        all_(&all),
        key_(all.waiting_.emplace(std::move(key), this)),
        deadline_(all.deadlines_.emplace(deadline, this)),
        claim_(holder, Pool::kWaits, 1, [this] { all_->answer(*this, all_->full()); }) {}
  ~Waiting() {
    if (all_ != nullptr) all_->forget(*this);
  }
  KJ_DISALLOW_COPY(Waiting);

 private:
  friend LockWaiters;

  kj::PromiseFulfiller<Status>& answer_;
  const std::function<bool()> is_over_;
  LockWaiters* all_;  // null once answered
  std::multimap<Key, Waiting*>::iterator key_;
  std::multimap<Instant, Waiting*>::iterator deadline_;
  PoolClaim claim_;
};

LockWaiters::LockWaiters(const State& state, Clock clock, std::size_t waiting_max)
    : state_(state),
      clock_(std::move(clock)),
      waiting_max_(waiting_max),
      sweeper_(clock_.timer, [this] { return sweep(); }) {}

LockWaiters::~LockWaiters() {
  shut_down();
}

kj::Promise<Status> LockWaiters::wait(const LockName& name, LeaseId lease, LockToken held,
                                      Instant deadline, const PoolHolderPtr& holder) {
  // Holders fall back to polling; they must not crowd out the waiters.
  if (!held.is_zero() && waiting_.size() >= waiting_max_ / 2) deadline = clock_.now();
  auto is_over = [this, name, lease, held] {
    return settled(state_.lock_standing(name, lease), held);
  };
  auto waiting = wait_until(name, lease, std::move(is_over), deadline, holder);
  if (held.is_zero()) return waiting;
  // They also poll after an eviction.
  return waiting.then([](const Status& status) {
    return !status.ok() && status.error().code == ErrorCode::kOverloaded ? Status() : status;
  });
}

kj::Promise<Status> LockWaiters::wait_until(Subject subject, LeaseId lease,
                                            std::function<bool()> is_over, Instant deadline,
                                            const PoolHolderPtr& holder) {
  if (shut_down_) return Status(shutting_down());
  if (is_over() || deadline <= clock_.now()) return Status::success();
  if (waiting_.size() >= waiting_max_ && (holder == nullptr || !holder->make_room(Pool::kWaits))) {
    return Status(full());
  }
  sweeper_.wake();
  return kj::newAdaptedPromise<Status, Waiting>(*this, Key(std::move(subject), lease),
                                                std::move(is_over), deadline, holder);
}

Error LockWaiters::full() const {
  return make_overload(ErrorCause::kLocks, {}, "{} requests are waiting for locks or shards",
                       waiting_.size());
}

void LockWaiters::answer(Waiting& waiting, Status answer) {
  forget(waiting);
  waiting.answer_.fulfill(kj::mv(answer));
}

void LockWaiters::forget(Waiting& waiting) {
  waiting.all_ = nullptr;
  waiting.claim_.set(0);
  waiting_.erase(waiting.key_);
  deadlines_.erase(waiting.deadline_);
}

void LockWaiters::on_changed(Subject subject, LeaseId lease) {
  Key key(std::move(subject), lease);
  if (waiting_.contains(key)) changed_.insert(std::move(key));
}

void LockWaiters::after_apply() {
  for (const Key& key : std::exchange(changed_, {})) {
    for (auto [at, end] = waiting_.equal_range(key); at != end;) {
      Waiting& waiting = *(at++)->second;
      if (waiting.is_over_()) answer(waiting, Status::success());
    }
  }
}

void LockWaiters::on_reloaded() {
  for (const auto& [key, waiting] : waiting_) changed_.insert(key);
  after_apply();
}

bool LockWaiters::sweep() {
  const Instant now = clock_.now();
  while (!deadlines_.empty() && deadlines_.begin()->first <= now) {
    answer(*deadlines_.begin()->second, Status::success());
  }
  return !waiting_.empty();
}

void LockWaiters::interrupt(const Error& error) {
  while (!waiting_.empty()) answer(*waiting_.begin()->second, Status(error));
}

void LockWaiters::shut_down() {
  shut_down_ = true;
  interrupt(shutting_down());
}

}  // namespace coord::service
