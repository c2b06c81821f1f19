// Elections (Raft §3.4), with PreVote (Raft §9.6) and leader stickiness (Raft §4.2.3).
#include <algorithm>
#include <utility>

#include "raft/core/impl.h"

namespace coord::raft {

void Core::Impl::on(const Message& message, const VoteRequest& request) {
  if (request.pre_vote) {
    answer_pre_vote(message, request);
    return;
  }
  // A repeated request from the same candidate is granted again: the first reply may have been
  // lost. Once a leader is known the term is decided, and no new vote is cast.
  const bool free = hard_state_.vote.is_zero() && leader().is_zero();
  const bool granted = (free || hard_state_.vote == message.from) && is_up_to_date(request.last);
  if (!granted) {
    reply(message, refusal(/*pre_vote=*/false, request.last));
    return;
  }
  if (!std::holds_alternative<Follower>(role_)) become_follower(term(), {});
  set_hard_state(term(), message.from);
  // Only a granted vote resets the election timer (Raft §3.4), so a failed campaign delays nobody.
  if (Follower* follower = std::get_if<Follower>(&role_); follower->leader.is_zero()) {
    follower->deadline = draw_election_deadline();
    follower->quick_retries = 0;
  }
  // The vote must be durable before it is sent (Raft §3.8).
  send_when_durable(message.from, grant(/*pre_vote=*/false));
}

VoteReply Core::Impl::grant(bool pre_vote) const {
  return {.pre_vote = pre_vote,
          .granted = true,
          .committed = {*log_.term_at(commit_), commit_},
          .last = log_.last_index()};
}

VoteReply Core::Impl::refusal(bool pre_vote, LogId last) const {
  VoteReply reply = grant(pre_vote);
  if (last.index >= commit_ || !log_.contains(last)) reply = {.pre_vote = pre_vote};
  reply.granted = false;
  return reply;
}

void Core::Impl::answer_pre_vote(const Message& message, const VoteRequest& request) {
  const bool granted = message.term > term() && !sticks_to_leader() && is_up_to_date(request.last);
  // A grant carries the requested term, or a candidate that is ahead would discard it as stale. A
  // refusal carries our term, so that a candidate that is behind catches up.
  send(message.from, granted ? message.term : term(),
       granted ? grant(/*pre_vote=*/true) : refusal(/*pre_vote=*/true, request.last));
}

void Core::Impl::on(const Message& message, const VoteReply& reply) {
  if (!configuration().is_voter(message.from)) return;
  if (reply.pre_vote) {
    PreCandidate* candidate = std::get_if<PreCandidate>(&role_);
    if (candidate == nullptr) return;
    if (reply.granted && message.term != term().next()) return;
    count_vote(*candidate, message.from, reply);
    check_pre_vote();
  } else if (Candidate* candidate = std::get_if<Candidate>(&role_)) {
    // settle_term() passes only replies of the current term.
    count_vote(*candidate, message.from, reply);
    check_election();
  }
}

template <class Campaigner>
void Core::Impl::count_vote(Campaigner& campaigner, MemberId voter, const VoteReply& reply) {
  // Older versions do not send their last index.
  const bool says_more = !reply.last.is_zero();
  if (reply.granted && says_more && has_lost_entries(voter, reply.last)) {
    campaigner.forgetful.insert(voter);
    return;
  }
  const bool lacks_committed =
      reply.committed.index > log_.last_index() || log_.contradicts(reply.committed);
  campaigner.votes[voter] = reply.granted && !lacks_committed;
  campaigner.is_behind |= !reply.granted && lacks_committed;
}

template <class Campaigner>
bool Core::Impl::has_won(const Campaigner& campaigner) const {
  if (campaigner.is_behind) return false;
  return count_votes(configuration(), campaigner.votes) == VoteResult::kWon ||
         (!campaigner.forgetful.empty() &&
          all_voters_granted(campaigner.votes, campaigner.forgetful));
}

void Core::Impl::on(const Message& message, const TimeoutNow&) {
  const Follower* follower = std::get_if<Follower>(&role_);
  if (follower == nullptr || follower->leader != message.from) return;
  if (!may_campaign()) return;
  campaign(/*transfer=*/true, /*quick_retries=*/0);
}

bool Core::Impl::sticks_to_leader() const {
  if (const Follower* follower = std::get_if<Follower>(&role_)) {
    return !follower->leader.is_zero() && follower->heard &&
           now_ - *follower->heard < options_.election_timeout_min;
  }
  // A leader sticks to itself until CheckQuorum makes it step down.
  return std::holds_alternative<Leader>(role_);
}

void Core::Impl::become_follower(Term term, MemberId leader, Loss loss) {
  const bool was_follower = std::holds_alternative<Follower>(role_);
  const Term deposed_term = this->term();
  const bool new_term = term > deposed_term;
  if (new_term) {
    set_hard_state(term, {});
  }
  if (Leader* deposed = std::get_if<Leader>(&role_)) {
    report(SteppedDown{.term = deposed_term, .quorum_lost = loss == Loss::kQuorum});
    refuse_reads(*deposed);
    for (const auto& [id, peer] : deposed->peers) {
      if (peer.in_snapshot()) out_.snapshot_transfers.push_back({.peer = id, .wanted = false});
    }
  }
  asked_reads_.forget_asking();
  Follower follower;
  follower.leader = leader;
  if (!leader.is_zero()) follower.heard = now_;
  follower.deadline = draw_election_deadline();
  role_ = follower;
  if (!was_follower || new_term) report(BecameFollower{term, leader});
  if (!leader.is_zero()) report(LeaderLearned{term, leader});
}

// Deviation: an election takes two writes in a row, the candidate's and the voter's. With fixed
// timeouts, slow disks would start each election before the last one could end. So a member's timer
// waits for its own write, and then allows the voter two such writes: it may have one queued.
void Core::Impl::allow_for_slow_disks() {
  const Duration write = durability_.last_write();
  const Duration slack = std::min(2 * write, options_.election_slack_max);
  if (!leader().is_zero() || slack < 2 * options_.heartbeat_interval) return;
  election_slack_ = std::max(election_slack_, slack);
  restart_election_timer();
}

void Core::Impl::restart_election_timer() {
  std::visit(
      [this](auto& role) {
        if constexpr (requires { role.deadline; }) role.deadline = draw_election_deadline();
      },
      role_);
}

void Core::Impl::election_timeout() {
  if (options_.election_slack_max > Duration(0) && leader().is_zero() &&
      durability_.writes_hard_state()) {
    return restart_election_timer();
  }
  int quick_retries = 0;
  if (const auto* follower = std::get_if<Follower>(&role_)) {
    quick_retries = follower->quick_retries;
  } else if (const auto* pre_candidate = std::get_if<PreCandidate>(&role_)) {
    quick_retries = std::max(0, pre_candidate->quick_retries - 1);
  } else if (const auto* candidate = std::get_if<Candidate>(&role_)) {
    quick_retries = std::max(0, candidate->quick_retries - 1);
    // A refusal needs no write, so without one the voters' disks may be slower than this one.
    if (std::ranges::all_of(candidate->votes, [](const auto& vote) { return vote.second; })) {
      election_slack_ = std::min(2 * election_slack_ + options_.election_timeout_min,
                                 options_.election_slack_max);
    }
  }
  start_pre_vote(quick_retries);
}

void Core::Impl::start_pre_vote(int quick_retries) {
  asked_reads_.forget_asking();
  PreCandidate candidate;
  candidate.votes[options_.self] = true;
  candidate.deadline = draw_election_deadline();
  candidate.quick_retries = quick_retries;
  role_ = std::move(candidate);
  report(BecamePreCandidate{term()});
  ask_for_votes({.pre_vote = true, .transfer = false, .last = log_.last()}, term().next(),
                /*when_durable=*/false);
  check_pre_vote();
}

void Core::Impl::check_pre_vote() {
  PreCandidate& candidate = std::get<PreCandidate>(role_);
  if (has_won(candidate)) {
    campaign(/*transfer=*/false, candidate.quick_retries);
  } else {
    retry_soon_if_refused(candidate);
  }
}

void Core::Impl::campaign(bool transfer, int quick_retries) {
  asked_reads_.forget_asking();
  set_hard_state(next_term(), options_.self);
  Candidate candidate;
  candidate.deadline = draw_election_deadline();
  candidate.quick_retries = quick_retries;
  // The term is new, so the barrier always exists.
  candidate.own_vote = durability_.barrier(log_, hard_state_).value();
  role_ = std::move(candidate);
  report(BecameCandidate{term()});
  ask_for_votes({.pre_vote = false, .transfer = transfer, .last = log_.last()}, term(),
                /*when_durable=*/true);
}

void Core::Impl::check_election() {
  Candidate& candidate = std::get<Candidate>(role_);
  if (has_won(candidate)) {
    become_leader();
  } else {
    retry_soon_if_refused(candidate);
  }
}

template <class Campaigner>
void Core::Impl::retry_soon_if_refused(Campaigner& campaigner) {
  if (campaigner.quick_retries == 0) return;
  const bool refused = std::any_of(campaigner.votes.begin(), campaigner.votes.end(),
                                   [](const auto& vote) { return !vote.second; });
  if (refused) campaigner.deadline = std::min(campaigner.deadline, draw_closed_deadline());
}

void Core::Impl::become_leader() {
  Leader leader(limits::kReadsWaitingMax);
  const Progress::Window window{options_.inflight_appends_max, options_.inflight_bytes_max};
  for (const MemberId member : configuration().members()) {
    if (member == options_.self) continue;
    leader.peers.emplace(member, Progress(log_.last_index().next(), window, now_));
  }
  // Members removed by a configuration that is not yet committed must be notified by this leader.
  for (const MemberId member : configurations_.members_since(commit_)) {
    if (member == options_.self || configuration().contains(member)) continue;
    Progress leaving(log_.last_index().next(), window, now_);
    leaving.leaving_since = now_;
    leader.peers.emplace(member, std::move(leaving));
  }
  leader.first_of_term = log_.last_index().next();
  leader.heartbeat_due = now_ + options_.heartbeat_interval;
  take_over_asked_reads(leader);
  election_slack_ = {};
  role_ = std::move(leader);
  report(BecameLeader{term()});
  // Commits the entries of earlier terms, and enables reads (Raft §3.6.2, §6.4).
  append_as_leader(EntryType::kNoop, {});
}

void Core::Impl::set_hard_state(Term term, MemberId vote) {
  hard_state_ = {term, vote};
  // Drop held messages of earlier terms. They are useless, and if their batch is merged with later
  // changes, the state that they report might never be durable.
  std::erase_if(out_.held, [&](const HeldMessage& held) { return held.message.term < term; });
}

void Core::Impl::ask_for_votes(const VoteRequest& request, Term term, bool when_durable) {
  for (const MemberId member : configuration().members()) {
    if (member == options_.self || !configuration().is_voter(member)) continue;
    if (when_durable) {
      send_when_durable(member, request);
    } else {
      send(member, term, request);
    }
  }
}

Instant Core::Impl::draw_election_deadline() {
  const auto low = static_cast<std::uint64_t>(options_.election_timeout_min.count());
  const auto high = static_cast<std::uint64_t>(options_.election_timeout_max.count());
  return now_ + election_slack_ +
         Duration(static_cast<Duration::rep>(low + prng_.below(high - low)));
}

Instant Core::Impl::draw_closed_deadline() {
  const auto low = static_cast<std::uint64_t>(options_.closed_delay_min.count());
  const auto high = static_cast<std::uint64_t>(options_.closed_delay_max.count());
  return now_ + Duration(static_cast<Duration::rep>(prng_.between(low, high)));
}

}  // namespace coord::raft
