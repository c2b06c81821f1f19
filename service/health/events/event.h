// An event in the life of the cluster, and the merge of the members' records into one history.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "raft/base/types.h"
#include "schema/coord.capnp.h"

namespace coord::service {

// Kinds are text, so that a member can keep and show those of a newer version.
namespace event_kind {
inline constexpr const char* kLeader = "leader";
inline constexpr const char* kNoLeader = "no-leader";
inline constexpr const char* kNoCommits = "no-commits";
inline constexpr const char* kCommits = "commits";
inline constexpr const char* kStarted = "started";
inline constexpr const char* kStopped = "stopped";
inline constexpr const char* kLost = "lost";
inline constexpr const char* kFound = "found";
inline constexpr const char* kUnfit = "unfit";
inline constexpr const char* kFit = "fit";
inline constexpr const char* kMembership = "membership";
inline constexpr const char* kDisk = "disk";
inline constexpr const char* kCertificate = "certificate";
inline constexpr const char* kAlarm = "alarm";
inline constexpr const char* kSetting = "setting";
inline constexpr const char* kUpgrade = "upgrade";
inline constexpr const char* kHoldLost = "hold-lost";
inline constexpr const char* kSessionLost = "session-lost";
}  // namespace event_kind

// Why a leadership ended. Of two members' accounts the later enumerator wins: up to kExit they are
// a follower's inferences, and from there on the leader's own.
enum class LeaderCause : std::uint8_t {
  kUnknown,
  kStart,
  kSilence,
  kExit,
  kMajority,
  kPause,
  kTransfer,
  kPriority,
  kDrain,
  kShutdown,
  kMembership,
  kDisk,
  kSlowDisk,
  kFullDisk,
  kUnreachable,
  kCertificate,
};
std::string to_string(LeaderCause cause);
LeaderCause parse_leader_cause(const std::string& name);

// See ClusterEvent in schema/coord.capnp.
struct ClusterEvent {
  std::string kind = {};
  std::string member = {};
  std::string cause = {};
  std::string text = {};
  bool warning = false;
  std::string id = {};
  Term term = {};
  Term ended_term = {};
  std::uint64_t time_ms = 0;
  std::vector<std::string> seen_by = {};
  std::string names = {};
  Index owner_added_at = {};

  std::string text_with_names() const { return names.empty() ? text : text + ": " + names; }
  bool is_loss() const { return kind == event_kind::kHoldLost || kind == event_kind::kSessionLost; }
};

void encode(const ClusterEvent& event, schema::ClusterEvent::Builder out);
// Truncates long text, and ignores `seenBy`.
ClusterEvent decode_event(schema::ClusterEvent::Reader in);
void truncate_text(ClusterEvent& event);

// Joins the records that describe the same event. Each must have its one member in `seen_by`.
// Returns the events newest first.
std::vector<ClusterEvent> merge_events(std::vector<ClusterEvent> records);

}  // namespace coord::service
