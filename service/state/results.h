// The results of writes and reads, as plain values. service/api converts them to the wire format.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <variant>
#include <vector>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "schema/model.h"
#include "schema/tree.h"
#include "service/state/locks/delay.h"

namespace coord::service {

// Identifies a change: its revision, and its number within the revision, from 0. A key changes at
// most once per revision, even if a transaction writes it several times.
struct ChangeId {
  Revision revision{};
  std::uint32_t number = 0;

  friend auto operator<=>(const ChangeId&, const ChangeId&) = default;
};

// Elections are locks with a published value, in a separate namespace.
struct LockName {
  bool election = false;
  std::string name;

  friend auto operator<=>(const LockName&, const LockName&) = default;
};

enum class LockMode : std::uint8_t { kExclusive = 0, kShared = 1 };

struct PutResult {
  std::optional<KeyValue> previous;
};
struct DeleteResult {
  std::uint64_t deleted = 0;
  std::vector<KeyValue> previous;
};
struct CompareAndSwapResult {
  bool succeeded = false;
  std::optional<KeyValue> current;
};

struct RangeResult {
  std::vector<KeyValue> items;
  std::uint64_t count = 0;
  bool more = false;
  std::string cursor;
  Revision revision;
  std::size_t scanned = 0;        // the cost: records read, including tombstones and old versions
  std::uint64_t value_bytes = 0;  // of the items, also if their values were left out
  // Not zero if the scan stopped within the history of the key at the cursor. Pass it on as
  // RangeQuery::resume. Unlike the cursor it is not validated, so it must not reach clients.
  ChangeId resume{};
  std::size_t sunk_items = 0;  // that went to a sink instead of `items`
  std::size_t sunk_bytes = 0;  // of their keys and values
};

// The state of a key from `revision` on.
struct KeyVersion {
  Revision revision;
  bool deleted = false;
  std::string value;
  std::uint64_t time_ms = 0;  // since 1970; zero: unknown, an older version wrote it
  std::string author;         // empty: unknown
  Revision create_revision;
  std::uint64_t version = 0;
  LeaseId lease;

  friend bool operator==(const KeyVersion&, const KeyVersion&) = default;
};
struct HistoryResult {
  std::vector<KeyVersion> items;  // newest first
  std::string cursor;             // for the next page; empty: this was the last one
  Revision compacted;             // versions replaced before this revision are not kept
};

struct TxnResult;
struct OperationResult {
  // increment: the new number; sequentialPut: the key
  std::variant<RangeResult, PutResult, DeleteResult, std::int64_t, std::string,
               std::vector<TxnResult>>  // exactly one; a vector because the type is recursive
      value;
};
struct TxnResult {
  bool succeeded = false;
  std::uint32_t failed_compare = 0;
  std::optional<KeyValue> met;
  std::uint64_t met_count = 0;
  std::vector<OperationResult> results;
};

struct LeaseGrantResult {
  LeaseId id;
  milliseconds ttl{0};
};
struct LeaseRevokeResult {};

struct Granted {
  LockToken token;
};
struct Queued {
  std::uint64_t ahead = 0;
};
struct NotQueued {};
using LockStanding = std::variant<Granted, Queued, NotQueued>;
struct LockAcquireResult {
  LockStanding standing;
};
struct LockCancelResult {
  LockStanding standing;
};
struct LockReleaseResult {};
struct LockBreakResult {};
struct ProclaimResult {};
struct GroupResult {};
struct JobCallResult {
  LockStanding standing;
  std::string run = {};  // an encoded RunRecord
};

// A large delete has run its first batch and is listed in State::removals(). Never sent to clients.
struct Unfinished {
  std::uint64_t number = 0;
};

// As in schema/tree.capnp.
struct NodeStat {
  std::int64_t czxid = 0;
  std::int64_t mzxid = 0;
  std::int64_t pzxid = 0;
  std::int64_t ctime_ms = 0;
  std::int64_t mtime_ms = 0;
  LeaseId owner{};
  std::int32_t version = 0;
  std::int32_t cversion = 0;
  std::int32_t aversion = 0;
  std::uint32_t data_bytes = 0;
  std::uint32_t children = 0;

