// Wire encoding of writes. encode() fills a schema::Write, decode() converts a successful result,
// and bytes_of() estimates the encoded size.
//
// Covers the public operations and the lock writes that the library issues itself.
#pragma once

#include <cstddef>
#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <utility>
#include <variant>
#include <vector>

#include "client/lib/routing/convert.h"
#include "coord/operations.h"
#include "schema/coord.capnp.h"

namespace coord::internal {

// As LockAcquireWith in schema/coord.capnp.
struct LockTerms {
  std::vector<std::string> others = {};
  std::uint32_t permits = 1;
  std::uint32_t take = 1;
  milliseconds delay{0};

  friend bool operator==(const LockTerms&, const LockTerms&) = default;
};

// One call of a job, over all its requests and sessions.
struct JobCall {
  JobOptions options;
  std::function<Duration()> elapsed;
  JobRun run = {};  // from the latest response; its id keeps later requests with that run
};

struct AcquireWrite {
  using Response = Result<LockStatus>;
  LockName lock;
  LeaseId lease;
  LockMode mode = LockMode::kExclusive;
  bool wait = false;
  std::string value;
  LockTerms terms;
  std::shared_ptr<JobCall> job = {};  // null for a plain lock; decode() updates its run
};
struct CancelWrite {
  using Response = Result<LockStatus>;
  LockName lock;
  LeaseId lease;
};
struct ReleaseWrite {
  using Response = Status;
  LockName lock;
  LeaseId lease;
  LockToken token;
};
struct ProclaimWrite {
  using Response = Status;
  std::string election;
  LeaseId lease;
  LockToken token;
  std::string value;
};
struct GroupWrite {
  using Response = Status;
  struct Join {
    std::uint32_t shards;
    std::string value;
    milliseconds delay;
    std::string id;
    milliseconds return_within;
  };
  struct Mark {
    std::uint32_t number = 0;
    LockToken token = {};
    ShardTrouble trouble = ShardTrouble::kNone;
    std::string reason = {};
    std::uint64_t failures = 0;  // not sent: it makes each failure a change, which is sent

    friend bool operator==(const Mark&, const Mark&) = default;
  };
  using Release = std::vector<std::pair<std::uint32_t, LockToken>>;  // numbers and tokens
  struct Leave {};
  using What = std::variant<Join, Release, Leave, Mark>;
  std::string group;
  LeaseId lease;
  What what;
};

// Refuses a delete from an empty prefix or start, except KeyRange::all(). A server cannot check
// this.
Status check_deletes(const op::Delete& op);
Status check_deletes(const op::Transact& op);

void encode(schema::Write::Builder target, const op::Put& op);
void encode(schema::Write::Builder target, const op::Delete& op);
void encode(schema::Write::Builder target, const op::Cas& op);
void encode(schema::Write::Builder target, const op::Transact& op);
void encode(schema::Write::Builder target, const op::LeaseGrant& op);
void encode(schema::Write::Builder target, const op::LeaseRevoke& op);
void encode(schema::Write::Builder target, const op::BreakLock& op);
void encode(schema::Write::Builder target, const AcquireWrite& op);
void encode(schema::Write::Builder target, const CancelWrite& op);
void encode(schema::Write::Builder target, const ReleaseWrite& op);
void encode(schema::Write::Builder target, const ProclaimWrite& op);
void encode(schema::Write::Builder target, const op::BreakShard& op);
void encode(schema::Write::Builder target, const GroupWrite& op);
void encode(schema::Write::Builder target, const op::ForgetJob& op);

std::size_t bytes_of(const op::Put& op);
std::size_t bytes_of(const op::Delete& op);
std::size_t bytes_of(const op::Cas& op);
std::size_t bytes_of(const op::Transact& op);
std::size_t bytes_of(const op::LeaseGrant& op);
std::size_t bytes_of(const op::LeaseRevoke& op);
std::size_t bytes_of(const op::BreakLock& op);
std::size_t bytes_of(const AcquireWrite& op);
std::size_t bytes_of(const CancelWrite& op);
std::size_t bytes_of(const ReleaseWrite& op);
std::size_t bytes_of(const ProclaimWrite& op);
std::size_t bytes_of(const op::BreakShard& op);
std::size_t bytes_of(const GroupWrite& op);
std::size_t bytes_of(const op::ForgetJob& op);

// An unnamed argument only selects the overload.
Result<PutResult> decode(schema::WriteResult::Reader result, const op::Put&);
Result<DeleteResult> decode(schema::WriteResult::Reader result, const op::Delete&);
Result<CasResult> decode(schema::WriteResult::Reader result, const op::Cas&);
Result<TxnResult> decode(schema::WriteResult::Reader result, const op::Transact&);
Result<LeaseGrantResult> decode(schema::WriteResult::Reader result, const op::LeaseGrant&);
Status decode(schema::WriteResult::Reader result, const op::LeaseRevoke&);
Status decode(schema::WriteResult::Reader result, const op::BreakLock&);
Result<LockStatus> decode(schema::WriteResult::Reader result, const AcquireWrite& op);
Result<LockStatus> decode(schema::WriteResult::Reader result, const CancelWrite&);
Status decode(schema::WriteResult::Reader result, const ReleaseWrite&);
Status decode(schema::WriteResult::Reader result, const ProclaimWrite&);
Status decode(schema::WriteResult::Reader result, const op::BreakShard&);
Status decode(schema::WriteResult::Reader result, const GroupWrite&);
Status decode(schema::WriteResult::Reader result, const op::ForgetJob&);

}  // namespace coord::internal
