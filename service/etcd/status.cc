#include "service/etcd/status.h"

#include <array>

#include "schema/codec.h"
#include "schema/identity.h"

namespace coord::service::etcd {

namespace {

CallStatus precondition(std::string_view text) {
  return {Code::kFailedPrecondition, std::string(text)};
}

}  // namespace

std::string_view name_of(Code code) {
  // In the order of their numbers.
  constexpr std::array kCodes = {
      "OK",       "Canceled",       "Unknown",          "InvalidArgument",   "DeadlineExceeded",
      "NotFound", "AlreadyExists",  "PermissionDenied", "ResourceExhausted", "FailedPrecondition",
      "Aborted",  "OutOfRange",     "Unimplemented",    "Internal",          "Unavailable",
      "DataLoss", "Unauthenticated"};
  static_assert(kCodes.size() == static_cast<std::size_t>(Code::kUnauthenticated) + 1);
  return kCodes[static_cast<std::size_t>(code)];
}

CallStatus to_status(const Error& error) {
  // Any other text would tell the client that a write which may have applied has not.
  if (error.outcome != Outcome::kNotApplied) return kTimedOut;
  switch (error.code) {
    case ErrorCode::kEmptyKey:
      return kEmptyKey;
    case ErrorCode::kKeyNotFound:
      return {Code::kInvalidArgument, "etcdserver: key not found"};
    case ErrorCode::kKeyTooLarge:
    case ErrorCode::kValueTooLarge:
    case ErrorCode::kRequestTooLarge:
      return kRequestTooLarge;
    case ErrorCode::kTooManyOperations:
      return kTooManyOperations;
    case ErrorCode::kReservedKey:
    case ErrorCode::kPermissionDenied:
      if (error.message.ends_with(kShutOutText)) return {Code::kPermissionDenied, error.message};
      return kPermissionDenied;
    case ErrorCode::kUnauthenticated:
      return kInvalidToken;
    case ErrorCode::kFutureRevision:
      return kFutureRevision;
    case ErrorCode::kCompacted:
      return kCompacted;
    case ErrorCode::kLeaseNotFound:
    case ErrorCode::kSessionExpired:
      return kLeaseNotFound;
    case ErrorCode::kLeaseExists:
      return precondition("etcdserver: lease already exists");
    case ErrorCode::kMemberNotFound:
      return {Code::kNotFound, "etcdserver: member not found"};
    case ErrorCode::kMemberExists:
      return precondition("etcdserver: member ID already exist");
    case ErrorCode::kNotCaughtUp:
      return precondition(
          "etcdserver: can only promote a learner member which is in sync with leader");
    case ErrorCode::kWouldLoseQuorum:
      return precondition("etcdserver: re-configuration failed due to not enough started members");
    case ErrorCode::kUserNotFound:
      return precondition("etcdserver: user name not found");
    case ErrorCode::kUserExists:
      return precondition("etcdserver: user name already exists");
    case ErrorCode::kRoleNotFound:
      return precondition("etcdserver: role name not found");
    case ErrorCode::kRoleExists:
      return precondition("etcdserver: role name already exists");
    case ErrorCode::kNotLeader:
    case ErrorCode::kNoQuorum:
    case ErrorCode::kUnreachable:
    case ErrorCode::kConnectionLost:
      return kNoLeader;
    case ErrorCode::kDeadlineExceeded:
      return kTimedOut;
    case ErrorCode::kOverloaded:
      return kTooManyRequests;
    case ErrorCode::kShuttingDown:
    case ErrorCode::kMemberRemoved:
      return kStopped;
    case ErrorCode::kQuotaExceeded:
      // etcd's tools show no other quota, so the text must name it.
      if (error.cause != ErrorCause::kQuotaOnAllBytes)
        return {Code::kResourceExhausted, "database space exceeded: " + error.message};
      [[fallthrough]];
    case ErrorCode::kStorageFull:
      return {Code::kResourceExhausted, "etcdserver: mvcc: database space exceeded"};
    case ErrorCode::kInvalidArgument:
      if (error.cause == ErrorCause::kWouldGainRight) {
        return {Code::kFailedPrecondition,
                error.message + "; if that is intended, use coordctl with --allow-gain"};
      }
      [[fallthrough]];
    case ErrorCode::kReversedRange:
    case ErrorCode::kZeroTtl:
    case ErrorCode::kNotANumber:
    case ErrorCode::kNumberOverflow:
    case ErrorCode::kRunFailed:
      return {Code::kInvalidArgument, error.message};
    case ErrorCode::kUnsupported:  // until the last member is upgraded
    case ErrorCode::kChangeInFlight:
      return {Code::kUnavailable, error.message};
    case ErrorCode::kCancelled:
      return {Code::kCancelled, error.message};
    case ErrorCode::kReplyDiscarded:
    case ErrorCode::kLockNotFound:
    case ErrorCode::kLockNotHeld:
    case ErrorCode::kLockBusy:
    case ErrorCode::kLockCancelled:
    case ErrorCode::kStaleToken:
    case ErrorCode::kLockModeMismatch:
    case ErrorCode::kNoLeaderElected:
    case ErrorCode::kWrongCluster:
    case ErrorCode::kWrongMember:
    case ErrorCode::kWrongIncarnation:
    case ErrorCode::kTls:
      return precondition(error.message);
    case ErrorCode::kInternal:
    case ErrorCode::kIo:
    case ErrorCode::kCorrupt:
    case ErrorCode::kInUse:
      break;
  }
  return {Code::kInternal, error.message};
}

CallStatus to_status(schema::Failure::Reader failure) {
  return to_status(decode(failure));
}

}  // namespace coord::service::etcd
