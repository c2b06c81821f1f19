// The formats of the records in the tables, with their encoders and decoders. Each record starts
// with its format version. Numbers are little-endian in values and big-endian in table keys.
// `bytes` is prefixed with its length (u32); `rest` extends to the end of the record.
//
//   kMeta      "state"            version u8 (2), applied term u64, applied index u64, digest u64,
//                                 revision u64, compacted u64, epoch u64, last sequential number
//                                 u64, last lease chosen u64, leases u64, change bytes u64,
//                                 level u16, clock u64 (ms), time u64 (ms), raised at u64 (ms)
//              "configuration"    version u8, its entry's term u64, index u64, payload rest
//              "members"          version u8, index u64 of the entry that last changed them
//              "alarms"           version u8, alarms u32 times member u64, kind u8
//              "backup"           version u8, completed at u64 (ms)
//              "setting ", name   version u8, value rest
//              "removal ", u64    see removals.cc; likewise "span ", u64, u64
//              "ttl"              version u8, started u64 (ms), resumed u64 (ms), offset u64 (ms)
//   kKeys      key                version u8 (2), flags u8 (1: deleted, 2: changes are counted, 8:
//                                 the value is a reference), create revision u64,
//                                 modified: revision u64, number u32; key
//                                 version u64, lease u64, time u64 (ms); if counted: change count
//                                 u32, landmarks; value rest
//   kChanges   revision u64,      version u8 (2), flags u8 (1: deleted, 2: the key existed before,
//              number u32         4: is a landmark, 8 and 16: the value and the replaced value are
//                                 references), offset u64, clock u64 (ms), time u64 (ms),
//                                 create revision u64, previous: revision u64, number u32; key
//                                 version u64, lease u64, author bytes, key bytes, value bytes;
//                                 if a landmark: the previous landmarks; if the key existed before,
//                                 the replaced record: create revision u64, key version u64,
//                                 lease u64, time u64 (ms), value rest
//              a TTL is           a deadline u64 (ms) in place of the lease, with flag 32; for the
//                                 replaced record with flag 64. See also expiries.h
//              landmarks are      levels u8 times revision u64, number u32
//              a reference is     its key in kValues, size u32
//   kLeases    lease u64          version u8, flags u8 (1: session, 2: timed, 4: lost at), ttl u64
//                                 (ms), nonce u64, granted at u64 (ms), renewed at u64 (index),
//                                 attached keys u64, pid u32, name bytes, host bytes; with an owner
//                                 the version is 2, and owner bytes, owner added at u64 follow; if
//                                 timed: clock of the renewal u64 (ms); if flagged: lost at u64;
//                                 with flag 8: password hash bytes
//   kLeaseKeys lease u64, kind u8 (0: key, 1: lock, 2: election, 3: group), name rest ->
//                                 nothing for a key or group; otherwise the lease's claim, encoded
//                                 like the end of a waiter's key in kLocks
//   kLocks     space u8 (0: lock, 1: election), name rest ->
//                                 version u8 (2), mode u8, revision u64, value bytes, holders u32
//                                 times lease u64, token u64, since u64 (ms); with anything of
//                                 level 4 the version is 3, each holder ends with terms, and
//                                 permits u32, stalled u8, delays u32 times a holder, until u64
//                                 (ms) follow; in version 4, wait u32 (ms) and user u64 follow
//                                 each until
//              space u8 (2: lock, 3: election), name with each byte 00 as 00 ff, 00 00,
//              standing u8 (1: waits), number u64 ->
//                                 version u8, lease u64, since u64 (ms), mode u8, value rest; with
//                                 anything of level 4 the version is 2, and terms precede the value
//              space u8 (4), set u64 ->
//                                 version u8, names u32 times name bytes
//              terms are          take u32, delay u32 (ms), set u64
//              space u8 (5 to 8)  see groups/group_records.cc
//              space u8 (9, 10)   see locks/job_records.h
//              space u8 (11, 12)  see locks/older_ids.h
//   kSessions  session u64        see sessions.h
//   kMembers   member u64         version u8, name bytes, peer address bytes, client address
//                                 bytes; with a URL the version is 2, and client URL bytes follow
//   kAuth                         see accounts.h and tokens.h
//   kRemoved   member u64 -> nothing
//   kDeletes   as kChanges     -> key rest
//   kTombstones                   as kKeys
//   kReleased  as kChanges     -> a key in kValues
//   kValues    as kChanges     -> value rest
//   kNodes                        see tree/node_records.h
//
// The version is 1 unless stated otherwise.
//
// Decoding trusts the tables to return what was written. An unreadable record means a damaged disk
// or a newer version's data, and aborts the process.
#pragma once

