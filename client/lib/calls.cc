#include "client/lib/calls.h"

namespace coord::internal {
namespace {

enum class Meaning { kTransient, kVerdict, kRefusal, kFinal };

Meaning meaning_of(ErrorCode code) {
  switch (code) {
    case ErrorCode::kNotLeader:
    case ErrorCode::kNoQuorum:
    case ErrorCode::kDeadlineExceeded:
    case ErrorCode::kOverloaded:
    case ErrorCode::kShuttingDown:
    case ErrorCode::kUnreachable:
    case ErrorCode::kConnectionLost:
    case ErrorCode::kCancelled:
      return Meaning::kTransient;

    case ErrorCode::kInvalidArgument:
    case ErrorCode::kEmptyKey:
    case ErrorCode::kReversedRange:
    case ErrorCode::kZeroTtl:
    case ErrorCode::kKeyTooLarge:
    case ErrorCode::kValueTooLarge:
    case ErrorCode::kRequestTooLarge:
    case ErrorCode::kTooManyOperations:
    case ErrorCode::kReservedKey:
    case ErrorCode::kFutureRevision:
    case ErrorCode::kCompacted:
    case ErrorCode::kUnsupported:
    case ErrorCode::kMemberNotFound:
    case ErrorCode::kMemberExists:
    case ErrorCode::kUserNotFound:
    case ErrorCode::kUserExists:
    case ErrorCode::kRoleNotFound:
    case ErrorCode::kKeyNotFound:
    case ErrorCode::kRoleExists:
    case ErrorCode::kChangeInFlight:
    case ErrorCode::kNotCaughtUp:
    case ErrorCode::kWouldLoseQuorum:
    case ErrorCode::kQuotaExceeded:
    case ErrorCode::kPermissionDenied:
    case ErrorCode::kUnauthenticated:
      return Meaning::kRefusal;

    case ErrorCode::kLeaseNotFound:
    case ErrorCode::kLeaseExists:
    case ErrorCode::kLockNotFound:
    case ErrorCode::kLockNotHeld:
    case ErrorCode::kLockBusy:
    case ErrorCode::kLockCancelled:
    case ErrorCode::kStaleToken:
    case ErrorCode::kLockModeMismatch:
    case ErrorCode::kNoLeaderElected:
    case ErrorCode::kNotANumber:
    case ErrorCode::kNumberOverflow:
      return Meaning::kVerdict;

    // An expired session has lost its stored response to any earlier attempt.
    case ErrorCode::kSessionExpired:
    case ErrorCode::kReplyDiscarded:
    case ErrorCode::kInternal:
    case ErrorCode::kStorageFull:
    case ErrorCode::kWrongCluster:
    case ErrorCode::kWrongMember:
    case ErrorCode::kMemberRemoved:
    case ErrorCode::kWrongIncarnation:
    case ErrorCode::kTls:
    case ErrorCode::kIo:
    case ErrorCode::kCorrupt:
    case ErrorCode::kInUse:
      return Meaning::kFinal;
  }
  return Meaning::kFinal;
}

}  // namespace

bool is_transient(ErrorCode code) {
  return meaning_of(code) == Meaning::kTransient;
}
bool is_definitive(ErrorCode code) {
  return meaning_of(code) == Meaning::kVerdict;
}
bool is_refusal(ErrorCode code) {
  return meaning_of(code) == Meaning::kRefusal;
}

}  // namespace coord::internal
