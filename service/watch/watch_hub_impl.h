// WatchHub's implementation, shared by watch_hub.cc and watch_service.cc.
#pragma once

#include <kj/async.h>

#include <map>
#include <memory>
#include <optional>
#include <set>
#include <vector>

#include "service/watch/range_index.h"
#include "service/watch/watch_hub.h"
#include "service/watch/watcher.h"

namespace coord::service {

// The destination of batches: one watch's sink, or a sink shared by a client's watches. Identical
// batches for several watches in one turn are sent as one message.
struct WatchOutlet {
  schema::WatchSink::Client sink;
  bool shared;

  // The unsent batch, and the watches that it is for.
  std::optional<WatchBatch> batch = {};
  std::vector<WatchId> watches = {};
  std::vector<std::uint32_t> numbers = {};
};

class WatchHub::Impl final : private kj::TaskSet::ErrorHandler {
 public:
  Impl(const WatchSource& source, kj::Timer& timer, FillHeader fill_header,
       QuorumMonitor::ReadIndex read_index, WatchOptions options);

  void on_changes(Revision revision, std::span<const Change> changes);
  void on_reloaded();
  void shut_down();
  Stats stats() const;

  // For the service.
  Result<WatchSpec> parse(schema::WatchRequest::Reader request) const;
  QuorumMonitor& quorum() { return quorum_; }
  // Whether the watch starts beyond this member's next revision, and so must wait.
  bool is_future(const WatchSpec& spec) const;
  kj::Promise<void> wait_for(Revision revision);
  // `number`: the client's id for the watch on a shared outlet.
  Result<WatchId> add(WatchSpec spec, std::shared_ptr<WatchOutlet> outlet, std::uint32_t number);
  // Called when the handle is dropped or the connection lost. Idempotent.
  void remove(WatchId id);
  // Pauses or resumes delivery, at the client's request.
  void hold(WatchId id, bool held);
  void fill_header(schema::Header::Builder header) const { fill_header_(header); }

 private:
  struct Entry {
    Entry(WatchId id, WatchSpec spec, const WatchShared& shared, Revision registered,
          std::shared_ptr<WatchOutlet> outlet_in, std::uint32_t number_in)
        : watcher(id, std::move(spec), shared, registered),
          outlet(std::move(outlet_in)),
          number(number_in) {}
    Watcher watcher;
    const std::shared_ptr<WatchOutlet> outlet;
    const std::uint32_t number;
    bool sending = false;                                      // a batch is in flight
    bool held = false;                                         // see hold()
    bool queued = false;                                       // in ready_
    kj::TimePoint sent_at = kj::origin<kj::TimePoint>();       // when it was last sent something
    kj::TimePoint progress_due = kj::origin<kj::TimePoint>();  // its key in progress_
  };

  void sync_revision();
  void evict_oldest();
  void offer(const ChangeRing::Entry& entry, WatchBudget& budget);
  void offer_all(WatchBudget& budget);
  void enqueue(Entry& entry);
  void schedule();
  // One turn's work.
  void run();
  void step(Entry& entry, WatchBudget& budget);
  // Returns false if the batch joined a pending message. Call send_all() in the same turn.
  bool add_to_message(Entry& entry, WatchBatch batch);
  void send(WatchOutlet& outlet);
  void send_all();
  void on_sent(WatchId id);
  void fail(Entry& entry, const Error& error);
  void fail_all(const Error& error);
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

  Revision revision_;  // the newest revision seen
  WatchShared shared_;
  RangeIndex index_;
  std::map<WatchId, Entry> watches_;
  WatchId last_id_;
  WatchId last_checked_;  // by check_next_permits()
  // Watches with work to do and no batch in flight. Ids of removed watches are skipped.
  std::deque<WatchId> ready_;
  std::vector<std::shared_ptr<WatchOutlet>> unsent_;
  std::multimap<Revision, kj::Own<kj::PromiseFulfiller<void>>> waiting_;
  // The time of each watch's next progress check. One element per watch.
  std::set<std::pair<kj::TimePoint, WatchId>> progress_;
  kj::Maybe<kj::TimePoint> progress_armed_;

  QuorumMonitor quorum_;
  bool scheduled_ = false;
  bool shut_down_ = false;
  // The remaining budget, and the turn that it belongs to.
  WatchBudget budget_;
  kj::TimePoint budget_turn_ = kj::origin<kj::TimePoint>();

  kj::TaskSet tasks_;  // last: its tasks use everything above
};

}  // namespace coord::service
