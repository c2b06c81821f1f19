// Traces each lost hold and session: in the member's log, as an event, and in a counter.
//
// Every member traces a loss when it applies the entry, under the same event id. So the trace
// outlasts the leader that decided it. README.md says what counts as a loss.
//
// Loop thread.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <array>
#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>

#include "service/health/events/event_log.h"
#include "service/replica/applier.h"
#include "service/state/loss.h"

namespace coord::service {

class LostHolds final {
 public:
  // Of each kind of event. The further losses of such a window get one summary.
  static constexpr std::size_t kTracedPerWindow = 20;
  static constexpr std::uint64_t kWindowMs = 10'000;

  using Counts = std::map<std::string_view, std::uint64_t>;  // by cause

  struct Dependencies {
    const State& state;
    const Applier& applier;
    EventLog& events;
    Clock clock;
    std::function<void(const std::string&)> warn;
  };
  explicit LostHolds(Dependencies dependencies) : deps_(std::move(dependencies)) {}

  // As in StateObserver.
  void on_lease_granted(LeaseId lease);
  void on_lease_renewed(LeaseId lease);
  void on_lease_ended(LeaseId lease) { seen_.erase(lease); }
  void on_reloaded();
  void before_loss(const Loss& loss);

  // False if the holder may have requested this end itself.
  bool is_involuntary(const Loss& loss) const;
  // Writes the summaries whose window is over, or all of them. Call it a few times per second.
  void poll() { summarize_until(deps_.clock.now()); }
  void shut_down() { summarize_until(Instant::max()); }

  // How often a lease has lost holds since this member started.
  const Counts& counts() const { return counts_; }

 private:
  // What the state does not store of a lease. Only from the entries that this process has applied.
  struct Seen {
    std::uint64_t renewed_ms = 0;  // the stamp of its last renewal or its grant
    Term renewed_in;
    std::size_t granted_by = 0;  // a hash of the grant's author; zero: unknown
    bool was_renewed = false;
  };
  struct Summary {
    ClusterEvent event;
    Instant due;
    std::uint64_t last_ms = 0;
    std::uint64_t losses = 0;
    std::uint64_t disturbed = 0;  // those after an election or outage
    Counts counts = {};
  };
  struct Window {
    std::uint64_t number = 0;
    std::size_t traced = 0;
    std::optional<Summary> summary;
  };

  const Seen* find(LeaseId lease) const;
  // What has happened to the cluster since the lease's last renewal. Empty if nothing is known.
  std::string disturbance(const LeaseRecord& lease) const;
  std::string describe(const Loss& loss, const LeaseRecord& lease) const;
  void record(ClusterEvent event);
  void summarize(Window& window);
  void summarize_until(Instant now);

  const Dependencies deps_;
  const std::uint64_t started_ms_ = deps_.clock.wall_ms();
  Term loaded_in_ = deps_.state.position().applied.term;  // bounds the renewals that were not seen
  absl::flat_hash_map<LeaseId, Seen> seen_;
  // For lost holds, and for sessions without any, which must not crowd out the former.
  std::array<Window, 2> windows_;
  Counts counts_ = {{"broken", 0}, {"expired", 0}, {"revoked", 0}};
};

}  // namespace coord::service
