// Runs the periodic scrub of the state and the log, and acts on damaged records. A member with such
// a record stops, to be rebuilt. But while the cluster would lose its quorum by that, the member
// reports the damage and drains: no request has needed the record yet, but a leader's next snapshot
// would.
//
// Event loop thread only.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <utility>

#include "raft/node/durable_log.h"
#include "service/api/drain.h"
#include "service/store/store.h"

namespace coord::service {

class Scrubber final {
 public:
  struct Dependencies {
    Store& store;
    raft::WriterLog& log;
    const raft::Node& node;
    Drain& drain;
    std::function<bool(MemberId)> is_connected;
  };
  // `interval`: the longest time for a pass over the state; zero: only the files' names and sizes
  // are checked.
  Scrubber(Dependencies dependencies, milliseconds interval)
      : deps_(std::move(dependencies)), interval_(interval) {}

  // Call a few times per second.
  void poll(Instant now);

  std::uint64_t passes() const { return passes_; }
  // The damage and the next step, until a whole pass has found none.
  const std::string& warning() const { return warning_; }

 private:
  bool others_have_quorum() const;
  void on_step(const Result<bool>& completed);

  const Dependencies deps_;
  const milliseconds interval_;
  Instant next_step_at_{};
  bool stepping_ = false;
  std::uint64_t passes_ = 0;
  bool is_pass_clean_ = true;
  bool has_drained_ = false;  // an operator's drain is not undone
  std::string warning_;
};

}  // namespace coord::service
