#include "raft/node/read_barriers.h"

#include <utility>

namespace coord::raft {

Error to_error(Refusal refusal) {
  switch (refusal) {
    case Refusal::kNotLeader:
      return make_error(ErrorCode::kNotLeader, "this member is not the leader");
    case Refusal::kOverloaded:
      return make_overload(ErrorCause::kProposals, {},
                           "too many entries are waiting to be committed");
    case Refusal::kTransferring:
      return make_error(ErrorCode::kNotLeader, "this member is transferring leadership");
    case Refusal::kNoLeader:
      return make_error(ErrorCode::kNoQuorum, "no leader is known");
    case Refusal::kLostLeader:
      return make_error(ErrorCode::kNotLeader, "leadership was lost before the read was confirmed");
    case Refusal::kNotReady:
      return make_error(ErrorCode::kNoQuorum, "the new leader is not ready yet");
    case Refusal::kChangeInFlight:
      return make_error(ErrorCode::kChangeInFlight, "another membership change is in progress");
    case Refusal::kBadConfiguration:
      return make_error(ErrorCode::kInvalidArgument, "the requested configuration is invalid");
    case Refusal::kNotCaughtUp:
      return make_error(ErrorCode::kNotCaughtUp, "a new voter has not caught up with the log");
    case Refusal::kWouldLoseQuorum:
      return make_error(ErrorCode::kWouldLoseQuorum,
                        "too few voters of the new configuration are reachable");
    case Refusal::kBadTarget:
      return make_error(ErrorCode::kInvalidArgument,
                        "leadership can only be transferred to another reachable voter");
  }
  return make_error(ErrorCode::kInternal, "refused");
}

std::optional<ReadId> ReadBarriers::close_batch() {
  if (batch_.empty()) return std::nullopt;
  ++last_id_;
  requested_.emplace(last_id_, std::exchange(batch_, {}));
  return last_id_;
}

void ReadBarriers::answer(const ReadAnswer& answer) {
  auto node = requested_.extract(answer.id);
  if (node.empty()) return;
  if (const auto* index = std::get_if<Index>(&answer.answer)) {
    waiting_[*index].push_back(std::move(node.mapped()));
    return;
  }
  const Error error = to_error(std::get<Refusal>(answer.answer));
  for (Done& done : node.mapped()) refused_.push_back({std::move(done), error});
}

bool ReadBarriers::any_ready(Index applied) const {
  return !refused_.empty() || (!waiting_.empty() && waiting_.begin()->first <= applied);
}

std::vector<ReadBarriers::Ready> ReadBarriers::take_ready(Index applied) {
  std::vector<Ready> ready = std::exchange(refused_, {});
  while (!waiting_.empty() && waiting_.begin()->first <= applied) {
    for (Group& group : waiting_.begin()->second) {
      for (Done& done : group) ready.push_back({std::move(done), waiting_.begin()->first});
    }
    waiting_.erase(waiting_.begin());
  }
  return ready;
}

std::vector<ReadBarriers::Done> ReadBarriers::take_all() {
  std::vector<Done> all;
  const auto take = [&](Group& group) {
    for (Done& done : group) all.push_back(std::move(done));
    group.clear();
  };
  for (Ready& ready : std::exchange(refused_, {})) all.push_back(std::move(ready.done));
  for (auto& [index, groups] : waiting_) {
    for (Group& group : groups) take(group);
  }
  for (auto& [id, group] : requested_) take(group);
  take(batch_);
  waiting_.clear();
  requested_.clear();
  return all;
}

}  // namespace coord::raft
