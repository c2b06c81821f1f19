// The data model behind the messages, as far as the state machine and the front ends share it:
// keys, ranges, reserved names and feature levels. Pure.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "raft/base/text.h"
#include "raft/base/types.h"
#include "schema/codec.h"

namespace coord::service {

// The newest command version (schema/log.capnp) that this program supports. The state applies
// each entry by the level in force, State::level(). A leader raises that to kServingLevel before it
// proposes anything else, and further when the upgrade is finished (service/health/level_gate.h).
//   1  the first release
//   2  changes have a time, a clock and an author; time stamps never go back
//   3  access control: users, roles, tokens, and owners of leases; etcd's fields: more kinds
//      of comparisons, gets and puts, the members' URLs, and alarms
//   4  leases record the cluster clock of their last renewal; large values and tombstones have
//      tables of their own, and the limits of an entry count bytes; locks have permits, several
//      names and delays, and leases record their losses; the first administrator; the backup
//      right, the time of the last backup, and the cluster's settings; the tree of nodes
//   5  groups
//   6  workers have ids, and mark their shards
//   7  jobs; a shard that keeps failing is lent to another worker
//   8  the keys of issuers; a failure that workers share moves only a few shards
//   9  each leader restarts the TTLs, and so may answer a renewal before it commits; a shard
//      that has recovered no longer counts against its worker
//  10  a break or a kill waits for the former holder; jobs remember older ids; replies have
//      fingerprints; increments keep the expiry; large deletes record their revisions; a new
//      cluster's numbers can start from the clock
inline constexpr std::uint16_t kFeatureLevel = 10;
inline constexpr std::uint16_t kServingLevel = 9;  // that of the previous release
inline constexpr std::uint16_t kAccessControlLevel = 3;
inline constexpr std::uint16_t kEtcdLevel = 3;
inline constexpr std::uint16_t kLeaseTimeLevel = 4;
inline constexpr std::uint16_t kLargeStateLevel = 4;
inline constexpr std::uint16_t kLockTermsLevel = 4;
inline constexpr std::uint16_t kFirstAdminLevel = 4;
inline constexpr std::uint16_t kBackupLevel = 4;
inline constexpr std::uint16_t kSettingsLevel = 4;
inline constexpr std::uint16_t kTreeLevel = 4;
inline constexpr std::uint16_t kGroupsLevel = 5;
inline constexpr std::uint16_t kWorkerIdsLevel = 6;
inline constexpr std::uint16_t kShardLoansLevel = 7;
inline constexpr std::uint16_t kKeyTtlLevel = 7;
inline constexpr std::uint16_t kIdentitiesLevel = 7;
inline constexpr std::uint16_t kJobsLevel = 7;
inline constexpr std::uint16_t kShardTrialsLevel = 8;
inline constexpr std::uint16_t kShardRecoveryLevel = 9;
inline constexpr std::uint16_t kBreakWaitLevel = 10;
inline constexpr std::uint16_t kOlderIdsLevel = 10;
inline constexpr std::uint16_t kFingerprintLevel = 10;
inline constexpr std::uint16_t kKeptExpiryLevel = 10;
inline constexpr std::uint16_t kDeleteSpansLevel = 10;
inline constexpr std::uint16_t kClockStartLevel = 10;
inline constexpr std::uint16_t kCutOffLevel = 10;

// The oldest version that runs beside this one at a level, or else the first that supports it.
constexpr const char* oldest_version(std::uint16_t level) {
  constexpr const char* kVersions[] = {"0.1", "0.1", "0.2", "0.2", "0.3", "0.4",
                                       "0.5", "0.6", "0.7", "0.9", "0.10"};
  static_assert(std::size(kVersions) == kFeatureLevel + 1, "add the new level's release");
  return kVersions[level < kFeatureLevel ? level : kFeatureLevel];
}

// A setting that the data of versions up to 0.8 may have. It has no effect.
inline constexpr const char* kUpgradeHoldSetting = "upgrade-hold";

struct KeyValue {
  std::string key;
  std::string value;
  Revision create_revision;
  Revision mod_revision;
  std::uint64_t version = 0;
  LeaseId lease;
  std::uint64_t remaining_ms = 0;  // of its own TTL; 0: it has none

  friend bool operator==(const KeyValue&, const KeyValue&) = default;
};

// A range of keys. `begin` and `end` are views that the caller keeps valid.
struct KeyRange {
  enum class Kind : std::uint8_t { kSingle, kPrefix, kHalfOpen, kToEnd };
  Kind kind = Kind::kSingle;
  std::string_view begin{};
  std::string_view end{};  // kHalfOpen only

