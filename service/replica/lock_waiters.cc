#include "service/replica/lock_waiters.h"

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
  Waiting(kj::PromiseFulfiller<Result<LockStanding>>& answer, LockWaiters& all, Key key,
          LockToken held, Instant deadline)
      : answer_(answer),
        held_(held),
        all_(&all),
        key_(all.waiting_.emplace(std::move(key), this)),
        deadline_(all.deadlines_.emplace(deadline, this)) {}
  ~Waiting() {
    if (all_ != nullptr) all_->forget(*this);
  }
  KJ_DISALLOW_COPY(Waiting);

 private:
  friend LockWaiters;

  kj::PromiseFulfiller<Result<LockStanding>>& answer_;
  const LockToken held_;
  LockWaiters* all_;  // null once answered
  std::multimap<Key, Waiting*>::iterator key_;
  std::multimap<Instant, Waiting*>::iterator deadline_;
};

LockWaiters::LockWaiters(const State& state, Clock clock, std::size_t waiting_max)
    : state_(state),
      clock_(std::move(clock)),
      waiting_max_(waiting_max),
      sweeper_(clock_.timer, [this] { return sweep(); }) {}

LockWaiters::~LockWaiters() {
  shut_down();
}

kj::Promise<Result<LockStanding>> LockWaiters::wait(const LockName& name, LeaseId lease,
                                                    LockToken held, Instant deadline) {
  if (shut_down_) return Result<LockStanding>(shutting_down());
  const LockStanding standing = state_.lock_standing(name, lease);
  if (settled(standing, held) || deadline <= clock_.now()) return Result<LockStanding>(standing);
  // Holders fall back to polling; they must not crowd out the waiters.
  if (!held.is_zero() && waiting_.size() >= waiting_max_ / 2) return Result<LockStanding>(standing);
  if (waiting_.size() >= waiting_max_) {
    return Result<LockStanding>(
        make_error(ErrorCode::kOverloaded, "{} requests are waiting for locks", waiting_.size()));
  }
  sweeper_.wake();
  return kj::newAdaptedPromise<Result<LockStanding>, Waiting>(*this, Key(name, lease), held,
                                                              deadline);
}

void LockWaiters::answer(Waiting& waiting, Result<LockStanding> answer) {
  forget(waiting);
  waiting.answer_.fulfill(kj::mv(answer));
}

void LockWaiters::forget(Waiting& waiting) {
  waiting.all_ = nullptr;
  waiting_.erase(waiting.key_);
  deadlines_.erase(waiting.deadline_);
}

void LockWaiters::on_lock_changed(const LockName& name, LeaseId lease) {
  Key key(name, lease);
  if (waiting_.contains(key)) changed_.insert(std::move(key));
}

void LockWaiters::after_apply() {
  for (const Key& key : std::exchange(changed_, {})) {
    const LockStanding standing = state_.lock_standing(key.first, key.second);
    for (auto [at, end] = waiting_.equal_range(key); at != end;) {
      Waiting& waiting = *(at++)->second;
      if (settled(standing, waiting.held_)) answer(waiting, Result<LockStanding>(standing));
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
    Waiting& waiting = *deadlines_.begin()->second;
    const Key& key = waiting.key_->first;
    answer(waiting, Result<LockStanding>(state_.lock_standing(key.first, key.second)));
  }
  return !waiting_.empty();
}

void LockWaiters::interrupt(const Error& error) {
  while (!waiting_.empty()) answer(*waiting_.begin()->second, Result<LockStanding>(error));
}

void LockWaiters::shut_down() {
  shut_down_ = true;
  interrupt(shutting_down());
}

}  // namespace coord::service
