#include "service/health/cluster_space.h"

#include "raft/core/quorum.h"

namespace coord::service {

namespace {

using Amount = SpaceStatus::Amount;

Amount amount_of(const PeerReport* report) {
  using Wire = schema::MemberCondition::Room;
  if (report == nullptr) return Amount::kNone;
  if (report->room == Wire::ENOUGH) return Amount::kEnough;
  return report->room == Wire::SHORT ? Amount::kShort : Amount::kNone;
}

}  // namespace

const SpaceStatus& ClusterSpace::status() const {
  const SpaceStatus& own = own_();
  return majority_.amount < own.amount && node_.role() == raft::RoleName::kLeader ? majority_ : own;
}

std::vector<MemberId> ClusterSpace::full_members() const {
  std::vector<MemberId> full;
  if (own_().amount == Amount::kNone) full.push_back(node_.status().self);
  for (const auto& [member, report] : peers_.members()) {
    if (amount_of(&report) == Amount::kNone) full.push_back(member);
  }
  return full;
}

void ClusterSpace::update_majority() {
  const raft::CoreStatus core = node_.status();
  majority_ = {};
  const Amount amount = raft::reached_by_quorum(
      core.configuration, Amount::kEnough,
      [&](MemberId id) { return id == core.self ? Amount::kEnough : amount_of(peers_.find(id)); });
  if (amount == Amount::kEnough) return;
  // Members that do not answer are not reported as full disks.
  for (const auto& [member, report] : peers_.members()) {
    if (amount_of(&report) > amount || report.no_room.empty()) continue;
    majority_.amount = amount;
    majority_.reason += (majority_.reason.empty() ? "" : "; ") + report.no_room;
    majority_.delete_bytes_max = SpaceStatus::kDeleteBytesMin;
  }
}

}  // namespace coord::service
