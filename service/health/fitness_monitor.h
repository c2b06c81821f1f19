// Measures this member, judges it against the other voters (fitness.h), and acts on a verdict that
// lasts: a leader gives way, and any member stays out of the succession for a while. A follower
// that cannot serve fails the requests that wait in it, so that their clients try another.
//
// Loop thread.
#pragma once

#include <deque>
#include <functional>
#include <optional>
#include <string>

#include "raft/node/node.h"
#include "schema/peer.capnp.h"
#include "schema/rpc/task.h"
#include "service/health/commit_watch.h"
#include "service/health/fitness.h"
#include "service/health/succession.h"
#include "service/replica/applier.h"
#include "service/replica/clock.h"
#include "service/replica/leader_tracker.h"
#include "service/replica/read_barrier.h"

namespace coord::rpc {
class IoThreads;
}

namespace coord::service {

class FitnessMonitor final {
 public:
  struct Dependencies {
    raft::Node& node;
    Succession& succession;
    PeerTable& peers;  // these two are polled in each round
    LeaderTracker& leader;
    ReadBarrier& barrier;
    Applier& applier;
    Clock clock;
    // Fills in this member's report to the others.
    std::function<void(schema::MemberCondition::Builder)> encode_condition;
    // Called when ailment() has changed.
    std::function<void()> changed;
    // Called when this leader begins to give way.
    std::function<void()> giving_way;
    // Called when nothing commits under this leader, and with success when that has ended.
    std::function<void(const Status&)> commits_changed;
    Duration election_timeout;
    rpc::IoThreads* threads;  // null: there are none
  };

  explicit FitnessMonitor(Dependencies dependencies);
  void shut_down() { running_.reset(); }
  void on_fact(const raft::Fact& fact);

  Ailment ailment() const { return ailment_; }
  // Whether the last stall was that of an I/O thread, and not of the disk.
  bool has_stalled_thread() const { return has_stalled_thread_; }
  // As the free function, but names what has stalled.
  std::string describe(Ailment ailment) const;
  // Whether this member's clients would be better off at any other.
  bool is_unfit() const { return ailment_ >= Ailment::kStall; }
  // Whether it must not take over for its priority: it is starved, or has lately had an ailment or
  // lost its leadership without handing it over.
  bool is_resting() const;
  // Fails with kNoQuorum while there is a leader, but nothing commits. Any member knows that.
  Status check_commits() const;
  // As in Vitals.
  Duration stall() const { return stalls_.empty() ? Duration(0) : stalls_.back(); }
  Duration stall_peak() const;
  Duration log_write() const { return log_write_; }

 private:
  rpc::Task<void> run();
  void measure(const raft::CoreStatus& core);
  void watch_commits(const raft::CoreStatus& core);
  bool loses_entries(const raft::CoreStatus& core, MemberId voter, const Vitals& vitals) const;
  Verdict examine(const raft::CoreStatus& core) const;
  void weigh(Ailment found);
  void give_way(const Verdict& verdict);

  const Dependencies deps_;
  const Duration unit_;  // the election timeout, but not too short for a busy machine
  const Duration round_;

  std::deque<Duration> stalls_;  // one for each recent round
  std::deque<bool> were_late_;   // the same
  std::deque<bool> were_slow_;   // one for each recent round in which the log wrote
  bool has_stalled_thread_ = false;
  Duration log_write_{0};
  int idle_rounds_ = 0;  // of the log, in a row
  Index durable_;        // these two at the last round
  Index applied_;
  std::optional<Instant> applying_stopped_at_;
  CommitWatch commits_;
  bool reported_no_commits_ = false;

  Ailment ailment_ = Ailment::kNone;
  // Of the last rounds. Rounds and not time, so that a pause of this process proves nothing.
  std::deque<Ailment> findings_{Ailment::kNone};
  int better_rounds_ = 0;  // in a row, that found less than `ailment_`
  Instant rests_until_;
  bool hands_over_ = false;
  std::optional<rpc::Task<void>> running_;
};

}  // namespace coord::service
