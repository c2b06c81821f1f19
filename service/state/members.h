// Cluster membership as of the applied log: the configuration, the name and addresses that each
// member published, and the ids of removed members.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "raft/core/configuration.h"
#include "schema/coord.capnp.h"
#include "service/state/digest.h"
#include "service/state/results.h"
#include "service/state/state.h"

namespace coord::service {

class Members {
 public:
  Members(TableWriter& writer, StateObserver& observer);

  // Applies an entry of type kConfiguration. A member of the previous configuration that is not in
  // this one is marked as removed. That works for the initial members too, because a change of
  // voters starts with a joint configuration, which includes the old voters. Drops the published
  // records of members that are not in the configuration.
  void configure(const raft::Entry& entry);
  void publish(Index at, schema::MemberInfo::Reader member, std::uint16_t level);

  Index version() const { return version_; }
  std::vector<MemberRecord> published() const;
  bool was_removed(MemberId member) const;
  std::optional<AppliedConfiguration> configuration() const;

 private:
  void change_at(Index at);
  void forget(const std::vector<MemberId>& members);

  TableWriter& writer_;
  StateObserver& observer_;
  Index version_;
};

}  // namespace coord::service
