#include "service/watch/watch_hub.h"

#include <algorithm>
#include <utility>
#include <variant>

#include "raft/base/check.h"
#include "schema/rpc/sync.h"
#include "service/watch/watch_hub_impl.h"

namespace coord::service {

namespace {
constexpr Duration kProgressIntervalMin = milliseconds(100);
// Longer requested intervals are clamped to this.
constexpr Duration kProgressIntervalMax = seconds(60);
// Permits checked after each quorum check, so that idle watches also end when a right is revoked.
constexpr std::size_t kPermitsPerCheck = 1024;
// Ending a watch, or checking its progress, costs about as much as examining this many changes.
constexpr std::size_t kUpkeepCost = 8;
// Delivery keeps pace with a flood of writes for up to this many watches of each change.
constexpr std::size_t kFanOut = 64;
// A commit takes a few turns, and a heartbeat waits for one.
constexpr Duration kShareOfTurnMax = milliseconds(25);
}  // namespace

WatchHub::Impl::Impl(const WatchSource& source, kj::Timer& timer, FillHeader fill_header,
                     QuorumMonitor::ReadIndex read_index, WatchOptions options)
    : source_(source),
      timer_(timer),
      fill_header_(std::move(fill_header)),
      options_(options),
      revision_(source.revision()),
      shared_{source,       ChangeRing(revision_.next()), revision_, options.batch_bytes_max, {},
              options.timer},
      quorum_(source, timer, std::move(read_index), options.quorum_timeout,
              {.needed = [this] { return !watches_.empty() && !lost_; },
               .confirmed =
                   [this] {
                     check_next_permits();
                     send_progress();
                   },
               .lost = [this](const Error& error) { interrupt(error); }}),
      tasks_(*this) {}

// --- State changes ------------------------------------------------------------------------------

void WatchHub::Impl::on_changes(Revision revision, std::span<const Change> changes) {
  CHECK_LT(revision_, revision);
  const bool all_offered = shared_.offered == revision_;
  revision_ = revision;
  quorum_.on_changes(revision);
  if (!waiting_.empty() && waiting_.begin()->first <= revision) schedule();
  if (rescanned_) return;
  if (watches_.empty()) {
    shared_.ring.reset(revision.next());
    shared_.offered = revision;
    return;
  }
  const bool matches = std::any_of(changes.begin(), changes.end(), [this](const Change& change) {
    return index_.matches_any(change.key);
  });
  if (!matches) {
    if (all_offered) shared_.offered = revision;
    return;
  }
  const std::size_t bytes_before = shared_.ring.bytes();
  shared_.ring.push(revision, changes);
  new_bytes_ += shared_.ring.bytes() - bytes_before;
  evict_oldest();
  schedule();
}

void WatchHub::Impl::on_reloaded() {
  revision_ = source_.revision();
  quorum_.on_reloaded();
  rescanned_ = WatchId();
  schedule();
}

void WatchHub::Impl::rescan_some() {
  for (auto at = watches_.upper_bound(*rescanned_); at != watches_.end(); ++at) {
    if (!budget_.left()) return;
    budget_.spend(kUpkeepCost, 0);
    Entry& entry = at->second;
    entry.watcher.rescan();
    set_busy(entry, true);
    if (!entry.sending) enqueue(entry);
    rescanned_ = at->first;
  }
  rescanned_.reset();
  // The ring lacks the changes that the snapshot covers, and those since.
  shared_.ring.reset(revision_.next());
  shared_.offered = revision_;
}

// Outside apply(), on_changes() has reported every change, so the source's revision is safe to use.
void WatchHub::Impl::sync_revision() {
  const bool all_offered = shared_.offered == revision_;
  revision_ = source_.revision();
  if (all_offered) shared_.offered = revision_;
}

void WatchHub::Impl::evict_oldest() {
  while (shared_.ring.bytes() > options_.ring_bytes_max) {
    // An entry must be offered before it is evicted, or a live watch would miss it.
    const ChangeRing::Entry& front = shared_.ring.front();
    WatchBudget any;
    if (front.revision > shared_.offered) offer(front, any);
    shared_.ring.pop();
  }
}

void WatchHub::Impl::offer_all(WatchBudget& budget) {
  while (shared_.offered < revision_) {
    const ChangeRing::Entry* entry = shared_.ring.find(shared_.offered.next());
    if (entry == nullptr) {
      shared_.offered = revision_;
      return;
    }
    if (!budget.left()) return;
    offer(*entry, budget);
  }
}

void WatchHub::Impl::offer(const ChangeRing::Entry& entry, WatchBudget& budget) {
  for (const Change& change : entry.changes) {
    std::size_t offers = 1;
    index_.visit(change.key, [&](Watcher& watcher) {
      ++offers;
      if (!watcher.offer(entry.revision)) return;
      const auto found = watches_.find(watcher.id());
      set_busy(found->second, true);
      if (!found->second.sending) enqueue(found->second);
    });
    budget.spend(offers, 0);
  }
  shared_.offered = entry.revision;
}

// --- Delivery -----------------------------------------------------------------------------------

void WatchHub::Impl::enqueue(Entry& entry) {
  if (entry.queued) return;
  entry.queued = true;
  const WatchId id = entry.watcher.id();
  WatchOutlet& outlet = *entry.outlet;
  if (!outlet.serial) return ready_.push_back(id);
  if (outlet.splitting == id) {
    outlet.turns.push_front(id);
  } else {
    outlet.turns.push_back(id);
  }
  wake(entry.outlet);
}

void WatchHub::Impl::schedule() {
  if (std::exchange(scheduled_, true)) return;
  // The timer's time is constant within a turn.
  if (timer_.now() == budget_turn_ && !budget_.left()) {
    // After the sinks, whose time counts too.
    tasks_.add(kj::evalLast([this] { continue_after_slice(); }));
  } else {
    tasks_.add(kj::evalLater([this] { run(); }));
  }
}

// With one slice a turn, delivery would fall ever further behind a flood of writes, so a turn's new
// changes earn it further slices. A backlog alone earns none: while the turns have little else to
// do, delivery has most of the loop anyway, and longer turns would only delay every request.
void WatchHub::Impl::continue_after_slice() {
  auto next_slice = [this] {
    budget_ = WatchBudget();
    run();
  };
  if (std::exchange(had_new_events_, false) && earned_slices_ > 0 &&
      shared_.timer.now() - began_ < kShareOfTurnMax) {
    --earned_slices_;
    ++further_slices_;
    return next_slice();
  }
  tasks_.add(timer_.afterDelay(0 * kj::SECONDS).then(std::move(next_slice)));
}

void WatchHub::Impl::run() {
  scheduled_ = false;
  sync_revision();
  if (timer_.now() != budget_turn_) {
    budget_turn_ = timer_.now();
    began_ = shared_.timer.now();
    earned_slices_ = kFanOut * std::exchange(new_bytes_, 0) / WatchBudget::kBytes;
    had_new_events_ = false;
    budget_ = WatchBudget();
  }
  wake_waiting();
  remove_dropped();
  fail_lost();
  if (rescanned_) rescan_some();
  if (rescanned_) {
    send_all();
    return schedule();
  }
  had_new_events_ |= shared_.offered < revision_;
  offer_all(budget_);
  shared_.timer.start();
  while (!ready_.empty() && budget_.left()) {
    const auto next = std::move(ready_.front());
    ready_.pop_front();
    std::visit([this](const auto& ready) { step(ready, budget_); }, next);
  }
  send_all();
  shared_.previous.clear();
  if (!ready_.empty() || shared_.offered < revision_ || !dropped_.empty() || lost_) schedule();
}

void WatchHub::Impl::step(WatchId id, WatchBudget& budget) {
  const auto found = watches_.find(id);
  if (found == watches_.end()) return;
  Entry& entry = found->second;
  entry.queued = false;
  if (entry.sending || entry.held || !check_permit(entry)) return;
  auto batch = entry.watcher.next_batch(budget);
  set_busy(entry, !entry.watcher.idle());
  if (batch) {
    if (const Error* error = std::get_if<Error>(&*batch)) return fail(entry, *error);
    if (const auto* events = std::get_if<WatchEvents>(&*batch); events && entry.outlet->serial) {
      entry.outlet->splitting = events->partial ? std::optional(id) : std::nullopt;
    }
    had_new_events_ |= entry.watcher.is_past_start();
    const std::size_t bytes = words_of(*batch) * sizeof(capnp::word);
    if (WatchPermit* permit = entry.watcher.spec().permit.get()) {
      const auto* events = std::get_if<WatchEvents>(&*batch);
      permit->count(events != nullptr ? events->events.size() : 0, bytes);
    }
    if (add_to_message(entry, *std::move(batch))) budget.spend(WatchBudget::kSendCost, bytes);
  } else if (!entry.watcher.idle()) {
    enqueue(entry);
  }
}

// Sends a final error and removes the watch.
void WatchHub::Impl::fail(Entry& entry, const Error& error) {
  add_to_message(entry, error);
  remove(entry.watcher.id());
}

void WatchHub::Impl::interrupt(const Error& error) {
  lost_.emplace(error, last_id_);
  schedule();
}

void WatchHub::Impl::fail_lost() {
  while (lost_ && budget_.left()) {
    if (watches_.empty() || watches_.begin()->first > lost_->second) {
      lost_.reset();
      return quorum_.start();  // for watches that were opened meanwhile
    }
    Entry& entry = watches_.begin()->second;
    budget_.spend(entry.outlet->batch ? kUpkeepCost : kUpkeepCost + WatchBudget::kSendCost, 0);
    fail(entry, lost_->first);
  }
}

bool WatchHub::Impl::check_permit(Entry& entry) {
  const WatchSpec& spec = entry.watcher.spec();
  if (spec.permit == nullptr) return true;
  const Status status = spec.permit->check(spec.keys);
  if (!status.ok()) fail(entry, status.error());
  return status.ok();
}

void WatchHub::Impl::check_next_permits() {
  for (std::size_t left = std::min(watches_.size(), kPermitsPerCheck); left > 0; --left) {
    auto next = watches_.upper_bound(last_checked_);
    if (next == watches_.end()) next = watches_.begin();
    last_checked_ = next->first;
    check_permit(next->second);
  }
  send_all();
}

// --- Progress -----------------------------------------------------------------------------------

void WatchHub::Impl::await_progress(Entry& entry, kj::TimePoint due) {
  entry.progress_due = due;
  progress_.emplace(due, entry.watcher.id());
}

void WatchHub::Impl::arm_progress() {
  if (progress_.empty()) return;
  const kj::TimePoint first = progress_.begin()->first;
  KJ_IF_MAYBE (armed, progress_armed_) {
    if (*armed <= first) return;
  }
  progress_armed_ = first;
  tasks_.add(timer_.atTime(first).then([this, first] {
    KJ_IF_MAYBE (armed, progress_armed_) {
      // Superseded by a timer that was armed for an earlier time.
      if (*armed != first) return;
    }
    progress_armed_ = nullptr;
    // A progress notification implies that this member is current, so it needs a recent check.
    if (quorum_.fresh()) return send_progress();
    quorum_.check();
  }));
}

// Also called after every successful quorum check. Due notifications stay due until then.
void WatchHub::Impl::send_progress() {
  sync_revision();
  const kj::TimePoint now = timer_.now();
  WatchBudget budget;
  while (!progress_.empty() && progress_.begin()->first <= now && budget.left()) {
    budget.spend(kUpkeepCost, 0);
    Entry& entry = watches_.find(progress_.begin()->second)->second;
    progress_.erase(progress_.begin());
    const kj::Duration interval = entry.watcher.spec().progress_interval;
    // Any batch counts as progress. Rescheduling only here keeps sending cheap.
    const kj::TimePoint due = entry.sent_at + interval;
    await_progress(entry, due > now ? due : now + interval);
    if (due > now || is_future(entry.watcher.spec())) continue;
    const auto through = entry.watcher.progress();
    if (!entry.sending && through && check_permit(entry)) {
      const Revision newest = entry.outlet->serial ? revision_ : quorum_.confirmed();
      const bool first = add_to_message(entry, WatchProgress{std::min(*through, newest)});
      if (first) budget.spend(WatchBudget::kSendCost, 0);
    }
  }
  send_all();
  arm_progress();
}

// --- Adding and removing watches ----------------------------------------------------------------

Result<WatchSpec> WatchHub::Impl::parse(schema::WatchRequest::Reader request,
                                        const WatchServiceOptions& service) const {
  auto keys =
      KeyIntervals::parse(request.getRanges(),
                          service.key_bytes_max ? service.key_bytes_max() : options_.key_bytes_max);
  if (!keys.ok()) return keys.error();
  const std::chrono::nanoseconds progress =
      request.getProgressMs() == 0
          ? options_.progress_interval
          : std::clamp<Duration>(milliseconds(request.getProgressMs()), kProgressIntervalMin,
                                 kProgressIntervalMax);
  const Revision from(request.getFromRevision());
  return WatchSpec{
      .keys = *std::move(keys),
      .from = from,
      .list = request.getList(),
      .want_previous = request.getWantPrevious(),
      .omits_first_previous =
          service.omits_compacted_previous && !from.is_zero() && from == source_.compacted(),
      .no_put = request.getNoPut(),
      .no_delete = request.getNoDelete(),
      .awaits_start = request.getAwaitStart() && !request.getList(),
      .ends_batch_after_split = service.serial,
      .resumes_quiet = service.resumes_quiet && service.resumes_quiet(from),
      .progress_interval = request.getNoProgress() ? 0 * kj::SECONDS : to_kj(progress)};
}

bool WatchHub::Impl::is_future(const WatchSpec& spec) const {
  return spec.from.prev() > source_.revision();
}

kj::Promise<void> WatchHub::Impl::wait_for(Revision revision) {
  for (auto waiting = waiting_.begin(); waiting != waiting_.end();) {
    waiting = waiting->second->isWaiting() ? std::next(waiting) : waiting_.erase(waiting);
  }
  auto paf = kj::newPromiseAndFulfiller<void>();
  waiting_.emplace(revision, kj::mv(paf.fulfiller));
  const kj::Duration timeout = to_kj(options_.future_revision_timeout);
  return paf.promise.exclusiveJoin(timer_.afterDelay(timeout));
}

void WatchHub::Impl::wake_waiting() {
  while (!waiting_.empty() && waiting_.begin()->first <= revision_) {
    waiting_.begin()->second->fulfill();
    waiting_.erase(waiting_.begin());
  }
}

Result<WatchId> WatchHub::Impl::add(WatchSpec spec, WatchOutletPtr outlet, std::uint32_t number) {
  if (shut_down_) return make_error(ErrorCode::kShuttingDown, "this member is shutting down");
  if (outlet->closed) return make_error(ErrorCode::kCancelled, "the sink's handle was dropped");
  if (spec.permit != nullptr) {
    spec.permit->narrow(spec.keys);
    if (Status status = spec.permit->check(spec.keys); !status.ok()) return status.error();
  }
  const Revision newest = source_.revision();
  if (is_future(spec) && !spec.awaits_start) {
    Error error = make_error(ErrorCode::kFutureRevision,
                             "revision {} is in the future, the newest is {}", spec.from, newest);
    error.revision = newest;
    return error;
  }
  // Reject a compacted start revision now rather than in the first batch.
  const Revision oldest = source_.compacted();
  auto known = spec.from < oldest ? events_without_history(spec, source_) : std::nullopt;
  if (spec.from < oldest && !known) {
    Error error = make_error(ErrorCode::kCompacted, "revision {} is gone, the oldest kept is {}",
                             spec.from, oldest);
    error.revision = oldest;
    return error;
  }
  ++last_id_;
  if (spec.permit != nullptr) spec.permit->watch = last_id_.value();
  Entry& entry = watches_
                     .try_emplace(watches_.end(), last_id_, last_id_, std::move(spec), shared_,
                                  newest, std::move(outlet), number)
                     ->second;
  if (known) entry.watcher.begin_with(*std::move(known), newest);
  index_.add(entry.watcher);
  entry.sent_at = timer_.now();
  if (const kj::Duration interval = entry.watcher.spec().progress_interval;
      interval > 0 * kj::SECONDS) {
    await_progress(entry, entry.sent_at + interval);
    arm_progress();
  }
  if (!entry.watcher.idle()) {
    set_busy(entry, true);
    enqueue(entry);
    schedule();
  }
  quorum_.start();
  return last_id_;
}

void WatchHub::Impl::remove(WatchId id) {
  const auto found = watches_.find(id);
  if (found == watches_.end()) return;
  index_.remove(found->second.watcher);
  progress_.erase({found->second.progress_due, id});
  leave_outlet(found->second);
  watches_.erase(found);
}

void WatchHub::Impl::drop(std::variant<WatchId, WatchOutletPtr> what) {
  if (const auto* outlet = std::get_if<WatchOutletPtr>(&what)) (*outlet)->closed = true;
  dropped_.push_back(std::move(what));
  schedule();
}

// Leaves half of the turn's budget to the other watches.
void WatchHub::Impl::remove_dropped() {
  for (std::size_t cost = 0; cost < WatchBudget::kChanges / 2 && !dropped_.empty();
       cost += kUpkeepCost) {
    const auto next = dropped_.front();
    const auto* outlet = std::get_if<WatchOutletPtr>(&next);
    if (outlet != nullptr && !(*outlet)->entries.empty()) {
      remove((*outlet)->entries.front().watcher.id());
    } else {
      dropped_.pop_front();
      if (outlet == nullptr) remove(std::get<WatchId>(next));
    }
    budget_.spend(kUpkeepCost, 0);
  }
}

void WatchHub::Impl::cancel(const WatchOutletPtr& outlet, WatchId id) {
  const auto found = watches_.find(id);
  if (found != watches_.end() && found->second.outlet == outlet) remove(id);
}

void WatchHub::Impl::hold(WatchId id, bool held) {
  const auto found = watches_.find(id);
  if (found == watches_.end()) return;
  found->second.held = held;
  if (held || found->second.sending) return;
  enqueue(found->second);
  schedule();
}

void WatchHub::Impl::shut_down() {
  shut_down_ = true;
  const Error error = make_error(ErrorCode::kShuttingDown, "this member is shutting down");
  while (!watches_.empty()) fail(watches_.begin()->second, error);
  send_all();
  for (auto& [revision, fulfiller] : waiting_) fulfiller->fulfill();
  waiting_.clear();
}

WatchHub::Stats WatchHub::Impl::stats() const {
  Stats stats{.watches = watches_.size(),
              .ring_bytes = shared_.ring.bytes(),
              .further_slices = further_slices_};
  for (const WatchId id : busy_) {
    const Entry& entry = watches_.at(id);
    stats.behind += entry.watcher.live() ? 0 : 1;
    stats.lag_max = std::max(stats.lag_max, lag_of(entry));
  }
  return stats;
}

std::uint64_t WatchHub::Impl::lag_of(const Entry& entry) const {
  const Revision through = entry.watcher.progress().value_or(entry.watcher.spec().from.prev());
  return revision_.value() - std::min(through, revision_).value();
}

void WatchHub::Impl::visit(std::uint64_t after,
                           const std::function<bool(const View&)>& visitor) const {
  for (auto at = watches_.upper_bound(WatchId(after)); at != watches_.end(); ++at) {
    const WatchSpec& spec = at->second.watcher.spec();
    const std::uint64_t lag = at->second.busy ? lag_of(at->second) : 0;
    if (!visitor({at->first.value(), spec.keys, spec.permit.get(), lag})) return;
  }
}

bool WatchHub::Impl::close(WatchId id, const Error& error) {
  const auto found = watches_.find(id);
  if (found == watches_.end()) return false;
  fail(found->second, error);
  send_all();
  return true;
}

void WatchHub::Impl::taskFailed(kj::Exception&&) {
  // The client has disconnected. The failed send removes its watch.
}

WatchHub::WatchHub(const WatchSource& source, kj::Timer& timer, FillHeader fill_header,
                   QuorumMonitor::ReadIndex read_index, WatchOptions options)
    : impl_(std::make_shared<Impl>(source, timer, std::move(fill_header), std::move(read_index),
                                   options)) {}
WatchHub::~WatchHub() = default;

void WatchHub::on_changes(Revision revision, std::span<const Change> changes) {
  impl_->on_changes(revision, changes);
}
void WatchHub::on_reloaded() {
  impl_->on_reloaded();
}
void WatchHub::interrupt(const Error& error) {
  impl_->interrupt(error);
}
void WatchHub::shut_down() {
  impl_->shut_down();
}
void WatchHub::visit(std::uint64_t after, const std::function<bool(const View&)>& visitor) const {
  impl_->visit(after, visitor);
}
bool WatchHub::close(std::uint64_t id, const Error& error) {
  return impl_->close(WatchId(id), error);
}
WatchHub::Stats WatchHub::stats() const {
  return impl_->stats();
}

}  // namespace coord::service