  friend bool operator==(const NodeStat&, const NodeStat&) = default;
};
// It has no path, so that a session's replies stay small however long the paths are.
struct NodeResult {
  std::optional<NodeStat> stat{};
  std::string suffix{};

  friend bool operator==(const NodeResult&, const NodeResult&) = default;
};
struct TreeResult {
  NodeError error = NodeError::NONE;
  std::uint32_t failed = 0;
  std::vector<NodeResult> results{};

  friend bool operator==(const TreeResult&, const TreeResult&) = default;
};
struct SessionAttachResult {
  Sequence first_sequence;
  milliseconds ttl{0};
};

struct WriteResult {
  // The revision of this write if it changed something, otherwise the revision that it read.
  Revision revision;
  std::variant<Error, PutResult, DeleteResult, CompareAndSwapResult, TxnResult, LeaseGrantResult,
               LeaseRevokeResult, LockAcquireResult, LockReleaseResult, LockCancelResult,
               ProclaimResult, LockBreakResult, Unfinished, TreeResult, SessionAttachResult,
               GroupResult, JobCallResult>
      value;

  bool failed() const { return std::holds_alternative<Error>(value); }
};

struct LeaseRecord {
  LeaseId id;
  milliseconds ttl{0};
  bool session = false;
  std::string name;
  std::string host;
  std::uint32_t pid = 0;
  std::uint64_t nonce = 0;
  std::uint64_t granted_at_ms = 0;     // wall clock of the leader that proposed the grant
  Index renewed_at;                    // the entry that last granted or renewed it
  std::uint64_t renewed_clock_ms = 0;  // that entry's State::clock_ms(); 0 below kLeaseTimeLevel
  std::uint64_t attached_keys = 0;
  std::vector<LockName> held;
  std::vector<LockName> awaited = {};
  // None of its holds was broken after this revision. Nothing: unknown until its next renewal,
  // because it is from below kLockTermsLevel or from a backup.
  std::optional<Revision> lost_at = {};
  std::string owner = {};     // the user who granted it; empty: none
  Index owner_added_at = {};  // that user's UserRecord::added_at
  // The SHA-256 of the password that Write.sessionAttach needs. Empty: nobody can attach.
  std::string password_hash = {};
};

// What a holder or waiter has requested. See LockAcquireWith in schema/coord.capnp.
struct LockTerms {
  LockMode mode = LockMode::kExclusive;
  std::uint32_t take = 1;
  std::uint32_t delay_ms = 0;
  std::uint64_t set = 0;  // identifies the names of a request for several; zero: it has one
};
struct LockHolder {
  LeaseId lease;
  LockToken token;  // zero for a waiter
  std::uint64_t since_ms = 0;
  LockTerms terms = {};
  std::uint64_t until_ms = 0;  // of a former holder: the State::clock_ms() at which its delay ends
  std::uint32_t wait_ms = 0;   // of that, the wait for it to let go; zero once it has
  UserHash user = 0;           // with `wait_ms`

  Stopping stopping() const { return {until_ms, wait_ms, terms.delay_ms}; }
};
struct LockRecord {
  LockName name;
  LockMode mode = LockMode::kExclusive;  // of the holders
  std::vector<LockHolder> holders;
  std::vector<LockHolder> waiters;  // in queue order
  std::string value;
  Revision revision;
  std::uint32_t permits = 1;
  std::vector<LockHolder> delayed = {};  // former holders
  // These include what the lists leave out.
  std::size_t holder_count = 0;
  std::size_t waiter_count = 0;
};

// A member as the cluster has it on record. Stored, and part of the digest. For what a running
// server reports about itself, see raft::Identification.
struct MemberRecord {
  MemberId id = {};
  std::string name = {};
  std::string peer_address = {};
  std::string client_address = {};  // empty until the member has published it
  std::string client_url = {};      // the same, and empty below kEtcdLevel

  friend bool operator==(const MemberRecord&, const MemberRecord&) = default;
};

// As Alarm in schema/coord.capnp. The numbers are stored.
struct Alarm {
  enum class Kind : std::uint8_t { kNoSpace = 0, kCorrupt = 1 };
  MemberId member = {};
  Kind kind = Kind::kNoSpace;

  friend auto operator<=>(const Alarm&, const Alarm&) = default;
};

}  // namespace coord::service
