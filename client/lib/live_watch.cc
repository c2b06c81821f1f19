// LiveWatch: a watch's position and its buffer of undelivered updates.
#include "client/lib/watches.h"

namespace coord::internal {
namespace {

// Buffer limit for a consumer that does not pull. Above it, the member is paused.
constexpr std::size_t kReadyBytesMax = 1024 * 1024;
constexpr std::size_t kEventOverhead = 128;

std::size_t bytes_of(const KeyValue& record) {
  return kEventOverhead + record.key.size() + record.value.size();
}

}  // namespace

std::string LiveWatch::name_of(const std::vector<KeyRange>& ranges) {
  std::string names;
  for (const KeyRange& range : ranges) {
    if (!names.empty()) names += ", ";
    names += fmt::format("{:?}", range.begin());
  }
  return names;
}

void LiveWatch::begin_generation() {
  list_begun_ = false;
  seen_revision_ = Revision();
  seen_ = 0;
}

void LiveWatch::end_generation() {
  report_current(false);
  for (auto& waiter : std::exchange(space_waiters_, {})) waiter->fulfill();
}

void LiveWatch::set_start(Revision start) {
  accepted_ = true;
  // Events that arrived before this response have already set the position.
  if (next_.is_zero() && !list_pending_) next_ = start;
}

void LiveWatch::on_listed(std::vector<KeyValue> listed) {
  if (!list_pending_) return;
  if (!list_begun_) {
    list_begun_ = true;
    WatchUpdate begin;
    begin.kind = WatchUpdate::Kind::kListBegin;
    enqueue(std::move(begin), kEventOverhead);
  }
  std::size_t bytes = 0;
  for (const KeyValue& record : listed) bytes += bytes_of(record);
  WatchUpdate update;
  update.kind = WatchUpdate::Kind::kListed;
  update.listed = std::move(listed);
  if (!update.listed.empty()) enqueue(std::move(update), bytes);
}

void LiveWatch::on_list_end(Revision revision) {
  if (!list_pending_) return;
  on_listed({});  // an empty list also needs kListBegin
  list_pending_ = false;
  next_ = revision.next();
  delivered_of_next_ = 0;
  WatchUpdate update;
  update.kind = WatchUpdate::Kind::kListEnd;
  update.revision = revision;
  enqueue(std::move(update), kEventOverhead);
}

void LiveWatch::on_events(std::vector<WatchEvent> events, bool partial) {
  WatchUpdate update;
  update.kind = WatchUpdate::Kind::kEvents;
  std::size_t bytes = 0;
  Revision last;
  for (WatchEvent& event : events) {
    last = event.current.mod_revision;
    if (last != seen_revision_) {
      seen_revision_ = last;
      seen_ = 0;
    }
    ++seen_;
    // Skip events that an earlier subscription delivered.
    if (last < next_ || (last == next_ && seen_ <= delivered_of_next_)) continue;
    if (last > next_) {
      next_ = last;
      delivered_of_next_ = 0;
    }
    ++delivered_of_next_;
    bytes += bytes_of(event.current);
    if (event.previous.has_value()) bytes += bytes_of(*event.previous);
    update.events.push_back(std::move(event));
  }
  if (!partial && last >= next_) {
    next_ = last.next();
    delivered_of_next_ = 0;
  }
  if (update.events.empty()) return;
  update.revision = last;
  update.partial = partial;
  enqueue(std::move(update), bytes);
}

void LiveWatch::on_progress(Revision revision) {
  if (list_pending_ || revision < next_) return;
  next_ = revision.next();
  delivered_of_next_ = 0;
  WatchUpdate update;
  update.kind = WatchUpdate::Kind::kProgress;
  update.revision = revision;
  // Coalesce progress updates: a slow consumer needs only the newest.
  if (!ready_.empty() && ready_.back().first.kind == WatchUpdate::Kind::kProgress) {
    ready_.back().first = std::move(update);
    return;
  }
  enqueue(std::move(update), kEventOverhead);
}

void LiveWatch::end(Error error) {
  if (error_.has_value()) return;
  error_ = std::move(error);
  for (auto& waiter : std::exchange(space_waiters_, {})) waiter->fulfill();
  deliver();
}

bool LiveWatch::full() const {
  return ready_bytes_ > kReadyBytesMax && !ended();
}

kj::Promise<void> LiveWatch::wait_for_space() {
  if (!full()) return kj::READY_NOW;
  auto paf = kj::newPromiseAndFulfiller<void>();
  space_waiters_.push_back(kj::mv(paf.fulfiller));
  return kj::mv(paf.promise);
}

void LiveWatch::pull(CompletionPtr<Result<WatchUpdate>> completion) {
  puller_ = std::move(completion);
  ++pull_number_;
  deliver();
}

void LiveWatch::fail_pull(Error error) {
  complete(std::exchange(puller_, nullptr), std::move(error));
}

void LiveWatch::enqueue(WatchUpdate update, std::size_t bytes) {
  if (ended()) return;
  ready_bytes_ += bytes;
  ready_.emplace_back(std::move(update), bytes);
  deliver();
}

void LiveWatch::deliver() {
  const bool push = push_.exists();
  while ((push || puller_ != nullptr) && !ready_.empty()) {
    auto [update, bytes] = std::move(ready_.front());
    ready_.pop_front();
    ready_bytes_ -= bytes;
    if (push) {
      push_.call(std::move(update));
    } else {
      complete(std::exchange(puller_, nullptr), std::move(update));
    }
  }
  if (ready_bytes_ <= kReadyBytesMax / 2) {
    for (auto& waiter : std::exchange(space_waiters_, {})) waiter->fulfill();
  }
  if (!ready_.empty() || !error_.has_value()) return;
  if (push && !error_delivered_) push_.call(*error_);
  error_delivered_ = true;
  if (puller_ != nullptr) complete(std::exchange(puller_, nullptr), *error_);
}

}  // namespace coord::internal
