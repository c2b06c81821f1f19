// View: a watch that lists first, applied to a map one whole revision at a time.
#include "coord/view.h"

#include <algorithm>
#include <atomic>
#include <map>
#include <mutex>
#include <utility>

#include "client/lib/loops/wakeup.h"
#include "client/lib/perform/perform.h"

namespace coord {
namespace internal {
namespace {

// A silent member is noticed after about four of these.
constexpr milliseconds kViewProgress{1'000};

std::vector<WatchEvent> difference(const ViewSnapshot& from, const ViewSnapshot& to) {
  std::vector<WatchEvent> events;
  auto old = from.items().begin();
  const auto end = from.items().end();
  const auto add_delete = [&](const KeyValue& gone) {
    events.push_back({true, {.key = gone.key, .mod_revision = to.revision()}, gone});
  };
  for (const auto& item : to.items()) {
    while (old != end && *old != item && (*old)->key < item->key) add_delete(**old++);
    if (old == end || (*old != item && (*old)->key != item->key)) {
      events.push_back({.current = *item});
    } else if (const KeyValue& was = **old++; was.mod_revision != item->mod_revision) {
      events.push_back({.current = *item, .previous = was});
    }
  }
  while (old != end) add_delete(**old++);
  return events;
}

Instant end_of_wait(Core& core, std::optional<milliseconds> wait) {
  return wait && *wait < kWaitMax ? core.environment().clock() + *wait : Instant::max();
}

}  // namespace

// I/O thread, unless noted. The last reference may be dropped on any thread.
class LiveView final {
 public:
  explicit LiveView(const std::shared_ptr<Wakeup>& wakeup) : wakeup_(wakeup) {}

  // Opens one watch after another, until the view ends. It owns the Wakeup.
  static rpc::Task<void> follow(Core& core, std::shared_ptr<LiveView> view, std::string prefix) {
    const std::shared_ptr<Wakeup> wakeup = view->wakeup_.lock();
    KJ_DEFER(view->end(client_closed()));
    while (!view->error_ && !core.sessions().closed()) {
      const std::shared_ptr<LiveWatch> watch = make_watch(view, prefix);
      core.watches().open(watch);
      while (!view->broken_ && !view->error_) {
        // The watch waits for a connection without an error.
        if (!view->current() && !core.calls().connect_error().empty())
          view->set_last_error(core.calls().why_unconnected());
        co_await wakeup->wait(view->current() ? Instant::max()
                                              : core.environment().clock() + kViewProgress);
      }
      core.watches().cancel(*watch);
      if (view->error_ || core.sessions().closed()) break;
      const Error error = *std::exchange(view->broken_, std::nullopt);
      if (!core.engine()->may_pass(error.code, view->has_copy())) co_return view->end(error);
      co_await wakeup->wait(core.environment().clock() + pause_after(error));
    }
  }

  // Any thread.
  Result<ViewSnapshot> snapshot() {
    const std::lock_guard lock(mutex_);
    if (error_) return *error_;
    if (snapshot_.items_ == nullptr) {
      ViewSnapshot::Items items;
      items.reserve(keys_.size());
      for (const auto& [key, item] : keys_) items.push_back(item);
      snapshot_.items_ = std::make_shared<ViewSnapshot::Items>(std::move(items));
    }
    return snapshot_;
  }
  bool current() const { return current_.load(); }
  std::optional<Error> last_error() {
    const std::lock_guard lock(mutex_);
    return current() ? std::nullopt : last_error_;
  }

  bool has_copy() const { return reported_.has_value(); }
  const std::optional<Error>& error() const { return error_; }
  // The next two require that there is no error().
  kj::Promise<void> changed(Instant until) { return wakeup_.lock()->wait(until); }
  // Returns false if the update has nothing new.
  bool take_update(ViewUpdate& update) {
    update = {.snapshot = snapshot().value(), .current = current()};
    if (update.snapshot.items_ != reported_->items_) {
      update.events = difference(*reported_, update.snapshot);
    }
    reported_ = update.snapshot;
    return std::exchange(reported_current_, update.current) != update.current ||
           !update.events.empty();
  }

  void end(const Error& error) {
    set_current(false);
    const std::lock_guard lock(mutex_);
    if (!error_) error_ = error;
  }

 private:
  static std::shared_ptr<LiveWatch> make_watch(const std::shared_ptr<LiveView>& view,
                                               const std::string& prefix) {
    auto watch = std::make_shared<LiveWatch>(std::vector{KeyRange::prefix(prefix)},
                                             WatchOptions{.list = true, .progress = kViewProgress},
                                             std::bind_front(&LiveView::take, view));
    watch->on_current = std::bind_front(&LiveView::set_current, view);
    return watch;
  }

  void take(Result<WatchUpdate> update) {
    if (broken_ || error_) return;
    if (!update.ok()) return break_off(update.error());
    switch (update->kind) {
      case WatchUpdate::Kind::kListBegin:
        return pending_.clear();
      case WatchUpdate::Kind::kListed:
        for (KeyValue& item : update->listed) pending_.push_back({.current = std::move(item)});
        return;
      case WatchUpdate::Kind::kListEnd:
        if (update->revision < snapshot_.revision_) {
          return break_off(make_error(ErrorCode::kUnreachable, "the member lags behind the view"));
        }
        publish(*update);
        if (!has_copy()) reported_ = snapshot().value();
        return set_current(true);
      case WatchUpdate::Kind::kEvents:
      case WatchUpdate::Kind::kProgress:
        std::ranges::move(update->events, std::back_inserter(pending_));
        if (!update->partial) publish(*update);
        return notify();
    }
  }

