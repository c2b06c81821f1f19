#include "service/watch/quorum_monitor.h"

#include <algorithm>

namespace coord::service {

namespace {

constexpr kj::Duration kCheckInterval = 300 * kj::MILLISECONDS;
constexpr kj::Duration kFresh = 100 * kj::MILLISECONDS;
constexpr std::size_t kRevisionLogMax = std::size_t{64} << 10;

}  // namespace

void QuorumMonitor::RevisionLog::add(Index applied, Revision revision) {
  steps_.emplace_back(applied, revision);
  if (steps_.size() > kRevisionLogMax) steps_.pop_front();
}

void QuorumMonitor::RevisionLog::restart(Index applied, Revision revision) {
  steps_.assign(1, {applied, revision});
}

// For an index before the oldest step kept, returns that step's revision, which may be newer.
Revision QuorumMonitor::RevisionLog::newest_at(Index index) const {
  const auto after = std::upper_bound(steps_.begin(), steps_.end(), index,
                                      [](Index i, const auto& step) { return i < step.first; });
  return after == steps_.begin() ? after->second : std::prev(after)->second;
}

QuorumMonitor::QuorumMonitor(const WatchSource& source, kj::Timer& timer, ReadIndex read_index,
                             Duration timeout, Handlers handlers)
    : source_(source),
      timer_(timer),
      read_index_(std::move(read_index)),
      timeout_(timeout),
      handlers_(std::move(handlers)),
      tasks_(*this) {}

void QuorumMonitor::start() {
  if (running_ || !handlers_.needed()) return;
  running_ = true;
  check();
  tasks_.add(timer_.afterDelay(kCheckInterval).then([this] {
    running_ = false;
    start();
  }));
}

void QuorumMonitor::check() {
  if (std::exchange(checking_, true)) return;
  tasks_.add(read_index_(timeout_).then([this, started = timer_.now()](Result<Index> index) {
    checking_ = false;
    if (index.ok()) {
      confirmed_ = source_.revision();
      confirmed_at_ = started;
      return handlers_.confirmed();
    }
    // Overload is not loss of quorum: the next check retries.
    if (index.error().code == ErrorCode::kOverloaded) return;
    Error error = std::move(index).error();
    error.code = ErrorCode::kNoQuorum;
    handlers_.lost(error);
  }));
}

bool QuorumMonitor::fresh() const {
  KJ_IF_MAYBE (at, confirmed_at_) return timer_.now() - *at < kFresh;
  return false;
}

kj::Promise<Result<Revision>> QuorumMonitor::current_revision(Duration timeout) {
  auto revisions = revisions_.lock();
  if (revisions == nullptr) {
    revisions = std::make_shared<RevisionLog>();
    revisions->restart(source_.applied(), source_.revision());
    revisions_ = revisions;
  }
  return read_index_(timeout).then(
      [revisions = std::move(revisions)](Result<Index> index) -> Result<Revision> {
        if (!index.ok()) return std::move(index).error();
        return revisions->newest_at(*index);
      });
}

void QuorumMonitor::on_changes(Revision revision) {
  if (const auto revisions = revisions_.lock()) revisions->add(source_.applied(), revision);
}

void QuorumMonitor::on_reloaded() {
  if (const auto revisions = revisions_.lock())
    revisions->restart(source_.applied(), source_.revision());
}

void QuorumMonitor::taskFailed(kj::Exception&&) {
  // The API is shutting down, and this member's watches with it.
}

}  // namespace coord::service
