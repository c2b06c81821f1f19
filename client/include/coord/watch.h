// Watches: every change to a set of keys, exactly once and in order, across reconnects and server
// failures. A Watcher resumes automatically on another member. If the history that it needs is
// gone, it fails with kCompacted.
//
//   auto watcher = client.watch(KeyRange::prefix("config/"), {.list = true});
//   while (auto update = watcher.next()) ...
//
// Pull mode: call next() or async_next(), one at a time. Backpressure holds unread updates at the
// server, so a slow consumer uses bounded memory. Push mode: a callback on the client's I/O thread.
//
//   auto watcher = client.watch(KeyRange::all(), {}, [](Result<WatchUpdate> update) {...});
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "coord/async.h"
#include "coord/values.h"

namespace coord {

namespace internal {
class WatchState;
class ObserverState;
struct Access;
}  // namespace internal

struct WatchOptions {
  // First revision to deliver; zero: start from now. Fails with kFutureRevision if the cluster (not
  // just a lagging member) has not reached `from` - 1.
  Revision from = {};
  // Deliver the current contents of the ranges first, then every later change.
  bool list = false;
  // Include each key's previous record. Compaction discards these records, so the watch fails with
  // kCompacted if an event falls behind the compaction revision before it is delivered.
  bool want_previous = false;
  bool no_put = false;
  bool no_delete = false;
  // Maximum interval between progress updates; zero: the default of 2 s.
  milliseconds progress{0};
};

struct WatchEvent {
  bool deleted = false;
  KeyValue current;                       // deleted: just key and mod_revision
  std::optional<KeyValue> previous = {};  // set with want_previous, if the key existed
};

struct WatchUpdate {
  enum class Kind : std::uint8_t {
    kListBegin,  // a list follows; discard any earlier, incomplete list
    kListed,     // `listed` is part of the list, in key order
    kListEnd,    // the list is complete as of `revision`; events follow
    kEvents,     // `events`, in order, up to `revision`
    kProgress,   // everything up to `revision` has been delivered
  };
  Kind kind = Kind::kEvents;
  std::vector<KeyValue> listed = {};
  std::vector<WatchEvent> events = {};
  Revision revision = {};
  bool partial = false;  // kEvents: the next update has more events of the last revision
};

class [[nodiscard]] Watcher {
 public:
  Watcher() = default;
  Watcher(Watcher&&) noexcept = default;
  Watcher& operator=(Watcher&& other) noexcept;
  // Cancels the watch. Waits for a running callback, so do not hold a mutex that the callback
  // needs. No callback starts afterwards, even if the Watcher is destroyed inside the callback. A
  // pending async_next() completes with kCancelled, possibly after the destructor returns, as in
  // Asio.
  ~Watcher();

  // Waits for the next update. On timeout it returns kDeadlineExceeded and the watch continues. Any
  // other error (kCompacted, kCancelled, an invalid request) is final, and later calls repeat it.
  // Calling it while another next() is pending fails with kInvalidArgument.
  Result<WatchUpdate> next(std::optional<milliseconds> timeout = {});
  template <class Token>
  auto async_next(Token&& token);

  // Cancels the watch. A pending next() in any thread returns kCancelled.
  void cancel();

 private:
  friend struct internal::Access;
  explicit Watcher(std::shared_ptr<internal::WatchState> state);
  std::shared_ptr<internal::WatchState> state_;
};

// Runs on the client's I/O thread and must not block or throw. An error is always the last call.
// Watcher::cancel() and destroying the Client deliver kCancelled; destroying the Watcher does not.
using WatchCallback = std::function<void(Result<WatchUpdate>)>;

// Follows an election: reports the current leader, then changes of the leader or its value.
class [[nodiscard]] ElectionObserver {
 public:
  ElectionObserver() = default;
  ElectionObserver(ElectionObserver&&) noexcept = default;
  ElectionObserver& operator=(ElectionObserver&& other) noexcept;
  // Cancels the watch and any pending next().
  ~ElectionObserver();

  // Waits for the next change; the first call returns the current state. nullopt: no leader. After
  // kNoQuorum, kUnreachable or a timeout, no change is lost: the next call retries.
  Result<std::optional<LeaderInfo>> next(std::optional<milliseconds> timeout = {});
  template <class Token>
  auto async_next(Token&& token);

  void cancel();

 private:
  friend struct internal::Access;
  explicit ElectionObserver(std::shared_ptr<internal::ObserverState> state);
  std::shared_ptr<internal::ObserverState> state_;
};

}  // namespace coord
