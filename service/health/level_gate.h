// The one place above the state that knows feature levels (schema/model.h). The rest of the server
// behaves alike from kServingLevel on, and the gate makes that safe:
//   - A leader whose state is below that level commits the rise first. Until then it is closed: it
//     serves no request, runs no upkeep and confirms no read barrier.
//   - A peer that reports less than that level, or than the one in force, counts as down. So a
//     member that knows that no majority supports the level wins no election, and as the leader
//     loses its quorum.
//   - Only finish() raises a cluster that has run to kFeatureLevel, because that ends the way back.
//
// Loop thread.
#pragma once

#include <kj/async.h>

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "raft/node/node.h"
#include "schema/rpc/task.h"
#include "service/health/events/event_log.h"
#include "service/health/peer_table.h"
#include "service/replica/applier.h"
#include "service/replica/leader_tracker.h"

namespace coord::service {

class LevelGate final {
 public:
  struct Dependencies {
    const raft::Node& node;
    const State& state;
    Applier& applier;
    LeaderTracker& leader;
    PeerTable& peers;
    EventLog& events;
    Clock clock;
    // Gets every fact, but LeadershipConfirmed only once this leader is open.
    std::function<void(const raft::Fact&)> upkeep;
    // Called at each poll of a peer that counts as down, with the reason.
    std::function<void(MemberId, const std::string&)> counts_as_down;
    std::function<std::string(MemberId)> name_of;
    std::function<bool()> has_cluster_file;
  };

  explicit LevelGate(Dependencies dependencies) : deps_(std::move(dependencies)) {}
  ~LevelGate() noexcept {}
  LevelGate(const LevelGate&) = delete;
  LevelGate& operator=(const LevelGate&) = delete;

  // Whether this member has applied the rise that ends an upgrade.
  bool is_finished() const { return deps_.state.level() >= kFeatureLevel; }
  // Commits that rise, if all members support it. Errors: kUnsupported (a member is too old),
  // kUnreachable (one does not answer), and those of a commit.
  rpc::Task<Status> finish(Instant deadline);

  // Records the highest level that a peer supports, and returns whether it suffices.
  bool note(MemberId peer, std::uint16_t level);
  // The peers whose last report did not. One that has never reported is not among them.
  std::vector<MemberId> too_old() const;
  // Fails with kUnsupported if that server is too old to become a member.
  Status check_newcomer(const std::string& address, const raft::Identification& found) const;

  // Raft's messages must pass these two.
  bool may_receive(const raft::Message& message) const { return !is_too_old(message.from); }
  void filter_outgoing(std::vector<raft::Message>& messages) const;

  void on_fact(const raft::Fact& fact);
  void shut_down() { rising_.reset(); }

 private:
  bool has_risen() const { return deps_.state.level() >= kServingLevel; }
  std::uint16_t required() const;
  std::string why_too_old(std::uint16_t level) const;
  bool is_too_old(MemberId peer) const;
  bool majority_supports_rise() const;
  std::optional<std::uint16_t> first_level(Instant waits_until) const;
  rpc::Task<Status> commit_rise(std::uint16_t level, Instant deadline);
  rpc::Task<void> rise(raft::Fact confirmed);

  const Dependencies deps_;
  // The peers that have reported less than kFeatureLevel. Outlasts a slow poll, unlike a
  // PeerReport.
  std::map<MemberId, std::uint16_t> older_;
  std::uint16_t proposed_ = 0;  // the highest rise of this leadership, which may still commit
  Index opened_at_;             // a lower read index may precede the rise
  std::optional<rpc::Task<void>> rising_;
};

}  // namespace coord::service
