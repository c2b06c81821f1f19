// All watches of one member (schema/coord.capnp: Watch).
//
// Each watch has a position, the next revision to examine, and advances it at its own pace. A watch
// that keeps up is live: new changes are looked up in an index of all ranges, and only matching
// watches wake up and read them from a shared ring. A watch that falls behind the ring reads the
// state's history in slices until it catches up. So nothing is queued for a slow watch, and a watch
// costs nothing while its ranges are idle.
//
// Watches need contact with a majority (quorum_monitor.h). A read barrier runs before a watch
// starts, so that "from now on" does not start in the past. When contact is lost, all watches fail
// with kNoQuorum, and clients resume on another member.
//
// A watch has one batch in flight at a time. The next is built when Cap'n Proto's flow control
// allows it.
//
// Loop thread. During apply(), on_changes() only copies changes into the ring. Delivery runs in KJ
// tasks, in slices of about a millisecond. A turn has one, or more if it has many changes.
// Dropping the handle or losing the connection cancels a watch. Whatever concerns all watches, or
// all of a client's, is spread over turns too.
#pragma once

#include <kj/timer.h>

#include <functional>
#include <memory>
#include <span>

#include "schema/coord.capnp.h"
#include "schema/limits.h"
#include "schema/rpc/task.h"
#include "service/watch/direct_sink.h"
#include "service/watch/key_intervals.h"
#include "service/watch/quorum_monitor.h"
#include "service/watch/shared_watches.h"
#include "service/watch/source.h"

namespace coord::service {

inline constexpr std::size_t kWatchBatchBytesMax = 128 * limits::kKiB;  // but at least one event
inline constexpr std::size_t kWatchRingBytesMax = 16 * limits::kMiB;
static_assert(kWatchBatchBytesMax < kWatchRingBytesMax);

struct WatchOptions {
  // A watch that has been idle this long is sent a progress notification.
  Duration progress_interval = seconds(10);
  // How long a watch that starts beyond the next revision waits for this member to catch up. That
  // happens when the client resumes from a member that was slightly ahead.
  Duration future_revision_timeout = seconds(1);
  // Quorum is considered lost when a read barrier does not succeed within this time.
  Duration quorum_timeout = seconds(3);
  std::size_t ring_bytes_max = kWatchRingBytesMax;
  std::size_t batch_bytes_max = kWatchBatchBytesMax;
  std::size_t key_bytes_max = limits::kKeyBytesMax;  // of a key or prefix to watch
  SliceTimer timer = SliceTimer();
};

// What differs between the protocols that clients use.
struct WatchServiceOptions {
  std::function<std::size_t()> key_bytes_max = {};  // instead of WatchOptions::key_bytes_max
  // Opening a watch waits for a leader for the whole quorum timeout, instead of failing early.
  bool waits_for_leader = false;
  // For a shared sink that feeds one ordered stream. Its watches take turns, so the data in flight
  // is bounded for all of them together, and no other watch's events come between the parts of a
  // revision. A progress notification is never older than events that the sink has received.
  bool serial = false;
  // Its sinks are in this process, and may come from WatchHub::direct_sink().
  bool direct = false;
  // A watch that starts at the compacted revision gets no previous values for that revision, though
  // the history has them. etcd has none, and Kubernetes' storage tests expect that.
  bool omits_compacted_previous = false;
  // A watch of one key may start at a compacted revision if the key proves that no event is lost.
  // For clients that get no progress, and so resume from the key's last change, however old.
  // Returns whether that is allowed for a start revision. Null: never.
  std::function<bool(Revision)> resumes_quiet = {};
};

// A watch's permission to exist. The hub checks it after the watch's first read barrier, before
// every batch, and in turn with all others while the watch is idle. An error ends the watch.
class WatchPermit {
 public:
  virtual ~WatchPermit() = default;
  // Called once, before the first check(). Removes keys that the watch must not see.
  virtual void narrow(KeyIntervals& /*keys*/) const {}
  virtual Status check(const KeyIntervals& keys) = 0;
  // Reports each batch that the watch sends.
  virtual void count(std::size_t /*events*/, std::size_t /*bytes*/) {}

  std::uint64_t watch = 0;  // for WatchHub::close(); zero until the watch has started
};

class WatchHub {
 public:
  using FillHeader = std::function<void(schema::Header::Builder)>;

  // `source`, the timer and what `fill_header` uses must outlive the hub. What `read_index` uses
  // need only outlive its last call. Clients' capabilities may outlive the hub.
  WatchHub(const WatchSource& source, kj::Timer& timer, FillHeader fill_header,
           QuorumMonitor::ReadIndex read_index, WatchOptions options = {});
  ~WatchHub();
  WatchHub(const WatchHub&) = delete;
  WatchHub& operator=(const WatchHub&) = delete;

  // As StateObserver::on_changes. Must be called in order for every revision that changes a key
  // after the hub is constructed.
  void on_changes(Revision revision, std::span<const Change> changes);

  // As StateObserver::on_reloaded. Each watch continues from its position by reading the history,
  // or fails with kCompacted if that position is compacted.
  void on_reloaded();

  // The service to hand out to a client. `admit`, if set, may refuse each call; for share() it is
  // given a request without ranges. The permit is kept for as long as the watch exists.
  using Admission = Result<std::unique_ptr<WatchPermit>>;
  using AdmitWatch = std::function<rpc::Task<Admission>(schema::WatchRequest::Reader)>;
  schema::Watch::Client service(AdmitWatch admit = {}, WatchServiceOptions options = {});
  schema::WatchSink::Client direct_sink(kj::Own<DirectSink> sink);
  // `shared` must be what the share() of such a service has returned.
  kj::Promise<SharedWatches*> shared_watches(schema::Watch::Client& shared);

  // Fails the current watches, over several turns.
  void interrupt(const Error& error);
  // Fails all watches with kShuttingDown and rejects new ones, so that clients resume elsewhere.
  void shut_down();

  // For operators. Valid until the loop continues.
  struct View {
    std::uint64_t id;
    const KeyIntervals& keys;
    const WatchPermit* permit;
    std::uint64_t lag;  // revisions that it has yet to examine
  };
  // Visits the watches whose ids follow `after`, in order, until `visitor` returns false.
  void visit(std::uint64_t after, const std::function<bool(const View&)>& visitor) const;
  // Fails one watch. Returns false if there is none with that id.
  bool close(std::uint64_t id, const Error& error);

  struct Stats {
    std::uint64_t watches = 0;
    std::uint64_t behind = 0;  // not live: listing, or reading history
    std::uint64_t ring_bytes = 0;
    std::uint64_t lag_max = 0;         // revisions that the slowest watch has yet to examine
    std::uint64_t further_slices = 0;  // so far, after the first slice of their turn
  };
  Stats stats() const;

 private:
  class Impl;
  class Service;
  std::shared_ptr<Impl> impl_;
};

}  // namespace coord::service
