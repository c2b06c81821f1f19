// The cluster's room for new data. Writes need room on the disks of the leader and of a majority.
//
// Loop thread.
#pragma once

#include <cstdint>
#include <functional>
#include <string>
#include <vector>

#include "schema/limits.h"
#include "service/health/peer_table.h"

namespace coord::service {

// The room for new data on a member's disk.
struct SpaceStatus {
  enum class Amount : std::uint8_t { kNone, kShort, kEnough };  // short: history must be compacted

  Amount amount = Amount::kEnough;
  std::string reason;  // for messages, unless kEnough: which disk, and how much is left
  // Limit on one entry's deletes: they add to the history before any space is freed.
  std::uint64_t delete_bytes_max = UINT64_MAX;
  // Deletes wait until more history is compacted.
  bool deletes_wait = false;
  // Lower bound of delete_bytes_max: more than one page of a client's read.
  static constexpr std::uint64_t kDeleteBytesMin = 2 * limits::kResponseBytesMax;
};

class ClusterSpace final {
 public:
  ClusterSpace(const raft::Node& node, PeerTable& peers, std::function<const SpaceStatus&()> own)
      : node_(node), peers_(peers), own_(std::move(own)) {
    peers.observe([this](MemberId, const PeerReport*) { update_majority(); });
  }
  ClusterSpace(const ClusterSpace&) = delete;

  // This member's room. On the leader, the room of a majority if that is less.
  const SpaceStatus& status() const;
  // The members whose own disk is full, as of the last poll. Leader only.
  std::vector<MemberId> full_members() const;

 private:
  void update_majority();

  const raft::Node& node_;
  const PeerTable& peers_;
  const std::function<const SpaceStatus&()> own_;
  SpaceStatus majority_;  // counts this member as having room, because status() checks its disk
};

}  // namespace coord::service
