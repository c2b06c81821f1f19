// Validation and dispatch of incoming messages: sender, recipient and term. No field of a message
// is used before it has been checked here or in its handler.
#include <utility>

#include "raft/core/impl.h"

namespace coord::raft {

namespace {

bool comes_from_leader(const MessageBody& body) {
  return std::holds_alternative<AppendRequest>(body) || std::holds_alternative<Heartbeat>(body) ||
         std::holds_alternative<SnapshotChunk>(body);
}

// Requests that must be accepted from any sender. The sender may be in a configuration that this
// member has not received yet, and votes depend on the log, not on our view of the membership (Raft
// §4.1). PreVote and stickiness keep removed members from disrupting the cluster (Raft §4.2.3).
bool may_come_from_anyone(const MessageBody& body) {
  return comes_from_leader(body) || std::holds_alternative<VoteRequest>(body) ||
         std::holds_alternative<TimeoutNow>(body);
}

}  // namespace

void Core::Impl::on(Receive event) {
  if (unfit_) return;
  Message& message = event.message;
  if (const std::optional<Reason> reason = reason_to_refuse(message)) {
    refuse(message, *reason);
    return;
  }
  if (!settle_term(message)) return;
  std::visit([&](auto& body) { on(message, body); }, message.body);
}

std::optional<MessageRefused::Reason> Core::Impl::reason_to_refuse(const Message& message) const {
  if (message.cluster != options_.cluster) return Reason::kWrongCluster;
  if (message.to != options_.self) return Reason::kWrongMember;
  if (message.from == options_.self) return Reason::kUnknownSender;
  if (!may_come_from_anyone(message.body) && !configuration().contains(message.from)) {
    // A leader still accepts replies from a removed peer that it is notifying.
    const Leader* leader = std::get_if<Leader>(&role_);
    if (leader == nullptr || !leader->peers.contains(message.from)) return Reason::kUnknownSender;
  }
  if (message.term.value() >= kBeyondAllTerms) return Reason::kMalformed;
  return std::nullopt;
}

void Core::Impl::refuse(const Message& message, Reason reason) {
  report(MessageRefused{message.from, reason});
}

bool Core::Impl::settle_term(const Message& message) {
  // A PreVote request or grant carries a prospective term, which must not raise ours (Raft §9.6).
  if (const auto* request = std::get_if<VoteRequest>(&message.body)) {
    if (request->pre_vote) return true;
    // A member in contact with a leader neither votes nor raises its term (Raft §4.2.3), unless the
    // leader itself requested the campaign (Raft §3.10).
    if (message.term > term() && !request->transfer && sticks_to_leader()) return false;
  }
  if (const auto* reply = std::get_if<VoteReply>(&message.body)) {
    if (reply->pre_vote && reply->granted) return true;
  }
  if (message.term > term()) {
    become_follower(message.term, comes_from_leader(message.body) ? message.from : MemberId{});
  } else if (message.term < term()) {
    reply_to_stale_term(message);
    // A read index request with a stale term is still served; the reply carries our term.
    return std::holds_alternative<ReadIndexRequest>(message.body);
  }
  return true;
}

void Core::Impl::reply_to_stale_term(const Message& message) {
  // A deposed leader must be sent our term, even if only we have reached it. Otherwise PreVote and
  // CheckQuorum would keep us from campaigning while we ignore that leader, permanently. The reply
  // has no round: the sender may lead again by now, and must not count it as an acknowledgement.
  if (comes_from_leader(message.body)) {
    reply(message, HeartbeatReply{.round = {}, .lags = lags()});
  } else if (std::holds_alternative<VoteRequest>(message.body)) {
    reply(message, VoteReply{.pre_vote = false, .granted = false});
  }
}

void Core::Impl::send(MemberId to, Term term, MessageBody body) {
  out_.send.push_back({options_.cluster, options_.self, to, term, std::move(body)});
}

void Core::Impl::reply(const Message& message, MessageBody body) {
  send(message.from, term(), std::move(body));
}

void Core::Impl::send_when_durable(MemberId to, MessageBody body) {
  const std::optional<Ticket> ticket = durability_.barrier(log_, hard_state_);
  if (!ticket) {
    send(to, term(), std::move(body));
    return;
  }
  out_.held.push_back({*ticket, {options_.cluster, options_.self, to, term(), std::move(body)}});
}

}  // namespace coord::raft
