// The records that HTTP and coordctl print alike. They are part of libcoord's public interface.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "schema/jobs.h"

namespace coord {

struct Activity {
  std::string id = {};  // of a connection or a watch, for closing it
  std::string member = {};
  std::string connection = {};
  std::string user = {};
  std::string host = {};
  std::string address = {};
  std::string name = {};  // of the program
  std::uint32_t pid = 0;
  std::string protocol = {};
  std::string kind = {};  // "key", "prefix", "range", "lock", "election" or "group"
  std::string key = {};   // cut to 256 bytes
  std::uint32_t key_bytes = 0;
  std::string end = {};
  std::uint32_t ranges = 0;
  milliseconds age{0};
  milliseconds idle{0};
  std::uint64_t watches = 0;
  std::uint64_t lag = 0;  // in revisions
  // Per second, over the last 5 to 10 s.
  struct Rates {
    float requests = 0;  // includes the next three
    float reads = 0;
    float writes = 0;
    float refused = 0;
    float events = 0;
    float read_bytes = 0;
    float written_bytes = 0;
  } rates = {};
};

struct UserInfo {
  std::string name = {};
  std::vector<std::string> roles = {};
  bool has_password = false;  // otherwise only a certificate or an identity can log in
  std::vector<std::string> identities = {};  // sorted
};

// A member that a result for the whole cluster does not cover.
struct MissingMember {
  MemberId id = {};
  std::string name = {};
  Error error = {};  // kUnreachable, or its own
};

// A client's certificate. Times are since 1970.
struct LoginCertificate {
  std::string fingerprint = {};  // the first 32 hex digits of its SHA-256
  std::uint64_t issued_ms = 0;   // if Coord did not issue it: its notBefore
  std::uint64_t expires_ms = 0;
  std::string issuer = {};
};

struct ConnectedLogin {
  std::string user = {};
  std::string identity = {};  // empty: the common name logs in
  LoginCertificate certificate = {};
  bool kept = false;  // a revocation has spared it
  std::uint64_t connections = 0;
  std::vector<std::string> hosts = {};  // at most 32
};

struct UserLogins {
  std::vector<ConnectedLogin> logins = {};  // by user, and then the oldest first
  bool more = false;                        // than the 1,000 that are listed
  std::uint64_t leaving = 0;                // connections that are about to be closed
  std::uint64_t cut_off_ms = 0;  // of the named user: earlier certificates are revoked. 0: none
  std::vector<MissingMember> missing = {};
};

// Kinds and causes are listed in coordd's manual. Later versions may add some.
struct ClusterEvent {
  std::uint64_t time_ms = 0;  // since 1970
  std::string kind = {};
  std::string member = {};  // the name of the member that it is about, if any
  std::string cause = {};   // why a leadership ended
  std::string text = {};    // complete without the other fields
  bool warning = false;
  Term term = {};  // of a new leader
  std::vector<std::string> seen_by = {};
};

// A hold of a lock or an election that has ended. Times are since 1970.
struct PastHold {
  LeaseId session = {};
  LockToken token = {};
  std::uint64_t since_ms = 0;  // 0: before the history begins
  std::uint64_t ended_ms = 0;
  std::string cause = {};  // listed in coordd's manual. Later versions may add some
  std::string by = {};     // who requested the end
  std::string name = {};   // these four describe the holder, if the hold was lost
  std::string host = {};
  std::uint32_t pid = 0;
  std::string user = {};
  std::string value = {};  // of an election's leader
};

struct LockHistory {
  std::vector<PastHold> holds = {};  // the latest end first
  std::uint64_t since_ms = 0;        // earlier ends are compacted; 0: none is
  std::uint64_t unlisted = 0;        // grants and ends beyond the 32 oldest holders, left out
  bool more = false;                 // there may be older ones
};

// A setting that can be set for the whole cluster, with values as coordd takes them.
struct SettingStatus {
  struct AtMember {
    std::string member = {};
    std::string value = {};   // in force; empty: none, or a default that depends on the member
    std::string source = {};  // "cluster", "default", a flag, a variable, or FILE:LINE
    std::string own = {};     // what is in force without the cluster's value
  };
  std::string name = {};
  std::optional<std::string> value = {};  // the cluster's
  std::vector<AtMember> members = {};
  bool differs = false;  // the values in force are not all equal
  bool hidden = false;   // the values are left out, because only administrators may see them
};

// ------------------------------------------------------------------------------------------------
// Keys

// One version in a key's history.
struct KeyVersion {
  Revision revision = {};
  bool deleted = false;
  std::string value = {};
  std::uint64_t time_ms = 0;  // time of the change, since the Unix epoch; 0: unknown
  std::string author = {};    // the client that made the change; empty: unknown
  Revision create_revision = {};
  std::uint64_t version = 0;
  LeaseId lease = {};

