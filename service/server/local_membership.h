// This member's own membership: follows the configuration, decides whether the member takes part in
// consensus and whose messages it accepts, and shuts it down when it is removed or its data is
// stale.
//
// Loop thread.
#pragma once

#include <kj/async.h>
#include <kj/timer.h>

#include <functional>
#include <map>
#include <optional>
#include <string>
#include <vector>

#include "raft/node/node.h"
#include "raft/transport/transport.h"
#include "service/server/data_directory.h"
#include "service/server/first_start_quorum.h"
#include "service/server/incarnations.h"
#include "service/state/state.h"

namespace coord::service {

class LocalMembership {
 public:
  // The delay between detecting removal and shutting down, so that pending responses and the last
  // messages are sent.
  static constexpr milliseconds kShutdownDelay{200};

  struct Handlers {
    // Receives the peer address of every member in the configuration.
    std::function<void(const std::map<MemberId, std::string>&)> peers;
    std::function<void(std::vector<MemberId>)> other_voters;
    // This member must shut down: kMemberRemoved, kWrongIncarnation, or kCorrupt if its data is an
    // older copy. Called at most once.
    std::function<void(const Error&)> ended;
    // The disk has failed.
    std::function<void(const Error&)> failed;
    // Returns a peer's name for messages, with the cause if it is unreachable.
    std::function<std::string(MemberId)> describe;
  };

  // `peer_address` is this member's advertised address. `disk` runs writes that must not block the
  // loop, and must outlive this object.
  LocalMembership(DataDirectory& data, Identity identity, std::string peer_address,
                  const Incarnations::Known& incarnations, FirstStartQuorum first_start,
                  const State& state, kj::Timer& timer, Worker& disk, Handlers handlers);
  LocalMembership(const LocalMembership&) = delete;
  LocalMembership& operator=(const LocalMembership&) = delete;

  const Identity& identity() const { return identity_; }

  // Sets the configuration at startup. Later changes arrive through on_fact().
  void begin(const raft::Configuration& configuration);
  void on_fact(const raft::Fact& fact);

  // See raft::Transport::Handlers.
  rpc::Task<Status> admit(raft::Introduction other);
  void on_handshake(MemberId other);
  void refused(MemberId other, const Error& error);
  void dialled_by_other_cluster(ClusterId other, const std::string& address);

  // While false, no Raft message is sent or received.
  bool participates() const { return first_start_.reached(); }
  // Whether to pass a message from `member` to the core. If not, it is dropped as if lost.
  bool accepts_from(MemberId member) const {
    return participates() && incarnations_.accepts_from(member);
  }
  // Returns nullopt if this member can serve requests.
  std::optional<std::string> why_not_serving() const;

 private:
  void start_participating();
  void apply_configuration(const raft::Configuration& configuration);
  bool is_a_new_cluster_of_one() const;
  void log_claim(ClusterId other, const std::string& address);
  void removed();
  // The data directory is an older copy, or the cluster has continued from older copies of other
  // members' directories (raft/core/old_copies.cc).
  void stop_as_outdated(const std::string& what);
  void stop(Error error);
  rpc::Task<void> mark_and_stop(Error error);

  DataDirectory& data_;
  const Identity identity_;
  const std::string peer_address_;
  const Handlers handlers_;
  Incarnations incarnations_;
  FirstStartQuorum first_start_;
  const State& state_;
  kj::Timer& timer_;
  Worker& disk_;
  bool is_member_ = false;
  bool is_alone_ = false;
  std::optional<kj::TimePoint> claim_logged_at_;
  bool stopping_ = false;
  kj::Own<kj::PromiseFulfiller<Status>> marked_;  // fulfilled once the marker file is written
  kj::Promise<void> stop_task_;
};

}  // namespace coord::service
