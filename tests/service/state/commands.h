// A small language for commands: put("a", "1"), in_session(7, 1, put("a", "1")),
// guarded(lock("l"), 3, erase(prefix("a"))), ...
#pragma once

#include <cstdint>
#include <functional>
#include <initializer_list>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "raft/base/bytes.h"
#include "raft/core/configuration.h"
#include "schema/coord.capnp.h"
#include "schema/log.capnp.h"
#include "schema/selection.h"
#include "service/state/results.h"

namespace coord::service::commands {

using WriteFill = std::function<void(schema::Write::Builder)>;
using RangeFill = std::function<void(schema::KeyRange::Builder)>;
using CompareFill = std::function<void(schema::Compare::Builder)>;
using OperationFill = std::function<void(schema::Operation::Builder)>;
using CommandFill = std::function<void(schema::Command::Builder)>;
using Operator = schema::Compare::Operator;

RangeFill single(std::string key);
RangeFill prefix(std::string begin);
RangeFill half_open(std::string begin, std::string end);
RangeFill to_end(std::string begin);

LockName lock(std::string name);
LockName election(std::string name);

struct PutOptions {
  std::uint64_t lease = 0;
  bool want_previous = false;
  bool keep_value = false;
  bool keep_lease = false;
};
WriteFill put(std::string key, std::string value, PutOptions options = {});
WriteFill erase(RangeFill range, bool want_previous = false);
WriteFill cas_absent(std::string key, std::string value, std::uint64_t lease = 0);
WriteFill cas_value(std::string key, std::string expected, std::string value);
WriteFill cas_revision(std::string key, std::uint64_t expected, std::string value);

struct GrantOptions {
  std::uint64_t ttl_ms = 1000;
  std::uint64_t nonce = 0;
  bool session = false;
  std::string name = {};
  std::string host = {};
  std::uint32_t pid = 0;
};
WriteFill grant(std::uint64_t id, GrantOptions options = {});
WriteFill revoke(std::uint64_t id);
WriteFill kill(std::uint64_t id, schema::LeaseEnding ending = schema::LeaseEnding::KILL);

struct AcquireOptions {
  bool shared = false;
  bool wait = true;
  std::string value = {};
};
WriteFill acquire(LockName name, std::uint64_t lease, AcquireOptions options = {});
struct TermsOptions {
  std::vector<std::string> others = {};
  std::uint32_t permits = 0;
  std::uint32_t take = 0;
  std::uint32_t delay_ms = 0;
};
WriteFill with_terms(TermsOptions terms, WriteFill acquire);
WriteFill release(LockName name, std::uint64_t lease, std::uint64_t token = 0);
WriteFill cancel(LockName name, std::uint64_t lease);
WriteFill break_hold(LockName name, std::uint64_t token);
WriteFill skipping_delay(WriteFill break_hold);
WriteFill proclaim(std::string election, std::uint64_t lease, std::uint64_t token,
                   std::string value);

struct WorkerOptions {
  std::uint32_t shards = 0;
  std::string value = {};
  std::uint32_t delay_ms = 0;
  std::string id = {};
  std::uint32_t return_within_ms = 0;
};
struct HeldShard {
  std::uint32_t number = 0;
  std::uint64_t token = 0;
};
WriteFill join_group(std::string group, std::uint64_t lease, WorkerOptions options);
WriteFill leave_group(std::string group, std::uint64_t lease);
WriteFill release_shards(std::string group, std::uint64_t lease, std::vector<HeldShard> shards);
WriteFill mark_shard(std::string group, std::uint64_t lease, HeldShard shard,
                     schema::ShardTrouble trouble, std::string reason = {});
WriteFill break_shard(std::string group, HeldShard shard);
WriteFill shard_guarded(std::string group, HeldShard shard, WriteFill write);

struct TxnParts {
  std::vector<CompareFill> compares = {};
  std::vector<OperationFill> then = {};
  std::vector<OperationFill> otherwise = {};
  bool compares_first = false;
};
WriteFill txn(TxnParts parts);

CompareFill value_is(std::string key, Operator op, std::string value);
CompareFill version_is(std::string key, Operator op, std::uint64_t version);
CompareFill create_revision_is(std::string key, Operator op, std::uint64_t revision);
CompareFill mod_revision_is(std::string key, Operator op, std::uint64_t revision);
CompareFill lease_is(std::string key, Operator op, std::uint64_t lease);
CompareFill exists(std::string key, bool wanted = true, Operator op = Operator::EQUAL);
CompareFill count_is(RangeFill range, Operator op, std::uint64_t count);
// Applies the comparison to each key of the range instead of its own key.
CompareFill for_each_key(RangeFill range, CompareFill compare, bool skip_reserved = false);
CompareFill value_needs_key(CompareFill compare);

struct GetOptions {
  std::uint32_t limit = 0;
  bool keys_only = false;
  bool count_only = false;
  std::uint64_t revision = 0;
  bool skip_reserved = false;
  std::optional<Selection> selection = {};
};
OperationFill op_get(RangeFill range, GetOptions options = {});
OperationFill op_put(std::string key, std::string value, PutOptions options = {});
OperationFill op_erase(RangeFill range, bool want_previous = false);
OperationFill op_increment(std::string key, std::int64_t by, std::uint64_t lease = 0);
OperationFill op_sequential_put(std::string prefix, std::string value, std::uint64_t lease = 0);
OperationFill op_txn(TxnParts parts);

WriteFill in_session(std::uint64_t session, std::uint64_t sequence, WriteFill write);
WriteFill in_session(std::uint64_t session, std::uint64_t sequence, std::uint64_t first_outstanding,
                     WriteFill write);
WriteFill guarded(LockName name, std::uint64_t token, WriteFill write);

CommandFill writes(std::vector<WriteFill> writes);
CommandFill renew(std::vector<std::uint64_t> leases);
// Each pair is a lease and the entry that last granted or renewed it: see Machine::expiry().
CommandFill expire(std::vector<std::pair<std::uint64_t, std::uint64_t>> leases);
CommandFill advance_locks();
CommandFill compact(std::uint64_t revision);
CommandFill next_batch(std::uint64_t removal);
CommandFill publish_member(MemberRecord member);
CommandFill change_alarms(std::vector<Alarm> raise, std::vector<Alarm> clear = {});
CommandFill raise_level(std::uint16_t level = 2);
// A configuration with these voters and no learners.
raft::Configuration members(std::vector<std::uint64_t> voters);

// Adds the leader's clock and the author.
CommandFill with_origin(std::uint64_t clock_ms, std::string author, CommandFill command);

// Encodes the command as an entry's payload.
Bytes encode(const CommandFill& command, std::uint64_t stamp_ms);

// A random command (random_commands.cc). It uses few keys, leases, locks and sequences, so that
// commands conflict. `revision` and `applied` are roughly the state's current revision and index,
// so that the revisions, tokens and expiries in the command have a chance of being valid.
CommandFill random_command(std::uint64_t seed, std::uint64_t revision, std::uint64_t applied);
// The same, but only about locks and their leases, with the terms of kLockTermsLevel.
CommandFill random_lock_command(std::uint64_t seed, std::uint64_t revision, std::uint64_t applied);

}  // namespace coord::service::commands
