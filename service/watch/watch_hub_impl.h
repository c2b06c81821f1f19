// WatchHub's implementation, shared by watch_hub.cc, watch_outlet.cc and watch_service.cc.
#pragma once

#include <capnp/capability.h>
#include <capnp/message.h>
#include <kj/async.h>
#include <kj/list.h>

#include <deque>
#include <list>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <variant>
#include <vector>

#include "service/watch/range_index.h"
#include "service/watch/watch_hub.h"
#include "service/watch/watcher.h"

namespace coord::service {

struct WatchOutlet;
using WatchOutletPtr = std::shared_ptr<WatchOutlet>;

// A watch, and the state of its delivery. Keep it small: a member may have a million.
struct WatchEntry {
  WatchEntry(WatchId id, WatchSpec spec, const WatchShared& shared, Revision registered,
             WatchOutletPtr outlet_in, std::uint32_t number_in);
  ~WatchEntry() noexcept;

  Watcher watcher;
  const WatchOutletPtr outlet;
  kj::ListLink<WatchEntry> in_outlet;
  const std::uint32_t number;
  bool sending = false;                                      // a batch is in flight
  bool held = false;                                         // see hold()
  bool queued = false;                                       // in ready_, or its outlet's turns
  bool busy = false;                                         // counted in its outlet's `busy`
  kj::TimePoint sent_at = kj::origin<kj::TimePoint>();       // when it was last sent something
  kj::TimePoint progress_due = kj::origin<kj::TimePoint>();  // its key in progress_
};

// The destination of batches: one watch's sink, or a sink shared by a client's watches. Identical
// batches for several watches in one turn are sent as one message.
struct WatchOutlet {
  explicit WatchOutlet(schema::WatchSink::Client client) : sink(kj::mv(client)) {}

  schema::WatchSink::Client sink;
  DirectSink* direct = nullptr;  // its server, if that is one
  bool shared = false;
  bool serial = false;      // see WatchServiceOptions
  bool one_handle = false;  // see Watch.share
  bool closed = false;      // that handle has been dropped
  kj::List<WatchEntry, &WatchEntry::in_outlet> entries;

  // The unsent batch, and the watches that it is for.
  std::optional<WatchBatch> batch = {};
  std::vector<WatchId> watches = {};
  std::vector<std::uint32_t> numbers = {};

  std::size_t bytes_in_flight = 0;
  std::size_t busy = 0;  // its watches that are not idle
  bool wants_progress = false;
  bool queued = false;  // in the hub's ready_
  // If serial: the watches that wait for their turn, and the one that is within a revision.
  std::list<WatchId> turns = {};
  std::optional<WatchId> splitting = {};

  bool progress_is_due() const { return wants_progress && busy == 0; }
  // Whether the outlet has progress to report or a watch to serve, and room for it.
  bool is_ready() const;
};

class WatchHub::Impl final : private kj::TaskSet::ErrorHandler {
 public:
  Impl(const WatchSource& source, kj::Timer& timer, FillHeader fill_header,
       QuorumMonitor::ReadIndex read_index, WatchOptions options);

  void on_changes(Revision revision, std::span<const Change> changes);
  void on_reloaded();
  void interrupt(const Error& error);
  void shut_down();
  Stats stats() const;
  void visit(std::uint64_t after, const std::function<bool(const View&)>& visitor) const;
  bool close(WatchId id, const Error& error);

  // For the service.
  Result<WatchSpec> parse(schema::WatchRequest::Reader request,
                          const WatchServiceOptions& service) const;
  Duration quorum_timeout() const { return options_.quorum_timeout; }
  QuorumMonitor& quorum() { return quorum_; }
  capnp::CapabilityServerSet<schema::Watch>& shared_services() { return shared_services_; }
  capnp::CapabilityServerSet<schema::WatchSink>& direct_sinks() { return direct_sinks_; }
  WatchOutletPtr make_outlet(schema::WatchSink::Client sink, const WatchServiceOptions& service);
  // Whether the watch starts beyond this member's next revision, and so must wait.
  bool is_future(const WatchSpec& spec) const;
  kj::Promise<void> wait_for(Revision revision);
  // `number`: the client's id for the watch on a shared outlet.
  Result<WatchId> add(WatchSpec spec, WatchOutletPtr outlet, std::uint32_t number);
  // Ends a watch or all watches of an outlet, in slices, because the client is gone. Idempotent.
  void drop(std::variant<WatchId, WatchOutletPtr> what);
  // See WatchHandle.cancel.
  void cancel(const WatchOutletPtr& outlet, WatchId id);
  // Pauses or resumes delivery, at the client's request.
  void hold(WatchId id, bool held);
  // See WatchHandle.requestProgress. The watch `id` may have ended.
  void request_progress(const WatchOutletPtr& outlet, WatchId id);
  void fill_header(schema::Header::Builder header) const { fill_header_(header); }