  bool contains(std::string_view key) const;
};

// True if neither `key` nor any later key is in the range. Requires key >= range.begin.
inline bool is_past(const KeyRange& range, std::string_view key) {
  switch (range.kind) {
    case KeyRange::Kind::kSingle:
      return key != range.begin;
    case KeyRange::Kind::kPrefix:
      return !key.starts_with(range.begin);
    case KeyRange::Kind::kHalfOpen:
      return key >= range.end;
    case KeyRange::Kind::kToEnd:
      return false;
  }
  return true;
}

inline bool KeyRange::contains(std::string_view key) const {
  return key >= begin && !is_past(*this, key);
}

// Holds views into the message. Nothing for an unknown kind of range.
inline std::optional<KeyRange> to_unchecked_range(schema::KeyRange::Reader range) {
  const std::string_view begin = view(range.getBegin());
  switch (range.which()) {
    case schema::KeyRange::SINGLE:
      return KeyRange{.kind = KeyRange::Kind::kSingle, .begin = begin};
    case schema::KeyRange::PREFIX:
      return KeyRange{.kind = KeyRange::Kind::kPrefix, .begin = begin};
    case schema::KeyRange::END:
      return KeyRange{
          .kind = KeyRange::Kind::kHalfOpen, .begin = begin, .end = view(range.getEnd())};
    case schema::KeyRange::TO_END:
      return KeyRange{.kind = KeyRange::Kind::kToEnd, .begin = begin};
  }
  return std::nullopt;
}

// A range that has passed validation.
inline KeyRange decode(schema::KeyRange::Reader range) {
  return to_unchecked_range(range).value_or(KeyRange{.begin = view(range.getBegin())});
}

// The smallest key, and the smallest lock name: neither may be empty.
inline constexpr std::string_view kFirstKey{"\0", 1};

// The keys with begin <= key < end. Never empty. Ranges with the same keys have the same interval.
struct RuleInterval {
  std::string begin;
  std::string end;  // empty: unbounded

  friend auto operator<=>(const RuleInterval&, const RuleInterval&) = default;
};

// Nothing if no key can be in the range.
inline std::optional<RuleInterval> to_interval(const KeyRange& range) {
  RuleInterval interval{.begin = std::string(std::max(range.begin, kFirstKey)), .end = {}};
  switch (range.kind) {
    case KeyRange::Kind::kSingle:
      interval.end = std::string(range.begin).append(kFirstKey);
      break;
    case KeyRange::Kind::kPrefix:
      interval.end = prefix_end(range.begin).value_or("");
      break;
    case KeyRange::Kind::kHalfOpen:
      if (range.end.empty()) return std::nullopt;
      interval.end = range.end;
      break;
    case KeyRange::Kind::kToEnd:
      break;
  }
  if (!interval.end.empty() && interval.end <= interval.begin) return std::nullopt;
  return interval;
}

// The prefix of the keys that the state machine writes itself: the mirror keys of locks and
// elections (service/state/locks/locks.h), and the data of nodes (tree.h). Clients can read and
// watch them, but not write them.
inline constexpr std::string_view kReservedPrefix = "_coord/";
inline constexpr std::string_view kReservedEnd = "_coord0";  // the first key after them
inline constexpr std::string_view kLockMirrorPrefix = "_coord/lock/";
inline constexpr std::string_view kElectionMirrorPrefix = "_coord/election/";

// The mirror keys of a group start with group_mirror_prefix(), which no other group shares:
//   shards        the number of shards, in decimal
//   worker/LEASE  the worker's value; the key names the lease
//   owner/NUMBER  the owner's lease, in decimal; the key names it too, and its create revision is
//                 the token
// In a large change, an owner's key can outlast the hold by some log entries. One whose lease has
// no worker's key, or whose number is out of range, means that there is no owner.
inline constexpr std::string_view kGroupMirrorPrefix = "_coord/group/";
inline constexpr std::string_view kGroupNameEnd = "/@";  // no name of a group contains it
inline std::string group_mirror_prefix(std::string_view name) {
  return std::string(kGroupMirrorPrefix).append(name).append(kGroupNameEnd);
}

// By the values of ShardTrouble in schema/coord.capnp.
inline constexpr std::array<std::string_view, 4> kShardTroubleNames = {"none", "failing", "hung",
                                                                       "waiting"};

inline bool is_reserved(std::string_view key) {
  return key.starts_with(kReservedPrefix);
}

// The role that always exists, has the right `admin`, and cannot be changed.
inline constexpr std::string_view kAdminRole = "admin";

}  // namespace coord::service
