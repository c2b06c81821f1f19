#include "service/watch/contact.h"

#include <algorithm>

namespace coord::service {

namespace {

constexpr kj::Duration kAskInterval = 300 * kj::MILLISECONDS;
constexpr kj::Duration kFresh = 100 * kj::MILLISECONDS;
// Clients abandon an attempt to open a watch after two seconds, and would then miss the error.
constexpr Duration kOpeningPatience = seconds(1);
constexpr std::size_t kTrailMax = std::size_t{64} << 10;

}  // namespace

void Contact::Trail::add(Index applied, Revision revision) {
  steps_.emplace_back(applied, revision);
  if (steps_.size() > kTrailMax) steps_.pop_front();
}

void Contact::Trail::restart(Index applied, Revision revision) {
  steps_.assign(1, {applied, revision});
}

// For an index before the oldest step kept, returns that step's revision, which may be newer.
Revision Contact::Trail::newest_at(Index index) const {
  const auto after = std::upper_bound(steps_.begin(), steps_.end(), index,
                                      [](Index i, const auto& step) { return i < step.first; });
  return after == steps_.begin() ? after->second : std::prev(after)->second;
}

Contact::Contact(const WatchSource& source, kj::Timer& timer, ReadIndex read_index,
                 Duration patience, Handlers handlers)
    : source_(source),
      timer_(timer),
      read_index_(std::move(read_index)),
      patience_(patience),
      handlers_(std::move(handlers)),
      tasks_(*this) {}

void Contact::keep() {
  if (keeping_ || !handlers_.needed()) return;
  keeping_ = true;
  ask();
  tasks_.add(timer_.afterDelay(kAskInterval).then([this] {
    keeping_ = false;
    keep();
  }));
}

void Contact::ask() {
  if (std::exchange(asking_, true)) return;
  tasks_.add(read_index_(patience_).then([this, asked = timer_.now()](Result<Index> index) {
    asking_ = false;
    if (index.ok()) {
      confirmed_ = source_.revision();
      confirmed_at_ = asked;
      return handlers_.confirmed();
    }
    // Overload is not loss of quorum: the next check retries.
    if (index.error().code == ErrorCode::kOverloaded) return;
    Error error = std::move(index).error();
    error.code = ErrorCode::kNoQuorum;
    handlers_.lost(error);
  }));
}

bool Contact::fresh() const {
  KJ_IF_MAYBE (at, confirmed_at_) return timer_.now() - *at < kFresh;
  return false;
}

kj::Promise<Result<Revision>> Contact::now() {
  auto trail = trail_.lock();
  if (trail == nullptr) {
    trail = std::make_shared<Trail>();
    trail->restart(source_.applied(), source_.revision());
    trail_ = trail;
  }
  return read_index_(kOpeningPatience)
      .then([trail = std::move(trail)](Result<Index> index) -> Result<Revision> {
        if (!index.ok()) return std::move(index).error();
        return trail->newest_at(*index);
      });
}

void Contact::on_changes(Revision revision) {
  if (const auto trail = trail_.lock()) trail->add(source_.applied(), revision);
}

void Contact::on_reloaded() {
  if (const auto trail = trail_.lock()) trail->restart(source_.applied(), source_.revision());
}

void Contact::taskFailed(kj::Exception&&) {
  // The API is shutting down, and this member's watches with it.
}

}  // namespace coord::service
