// Measures this member, judges it against the other voters (fitness.h), and acts on a verdict that
// lasts: a leader gives way, and any member stays out of the succession for a while. A follower
// that cannot serve fails the requests that wait in it, so that their clients try another.
//
// Loop thread.
#pragma once

#include <deque>
#include <functional>
#include <map>
#include <optional>

#include "raft/node/node.h"
#include "schema/peer.capnp.h"
#include "schema/rpc/task.h"
#include "service/replica/applier.h"
#include "service/replica/clock.h"
#include "service/replica/fitness.h"
#include "service/replica/leader_tracker.h"
#include "service/replica/read_barrier.h"
#include "service/replica/succession.h"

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
    Duration election_timeout;
  };

  explicit FitnessMonitor(Dependencies dependencies);
  void shut_down() { running_.reset(); }
  void on_fact(const raft::Fact& fact);

  Ailment ailment() const { return ailment_; }
  // Whether this member's clients would be better off at any other.
  bool is_unfit() const { return ailment_ >= Ailment::kStall; }
  // Whether it must not take over for its priority: it is starved, or has lately had an ailment or
  // lost its leadership without handing it over.
  bool is_resting() const;
  // As in Vitals.
  Duration stall() const { return stalls_.empty() ? Duration(0) : stalls_.back(); }
  Duration stall_peak() const;
  Duration log_write() const;

 private:
  rpc::Task<void> run();
  void measure(const raft::CoreStatus& core);
  Verdict examine(const raft::CoreStatus& core) const;
  void weigh(Ailment found);
  void give_way(const Verdict& verdict);

  const Dependencies deps_;
  const Duration unit_;  // the election timeout, but not too short for a busy machine

  std::deque<Duration> stalls_;  // one for each recent round
  std::deque<bool> were_late_;   // the same
  std::deque<Duration> writes_;  // at most one for each round
  Instant wrote_at_;
  Index durable_;  // these two at the last round
  Index applied_;
  std::optional<Instant> applying_stopped_at_;

  Ailment ailment_ = Ailment::kNone;
  // For each ailment, how many verdicts in a row were at least so grave. Rounds and not time, so
  // that a pause of this process proves nothing.
  std::map<Ailment, int> streaks_;
  int better_rounds_ = 0;  // in a row, that found less than `ailment_`
  Instant rests_until_;
  bool hands_over_ = false;
  std::optional<rpc::Task<void>> running_;
};

}  // namespace coord::service
