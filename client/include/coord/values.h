// Value types of the client API: keys, options and results. None of them refers to a connection or
// a thread, so they can be copied and moved freely.
//
// Options are aggregates, meant for designated initializers:
//   client.put("key", "value", {.lease = lease, .want_previous = true});
// A `timeout` of zero means ClientOptions::timeout.
#pragma once

#include <fmt/format.h>

#include <cstdint>
#include <functional>
#include <iosfwd>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <variant>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/result.h"
#include "raft/base/types.h"
#include "schema/records.h"

namespace coord {

// Writes revisions, tokens and ids to a stream in their fmt format.
template <class Traits, class Tag>
std::basic_ostream<char, Traits>& operator<<(std::basic_ostream<char, Traits>& out,
                                             Strong<Tag> number) {
  return out << fmt::format("{}", number);
}

// ------------------------------------------------------------------------------------------------
// Keys

struct KeyValue {
  std::string key = {};
  std::string value = {};
  Revision create_revision = {};
  Revision mod_revision = {};
  std::uint64_t version = 0;  // 1 on creation, incremented by each put
  LeaseId lease = {};         // zero: none
  milliseconds remaining{0};  // of the key's own TTL; zero: it has none, or this is from a watch

  // Leaves out `remaining`, which differs from read to read.
  friend bool operator==(const KeyValue& a, const KeyValue& b) {
    return a.key == b.key && a.value == b.value && a.create_revision == b.create_revision &&
           a.mod_revision == b.mod_revision && a.version == b.version && a.lease == b.lease;
  }
};

// A fencing condition on a write. The write applies only while `token` is the lock holder's token,
// and otherwise fails with kStaleToken. Get one from a Lock, Leadership or Shard, or fill in
// another process's token. A guard without a token always fails, and so does Guard().
struct Guard {
  // The token of a guard that always fails, such as the guard of a Lock that holds nothing.
  static constexpr LockToken kInvalidToken = LockToken::max();

  // The default of every option `guard`: the write has only the guard that its thread's holds
  // imply. See lock.h.
  static Guard none() { return {.lock = {}, .may_be_empty = true}; }
  // For a write that must apply even if a hold of its thread is lost, such as an error report.
  static Guard unguarded() { return {.lock = {}, .may_be_empty = true, .opts_out = true}; }

  bool is_none() const { return may_be_empty && !opts_out && token.is_zero() && lock.name.empty(); }

  LockName lock;
  LockToken token = {};
  std::optional<std::uint32_t> shard = {};  // if set, `lock.name` is that of a group
  bool may_be_empty = false;                // distinguishes none() from a variable that is unset
  bool opts_out = false;                    // distinguishes unguarded() from none()
};

// The option `guard` of a write. Unlike an empty Guard, `{}` means Guard::none().
struct GuardOption : Guard {
  GuardOption(Guard given = none()) : Guard(std::move(given)) {}
};

// Retry policy for a write whose response is lost.
enum class Retry : std::uint8_t {
  // Follow ClientOptions::exactly_once.
  kDefault,
  // Retry until there is a response. The session deduplicates, so the write applies once.
  kExactlyOnce,
  // Send once. If the response is lost, the outcome is unknown.
  kNever,
};

// ------------------------------------------------------------------------------------------------
// Writes

struct PutOptions {
  LeaseId lease = {};  // lease to attach the key to; zero detaches it from any lease
  bool want_previous = false;
  GuardOption guard = {};
  milliseconds timeout{0};
  Retry retry = Retry::kDefault;
  // Each is an alternative to `lease`. Without any of the three, the key no longer expires.
  std::optional<milliseconds> ttl = {};  // the key is deleted after this time
  bool keep_lease = false;  // the key keeps its lease or TTL; kKeyNotFound if it is missing
};
struct PutResult {
  Revision revision = {};
  std::optional<KeyValue> previous = {};  // set with want_previous, if the key existed
};

struct DeleteOptions {
  bool want_previous = false;
  GuardOption guard = {};
  milliseconds timeout{0};
  Retry retry = Retry::kDefault;
};
struct DeleteResult {
  Revision revision = {};
  std::uint64_t deleted = 0;
  std::vector<KeyValue> previous = {};
};

// What compare-and-swap expects to find.
struct Expect {
  struct Absent {};
  std::variant<Absent, std::string, Revision> what = Absent{};

  static Expect absent() { return {}; }
  static Expect value(std::string value) { return {std::move(value)}; }
  static Expect mod_revision(Revision revision) { return {revision}; }
};
struct CasOptions {
  LeaseId lease = {};
  GuardOption guard = {};
  milliseconds timeout{0};
  Retry retry = Retry::kDefault;
  // As in PutOptions.
  std::optional<milliseconds> ttl = {};
  bool keep_lease = false;
};
struct CasResult {
  Revision revision = {};
  bool succeeded = false;
  std::optional<KeyValue> current = {};  // on a mismatch: the record found, if any
};

struct TxnOptions {
  GuardOption guard = {};
  milliseconds timeout{0};
  Retry retry = Retry::kDefault;
};

// ------------------------------------------------------------------------------------------------
// Reads

// How fresh a read must be. The result reports the consistency provided, which is never weaker.
class Consistency {
 public:
  enum class Kind : std::uint8_t { kLinearizable, kAtLeast, kMaxStaleness, kLocal };

