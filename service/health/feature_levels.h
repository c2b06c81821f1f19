// The leader raises the cluster's feature level (schema/model.h) to the highest one that all
// members support: up to kAutomaticLevel by itself, and further on request. A new cluster has no
// way back to keep, so it goes further at once. An unresponsive member blocks the raise.
//
// Loop thread.
#pragma once

#include <kj/async.h>

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>

#include "raft/node/node.h"
#include "schema/rpc/task.h"
#include "service/health/peer_table.h"
#include "service/replica/clock.h"
#include "service/replica/commands.h"
#include "service/state/state.h"

namespace coord::service {

struct LevelRequest {
  std::uint16_t level = 1;
  std::string_view what = {};  // the subject of messages
  bool overrides_hold = false;
};

class FeatureLevels {
 public:
  struct Dependencies {
    const raft::Node& node;
    const State& state;
    Committer& committer;
    Clock clock;
    PeerTable& peers;
    std::function<std::string(MemberId)> name_of;
    std::uint16_t initial_level;  // the highest at which a new cluster starts
  };

  explicit FeatureLevels(Dependencies dependencies) : deps_(std::move(dependencies)) {}
  FeatureLevels(const FeatureLevels&) = delete;
  FeatureLevels& operator=(const FeatureLevels&) = delete;

  // Fails with kUnsupported if `level` is not active yet. On the leader, the message names the
  // members that are behind. `what` is the subject of the message.
  Status require(std::uint16_t level, std::string_view what) const;
  // The level that a new member must support: the active one, or the one being proposed.
  std::uint16_t needed() const;
  // Describes the members that block raising the level. Empty if none do, or if not the leader.
  std::string behind() const;

  // Raises the level unless it is active. Returns true to the first of concurrent requests. Fails
  // with kUnsupported if the upgrade is held or a member is too old, with kUnreachable if one does
  // not answer, and as Committer::commit(). Leader only, after a read barrier in this term.
  rpc::Task<Result<bool>> raise(LevelRequest request, Instant deadline);
  // Commits or removes kUpgradeHoldSetting. Leader only.
  rpc::Task<Status> set_held(bool held, Instant deadline);
  bool is_held() const { return deps_.state.settings().contains(kUpgradeHoldSetting); }

  // Fails with kUnsupported if the member is too old for the current snapshot format, or has not
  // reported its level yet. Leader only.
  Status may_receive_snapshot(MemberId member) const;

  // The leader delays a new cluster's first write until the level is decided, so that its revision
  // does not depend on how fast the members respond. Waits at most a second, once per term.
  bool undecided() const;
  rpc::Task<void> decided();

  void on_fact(const raft::Fact& fact);
  void shut_down() { stop(); }

 private:
  rpc::Task<void> run();
  rpc::Task<void> raise_automatically();
  kj::Promise<Result<CommandResults>> commit_level(std::uint16_t level, Instant deadline);
  Status check_hold(const LevelRequest& request) const;
  enum class Blockers : std::uint8_t { kOld, kOldOrSilent };
  std::string describe(Blockers blockers, std::uint16_t level) const;
  // The highest level that all members support. Nullopt until all have responded.
  std::optional<std::uint16_t> lowest_supported_level() const;
  void stop();

  const Dependencies deps_;
  // Distinguishes a new cluster from one of version 0.1, which is at level 1 too.
  const bool started_empty_ = deps_.state.revision().is_zero();
  std::uint16_t raising_to_ = 0;
  // Holds that are proposed and not applied. A raise must not follow them into the log.
  unsigned pending_holds_ = 0;
  bool waited_ = false;
  std::optional<rpc::Task<void>> running_;
};

}  // namespace coord::service