  friend bool operator==(const KeyVersion&, const KeyVersion&) = default;
};

// Keys are byte strings, ordered bytewise.
class KeyRange {
 public:
  enum class Kind : std::uint8_t { kKey, kPrefix, kBetween, kFrom };

  static KeyRange key(std::string key) { return {Kind::kKey, std::move(key), {}}; }
  // Every key that starts with `prefix`; empty: every key, but see all().
  static KeyRange prefix(std::string prefix) { return {Kind::kPrefix, std::move(prefix), {}}; }
  // begin <= key < end
  static KeyRange between(std::string begin, std::string end) {
    return {Kind::kBetween, std::move(begin), std::move(end)};
  }
  // begin <= key
  static KeyRange from(std::string begin) { return {Kind::kFrom, std::move(begin), {}}; }
  // Equal to an empty prefix, but only this one can be deleted: an empty prefix or start may
  // come from an unset variable, so a delete refuses it with kInvalidArgument.
  static KeyRange all() {
    KeyRange range = prefix({});
    range.is_all_ = true;
    return range;
  }

  Kind kind() const { return kind_; }
  const std::string& begin() const { return begin_; }
  const std::string& end() const { return end_; }  // kBetween only
  bool is_all() const { return is_all_; }          // made by all()

  friend bool operator==(const KeyRange& a, const KeyRange& b) {
    return a.kind_ == b.kind_ && a.begin_ == b.begin_ && a.end_ == b.end_;
  }

 private:
  KeyRange(Kind kind, std::string begin, std::string end)
      : kind_(kind), begin_(std::move(begin)), end_(std::move(end)) {}

  Kind kind_;
  bool is_all_ = false;
  std::string begin_ = {};
  std::string end_ = {};
};

struct ListEntry {
  std::string name = {};
  std::uint64_t keys = 0;
  std::uint64_t bytes = 0;             // of keys and values
  std::optional<KeyVersion> key = {};  // without its value. Nothing: `name` is a prefix
};

// ------------------------------------------------------------------------------------------------
// Leases, locks and groups

// Locks and elections have separate namespaces.
struct LockName {
  std::string name = {};
  bool election = false;