  Consistency() = default;
  static Consistency linearizable() { return {}; }
  // Any member's state, once that member has applied `revision`.
  static Consistency at_least(Revision revision) {
    Consistency wanted;
    wanted.kind_ = Kind::kAtLeast;
    wanted.revision_ = revision;
    return wanted;
  }
  // Includes every write acknowledged more than `staleness` ago. A member that cannot prove this
  // asks the leader, and reuses the response for later reads.
  static Consistency max_staleness(milliseconds staleness) {
    Consistency wanted;
    wanted.kind_ = Kind::kMaxStaleness;
    wanted.staleness_ = staleness;
    return wanted;
  }
  // Any member's current state, even if that member is partitioned from the others.
  static Consistency local() {
    Consistency wanted;
    wanted.kind_ = Kind::kLocal;
    return wanted;
  }

  Kind kind() const { return kind_; }
  Revision revision() const { return revision_; }        // kAtLeast
  milliseconds staleness() const { return staleness_; }  // kMaxStaleness

  friend bool operator==(const Consistency&, const Consistency&) = default;

 private:
  Kind kind_ = Kind::kLinearizable;
  Revision revision_ = {};
  milliseconds staleness_{0};
};

struct GetOptions {
  Revision revision = {};  // zero: the newest
  Consistency consistency = {};
  milliseconds timeout{0};
};
struct GetResult {
  std::optional<KeyValue> record = {};  // unset: no such key
  Revision revision = {};               // the revision that was read
  Consistency got;                      // the consistency that was provided
  ResponseHeader header;

  // A clearer name for `got`.
  const Consistency& consistency() const { return got; }
  bool found() const { return record.has_value(); }
  // Aborts with a message if the key does not exist: check found() first, or use value_or().
  std::string value() const;
  std::string value_or(std::string otherwise) const;
};

struct HistoryOptions {
  std::size_t limit = 0;    // zero: as many as fit in a response
  std::string cursor = {};  // from the previous page
  milliseconds timeout{0};
};
struct HistoryResult {
  std::vector<KeyVersion> versions = {};  // newest first
  std::string cursor = {};                // for the next page; empty on the last page
  Revision compact_revision = {};         // versions replaced before this revision are gone
  ResponseHeader header;
};

enum class SortBy : std::uint8_t { kKey, kVersion, kCreateRevision, kModRevision, kValue };
// Inclusive. Zero: no bound.
struct RevisionBounds {
  Revision min = {};
  Revision max = {};

  friend bool operator==(const RevisionBounds&, const RevisionBounds&) = default;
};

struct RangeOptions {
  Revision revision = {};  // zero: the newest
  std::size_t limit = 0;   // zero: as many as fit in a response
  // From the previous page. The read continues at the same revision.
  std::string cursor = {};
  bool keys_only = false;
  bool count_only = false;
  Consistency consistency = {};
  milliseconds timeout{0};
  // The order, and filters on create and modify revision, which apply before `limit` and to
  // `count`. Ties are in ascending key order. In any order but the default, each page scans the
  // whole range.
  SortBy sort_by = SortBy::kKey;
  bool descending = false;
  RevisionBounds created = {};
  RevisionBounds modified = {};
  // A large delete takes many revisions. With this, a read of its range at one of them fails with
  // the cause kPartialDelete, instead of returning the keys that were left.
  bool whole_deletes = false;
};
struct RangeResult {
  std::vector<KeyValue> items = {};
  std::uint64_t count = 0;  // keys in the range; if `more`, possibly only those scanned so far
  bool more = false;        // there is another page: continue with `cursor`
  std::string cursor = {};
  Revision revision = {};  // the revision that was read
  Consistency got;         // the consistency that was provided
  ResponseHeader header;