#include <array>
#include <concepts>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/core/types.h"
#include "service/state/results.h"
#include "service/state/tables.h"

namespace coord::service {

struct LeaseTime;

// A skip list over the changes of one key, which finds an old change in a few hundred steps. Every
// 64th change is a landmark of the first level, every 4,096th of the second, every 262,144th of the
// third. A key's record points to the newest landmark of each level, and a landmark to the previous
// ones. Changes made at feature level 1 have no landmarks: see PastSearch in history.h.
struct Landmarks {
  static constexpr std::uint32_t kDistance = 64;
  static constexpr std::size_t kLevels = 3;
  std::array<ChangeId, kLevels> levels{};

  friend bool operator==(const Landmarks&, const Landmarks&) = default;
};

// A value as records hold it: a view of its bytes, or a reference into Table::kValues, which
// Keyspace::read() follows.
class ValueRef {
 public:
  ValueRef() = default;
  template <std::convertible_to<std::string_view> Bytes>
  ValueRef(const Bytes& bytes) : bytes_(bytes) {}
  ValueRef(ChangeId id, std::uint32_t size) : id_(id), size_(size) {}

  bool is_inline() const { return id_.revision.is_zero(); }
  std::string_view inline_bytes() const { return bytes_; }  // empty for a reference
  ChangeId id() const { return id_; }                       // of the change that wrote it
  std::size_t size() const { return is_inline() ? bytes_.size() : size_; }

  friend bool operator==(const ValueRef&, const ValueRef&) = default;

 private:
  std::string_view bytes_;
  ChangeId id_;
  std::uint32_t size_ = 0;
};

// The value and metadata of a key. An inline value is a view into the decoded bytes.
struct KeyRecord {
  bool deleted = false;  // a tombstone, which has no version, lease, value or create revision
  Revision create_revision{};
  ChangeId modified{};
  std::uint64_t version = 0;
  LeaseId lease{};
  std::uint64_t time_ms = 0;  // when it was modified: see ChangeRecord
  ValueRef value{};
  std::uint32_t changes = 0;  // how many it has had, including deletes, excluding those at level 1
  Landmarks landmarks{};      // among those changes
  std::uint64_t expires_ms = 0;  // by Meta::clock_ms; 0: it has no TTL. Never with a lease

  friend bool operator==(const KeyRecord&, const KeyRecord&) = default;
};

// The record that a change replaced: a KeyRecord whose `modified` is ChangeRecord::previous.
struct ReplacedRecord {
  Revision create_revision{};
  std::uint64_t version = 0;
  LeaseId lease{};
  std::uint64_t time_ms = 0;
  ValueRef value{};
  std::uint64_t expires_ms = 0;

  friend bool operator==(const ReplacedRecord&, const ReplacedRecord&) = default;
};

struct ChangeRecord {
  bool deleted = false;
  // The total change_size() of all earlier changes, including compacted ones.
  std::uint64_t offset = 0;
  std::uint64_t clock_ms = 0;  // Meta::clock_ms when the change was made, which gives its age
  std::uint64_t time_ms = 0;   // wall clock, since 1970; never less than in the previous change
  Revision create_revision{};
  ChangeId previous{};  // the key's previous change, possibly a delete; zero: none is kept
  std::uint64_t version = 0;
  LeaseId lease{};
  std::string_view author{};  // who requested the change; empty: unknown
  std::string_view key{};
  ValueRef value{};
  std::optional<ReplacedRecord> replaced{};  // nothing: the key did not exist, or was deleted
  // If this change is a landmark: the previous landmarks of its level and of the levels below.
  Landmarks landmarks{};
  std::uint8_t landmark_levels = 0;
  std::uint64_t expires_ms = 0;

