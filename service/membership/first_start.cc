#include "service/membership/first_start.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "raft/base/hash.h"
#include "raft/base/printable.h"
#include "service/settings/addresses.h"

namespace coord::service {

bool needs_first_start(const Identity& identity, const raft::Restored& restored,
                       bool has_participated) {
  return !has_participated && !identity.joined() && restored.entries.empty() &&
         restored.hard_state.vote.is_zero();
}

Duration listening_time(const std::string& peer_address, Duration election_timeout) {
  const Duration redial = 2 * raft::TransportOptions().redial_max;
  if (rpc::reach_of(peer_address) == rpc::Reach::kThisMachine) return redial;
  // An attempt that began while this machine was down must time out first.
  return redial + std::max<Duration>(2 * election_timeout, seconds(1));
}

Error lost_disk(const std::string& name, const std::string& known_by) {
  return make_error(
      ErrorCode::kWrongIncarnation,
      "this member, {}, is known with a different disk to {}: its data directory was lost or "
      "replaced, or restored from a backup. Its votes and acknowledged entries are gone, so it "
      "must not take part in consensus. To restore it from the others, start it once with "
      "--rebuild and its usual settings. (A cluster that has never had a leader has nothing to "
      "lose: empty the data directories of all its members and restart them.)",
      name, known_by);
}

Error claimed_by(const std::string& name, ClusterId cluster, const std::string& address) {
  return make_error(
      ErrorCode::kWrongIncarnation,
      "this member, {}, has an empty or restored data directory, but the member at {} knows its "
      "address as that of a member of the cluster {:016x}, so it must not start a second cluster. "
      "This data directory is now unusable. If this member has lost its disk, start it once with "
      "--rebuild and --join HOST:PORT,... (client addresses of that cluster's members). If "
      "--initial-cluster was forgotten here, empty the data directory and start this member with "
      "the same list as the others. If that cluster is given up, stop all its members, then empty "
      "the data directory",
      name, printable(address), cluster.value());
}

FirstStart::FirstStart(Identity identity, FoundingRecord record)
    : identity_(std::move(identity)), record_(record) {
  for (const auto& [id, member] : identity_.initial) {
    if (id != identity_.member) peers_.emplace(id, Peer());
  }
}

void FirstStart::surveyed(MemberId id, const Result<raft::Survey>& survey) {
  Peer& peer = peers_.at(id);
  if (!survey.ok()) {
    // Votes and acceptances are on the peer's disk, so they outlast its silence.
    if (peer.kind != Kind::kOtherCluster && peer.vote.is_zero()) peer.kind = Kind::kAbsent;
    return;
  }
  const raft::Identification& found = survey->identity;
  const bool is_ours = survey->founding.origin == identity_.cluster && found.member == id;
  if (found.cluster.is_zero()) {
    has_seen_blank_peer_ |= is_ours;
    peer = is_ours ? Peer{Kind::kBlank, found.incarnation, survey->founding.vote}
                   : Peer{Kind::kAbsent};
  } else {
    peer = is_ours && !survey->refusal ? Peer{Kind::kAccepting, found.incarnation, found.cluster}
                                       : Peer{Kind::kOtherCluster};
  }
}

void FirstStart::dialled(ClusterId cluster, const std::string& address) {
  for (auto& [id, peer] : peers_) {
    if (identity_.initial.at(id).peer_address != address) continue;
    // Its own answer says more, but this member may be unable to reach it.
    if (peer.kind == Kind::kAbsent) peer.kind = Kind::kOtherCluster;
    return;
  }
  claim_ = Claim{cluster, address};
}

Status FirstStart::decide() {
  if (listening_ || !has_asked_all() || !record_.cluster.is_zero()) return {};
  // A founder that starts late is dialled by members that have joined since, so a claim alone only
  // prevents founding.
  if (claim_ && !may_be_late()) return claimed_by(identity_.name, claim_->cluster, claim_->address);
  if (is_alone()) record_.cluster = identity_.cluster;
  for (const auto& [id, peer] : peers_) {
    if (acceptances(peer.vote) >= quorum()) record_.cluster = peer.vote;
  }
  if (!record_.cluster.is_zero() || claim_ || count(Kind::kOtherCluster) > 0) return {};
  if (record_.vote.is_zero()) {
    // A peer has an id already. If that founding is under way, its voters will settle too.
    if (count(Kind::kAccepting) > 0) return {};
    if (count(Kind::kBlank) < quorum()) return {};
    record_.vote = own_vote();
  }
  record_.cluster = winner();
  return {};
}

// Whether the cluster that claims this member may have been founded without it.
bool FirstStart::may_be_late() const {
  return !is_alone() && (!has_seen_blank_peer_ || acceptances(claim_->cluster) > 0);
}

ClusterId FirstStart::own_vote() const {
  std::map<MemberId, Incarnation> founders = {{identity_.member, identity_.incarnation}};
  for (const auto& [id, peer] : peers_) {
    if (peer.kind != Kind::kAbsent) founders.emplace(id, peer.incarnation);
  }
  std::string text = fmt::format("{:016x}", identity_.cluster.value());
  for (const auto& [id, incarnation] : founders) {
    text += fmt::format(" {}={:016x}", id.value(), incarnation.value());
  }
  return ClusterId(std::max<std::uint64_t>(hash64(text), 1));  // zero means none
}

// The id that wins whatever the unknown votes are; zero if there is none yet. A peer that has
// settled counts for the winner, whatever it voted for, which only widens the lead.
ClusterId FirstStart::winner() const {
  std::map<ClusterId, std::size_t> votes = {{record_.vote, 1}};
  std::size_t unknown = 0;
  for (const auto& [id, peer] : peers_) ++(peer.vote.is_zero() ? unknown : votes[peer.vote]);
  // Of those with the most votes, the lowest id.
  const auto best = std::max_element(
      votes.begin(), votes.end(), [](const auto& a, const auto& b) { return a.second < b.second; });
  std::size_t second = 0;
  for (const auto& [id, received] : votes) {
    if (id != best->first) second = std::max(second, received);
  }
  return unknown == 0 || best->second > second + unknown ? best->first : ClusterId();
}

ClusterId FirstStart::cluster() const {
  return is_alone() ? identity_.cluster : record_.cluster;
}

bool FirstStart::is_complete() const {
  return !record_.cluster.is_zero() && acceptances(record_.cluster) >= quorum();
}

bool FirstStart::heeds(const raft::Survey& survey) const {
  return survey.founding.origin == identity_.cluster &&
         (cluster().is_zero() || survey.identity.cluster == cluster());
}

bool FirstStart::awaits(MemberId id) const {
  const Peer& peer = peers_.at(id);
  return peer.kind != Kind::kAccepting || (!cluster().is_zero() && peer.vote != cluster());
}

std::size_t FirstStart::count(Kind kind) const {
  return static_cast<std::size_t>(
      std::ranges::count_if(peers_, [kind](const auto& peer) { return peer.second.kind == kind; }));
}

std::size_t FirstStart::acceptances(ClusterId cluster) const {
  return static_cast<std::size_t>(std::ranges::count_if(peers_, [cluster](const auto& peer) {
    return peer.second.kind == Kind::kAccepting && peer.second.vote == cluster;
  }));
}

bool FirstStart::has_done_its_part(const Peer& peer) const {
  if (!cluster().is_zero()) return peer.kind == Kind::kAccepting && peer.vote == cluster();
  if (count(Kind::kOtherCluster) > 0) return peer.kind != Kind::kOtherCluster;
  if (claim_) return peer.kind == Kind::kAccepting;
  if (!record_.vote.is_zero()) return !peer.vote.is_zero();
  return peer.kind == (count(Kind::kAccepting) > 0 ? Kind::kAccepting : Kind::kBlank);
}

std::vector<MemberId> FirstStart::missing() const {
  std::vector<MemberId> ids;
  for (const auto& [id, peer] : peers_) {
    if (!has_done_its_part(peer)) ids.push_back(id);
  }
  return ids;
}

std::string FirstStart::text(const std::function<std::string(MemberId)>& describe) const {
  const std::vector<MemberId> ids = missing();
  if (ids.empty()) return "the first start waits for a moment, in case a cluster knows this member";
  std::string list;
  for (const MemberId id : ids) list += (list.empty() ? "" : "; ") + describe(id);
  if (cluster().is_zero() && count(Kind::kOtherCluster) > 0) {
    return fmt::format(
        "the first start waits for {}. No cluster is founded while a listed member belongs to "
        "another one. To become a member of that cluster, start this member once with --rebuild, "
        "which discards its data, also a restored backup. To replace that cluster, stop all its "
        "members and empty their data directories",
        list);
  }
  if (cluster().is_zero() && claim_) {
    return fmt::format(
        "the first start waits for {}. The member at {} knows this one as a member of the cluster "
        "{:016x}: if it has lost its disk, start it once with --rebuild",
        list, printable(claim_->address), claim_->cluster.value());
  }
  const std::size_t done = peers_.size() - ids.size();
  if (done >= quorum() || quorum() - done == ids.size()) return "the first start waits for " + list;
  return fmt::format("the first start waits for {} of these {}: {}", quorum() - done, ids.size(),
                     list);
}

}  // namespace coord::service