  // A clearer name for `got`.
  const Consistency& consistency() const { return got; }
};

struct ListOptions {
  // Keys are summed up to the `depth`th separator after the prefix. Empty: each key is an entry.
  std::string separator = {};
  std::uint32_t depth = 1;
  std::string contains = {};   // only the keys with this text anywhere in their name
  bool ignore_case = false;    // of ASCII letters
  bool largest_first = false;  // instead of by name; each page then scans all keys
  std::size_t limit = 0;       // zero: as many as fit in a page
  std::string cursor = {};     // from the previous page
  Revision revision = {};      // zero: the newest
  milliseconds timeout{0};
};
struct ListResult {
  std::vector<ListEntry> entries = {};
  std::string cursor = {};  // empty on the last page. Another page can have no entries
  Revision revision = {};
  std::uint64_t keys = 0;  // the totals so far
  std::uint64_t bytes = 0;
};

// ------------------------------------------------------------------------------------------------
// Leases and sessions

struct LeaseGrantOptions {
  LeaseId id = {};        // zero: choose a random id
  std::string name = {};  // display name of the owner
  milliseconds timeout{0};
};
struct LeaseGrantResult {
  Revision revision = {};
  LeaseId id = {};
  milliseconds ttl{0};
};
struct KillOptions {
  bool skip_delay = false;  // as Client::lock_break_now(), also after an earlier kill
  milliseconds timeout{0};
};

// ------------------------------------------------------------------------------------------------
// Inspecting locks and elections

// The leader of an election.
struct LeaderInfo {
  std::string election = {};
  std::string value = {};
  LockToken token = {};
  LeaseId session = {};
  std::string name = {};
  std::string host = {};
  std::uint32_t pid = 0;
};

// ------------------------------------------------------------------------------------------------
// The cluster

struct MembersResult {
  std::vector<MemberInfo> members = {};
  MemberId leader = {};  // zero: the responding member knows no leader
  ResponseHeader header;
};
struct UpgradeResult {
  std::uint32_t feature_level = 1;
  std::string oldest_version = {};            // that can run the cluster
  std::vector<std::string> unconfirmed = {};  // members that may not have applied it yet
};
struct HealthResult {
  bool healthy = false;
  std::string reason = {};  // set if unhealthy
  ResponseHeader header;
};

// One chunk of the file that read_snapshot() streams.
struct SnapshotPiece {
  std::string_view data = {};
  std::uint64_t offset = 0;
  std::uint64_t size = 0;  // total size; zero: no data yet, the member is still measuring it
};
// Runs on the client's I/O thread and blocks it meanwhile. Returning an error stops the read, which
// then fails with that error.
using SnapshotSink = std::function<Status(const SnapshotPiece&)>;
struct SnapshotOptions {
  // Accept the member's current state, even if that member is partitioned from the others.
  bool local = false;
  milliseconds timeout{0};  // until the member accepts the request
};
struct SnapshotResult {
  std::uint64_t size = 0;
  ResponseHeader header;
};

// An entry of the cluster's log. Only Coord interprets its type and payload.
struct LogEntry {
  Term term = {};
  std::uint8_t type = 0;
  std::string payload = {};
};
// The last entry that a member has applied, and the state after it.
struct LogEnd {
  Term term = {};
  Index index = {};
  Revision revision = {};
  std::uint64_t time_ms = 0;  // every write that was acknowledged by then is included; since 1970
  std::uint64_t digest = 0;
  std::uint16_t digest_format = 0;  // zero: the digest cannot be compared
};
struct ReadLogOptions {
  ClusterId cluster = {};  // zero: any
  // The last entry that the caller has. With index zero, the result has only `end`.
  Term term = {};
  Index index = {};
  std::uint64_t stored_ms = 0;  // the newest LogEnd::time_ms that is stored, for the metrics
  milliseconds timeout{0};
};
struct ReadLogResult {
  std::vector<LogEntry> entries = {};
  std::optional<LogEnd> end = {};  // nothing: more entries follow
  ResponseHeader header = {};
};

// The identity reported by the server at a peer address.
struct MemberIdentity {
  ClusterId cluster = {};
  MemberId id = {};
  std::string name = {};
  std::string client_address = {};
  std::string version = {};
  bool empty = false;  // it has no data and waits to be added
};
// The result of a membership change.
struct MemberChanged {
  MemberId member = {};  // the affected member
  // False: the membership was already as requested. True: this call changed it, or an attempt of
  // this call whose response was lost may have.
  bool made = false;

  // A clearer name for `made`.
  bool changed() const { return made; }
};
struct SettingsResult {
  std::vector<SettingStatus> settings = {};
  std::vector<MissingMember> missing = {};
};
struct SettingChanged {
  std::string name = {};  // both in normal form
  std::string value = {};
  std::vector<std::string> unconfirmed = {};  // members that have yet to apply it
};
struct ClusterEventsOptions {
  milliseconds since{0};  // since 1970 or, with `ago`, before now
  bool ago = false;
  std::uint32_t limit = 100;  // at most 1000
  milliseconds timeout{0};
};
struct ClusterEvents {
  std::vector<ClusterEvent> events = {};  // newest first
  bool more = false;                      // the limit left out older ones
  std::vector<MissingMember> missing = {};
};
struct MemberDrained {
  bool leads = false;  // it is still the leader, because no other voter has taken over
};

// ------------------------------------------------------------------------------------------------
// Addresses

// Checks for HOST:PORT. The kInvalidArgument message suggests a correction where possible.
Status check_endpoint(std::string_view endpoint);
// Parses "HOST:PORT,HOST" like coordctl. kInvalidArgument has the invalid one's number.
Result<std::vector<std::string>> parse_endpoints(std::string_view list);

}  // namespace coord
