// Pure functions that compute the target configuration of a membership change, or reject it. The
// core decides whether the change is safe now (which members are caught up and reachable).
#pragma once

#include <functional>
#include <optional>
#include <string>

#include "raft/base/result.h"
#include "raft/core/configuration.h"

namespace coord::service {

struct MemberPlan {
  MemberId member;                              // the member that the change is about
  std::optional<raft::Configuration> target{};  // nullopt: already in effect
};

bool is_learner(const raft::Configuration& configuration, MemberId id);

// For messages.
using MemberName = std::function<std::string(MemberId)>;

// Common errors: kMemberNotFound, kMemberExists, kInvalidArgument.
Result<MemberPlan> plan_learner(const raft::Configuration& now, MemberId id, std::string address,
                                const MemberName& name);
Result<MemberPlan> plan_promotion(const raft::Configuration& now, MemberId id,
                                  const MemberName& name);
Result<MemberPlan> plan_removal(const raft::Configuration& now, MemberId id,
                                const MemberName& name);
struct ReplacedMember {
  MemberId old_id;
  MemberId new_id;
};
Result<MemberPlan> plan_replacement(const raft::Configuration& now, ReplacedMember ids,
                                    const MemberName& name);
Result<MemberPlan> plan_address(const raft::Configuration& now, MemberId id, std::string address,
                                const MemberName& name);

}  // namespace coord::service