  friend bool operator==(const LockName&, const LockName&) = default;
};

struct LeaseInfo {
  LeaseId id = {};
  milliseconds ttl{0};
  milliseconds remaining{0};  // as the leader sees it
  bool session = false;
  std::string name = {};
  std::string host = {};
  std::uint32_t pid = 0;
  std::uint64_t attached_keys = 0;
  std::vector<LockName> held = {};
  std::uint64_t granted_at_ms = 0;     // Unix time, by the granting leader's clock
  std::vector<std::string> keys = {};  // lease_info() only
  std::string owner = {};              // the user who granted it; empty: none
  std::vector<LockName> waiting = {};  // the queues that it is in
};

enum class LockMode : std::uint8_t { kExclusive = 0, kShared = 1 };
inline std::string_view to_string(LockMode mode) {
  return std::array{"exclusive", "shared"}.at(std::to_underlying(mode));
}

struct LockHolder {
  LeaseId session = {};
  LockToken token = {};        // zero for a waiter
  std::uint64_t since_ms = 0;  // Unix time, by the granting leader's clock
  std::string name = {};
  std::string host = {};
  std::uint32_t pid = 0;
  std::uint32_t take = 0;  // permits
  LockMode mode = LockMode::kExclusive;
  std::uint32_t name_count = 0;  // the locks that it requested together, including this one
  milliseconds delay{0};         // as requested; in LockInfo::delayed, what is left
  bool stopping = false;         // in LockInfo::delayed: it was broken, and has not let go yet
  std::string user = {};         // the owner of its session; empty: none
};
// A lock has no holders during a delay, or while its first waiter needs another lock too.
struct LockInfo {
  LockName lock;
  LockMode mode = LockMode::kExclusive;
  std::vector<LockHolder> holders = {};
  std::vector<LockHolder> waiters = {};  // in order
  std::string value = {};                // elections: what the leader published
  Revision revision = {};                // of the last change
  std::uint32_t permits = 1;
  std::vector<LockHolder> delayed = {};  // former holders whose delay is running
};

// Why a shard's work does not run.
enum class ShardTrouble : std::uint8_t {
  kNone,
  kFailing,
  kHung,     // it does not stop, so the shard cannot move or start again
  kWaiting,  // for the next worker with its id
};
inline std::string_view to_string(ShardTrouble trouble) {
  return std::array{"none", "failing", "hung", "waiting"}.at(std::to_underlying(trouble));
}

struct GroupInfo {
  struct Worker {
    LockHolder holder = {};  // its session, name, host, pid, user and delay
    std::string value = {};
    bool leaving = false;
    std::string id = {};
    milliseconds return_within{0};
    bool standby = false;  // another worker with its id is active
  };
  struct Slot {
    LeaseId session = {};  // zero: no owner
    LockToken token = {};  // during a delay, that of the former owner
    bool wanted = false;
    milliseconds wanted_for{0};
    milliseconds delay{0};  // what is left
    ShardTrouble trouble = ShardTrouble::kNone;
    milliseconds trouble_time{0};  // since it began to fail or hang; what is left of a wait
    std::string reason = {};       // from its worker
    std::string worker_id = {};    // of the share that it belongs to
    LeaseId lent_by = {};          // the worker at which it kept failing; zero: none
    bool stopping = false;         // it was broken, and its former owner has not let go yet
  };

