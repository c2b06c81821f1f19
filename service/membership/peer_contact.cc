#include "service/membership/peer_contact.h"

#include <spdlog/spdlog.h>

#include <map>
#include <utility>

#include "schema/rpc/net/socket_address.h"
#include "schema/rpc/sync.h"

namespace coord::service {

namespace {

constexpr milliseconds kPublishRetryDelay{1000};
constexpr milliseconds kPeerPollInterval{1000};

}  // namespace

std::string PeerContact::dial_failed(MemberId peer, const raft::DialFailure& failure) {
  std::string why = explain(failure, deps_.membership.identity(), deps_.membership.cluster(),
                            deps_.api.name_of(peer));
  deps_.health.failed(deps_.clock.now(), peer, why);
  return why;
}

// Until the id is settled, the transport dials nobody, and only surveys show who is in reach.
rpc::Task<Result<raft::Survey>> PeerContact::survey(MemberId peer, std::string address) {
  const ClusterId origin = deps_.membership.identity().cluster;
  const Result<raft::Survey> found =
      co_await deps_.transport.survey(peer, std::move(address), origin);
  deps_.health.set_wait_reason(peer, found.ok() ? found->founding.waits_for : std::string());
  if (!deps_.membership.cluster().is_zero()) co_return found;
  raft::DialFailure failure;
  if (!found.ok()) {
    failure.error = found.error();
  } else if (found->founding.origin != origin || found->identity.member != peer) {
    failure.found = found->identity;
  } else if (found->refusal) {
    failure.error = *found->refusal;
  } else {
    deps_.health.reached(peer);
    co_return found;
  }
  dial_failed(peer, failure);
  co_return found;
}

// What the configuration says about a member counts, not what the other side says.
ClaimedMember PeerContact::claimed_member(const raft::PeerClaim& claim) const {
  // A removed member goes on to the handshake, which notifies it of its removal.
  ClaimedMember claimed{
      .peer_address = claim.address,
      .may_be_unknown = deps_.node.leader().is_zero() || deps_.state.was_removed(claim.member)};
  const auto addresses = deps_.node.status().configuration.addresses;
  for (const auto& [member, address] : addresses) {
    if (member == claim.member) {
      claimed.name = deps_.api.name_of(member);
      const bool has_moved =
          deps_.roster != nullptr && deps_.roster->addresses(addresses).at(member) == claim.address;
      claimed.peer_address = has_moved ? claim.address : address;
    } else {
      claimed.other_names.insert(deps_.api.name_of(member));
    }
  }
  return claimed;
}

// A member that is waiting for its first-start quorum does not vote, and only it knows which peer
// is missing. Poll the voters, so that this member can also explain why there is no leader.
rpc::Task<void> PeerContact::poll_waiting_peers() {
  for (;;) {
    co_await rpc::tick(deps_.clock.timer, to_kj(kPeerPollInterval));
    if (!deps_.node.leader().is_zero() || !deps_.membership.participates()) continue;
    const std::vector<MemberId> voters = deps_.node.status().configuration.voters;
    for (const MemberId voter : voters) {
      auto service = deps_.transport.service_of(voter);
      KJ_IF_MAYBE (capability, service) {
        auto asked = deps_.clock.timer.timeoutAfter(
            to_kj(kPeerPollInterval),
            capability->castAs<schema::Forward>().waitsForRequest().send());
        co_await asked.then(
            [this, voter](capnp::Response<schema::Forward::WaitsForResults>&& answer) {
              deps_.health.set_wait_reason(voter, answer.getReason().cStr());
            },
            [this, voter](kj::Exception&&) { deps_.health.set_wait_reason(voter, {}); });
      }
    }
  }
}

void PeerContact::refresh_tls() {
  const MemberId self = deps_.membership.identity().member;
  ClaimedMember claimed = claimed_member({self, deps_.config.advertise_peer});
  // Until it is restarted, a member whose address was updated is dialled at the old one.
  claimed.peer_address = deps_.config.advertise_peer;
  deps_.tls.refresh(std::move(claimed));
  std::map<std::string, std::string> peers;
  const auto addresses = deps_.node.status().configuration.addresses;
  for (const auto& [member, address] : addresses) {
    if (member != self) peers.emplace(deps_.api.name_of(member), address);
  }
  // The configuration counts too, so that a bad edit of the file shuts out no member. Without a
  // leader, both may be outdated.
  MemberTls::Listed listed;
  if (deps_.roster != nullptr && !deps_.node.leader().is_zero()) {
    listed.insert(deps_.roster->listed().begin(), deps_.roster->listed().end());
    listed.insert(peers.begin(), peers.end());
    listed.emplace(deps_.config.name, deps_.config.advertise_peer);
  }
  deps_.tls.set_listed(std::move(listed));
  tls_trial_.poll(deps_.tls.peer_reloads(), std::move(peers));
}

MemberRecord PeerContact::own_record() const {
  MemberRecord record;
  record.id = deps_.membership.identity().member;
  record.name = deps_.config.name;
  const auto addresses = deps_.node.status().configuration.addresses;
  const auto address = addresses.find(record.id);
  record.peer_address = address == addresses.end() ? deps_.config.advertise_peer : address->second;
  record.client_address = deps_.config.advertise_client;
  // Assume that clients can reach this member on the same host as its peers do.
  if (record.client_address.empty() && addresses.size() > 1 &&
      rpc::reach_of(record.peer_address) != rpc::Reach::kNowhere) {
    record.client_address = rpc::with_host_of(record.peer_address, deps_.config.listen_client);
  }
  record.client_url = deps_.config.etcd_url(record.client_address, record.peer_address);
  return record;
}

void PeerContact::poll() {
  refresh_tls();
  for (const PeerHealth::Line& line : deps_.health.take_lines(deps_.clock.now())) {
    spdlog::log(line.level, "{}", line.text);
  }
  if (!publishing_) publishing_task_ = publish_self();
}

rpc::Task<void> PeerContact::publish_self() {
  if (deps_.node.leader().is_zero()) co_return;
  publishing_ = true;
  const Status status = co_await deps_.api.publish_self(own_record());
  if (!status.ok()) {
    spdlog::debug("could not publish this member's addresses: {}", status.error().message);
    co_await deps_.clock.timer.afterDelay(to_kj(kPublishRetryDelay));
  }
  publishing_ = false;
}

}  // namespace coord::service
