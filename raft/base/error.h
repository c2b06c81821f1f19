// Typed errors, both sent to clients and returned by functions.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "raft/base/types.h"

namespace coord {

// The numbers are on the wire (Failure.code of schema/coord.capnp) and never change.
enum class ErrorCode : std::uint16_t {
  kInternal = 0,
  // The request is invalid; retrying will not help.
  kInvalidArgument = 1,
  kEmptyKey = 2,
  kReversedRange = 3,
  kZeroTtl = 4,
  kKeyTooLarge = 5,
  kValueTooLarge = 6,
  kRequestTooLarge = 7,
  kTooManyOperations = 8,
  kReservedKey = 9,
  kFutureRevision = 10,
  kCompacted = 11,
  kUnsupported = 12,
  // The object that the request names is missing or in an unexpected state.
  kLeaseNotFound = 20,
  kLeaseExists = 21,
  kSessionExpired = 22,
  kReplyDiscarded = 23,
  kLockNotFound = 24,
  kLockNotHeld = 25,
  kLockBusy = 26,
  kLockCancelled = 27,
  kStaleToken = 28,
  kLockModeMismatch = 29,
  kNoLeaderElected = 30,
  kNotANumber = 31,
  kNumberOverflow = 32,
  kMemberNotFound = 33,
  kMemberExists = 34,
  kUserNotFound = 35,
  kUserExists = 36,
  kRoleNotFound = 37,
  kRoleExists = 38,
  kKeyNotFound = 39,
  // The cluster cannot serve the request now; a retry, later or on another member, may succeed.
  kNotLeader = 40,
  kNoQuorum = 41,
  kDeadlineExceeded = 42,
  kOverloaded = 43,
  kShuttingDown = 44,
  kStorageFull = 45,
  kUnreachable = 46,
  kConnectionLost = 47,
  kCancelled = 48,
  kChangeInFlight = 49,
  kNotCaughtUp = 50,
  kWouldLoseQuorum = 51,
  kQuotaExceeded = 52,  // of a key prefix
  // The identity of the caller or of the server.
  kPermissionDenied = 60,
  kUnauthenticated = 61,
  kWrongCluster = 62,
  kWrongMember = 63,
  kMemberRemoved = 64,
  kWrongIncarnation = 65,  // a new disk under an existing member's id
  kTls = 66,               // a certificate was refused, or only one side uses TLS
  // Only in clients: a job's run has failed or was lost, and may have no second attempt.
  kRunFailed = 70,
  // The local disk.
  kIo = 80,
  kCorrupt = 81,
  kInUse = 82,
};

// Whether a failed write took effect. kUnknown is used only if neither of the others can be proven.
enum class Outcome : std::uint8_t { kNotApplied = 0, kApplied = 1, kUnknown = 2 };

// "reversedRange", as the wire and coordctl's JSON spell it.
std::string_view to_string(ErrorCode code);
// "notApplied", "applied", "unknown".
std::string_view to_string(Outcome outcome);

// Distinguishes errors of one code that call for different steps. The values are on the wire.
enum class ErrorCause : std::uint16_t {
  kUnstated = 0,
  kUnknownCall = 1,          // kUnsupported: the member that was asked lacks the call
  kTooManyNames = 2,         // kTooManyOperations: in a request for locks
  kPeerUnreachable = 3,      // kUnreachable: a member's report about another
  kProbeUnanswered = 4,      // kUnreachable: no server is at the probed peer address
  kWrongPassword = 5,        // kUnauthenticated
  kCertificateOfNoUser = 6,  // kUnauthenticated
  kInvalidToken = 7,         // kUnauthenticated
  kDeniedByRule = 8,         // kPermissionDenied
  kLacksAdminRight = 9,      // kPermissionDenied
  kLacksRight = 10,          // kPermissionDenied
  kQuotaOnAllBytes = 11,     // kQuotaExceeded: max-prefix-bytes with the empty prefix
  kNumberReused = 12,        // kInvalidArgument: the session has that number for another write
  kWouldGainRight = 13,      // kInvalidArgument: see refuseGain in schema/coord.capnp
  kSettingChanged = 14,      // kInvalidArgument: see ExpectedSetting there
  kPartialDelete = 15,       // kInvalidArgument: see Read.wholeDeletes there
  kCertificateRevoked = 16,  // kUnauthenticated
  // kOverloaded: where the request waited or was refused. See service/admission/README.md.
  kLogins = 32,
  kConnections = 33,
  kClientMemory = 34,
  kLargeRequests = 35,
  kRate = 36,
  kReadBarrier = 37,
  kSmallReads = 38,
  kLargeReads = 39,
  kListings = 40,
  kResponseSize = 41,
  kWriteEstimates = 42,
  kWrites = 43,
  kLeader = 44,
  kEarlierWrites = 45,
  kPrefixUsage = 46,
  kDisk = 47,
  kBulkWrites = 48,
  kProposals = 49,
  kSessionReplies = 50,
  kApplying = 51,
  kLocks = 52,
  kWatches = 53,
  kAdministration = 54,
};
inline constexpr ErrorCause kFirstOverloadCause = ErrorCause::kLogins;
// "large_reads", as metrics and JSON spell a cause of kOverloaded. Empty for any other value.
std::string_view overload_name(ErrorCause cause);

struct Error {
  ErrorCode code = ErrorCode::kInternal;
  // One human-readable sentence that names the operands, without a trailing period.
  std::string message;
  Outcome outcome = Outcome::kNotApplied;
  // The leader's client address as HOST:PORT, if the replying member knows it.
  std::string leader_hint = {};
  // How long to wait before retrying; zero if it does not matter.
  milliseconds retry_after{0};
  // kCompacted: the oldest revision still kept. kFutureRevision: the current revision.
  Revision revision{};
  // Unstated in a session's stored replies, so equality ignores it.
  ErrorCause cause = ErrorCause::kUnstated;

  Error because(ErrorCause stated) && {
    cause = stated;
    return std::move(*this);
  }

  friend bool operator==(const Error& a, const Error& b) {
    return a.code == b.code && a.message == b.message && a.outcome == b.outcome &&
           a.leader_hint == b.leader_hint && a.retry_after == b.retry_after &&
           a.revision == b.revision;
  }
};

}  // namespace coord