 private:
  using Entry = WatchEntry;

  void rescan_some();
  void sync_revision();
  std::uint64_t lag_of(const Entry& entry) const;
  void evict_oldest();
  void offer(const ChangeRing::Entry& entry, WatchBudget& budget);
  void offer_all(WatchBudget& budget);
  void enqueue(Entry& entry);
  void schedule();
  void continue_after_slice();
  // One slice's work.
  void run();
  void step(WatchId id, WatchBudget& budget);

  // Outlets.
  // Queues the outlet, if it is ready.
  void wake(const WatchOutletPtr& outlet);
  void step(const WatchOutletPtr& outlet, WatchBudget& budget);
  void set_busy(Entry& entry, bool busy);
  void leave_outlet(Entry& entry);
  // Returns false if the batch joined a pending message. Call send_all() in the same turn.
  bool add_to_message(Entry& entry, WatchBatch batch);
  void send(const WatchOutletPtr& outlet);
  // Returns false if the outlet's batch needs a call of deliver().
  bool send_directly(WatchOutlet& outlet);
  void send_all();
  void on_sent(WatchId id);

  void fail(Entry& entry, const Error& error);
  void remove(WatchId id);
  void remove_dropped();
  // Fails the watches that existed when the quorum was lost.
  void fail_lost();
  // Returns false if the watch has lost its permit, and was removed.
  bool check_permit(Entry& entry);
  void check_next_permits();

  void await_progress(Entry& entry, kj::TimePoint due);
  void arm_progress();
  void send_progress();
  void wake_waiting();
  void taskFailed(kj::Exception&& exception) override;

  const WatchSource& source_;
  kj::Timer& timer_;
  const FillHeader fill_header_;
  const WatchOptions options_;
  capnp::CapabilityServerSet<schema::Watch> shared_services_;  // those that share() has returned
  capnp::CapabilityServerSet<schema::WatchSink> direct_sinks_;

  Revision revision_;  // the newest revision seen
  WatchShared shared_;
  RangeIndex index_;
  std::map<WatchId, Entry> watches_;
  std::set<WatchId> busy_;  // the watches that are not idle
  WatchId last_id_;
  WatchId last_checked_;  // by check_next_permits()
  // After a snapshot: the last watch that was switched to scanning. Until all are, no events are
  // offered or delivered, because `shared_.offered` is the position of the others.
  std::optional<WatchId> rescanned_;
  // Watches with work to do and no batch in flight. Ids of removed watches are skipped.
  // A serial outlet stands here once for all of its watches.
  std::deque<std::variant<WatchId, WatchOutletPtr>> ready_;
  std::deque<std::variant<WatchId, WatchOutletPtr>> dropped_;  // see drop()
  std::optional<std::pair<Error, WatchId>> lost_;  // the error for all watches up to that id
  std::vector<WatchOutletPtr> unsent_;
  // The last batch for a direct sink, and its message, until send_all() ends.
  struct DirectMessage {
    explicit DirectMessage(unsigned words) : message(words) {}
    capnp::MallocMessageBuilder message;
    schema::WatchBatch::Reader reader;
    WatchBatch batch;
  };
  std::unique_ptr<DirectMessage> direct_message_;
  std::multimap<Revision, kj::Own<kj::PromiseFulfiller<void>>> waiting_;
  // The time of each watch's next progress check. One element per watch that wants any.
  std::set<std::pair<kj::TimePoint, WatchId>> progress_;
  kj::Maybe<kj::TimePoint> progress_armed_;

  QuorumMonitor quorum_;
  bool scheduled_ = false;
  bool shut_down_ = false;
  // The remaining budget, and the turn that it belongs to.
  WatchBudget budget_;
  kj::TimePoint budget_turn_ = kj::origin<kj::TimePoint>();
  Instant began_;                     // that turn's first slice
  std::size_t earned_slices_ = 0;     // that it may still have
  std::uint64_t further_slices_ = 0;  // see Stats
  std::size_t new_bytes_ = 0;         // of the watched changes since began_
  bool had_new_events_ = false;       // offered or sent in this slice; see Watcher::is_past_start()

  kj::TaskSet tasks_;  // last: its tasks use everything above
};

}  // namespace coord::service
