// A member's contact with its peers outside of consensus: it finds out why they are unreachable or
// do not vote, tries new TLS files on them, and publishes its own addresses.
//
// Loop thread.
#pragma once

#include <string>

#include "raft/transport/transport.h"
#include "service/api/context.h"
#include "service/membership/local_membership.h"
#include "service/membership/peer_health.h"
#include "service/membership/roster.h"
#include "service/settings/config.h"
#include "service/tls/member_tls.h"
#include "service/tls/tls_trial.h"

namespace coord::service {

class PeerContact final {
 public:
  struct Dependencies {
    const ServerConfig& config;
    const State& state;
    const raft::Node& node;
    raft::Transport& transport;
    const LocalMembership& membership;
    PeerHealth& health;
    MemberTls& tls;
    Context& api;
    Clock clock;
    const Roster* roster;  // null without a cluster file
  };

  explicit PeerContact(Dependencies dependencies) : deps_(std::move(dependencies)) {}

  // Call it a few times per second.
  void poll();

  // For the handlers of the transport and of LocalMembership.
  // Returns the cause in words.
  std::string dial_failed(MemberId peer, const raft::DialFailure& failure);
  rpc::Task<Result<raft::Survey>> survey(MemberId peer, std::string address);
  ClaimedMember claimed_member(const raft::PeerClaim& claim) const;

  MemberRecord own_record() const;
  const TlsTrial& tls_trial() const { return tls_trial_; }

 private:
  rpc::Task<void> poll_waiting_peers();
  void refresh_tls();
  rpc::Task<void> publish_self();

  const Dependencies deps_;
  TlsTrial tls_trial_{deps_.tls.peer_network(), deps_.clock.timer};
  bool publishing_ = false;
  kj::Promise<void> publishing_task_ = kj::READY_NOW;
  kj::Promise<void> peer_polling_ = poll_waiting_peers();
};

}  // namespace coord::service
