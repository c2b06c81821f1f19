// Leadership transfer (Raft §3.10). The leader refuses proposals, brings the target up to date and
// sends it TimeoutNow. If the target has not taken over within an election timeout, the transfer is
// aborted, or a leader that gives way steps down.
#include <algorithm>

#include "raft/core/impl.h"

namespace coord::raft {

void Core::Impl::on(const TransferLeadership& event) {
  const auto refuse_with = [&](Refusal refusal) { out_.proposals.push_back({event.id, refusal}); };
  Leader* leader = std::get_if<Leader>(&role_);
  if (leader == nullptr || leader->voted_out) return refuse_with(Refusal::kNotLeader);
  if (leader->transfer) return refuse_with(Refusal::kTransferring);
  if (!leader->confirmed && !event.gives_way) return refuse_with(Refusal::kNotReady);
  const MemberId target = event.target.is_zero() ? best_transfer_target(*leader) : event.target;
  if (!may_lead(*leader, target)) return refuse_with(Refusal::kBadTarget);
  leader->transfer =
      LeadershipTransfer{target, now_ + options_.election_timeout_min, event.gives_way};
  report(TransferStarted{target});
  out_.proposals.push_back({event.id, log_.last()});
  send_timeout_now(*leader);
}

bool Core::Impl::may_lead(const Leader& leader, MemberId id) const {
  const auto& voters = configuration().voters;
  if (id == options_.self || !std::binary_search(voters.begin(), voters.end(), id)) return false;
  const auto peer = leader.peers.find(id);
  return peer != leader.peers.end() &&
         now_ - peer->second.heard_at() < options_.election_timeout_min;
}

MemberId Core::Impl::best_transfer_target(const Leader& leader) const {
  MemberId best;
  Index match;
  for (const auto& [id, peer] : leader.peers) {
    if (!may_lead(leader, id) || (!best.is_zero() && peer.match() <= match)) continue;
    best = id;
    match = peer.match();
  }
  return best;
}

// Sends only once the target is up to date. Repeated at every heartbeat, in case it is lost.
void Core::Impl::send_timeout_now(Leader& leader) {
  const auto peer = leader.peers.find(leader.transfer->target);
  if (peer == leader.peers.end() || peer->second.match() < log_.last_index()) return;
  send(leader.transfer->target, term(), TimeoutNow{});
}

void Core::Impl::abort_transfer(Leader& leader) {
  if (leader.transfer->gives_way) {
    // On a slow link the target may have all entries, although it has not yet acknowledged them.
    send(leader.transfer->target, term(), TimeoutNow{});
    return become_follower(term(), {});
  }
  report(TransferFailed{leader.transfer->target});
  leader.transfer.reset();
  finish_change(leader);
}

}  // namespace coord::raft
