// Finishes large deletes that no request is driving: the keys of ended leases, and deletes that
// clients started under an earlier leader. See service/state/removals.h.
//
// Loop thread.
#pragma once

#include <optional>

#include "raft/core/output.h"
#include "schema/rpc/task.h"
#include "service/replica/clock.h"
#include "service/replica/commands.h"
#include "service/replica/scheduler.h"
#include "service/state/state.h"

namespace coord::service {

class DeleteFinisher {
 public:
  // A delete is taken over after this long without progress.
  static constexpr milliseconds kInterval{500};

  // References must outlive this object.
  DeleteFinisher(const State& state, Committer& committer, Scheduler& scheduler, Clock clock)
      : state_(state), committer_(committer), scheduler_(scheduler), clock_(std::move(clock)) {}
  DeleteFinisher(const DeleteFinisher&) = delete;
  DeleteFinisher& operator=(const DeleteFinisher&) = delete;

  void on_fact(const raft::Fact& fact);
  void shut_down() { running_.reset(); }

 private:
  rpc::Task<void> run();
  rpc::Task<void> finish(Unfinished removal);

  const State& state_;
  Committer& committer_;
  Scheduler& scheduler_;
  Clock clock_;
  std::optional<rpc::Task<void>> running_;  // while this member leads
};

}  // namespace coord::service