  std::string name = {};
  std::uint32_t shard_count = 0;
  std::uint32_t worker_count = 0;
  std::uint32_t moving = 0;  // shards that are wanted back
  std::uint32_t unowned = 0;
  // Only from Client::group_show():
  std::vector<Worker> workers = {};
  std::vector<Slot> shards = {};  // by number
  // Shards, by their trouble. Also in a list.
  std::uint32_t failing = 0;
  std::uint32_t hung = 0;
  std::uint32_t waiting = 0;
};

// ------------------------------------------------------------------------------------------------
// Members

// Identifies the responding member and its state.
struct ResponseHeader {
  ClusterId cluster = {};
  MemberId member = {};
  Revision revision = {};   // newest revision that the member had applied
  std::uint64_t epoch = 0;  // revisions of different epochs cannot be compared
  Term term = {};
};

enum class MemberRole : std::uint8_t { kFollower, kPreCandidate, kCandidate, kLeader, kLearner };
inline std::string_view to_string(MemberRole role) {
  return std::array{"follower", "precandidate", "candidate", "leader", "learner"}.at(
      std::to_underlying(role));
}

struct MemberOutage {
  std::uint64_t since_ms = 0;  // since 1970
  std::string reason = {};
};
struct MemberInfo {
  MemberId id = {};
  std::string name = {};
  std::string peer_address = {};
  std::string client_address = {};  // empty until the member has announced it
  bool learner = false;
  std::optional<MemberOutage> down = {};  // set if the responding member cannot reach it
};
// A quota that is on at one member.
struct QuotaStatus {
  std::string name = {};    // coordd's setting, e.g. "max-prefix-keys"
  std::string prefix = {};  // for a quota on a key prefix
  std::uint64_t limit = 0;
  std::uint64_t used = 0;     // for a quota on each client: by the client that uses most
  std::uint64_t refused = 0;  // requests refused for it since the member started
};
struct MemberStatus {
  MemberInfo info;
  MemberRole role = MemberRole::kFollower;
  Term term = {};
  MemberId leader = {};
  Index commit_index = {};
  Index applied_index = {};
  Index last_index = {};
  Revision revision = {};
  Revision compact_revision = {};
  std::string version = {};
  // The cluster's feature level, which every member supports.
  std::uint32_t feature_level = 1;
  milliseconds uptime{0};
  std::uint64_t log_bytes = 0;
  std::uint64_t state_bytes = 0;
  std::uint64_t leases = 0;
  std::uint64_t watches = 0;
  std::uint64_t connections = 0;
  std::uint64_t digest = 0;
  microseconds loop_stall_max{0};
  std::uint64_t disk_free_bytes = 0;
  std::uint64_t disk_reserve_bytes = 0;  // new data is rejected below this; 0: none or unknown
  ResponseHeader header;
  std::vector<QuotaStatus> quotas = {};
  std::vector<std::string> warnings = {};  // e.g. that plain text is served beyond loopback
  bool draining = false;                   // see Client::drain_member()
  std::string oldest_version = {};         // that can run the cluster
  std::uint32_t feature_level_known = 0;   // the highest that this member knows
};

enum class Replication : std::uint8_t { kProbe, kReplicate, kSnapshot };
inline std::string_view to_string(Replication replication) {
  return std::array{"probe", "replicate", "snapshot"}.at(std::to_underlying(replication));
}

// A member's replication progress, as seen by the leader.
struct MemberProgress {
  MemberId id = {};
  Index match_index = {};  // its log is known to match the leader's up to here
  Replication replication = Replication::kProbe;
  bool caught_up = false;        // it can be promoted to voter
  bool recently_active = false;  // it responded to the leader within an election timeout
  // The next two are known only of a member that is active, and usually empty.
  std::string obstacle = {};  // why it cannot catch up or make up for a voter: "has a full disk"
  std::string restart_risk = {};  // why it might not come back from a restart
  // Why its cluster file is not in effect: it is invalid, or differs from the membership.
  std::string cluster_file_problem = {};
  bool draining = false;                  // see Client::drain_member()
  std::optional<MemberOutage> down = {};  // set if the leader cannot reach it
};
struct MembersProgress {
  Index last_index = {};  // of the leader's log
  std::vector<MemberProgress> members = {};
  ResponseHeader header;
  std::string no_room = {};  // why the leader refuses new data; empty if it accepts it
};

// ------------------------------------------------------------------------------------------------
// Roles

enum class AccessRight : std::uint8_t {
  kRead,    // keys: get, compare, watch, history
  kWrite,   // keys: put, delete
  kLock,    // names of locks and elections: acquire, campaign, inspect
  kAdmin,   // everything, whatever other rules say; the range is ignored
  kBackup,  // read_snapshot() and record_backup(); the range is ignored
};
inline std::string_view to_string(AccessRight right) {
  return std::array{"read", "write", "lock", "admin", "backup"}.at(std::to_underlying(right));
}
inline bool has_range(AccessRight right) {
  return right != AccessRight::kAdmin && right != AccessRight::kBackup;
}

// A user may access a range if the user's roles together allow all of it, and none of them denies
// any part of it.
struct AccessRule {
  AccessRight right = AccessRight::kRead;
  KeyRange range = KeyRange::all();
  bool deny = false;

  friend bool operator==(const AccessRule&, const AccessRule&) = default;
};

struct RoleInfo {
  std::string name = {};
  std::vector<AccessRule> rules = {};
};

}  // namespace coord