  friend bool operator==(const ChangeRecord&, const ChangeRecord&) = default;
};

// How much a change adds to Meta::change_bytes. It bounds the work of a compaction command, so it
// must be the same on every member. Below level 2 the replaced value does not count.
std::uint64_t change_size(const ChangeRecord& change, std::uint16_t level);
// About the bytes that a change of this key writes to the tables, apart from its new value.
inline std::size_t change_cost(std::string_view key, const KeyRecord& replaced) {
  return 256 + 3 * key.size() + replaced.value.inline_bytes().size();
}

// A lock has one record for itself and its holders, and one for each waiter, so the cost of an
// operation does not depend on the number of waiters.
struct StoredLock {
  LockMode mode = LockMode::kExclusive;
  Revision revision{};
  // An election's published value. For a job, the id of the holder's run or, without a holder, of
  // a settled run whose waiters have yet to be dismissed.
  std::string value{};
  std::vector<LockHolder> holders{};  // in the order of their tokens
  std::uint32_t permits = 1;
  std::vector<LockHolder> delayed{};  // former holders, which have the same mode as the holders
  bool stalled = false;               // its first waiter may be grantable: see locks.h

  // The cluster clock from which Locks::advance() has work here.
  std::optional<std::uint64_t> due_ms() const;
};
struct LockWaiter {
  LeaseId lease{};
  std::uint64_t since_ms = 0;
  LockTerms terms{};
  std::string value{};  // elections: the value to publish once elected; jobs: the run's id
};
// The names of a request for several, from its acquire until its hold or delay ends.
struct LockSet {
  std::vector<LockName> names{};  // in order; no elections
};
// A lease's claim on a lock: a hold or a position in the queue. `number` is the holder's token, or
// a queue number greater than that of every waiter that was queued at the time.
struct ClaimId {
  bool holds = false;
  std::uint64_t number = 0;

  friend bool operator==(const ClaimId&, const ClaimId&) = default;
};

// The scalar fields of the state.
struct Meta {
  raft::LogId applied{};
  std::uint64_t digest = 0;
  Revision revision{};
  Revision compacted{};
  std::uint64_t epoch = 0;
  std::uint64_t last_sequential = 0;  // the number of the last sequential put, with any prefix
  LeaseId last_lease{};               // the last id that the state chose
  std::uint64_t leases = 0;           // the number of leases
  std::uint64_t change_bytes = 0;     // the offset of the next change
  std::uint16_t level = 1;            // the feature level in force: state.h
  std::uint64_t clock_ms = 0;         // State::clock_ms()
  std::uint64_t time_ms = 0;          // the newest time stamp of a command, since 1970
  std::uint64_t raised_ms = 0;        // the time from which changes have timestamps; 0: not yet

  friend bool operator==(const Meta&, const Meta&) = default;
};

inline constexpr std::string_view kMetaKey = "state";

// The newest applied configuration entry. `payload` is a view into the decoded bytes.
struct ConfigurationRecord {
  raft::LogId at{};
  std::string_view payload{};

  friend bool operator==(const ConfigurationRecord&, const ConfigurationRecord&) = default;
};
inline constexpr std::string_view kConfigurationKey = "configuration";

// The entry that last changed the members, their names or their addresses.
struct MembersRecord {
  Index at{};

