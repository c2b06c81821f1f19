#include "service/watch/watcher.h"

#include <algorithm>
#include <utility>

#include "raft/base/check.h"
#include "service/state/keys/history.h"

namespace coord::service {

namespace {

// Slice sizes for reading history and for listing.
constexpr std::size_t kHistorySliceBytes = std::size_t{64} << 10;
constexpr std::size_t kListSliceKeys = 1024;
// A lookup costs about as much as examining this many changes.
constexpr std::size_t kLookUpCost = 8;
// The previous value of an old change may be anywhere in the history.
constexpr std::size_t kOldLookUpCost = 128;

std::size_t size_of(const WatchEvents::Event& event) {
  std::size_t size = event.change.key.size() + event.change.value.size();
  if (event.previous) size += event.previous->key.size() + event.previous->value.size();
  // Counted so that a batch of many small events is bounded too.
  constexpr std::size_t kOverhead = 100;
  return size + kOverhead;
}

}  // namespace

// Any put or delete since the start would have left the key absent, or modified later. A range
// proves nothing: compaction removes all traces of a deleted key.
std::optional<WatchEvents> events_without_history(const WatchSpec& spec,
                                                  const WatchSource& source) {
  if (!spec.resumes_quiet || spec.list || spec.from <= source.restored_at()) return std::nullopt;
  if (spec.keys.size() != 1 || spec.keys[0].kind != KeyRange::Kind::kSingle) return std::nullopt;
  const auto found = source.range({.range = spec.keys[0], .bytes_max = kWatchBatchBytesMax});
  if (!found.ok() || found->items.empty()) return std::nullopt;
  const KeyValue& current = found->items.front();
  if (current.mod_revision > spec.from) return std::nullopt;
  WatchEvents batch;
  if (current.mod_revision < spec.from || spec.no_put) return batch;
  // A client that wrote the key and then watched "from now" resumes at that very put.
  if (spec.want_previous && current.version > 1) return std::nullopt;
  const std::string_view kept = batch.kept.emplace_back(current.key + current.value);
  batch.events.push_back({.change = {.key = kept.substr(0, current.key.size()),
                                     .value = kept.substr(current.key.size()),
                                     .create_revision = current.create_revision,
                                     .mod_revision = current.mod_revision,
                                     .version = current.version,
                                     .lease = current.lease},
                          .previous = nullptr});
  batch.bytes = size_of(batch.events.front());
  return batch;
}

Watcher::Watcher(WatchId id, WatchSpec spec, const WatchShared& shared, Revision registered)
    : id_(id),
      spec_(std::move(spec)),
      shared_(shared),
      ring_from_(registered.next()),
      next_(spec_.from),
      mode_(spec_.list           ? Mode::kListing
            : next_ > registered ? Mode::kLive
                                 : Mode::kScanning),
      work_(live() ? nullptr : std::make_unique<Work>()) {}

Watcher::Work& Watcher::work() {
  if (work_ == nullptr) work_ = std::make_unique<Work>();
  return *work_;
}

void Watcher::begin_with(WatchEvents events, Revision through) {
  work().partial_batch = std::move(events);
  next_ = through.next();
}

bool Watcher::offer(Revision revision) {
  // A watch that is not live finds the revision by scanning, and one that scanned may be past it.
  if (!live() || revision < next_) return false;
  std::vector<Revision>& hits = work().hits;
  if (!hits.empty() && hits.back() == revision) return false;
  if (hits.size() == kHitsMax) {
    rescan();
    return false;
  }
  hits.push_back(revision);
  return hits.size() == 1;
}

void Watcher::rescan() {
  if (!live()) return;
  std::vector<Revision>& hits = work().hits;
  next_ = hits.empty() ? std::max(next_, shared_.offered.next()) : hits.front();
  hits.clear();
  mode_ = Mode::kScanning;
}

std::optional<WatchBatch> Watcher::next_batch(WatchBudget& budget) {
  if (work_ == nullptr) return std::nullopt;
  auto batch = mode_ == Mode::kListing ? list(budget) : collect_events(budget);
  if (idle() && offset_ == 0) work_.reset();
  return batch;
}

std::optional<WatchBatch> Watcher::collect_events(WatchBudget& budget) {
  WatchEvents batch = std::exchange(work_->partial_batch, {});
  std::optional<Error> failure;
  bool room = true;
  while (room && !idle() && !failure && budget.left()) {
    if (live()) {
      room = follow_hits(batch, budget);
    } else if (next_ > shared_.offered) {
      // From here on, offer() reports every matching revision.
      mode_ = Mode::kLive;
    } else if (next_ >= ring_from_ && next_ >= shared_.ring.complete_from() &&
               previous_is_known(next_)) {
      room = scan_ring(batch, budget);
    } else if (batch.kept.size() < batch.events.size()) {
      break;  // events that point into the ring must be sent in this turn
    } else {
      room = scan_history(batch, budget, failure);
    }
  }
  if (std::exchange(work_->lacks_previous, false)) failure = compacted_error(next_, next_.next());
  if (room && !failure && ends_mid_revision(batch)) {
    work_->partial_batch = std::move(batch);
    return std::nullopt;
  }
  // Deliver the events found before a failure first. The next call hits the failure again.
  if (failure) batch.partial = ends_mid_revision(batch);
  if (!batch.events.empty()) {
    work_->split = spec_.ends_batch_after_split && batch.partial ? next_ : Revision();
    return batch;
  }
  if (failure) return *std::move(failure);
  return std::nullopt;
}

std::optional<Revision> Watcher::progress() const {
  if (mode_ == Mode::kListing) return std::nullopt;
  if (work_ != nullptr && !work_->partial_batch.events.empty()) {
    return work_->partial_batch.events.front().change.mod_revision.prev();
  }
  if (idle()) return std::max(shared_.offered, next_.prev());
  return (live() ? work_->hits.front() : next_).prev();
}

std::optional<WatchBatch> Watcher::list(WatchBudget& budget) {
  const Revision as_of = next_.prev();
  // Revision 0 is the empty state, but in a query it would mean the newest revision.
  while (work_->list_interval < spec_.keys.size() && !as_of.is_zero()) {
    if (!budget.left()) return std::nullopt;
    auto found = shared_.source.range({.range = spec_.keys[work_->list_interval],
                                       .revision = as_of,
                                       .cursor = work_->list_cursor,
                                       .bytes_max = shared_.batch_bytes_max,
                                       .scan_max = kListSliceKeys,
                                       .resume = work_->list_resume,
                                       .timer = &shared_.timer});
    if (!found.ok()) return found.error();
    work_->list_resume = found->resume;
    if (found->more) {
      work_->list_cursor = std::move(found->cursor);
    } else {
      work_->list_cursor.clear();
      ++work_->list_interval;
    }
    budget.spend(found->more ? kListSliceKeys : found->items.size() + kLookUpCost, 0);
    budget.end_if_over(shared_.timer);
    if (!found->items.empty()) return WatchListed{std::move(found->items)};
  }
  mode_ = Mode::kScanning;
  return WatchListEnd{as_of};
}

bool Watcher::follow_hits(WatchEvents& batch, WatchBudget& budget) {
  const Revision revision = work_->hits.front();
  const ChangeRing::Entry* entry = shared_.ring.find(revision);
  if (entry == nullptr || entry->revision != revision || !previous_is_known(revision)) {
    // The revision has been evicted from the ring, or compacted.
    rescan();
    return true;
  }
  if (next_ != revision) {
    CHECK(offset_ == 0 && next_ < revision, "hit {} with {}+{} to come", revision, next_, offset_);
    next_ = revision;
  }
  const bool room = take(revision, entry->changes, false, batch, budget);
  if (next_ > revision) work_->hits.erase(work_->hits.begin());
  return room;
}

bool Watcher::scan_ring(WatchEvents& batch, WatchBudget& budget) {
  const ChangeRing::Entry* entry = shared_.ring.find(next_);
  if (entry == nullptr || entry->revision > shared_.offered) {
    // The remaining offered revisions match no watch.
    next_ = shared_.offered.next();
    return true;
  }
  next_ = entry->revision;
  return take(entry->revision, entry->changes, false, batch, budget);
}

bool Watcher::scan_history(WatchEvents& batch, WatchBudget& budget, std::optional<Error>& failure) {
  bool room = true;
  bool in_time = true;
  const auto look = [&](Revision revision, std::span<const Change> changes) {
    in_time = in_time && budget.left();
    if (!room || !in_time) return;
    next_ = revision;
    room = take(revision, changes, true, batch, budget);
  };
  const auto next = shared_.source.changes_since(
      ChangeId{next_, offset_}, kHistorySliceBytes, look,
      [this](std::string_view key) { return spec_.keys.contains(key); });
  budget.spend(kLookUpCost, kHistorySliceBytes / 8);
  budget.end_if_over(shared_.timer);
  if (!next.ok()) {
    failure = next.error();
  } else if (room && in_time) {
    next_ = next->revision;
    offset_ = next->number;
  }
  return room;
}

bool Watcher::ends_mid_revision(const WatchEvents& batch) const {
  return offset_ > 0 && !batch.events.empty() && batch.events.back().change.mod_revision == next_;
}

// Adds a revision's matching changes from `offset_` on, and advances the position past it. If the
// batch fills up, the position stays in the revision. A revision is split only if it fills a batch
// by itself. `changes` is the whole revision, or a part that includes the change at `offset_`.
bool Watcher::take(Revision revision, std::span<const Change> changes, bool keep,
                   WatchEvents& batch, WatchBudget& budget) {
  if (!work_->split.is_zero() && revision > work_->split && !batch.events.empty()) return false;
  const std::size_t events_before = batch.events.size();
  const std::size_t bytes_before = batch.bytes;
  batch.partial = false;
  const bool begun = events_before > 0 && batch.events.back().change.mod_revision == revision;
  const std::size_t first = offset_ - changes.front().number;
  const bool wants_previous =
      spec_.want_previous && !(spec_.omits_first_previous && revision == spec_.from);
  for (std::size_t i = first; i < changes.size(); ++i) {
    if (!wants(changes[i])) continue;
    WatchEvents::Event event{changes[i], nullptr};
    if (wants_previous && !changes[i].previous_mod_revision.is_zero()) {
      event.previous = previous_of(changes[i]);
      work_->lacks_previous = event.previous == nullptr;
      budget.spend(keep ? kOldLookUpCost : kLookUpCost, 0);
      if (keep) budget.end_if_over(shared_.timer);
    }
    const std::size_t size = size_of(event);
    if (work_->lacks_previous ||
        (batch.bytes + size > shared_.batch_bytes_max && !batch.events.empty())) {
      budget.spend(i - first, 0);
      if ((events_before > 0 || work_->lacks_previous) && !begun) {
        // The whole revision goes into the next batch.
        batch.events.resize(events_before);
        batch.bytes = bytes_before;
      } else {
        batch.partial = true;
        offset_ = changes[i].number;
      }
      return false;
    }
    if (keep) {
      std::string& kept = batch.kept.emplace_back();
      kept.reserve(changes[i].key.size() + changes[i].value.size());
      kept.append(changes[i].key).append(changes[i].value);
      event.change.key = std::string_view(kept).substr(0, changes[i].key.size());
      event.change.value = std::string_view(kept).substr(changes[i].key.size());
    }
    batch.bytes += size;
    batch.events.push_back(std::move(event));
  }
  budget.spend(changes.size() - first + 1, 0);
  offset_ = 0;
  next_ = revision.next();
  return true;
}

// The ring may still hold compacted revisions, whose previous values are no longer available.
bool Watcher::previous_is_known(Revision revision) const {
  return !spec_.want_previous || revision >= shared_.source.compacted();
}

std::shared_ptr<const KeyValue> Watcher::previous_of(const Change& change) const {
  std::shared_ptr<const KeyValue>& known = shared_.previous[{change.mod_revision, change.number}];
  if (known != nullptr) return known;
  auto found = shared_.source.previous_of(change);
  if (found) known = std::make_shared<const KeyValue>(*std::move(found));
  return known;
}

bool Watcher::wants(const Change& change) const {
  if (change.deleted ? spec_.no_delete : spec_.no_put) return false;
  return spec_.keys.contains(change.key);
}

}  // namespace coord::service
