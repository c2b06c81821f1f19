// Encoding and committing of log commands (schema/log.capnp). Commands are flat and aligned, so
// that the state machine can read them in place.
#pragma once

#include <capnp/message.h>
#include <kj/async.h>

#include <cstdint>
#include <functional>
#include <span>

#include "raft/base/bytes.h"
#include "raft/base/result.h"
#include "raft/base/types.h"
#include "schema/log.capnp.h"
#include "service/state/state.h"

namespace coord::service {

// The time and feature level that the leader records in each command (schema/log.capnp).
struct Stamp {
  std::uint64_t wall_ms = 0;
  std::uint64_t clock_ms = 0;
  std::uint16_t level = 1;  // the feature level in force: Command.version
  std::uint32_t delete_bytes_max = 0;
  schema::Origin::Reader origin = {};  // of a client's request
  std::uint64_t tag = 0;               // of a forwarded one
};

// Proposes commands and reports their outcome.
class Committer {
 public:
  virtual ~Committer() = default;
  // Returns the stamp for a command that is proposed now.
  virtual Stamp stamp() = 0;
  // Proposes a flat command on this member. Resolves with its results once it is applied here, or
  // with an Error whose outcome is exact: kNotApplied if it was never appended or was overwritten,
  // kUnknown if it was still pending at the deadline or at shutdown. Never rejects. Loop thread.
  virtual kj::Promise<Result<CommandResults>> commit(Bytes command, Instant deadline) = 0;
};

// What a leader needs to answer a command before it commits.
class LeaderLog : public Committer {
 public:
  struct Appended {
    Term term;
    kj::Promise<Result<CommandResults>> outcome;
  };
  // As commit(), but fails at once if the command was not appended.
  virtual Result<Appended> append(Bytes command, Instant deadline) = 0;
  // Whether this member leads, and has applied an entry of its term.
  virtual bool is_current() const = 0;
  // Runs a read barrier. Resolves with whether it succeeded while this member led in that term.
  virtual kj::Promise<bool> confirm_leadership(Term term) = 0;
};

struct LeaseExpiry {
  LeaseId lease;
  Index renewed_at;  // its value when the leader decided to expire the lease
};

// Serializes the message in the framing that capnp::FlatArrayMessageReader expects.
Bytes to_flat_bytes(capnp::MessageBuilder& message);

// Sets the fields common to all commands.
schema::Command::Builder begin_command(capnp::MessageBuilder& message, const Stamp& stamp);

// Encodes writes as one command. `lease_id` supplies an id for each grant that has none, because
// the state machine has no randomness. `bytes_hint` is the approximate size of the result.
Bytes encode_writes(std::span<const schema::Write::Reader> writes, const Stamp& stamp,
                    std::size_t bytes_hint, const std::function<std::uint64_t()>& lease_id);

Bytes encode_renew(std::span<const LeaseId> leases, const Stamp& stamp);
Bytes encode_expire(std::span<const LeaseExpiry> leases, const Stamp& stamp);
Bytes encode_advance_locks(const Stamp& stamp);
Bytes encode_sweep_nodes(const Stamp& stamp);
// The next part of a large delete.
Bytes encode_continue_delete(const Unfinished& removal, const Stamp& stamp);
// Revision 0 compacts nothing: the command only carries the clock.
Bytes encode_compact(Revision compact_to, const Stamp& stamp);
Bytes encode_member(schema::MemberInfo::Reader member, const Stamp& stamp);
Bytes encode_auth(schema::AuthCommand::Reader command, const Stamp& stamp);
Bytes encode_alarms(capnp::List<schema::Alarm>::Reader raise,
                    capnp::List<schema::Alarm>::Reader clear, const Stamp& stamp);
Bytes encode_record_backup(const Stamp& stamp);
// Without a value, unsets it.
Bytes encode_setting(const std::string& name, const std::optional<std::string>& value,
                     const Stamp& stamp);
enum class FirstRevision : std::uint8_t { kOne, kFromClock };  // see Command.startsFromClock
Bytes encode_raise_level(std::uint16_t level, const Stamp& stamp,
                         FirstRevision first = FirstRevision::kOne);

}  // namespace coord::service