  friend bool operator==(const MembersRecord&, const MembersRecord&) = default;
};
inline constexpr std::string_view kMembersKey = "members";

// Absent while no alarm is raised.
struct AlarmsRecord {
  std::vector<Alarm> raised{};  // in order
};
inline constexpr std::string_view kAlarmsKey = "alarms";

// Absent until the first backup.
struct BackupRecord {
  std::uint64_t completed_ms = 0;
};
inline constexpr std::string_view kBackupKey = "backup";

// One for each setting that the cluster has.
struct SettingRecord {
  std::string_view value{};
};
inline constexpr std::string_view kSettingKeyPrefix = "setting ";

// These overwrite `out`.
void encode(const KeyRecord& record, std::string& out);
void encode(const ChangeRecord& record, std::string& out);
void encode(const LeaseRecord& record, std::string& out);  // without `id` and its locks
void encode(const StoredLock& record, std::string& out);
void encode(const LockWaiter& record, std::string& out);
void encode(const LockSet& record, std::string& out);
void encode(const MemberRecord& record, std::string& out);  // without `id`
void encode(const Meta& record, std::string& out);
void encode(const ConfigurationRecord& record, std::string& out);
void encode(const MembersRecord& record, std::string& out);
void encode(const AlarmsRecord& record, std::string& out);
void encode(const BackupRecord& record, std::string& out);
void encode(const SettingRecord& record, std::string& out);
void encode(const LeaseTime& record, std::string& out);

// These return false if the bytes are not a valid record of that type.
[[nodiscard]] bool decode(std::string_view bytes, KeyRecord& record);
[[nodiscard]] bool decode(std::string_view bytes, ChangeRecord& record);
[[nodiscard]] bool decode(std::string_view bytes, LeaseRecord& record);
[[nodiscard]] bool decode(std::string_view bytes, StoredLock& record);
[[nodiscard]] bool decode(std::string_view bytes, LockWaiter& record);
[[nodiscard]] bool decode(std::string_view bytes, LockSet& record);
[[nodiscard]] bool decode(std::string_view bytes, MemberRecord& record);
[[nodiscard]] bool decode(std::string_view bytes, Meta& record);
[[nodiscard]] bool decode(std::string_view bytes, ConfigurationRecord& record);
[[nodiscard]] bool decode(std::string_view bytes, MembersRecord& record);
[[nodiscard]] bool decode(std::string_view bytes, AlarmsRecord& record);
[[nodiscard]] bool decode(std::string_view bytes, BackupRecord& record);
[[nodiscard]] bool decode(std::string_view bytes, SettingRecord& record);
[[nodiscard]] bool decode(std::string_view bytes, LeaseTime& record);

// The size of the value in an encoded StoredLock or LockWaiter, without copying it.
std::size_t lock_value_bytes(std::string_view bytes);
std::size_t waiter_value_bytes(std::string_view bytes);

// Aborts the process: a table returned something other than what was written.
[[noreturn]] void unreadable_record(Table table, std::string_view key);

template <class Record>
Record read_record(Table table, std::string_view key, std::string_view bytes) {
  Record record;
  if (!decode(bytes, record)) unreadable_record(table, key);
  return record;
}

// Table keys.
class ChangeKey {
 public:
  explicit ChangeKey(ChangeId id);
  operator std::string_view() const { return {bytes_.data(), bytes_.size()}; }

 private:
  std::array<char, 12> bytes_;
};
ChangeId change_id(std::string_view table_key);

// The key in kLeases, kSessions and kMembers, and the key prefix in kLeaseKeys.
std::string number_key(std::uint64_t number);
std::uint64_t number_of_key(std::string_view table_key);

enum class HoldingKind : std::uint8_t { kKey = 0, kLock = 1, kElection = 2, kGroup = 3 };
std::string holding_key(LeaseId lease, HoldingKind kind, std::string_view name);
// The part of the key after the lease and the kind.
std::string_view holding_name(std::string_view table_key);

std::string lock_key(const LockName& name);
LockName lock_of_key(std::string_view table_key);

// The prefix of the keys of a lock's waiters, which no other lock shares. A waiter's key is that
// prefix followed by claim_suffix().
std::string claims_prefix(const LockName& name);
std::string claim_key(const LockName& name, ClaimId claim);
LockName lock_of_claim_key(std::string_view table_key);
std::string claim_suffix(ClaimId claim);
inline constexpr std::size_t kClaimSuffixBytes = 1 + sizeof(std::uint64_t);
ClaimId claim_id(std::string_view suffix);
// The first byte of claims_prefix() is at least this; that of lock_key() is less.
inline constexpr char kFirstClaimSpace = 2;
inline constexpr char kLockSetSpace = 4;
inline constexpr char kGroupSpace = 5;  // to 8
inline constexpr char kWorkerSpace = kGroupSpace + 1;
inline constexpr char kJobSpace = 9;
inline constexpr char kRunSpace = 10;
inline constexpr char kOlderIdSpace = 11;
inline constexpr char kDroppedIdsSpace = 12;
inline std::string lock_set_key(std::uint64_t set) {
  return kLockSetSpace + number_key(set);
}

}  // namespace coord::service