  // Applies the pending changes, which `last` has completed.
  void publish(const WatchUpdate& last) {
    const bool replaces = last.kind == WatchUpdate::Kind::kListEnd;
    const std::lock_guard lock(mutex_);
    snapshot_.revision_ = last.revision;
    if (replaces || !pending_.empty()) snapshot_.items_ = nullptr;
    if (replaces) keys_.clear();
    last_error_.reset();
    for (WatchEvent& event : std::exchange(pending_, {})) {
      keys_.erase(event.current.key);
      if (event.deleted) continue;
      const auto item = std::make_shared<const KeyValue>(std::move(event.current));
      keys_.emplace(item->key, item);
    }
  }

  void break_off(const Error& error) {
    broken_ = error;
    set_current(false);
    set_last_error(error);
  }
  void set_last_error(const Error& error) {
    const std::lock_guard lock(mutex_);
    last_error_ = error;
  }
  void set_current(bool current) {
    current_.store(current && !broken_ && !error_);
    notify();
  }
  void notify() {
    if (const auto wakeup = wakeup_.lock()) wakeup->notify();
  }

  const std::weak_ptr<Wakeup> wakeup_;
  std::vector<WatchEvent> pending_;       // an incomplete list or revision
  std::optional<Error> broken_;           // why the watch must be replaced
  std::optional<ViewSnapshot> reported_;  // by the last update; unset until the first copy
  bool reported_current_ = true;
  std::atomic<bool> current_{false};

  // Guards the rest. Other threads write only the snapshot's items.
  std::mutex mutex_;
  std::map<std::string_view, std::shared_ptr<const KeyValue>> keys_;  // each key is in its record
  ViewSnapshot snapshot_;  // its items are null from a change until the next read
  std::optional<Error> error_;
  std::optional<Error> last_error_;
};

class ViewState final {
 public:
  ViewState(EnginePtr engine, std::shared_ptr<LiveView> live)
      : engine(std::move(engine)), live(std::move(live)) {}
  ~ViewState() { cancel(); }

  void cancel() {
    engine->submit(make_lambda_job([view = live](Core&) {
      view->end(make_error(ErrorCode::kCancelled, "the view was cancelled"));
    }));
  }

  const EnginePtr engine;
  const std::shared_ptr<LiveView> live;
};

EnginePtr engine_of(const std::shared_ptr<ViewState>& state) {
  return state == nullptr ? nullptr : state->engine;
}

rpc::Task<Status> perform(Core& core, op::OpenView& op, View& result) {
  const auto wakeup = std::make_shared<Wakeup>(core);
  const auto view = std::make_shared<LiveView>(wakeup);
  core.spawn(LiveView::follow(core, view, op.prefix));
  const std::stop_callback on_stop(op.options.stop, wakeup->notifier());
  const Instant until = end_of_wait(core, op.options.wait);
  while (!view->error() && !view->has_copy()) {
    if (op.options.stop.stop_requested()) {
      view->end(make_error(ErrorCode::kCancelled, "the wait for {:?} was cancelled", op.prefix));
    } else if (core.environment().clock() >= until) {
      const std::string cause = core.calls().connect_error();
      view->end(make_error(ErrorCode::kDeadlineExceeded, "no member listed {:?} in time{}{}",
                           op.prefix, cause.empty() ? "" : ": ", cause));
    } else {
      co_await view->changed(until);
    }
  }
  if (view->error()) co_return *view->error();
  result = Access::view(std::make_shared<ViewState>(core.engine(), view));
  co_return Status();
}

rpc::Task<Status> perform(Core& core, op::ViewNext& op, ViewUpdate& result) {
  // Drops our reference, so that destroying the handle cancels the view during this wait.
  const std::shared_ptr<LiveView> view = std::exchange(op.view, nullptr)->live;
  const Instant until = end_of_wait(core, op.timeout);
  while (!view->error()) {
    if (view->take_update(result)) co_return Status();
    if (core.environment().clock() >= until) {
      co_return make_error(ErrorCode::kDeadlineExceeded, "no update within {} ms",
                           op.timeout->count());
    }
    co_await view->changed(until);
  }
  co_return *view->error();
}

}  // namespace internal

const KeyValue* ViewSnapshot::find(std::string_view key) const {
  const auto found =
      std::ranges::partition_point(*items_, [key](const auto& item) { return item->key < key; });
  return found != items_->end() && (*found)->key == key ? found->get() : nullptr;
}

Result<ViewSnapshot> View::snapshot() const {
  if (state_ == nullptr || state_->engine->forked()) {
    return make_error(ErrorCode::kInvalidArgument, "there is no view in this object and process");
  }
  return state_->live->snapshot();
}
bool View::current() const {
  return state_ != nullptr && !state_->engine->forked() && state_->live->current();
}
std::optional<Error> View::last_error() const {
  if (state_ == nullptr || state_->engine->forked()) return std::nullopt;
  return state_->live->last_error();
}
Result<ViewUpdate> View::next(std::optional<milliseconds> timeout) {
  return internal::call(internal::engine_of(state_), op::ViewNext{state_, timeout});
}
void View::cancel() {
  if (state_ != nullptr) state_->cancel();
}

}  // namespace coord
