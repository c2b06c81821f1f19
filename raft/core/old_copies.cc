// Members whose disk was restored from an older copy (a machine snapshot, a backup).
//
// Such a member has lost votes and entries that it acknowledged. Raft relies on both permanently
// (Raft §3.8): with this member's vote, a majority could form that lacks committed entries. The
// member cannot detect this alone, but three messages reveal it:
//
// 1. A leader sends a commit index only up to the log position that the member has acknowledged.
//    An index past the end of its log means that acknowledged entries are missing.
// 2. Every voter has the entries up to `held_by_all_`, which the leader sends to all members. So a
//    new leader also recognizes a voter that has lost some. This is not checked in a joint
//    configuration, because the voters that leave no longer count.
// 3. Every leader has all committed entries (Leader Completeness, Raft §3.6.3). If a leader has a
//    different entry where this member's state has a committed one, the members that elected it
//    had lost that entry. The cluster continues with the leader's log, and this member's state
//    can never match it again.
//
// In each case the member reports the reason, stops voting and acknowledging, and can return only
// as a new member.
//
// Three rules limit the loss for the rest of the cluster:
//
// - The first campaign after a start skips a random number of terms. Restoring a disk requires a
//   start, so two diverging histories use different terms, and a LogId tells their entries apart.
// - A candidate that lacks an entry which a voter knows to be committed does not get that vote.
//   If the candidate's log is only a prefix of the voter's committed log, the candidate must not
//   win at all: the voter can. If both logs have diverged, the majority decides.
// - The vote of a member that has lost entries counts only if all voters grant theirs. The
//   candidate then has everything that is left on any disk.
//
// Limit: entries that were lost just before a leader change, and that no other member knew to be
// acknowledged, cannot be detected.
#include <algorithm>
#include <utility>

#include "raft/core/impl.h"

namespace coord::raft {

Term Core::Impl::next_term() {
  if (std::exchange(has_campaigned_, true) || options_.first_term_step_max <= 1) {
    return term().next();
  }
  return term() + prng_.between(1, options_.first_term_step_max);
}

template <class FactType>
void Core::Impl::stop_participating(FactType fact) {
  become_follower(term(), {});
  // Votes and acknowledgements queued before the detection must not be sent either.
  out_.send.clear();
  out_.held.clear();
  unfit_ = true;
  report(std::move(fact));
}

bool Core::Impl::has_forgotten(Index acknowledged) {
  if (acknowledged <= log_.last_index()) return false;
  stop_participating(EntriesForgotten{acknowledged, log_.last()});
  return true;
}

bool Core::Impl::is_contradicted(LogId theirs) {
  if (theirs.index > commit_ || !log_.contradicts(theirs)) return false;
  stop_participating(StateContradicted{theirs, {*log_.term_at(commit_), commit_}});
  return true;
}

bool Core::Impl::is_contradicted(const AppendRequest& request) {
  return is_contradicted(request.previous) ||
         std::any_of(request.entries.begin(), request.entries.end(),
                     [this](const Entry& entry) { return is_contradicted(entry.id); });
}

// Must run before the peer is sent the missing entries, which would hide the loss. Skipped until
// the leader is confirmed: it may need this peer for a majority, or the cluster could not continue.
void Core::Impl::report_lost_entries(const Leader& leader, MemberId id, Index end_of_log) {
  if (!leader.confirmed || !has_lost_entries(id, end_of_log)) return;
  send(id, term(), Heartbeat{std::min(commit_, held_by_all_), Round{}, held_by_all_});
}

bool Core::Impl::has_lost_entries(MemberId id, Index end_of_log) const {
  return end_of_log < held_by_all_ && configuration().is_voter(id) && !configuration().is_joint();
}

bool Core::Impl::all_voters_granted(const std::map<MemberId, bool>& votes,
                                    const std::set<MemberId>& forgetful) const {
  const std::vector<MemberId>& voters = configuration().voters;
  return !configuration().is_joint() &&
         std::all_of(voters.begin(), voters.end(), [&](MemberId voter) {
           const auto vote = votes.find(voter);
           return forgetful.contains(voter) || (vote != votes.end() && vote->second);
         });
}

}  // namespace coord::raft
