// Draining: a member hands over leadership, sends its clients to other members, and finishes the
// calls in flight. It does so before it stops, at an operator's request, and while it is unfit.
//
// A draining member refuses no call, because most clients cannot repeat a write. It only ends what
// they resume by themselves: watches, lock waits and other streams.
//
// Loop thread.
#pragma once

#include <kj/async.h>

#include <map>
#include <memory>
#include <optional>
#include <vector>

#include "raft/core/message.h"
#include "raft/node/node.h"
#include "schema/rpc/sync.h"
#include "schema/rpc/task.h"

namespace coord::service {

struct Context;

class Drain final {
 public:
  enum class Until { kUndone, kStop };

  explicit Drain(Context& api) : api_(api) {}

  // Resolves when the member has drained, and it then stays drained. That takes up to 2 s, after a
  // wait of up to 5 s in a rolling restart: see await_reconnections().
  kj::Promise<void> begin(Until until);
  // Has no effect on a member that is stopping.
  void undo();
  // An unfit member drains too, but FitnessMonitor makes it give way.
  void set_unfit(bool unfit);
  void shut_down();

  bool is_draining() const { return draining_ || unfit_; }
  // Whether it would still drain if it were fit.
  bool was_requested() const { return draining_; }
  bool is_stopping() const { return stopping_; }
  // False while the clients have nowhere else to go, unless this member is stopping.
  bool sends_clients_away() const { return sends_clients_away_; }
  kj::Promise<void> streams_must_end() { return streams_must_end_.wait(); }

  // A drain waits for every call that holds this.
  std::shared_ptr<void> track_call() const { return calls_; }

  // Must be called with all outgoing messages. Holds back a draining member's first PreVote round,
  // so that another voter is elected. A fit member lets it go on refusing a shorter log's PreVote.
  void withhold_campaign(std::vector<raft::Message>& messages);
  void on_fact(const raft::Fact& fact);

 private:
  rpc::Task<void> run();
  rpc::Task<void> hand_over();
  rpc::Task<Duration> await_reconnections();
  bool fleet_is_reconnecting() const;
  rpc::Task<void> send_clients_away(Instant deadline);
  bool reaches_quorum() const;

  Context& api_;
  bool draining_ = false;
  bool unfit_ = false;
  bool stopping_ = false;
  bool sends_clients_away_ = false;
  Term handed_over_;  // the last term in which this member tried to
  // Replaced at each drain: later calls come from clients that stay, and would never all have
  // ended.
  std::shared_ptr<void> calls_ = std::make_shared<char>();
  std::vector<std::weak_ptr<void>> earlier_calls_;
  // Both since the last leader was lost.
  std::map<MemberId, raft::Message> withheld_;
  bool refused_pre_vote_ = false;
  rpc::Broadcast streams_must_end_;
  rpc::Broadcast drained_;
  std::optional<rpc::Task<void>> running_;
};

}  // namespace coord::service
