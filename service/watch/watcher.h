// One watch: its filter, its position, and the building of its next batch.
//
// A watch first lists, if requested. Then it scans every revision from its position on, in the ring
// if that reaches back far enough, else in the state's history. Once caught up it is live: it
// examines only the revisions that the hub offers. If too many offers pile up, it scans again.
//
// Loop thread. No change is delivered twice or skipped: only take() adds events, and it advances
// the position with them.
#pragma once

#include <kj/time.h>

#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "raft/base/strong.h"
#include "service/watch/batch.h"
#include "service/watch/change_ring.h"
#include "service/watch/key_intervals.h"
#include "service/watch/source.h"
#include "service/watch/watch_hub.h"

namespace coord::service {

using WatchId = Strong<struct WatchIdTag>;

struct WatchSpec {
  KeyIntervals keys;
  Revision from;  // the first revision wanted
  // First list the state as of the revision before `from`.
  bool list = false;
  bool want_previous = false;
  bool omits_first_previous = false;  // the events of `from` have no previous values
  bool no_put = false;
  bool no_delete = false;
  bool awaits_start = false;  // `from` may be in the future
  // The batch that completes a split revision holds no later revision.
  bool ends_batch_after_split = false;
  bool resumes_quiet = false;                        // see WatchServiceOptions
  kj::Duration progress_interval = 0 * kj::SECONDS;  // zero: only on request
  std::unique_ptr<WatchPermit> permit = {};          // null: always permitted
};

// For a watch that starts at a compacted revision: its events through the newest revision, if the
// state alone determines them.
std::optional<WatchEvents> events_without_history(const WatchSpec& spec, const WatchSource& source);

// The work that is still allowed in one slice of delivery.
class WatchBudget {
 public:
  static constexpr std::size_t kChanges = 4096;
  static constexpr std::size_t kBytes = std::size_t{512} << 10;
  // Sending a message costs about as much as examining this many changes.
  static constexpr std::size_t kSendCost = 16;

  bool left() const { return changes_ > 0 && bytes_ > 0; }
  void end_if_over(const SliceTimer& timer) {
    if (timer.is_over()) changes_ = 0;
  }
  void spend(std::size_t changes, std::size_t bytes) {
    changes_ -= changes < changes_ ? changes : changes_;
    bytes_ -= bytes < bytes_ ? bytes : bytes_;
  }

 private:
  std::size_t changes_ = kChanges;
  std::size_t bytes_ = kBytes;
};

// State shared by all watches of a hub.
struct WatchShared {
  const WatchSource& source;
  ChangeRing ring;
  // Everything up to here has been offered to live watches.
  Revision offered;
  std::size_t batch_bytes_max;
  // Previous values that were looked up for one watch, for the others. The hub clears it after each
  // round of batches.
  mutable std::map<ChangeId, std::shared_ptr<const KeyValue>> previous = {};
  // Started for each round of batches. Only the steps that may read from the disk ask it.
  SliceTimer timer = SliceTimer();
};

class Watcher {
 public:
  // `registered`: the newest revision when the watch was indexed. Up to that revision, the ring may
  // lack changes that match only this watch. A watch that starts after it is live at once.
  Watcher(WatchId id, WatchSpec spec, const WatchShared& shared, Revision registered);
  Watcher(const Watcher&) = delete;
  Watcher& operator=(const Watcher&) = delete;

  WatchId id() const { return id_; }
  const WatchSpec& spec() const { return spec_; }
  bool live() const { return mode_ == Mode::kLive; }
  // Whether it has reached the changes that were committed after it began.
  bool is_past_start() const { return mode_ != Mode::kListing && next_ >= ring_from_; }

  // Delivers `events` in place of all revisions through `through`. Call before the first batch.
  void begin_with(WatchEvents events, Revision through);
  // Reports a matching revision, in order. Returns true if the watch was idle and now has work.
  bool offer(Revision revision);
  // Switches to scanning, because there are revisions that will never be offered.
  void rescan();
  // There is nothing to do until an offer comes.
  bool idle() const { return live() && (work_ == nullptr || work_->hits.empty()); }
  // The next batch, if one is found within the budget. An Error is the last batch.
  std::optional<WatchBatch> next_batch(WatchBudget& budget);

  // The revision up to which everything was delivered. Nullopt while listing.
  std::optional<Revision> progress() const;

 private:
  enum class Mode : std::uint8_t { kListing, kScanning, kLive };
  // A watch that keeps up never has this many pending revisions.
  static constexpr std::size_t kHitsMax = 64;

  // What only a watch with work to do needs. Most watches are idle.
  struct Work {
    // Events of a revision that was not finished within the turn. They wait, because a batch must
    // state whether its last revision continues.
    WatchEvents partial_batch;
    // With WatchSpec::ends_batch_after_split: the revision that the last batch split, or 0.
    Revision split;
    // The revision at `next_` has lost a previous value to compaction.
    bool lacks_previous = false;
    // While live: matching revisions that are not yet delivered, in order.
    std::vector<Revision> hits;
    // While listing: the current interval, and the position in it.
    std::size_t list_interval = 0;
    std::string list_cursor;
    ChangeId list_resume;
  };

  Work& work();
  std::optional<WatchBatch> list(WatchBudget& budget);
  std::optional<WatchBatch> collect_events(WatchBudget& budget);
  // Each returns false when the batch is full.
  bool follow_hits(WatchEvents& batch, WatchBudget& budget);
  bool scan_ring(WatchEvents& batch, WatchBudget& budget);
  bool scan_history(WatchEvents& batch, WatchBudget& budget, std::optional<Error>& failure);
  bool take(Revision revision, std::span<const Change> changes, bool keep, WatchEvents& batch,
            WatchBudget& budget);
  // Whether the batch ends with events of a partly examined revision.
  bool ends_mid_revision(const WatchEvents& batch) const;
  bool wants(const Change& change) const;
  bool previous_is_known(Revision revision) const;
  std::shared_ptr<const KeyValue> previous_of(const Change& change) const;

  const WatchId id_;
  const WatchSpec spec_;
  const WatchShared& shared_;
  const Revision ring_from_;  // the ring is not used for earlier revisions

  // The next revision to examine. All earlier ones, and the first `offset_` changes of this one,
  // have been delivered or are in the partial batch.
  Revision next_;
  std::uint32_t offset_ = 0;
  Mode mode_;
  std::unique_ptr<Work> work_;  // null only while idle
};

}  // namespace coord::service
