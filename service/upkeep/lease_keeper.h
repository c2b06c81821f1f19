// Lease timing: renews leases (lease_renewals.h), and proposes expiry on the leader. The leader
// also proposes the end of the delays that expired holders leave on their locks, and of keys with a
// TTL.
//
// Promise P6: a lease never expires earlier than its TTL after the last acknowledged renewal.
//   - A renewal is acknowledged after it commits, so that every later leader has it, or else if
//     every later leader's restart of the TTLs covers it (README.md).
//   - The TTL is counted on the cluster clock, from no earlier than the renewal's entry. That clock
//     never runs ahead of the members' own (cluster_clock.h).
//   - An expire command names the lease's last renewal and applies only if there has been none
//     since, so a renewal earlier in the log keeps the lease, even one that the leader had not
//     applied yet.
// The leader first commits a command with the clock, and only then expires what was due by it. So a
// leader that has lost its quorum leaves no expiry in its log that would commit after the outage,
// and the renewals that arrived during a stall are read first. Before that commit it waits for the
// I/O threads, because one that has stalled hides its renewals while commits go on.
//
// A lease outlives its TTL by the batching delay (min(TTL/10, 100 ms)), three commits, the time for
// which the clock stands still, the grace period after an outage or a change of leader
// (state/lease_time.h), and the time that a leader had not recorded when it was replaced.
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

// Leases that one command renews, or expires.
inline constexpr std::size_t kRenewalsMax = 4096;
inline constexpr std::size_t kExpireBatchMax = 256;
// No expire command is proposed while those in flight have this many leases plus attached keys.
inline constexpr std::size_t kExpiringMax = 16 * kExpireBatchMax;
static_assert(kRenewalsMax * 8 < limits::kEntryBytesMax);

struct LeaseKeeperOptions {
  // Renewals are batched for at most min(TTL/10, this).
  Duration batch_delay_max = milliseconds(100);
  // While there are leases, an idle leader records the clock at intervals of a twentieth of the
  // time to the next deadline, within these bounds.
  Duration record_interval_min = milliseconds(500);
  Duration record_interval_max = seconds(10);
  // Pause between expire commands, so that a mass expiry does not starve other requests. They do
  // not wait for each other's commit, so its rate does not depend on the latency of disk or
  // network.
  Duration expire_pause = milliseconds(1);
  // Limit on leases plus attached keys in one expire command.
  std::size_t expire_batch_max = kExpireBatchMax;
  // How long to wait for a command's outcome.
  Duration commit_timeout = seconds(5);
  // On a nearly full disk, expire commands go one at a time, and one with many keys waits for this,
  // but no longer than `commit_timeout`.
  std::function<bool()> has_room = [] { return true; };
  // As rpc::IoThreads::await_input(). Null without such threads.
  std::function<kj::Promise<void>()> await_input = {};
};

// The keeper's view of the leases: the state, or a fake in tests.
class LeaseSource {
 public:
  struct Terms {
    milliseconds ttl{0};
    Index renewed_at;  // the entry that granted it, or renewed it last
    std::uint64_t attached_keys = 0;
    std::uint64_t renewed_clock_ms = 0;  // of that entry
  };
  virtual ~LeaseSource() = default;
  virtual std::optional<Terms> terms(LeaseId lease) const = 0;
  // Visits all leases in id order, with LeaseRecord::renewed_clock_ms.
  using Visit = std::function<void(LeaseId, milliseconds ttl, std::uint64_t renewed_clock_ms)>;
  virtual void each(const Visit& visit) const = 0;
  // As in State.
  virtual std::uint64_t clock_ms() const = 0;
  virtual const LeaseTime& lease_time() const = 0;
  virtual std::optional<std::uint64_t> locks_due_ms() const = 0;
};

class StateLeaseSource final : public LeaseSource {
 public:
  explicit StateLeaseSource(const State& state) : state_(state) {}
  std::optional<Terms> terms(LeaseId lease) const override;
  void each(const Visit& visit) const override;
  std::uint64_t clock_ms() const override { return state_.clock_ms(); }
  const LeaseTime& lease_time() const override { return state_.lease_time(); }
  std::optional<std::uint64_t> locks_due_ms() const override { return state_.locks_due_ms(); }

 private:
  const State& state_;
};

class LeaseKeeper {
 public:
  // A TTL, or kLeaseNotFound; or kDeadlineExceeded, if the call's other renewals could not wait.
  using Renewal = Result<milliseconds>;

  // References must outlive the keeper.
  LeaseKeeper(const LeaseSource& source, LeaderLog& log, kj::Timer& timer,
              LeaseKeeperOptions options = {});
  ~LeaseKeeper();
  LeaseKeeper(const LeaseKeeper&) = delete;
  LeaseKeeper& operator=(const LeaseKeeper&) = delete;

  // As in StateObserver.
  void on_lease_granted(LeaseId lease, milliseconds ttl);
  void on_lease_renewed(LeaseId lease);
  void on_lease_ended(LeaseId lease);
  void on_reloaded();

  // As in NodeObserver. Only gaining and losing leadership matter.
  void on_fact(const raft::Fact& fact);

  enum class Pace : std::uint8_t {
    // Waits for the batching delay, so any number of sessions costs about ten entries a second.
    kBatched,
    // For a blocked client, or a renewal that has waited already. Waits only for the rest of its
    // client's input, and while earlier renewals are in flight.
    kUrgent,
  };
  // Resolves with one result per id, in order, once the renewals are applied here or can be
  // answered early; or fails as a whole, like Committer::commit. Leader only.
  kj::Promise<Result<std::vector<Renewal>>> renew(std::vector<LeaseId> leases,
                                                  Pace pace = Pace::kBatched);

  // Cluster time until the lease may expire. Nullopt for an unknown lease, or if not the leader.
  std::optional<milliseconds> remaining(LeaseId lease);
  // Whether the lease has under a second left, by the last command that this member has applied.
  // That covers the clock's unrecorded time and a batching delay. False for an unknown lease.
  bool ends_soon(LeaseId lease) const;
  // What a renewal's timeout must add for an early answer, if the holder renews twice in a TTL or
  // more often. Zero up to a TTL of two grace periods, and for an unknown lease. On any member.
  Duration extra_wait(LeaseId lease) const;

  // Stops proposing. Renewals that are not yet proposed fail with kShuttingDown.
  void shut_down();

 private:
  class Impl;
  std::unique_ptr<Impl> impl_;
};

}  // namespace coord::service
