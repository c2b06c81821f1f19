// Lease timing: batches renewals into the log, and proposes expiry on the leader.
//
// Promise P6: a lease never expires earlier than its TTL after the last acknowledged renewal,
// through any change of leader.
//   - A renewal is acknowledged only after it commits, so every later leader has it.
//   - Each member records its own monotonic time when it applies a grant or renewal, outside the
//     replicated state. That time is never before the renewal was received.
//   - The leader keeps a lease until that time + TTL. With no recorded time (after a restart), it
//     keeps the lease for a full TTL from when its leadership was confirmed.
//   - The leader proposes nothing before that confirmation. An expire command names the lease's
//     last renewal and applies only if there has been none since, so a renewal earlier in the log
//     keeps the lease, even one that the leader had not applied yet.
//   - Time for which the process was stalled (stopped, starved) does not count, because renewals
//     were waiting in its sockets. Nothing expires until it has had time to read them.
// A lease outlives its TTL by at most the batching delay (min(TTL/10, 100 ms)), the commit latency,
// the stalls, and the time without a leader (plus a full TTL if no time was recorded).
//
// Loop thread.
#pragma once

#include <kj/async.h>
#include <kj/timer.h>

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <vector>

#include "raft/base/limits.h"
#include "raft/core/output.h"
#include "service/replica/commands.h"

namespace coord::service {

struct LeaseKeeperOptions {
  // Renewals are batched for at most min(TTL/10, this).
  Duration batch_delay_max = milliseconds(100);
  // The leader's clock sampling interval. A gap longer than tick + stall_min is a stall.
  Duration tick = milliseconds(50);
  Duration stall_min = milliseconds(100);
  // Time to read pending renewals from the sockets, after a stall or on becoming leader.
  Duration grace = milliseconds(250);
  // Pause between expire commands, so that a mass expiry does not starve other requests.
  Duration expire_pause = milliseconds(2);
  // Limit on leases plus attached keys in one expire command.
  std::size_t expire_batch_max = limits::kExpireBatchMax;
  // How long to wait for a command's outcome.
  Duration commit_timeout = seconds(5);
};

// The keeper's view of the leases: the state, or a fake in tests.
class LeaseSource {
 public:
  struct Terms {
    milliseconds ttl{0};
    Index renewed_at;  // the entry that granted it, or renewed it last
    std::uint64_t attached_keys = 0;
  };
  virtual ~LeaseSource() = default;
  virtual std::optional<Terms> terms(LeaseId lease) const = 0;
  // Visits all leases in id order.
  virtual void each(const std::function<void(LeaseId, milliseconds ttl)>& visit) const = 0;
};

class StateLeaseSource final : public LeaseSource {
 public:
  explicit StateLeaseSource(const State& state) : state_(state) {}
  std::optional<Terms> terms(LeaseId lease) const override;
  void each(const std::function<void(LeaseId, milliseconds ttl)>& visit) const override;

 private:
  const State& state_;
};

class LeaseKeeper {
 public:
  // A TTL, or kLeaseNotFound.
  using Renewal = Result<milliseconds>;

  // References must outlive the keeper. Existing leases start with no renewal time.
  LeaseKeeper(const LeaseSource& source, Committer& committer, kj::Timer& timer,
              LeaseKeeperOptions options = {});
  ~LeaseKeeper();
  LeaseKeeper(const LeaseKeeper&) = delete;
  LeaseKeeper& operator=(const LeaseKeeper&) = delete;

  // As in StateObserver.
  void on_lease_granted(LeaseId lease, milliseconds ttl);
  void on_lease_renewed(LeaseId lease);
  void on_lease_ended(LeaseId lease);
  // Forgets all renewal times, as after a restart: the snapshot may cover unseen renewals.
  void on_reloaded();

  // As in NodeObserver. Only gaining and losing leadership matter.
  void on_fact(const raft::Fact& fact);

  enum class Pace : std::uint8_t {
    // Waits for the batching delay, so any number of sessions costs about ten entries a second.
    kBatched,
    // For a client that is blocked meanwhile. Waits only while earlier renewals are in flight.
    kUrgent,
  };
  // Resolves once the renewals are applied here, with one result per id, in order; or fails as a
  // whole, like Committer::commit. Leader only.
  kj::Promise<Result<std::vector<Renewal>>> renew(std::vector<LeaseId> leases,
                                                  Pace pace = Pace::kBatched);

  // Time until the lease may expire. Nullopt for an unknown lease, or if not the leader.
  std::optional<milliseconds> remaining(LeaseId lease) const;

  // Stops proposing. Renewals that are not yet proposed fail with kShuttingDown.
  void shut_down();

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace coord::service
