// Failure reporting: the names of error codes, and the abort behind a failed CHECK.
#include "raft/base/error.h"

#include <sys/auxv.h>

#include <array>
#include <cstdio>
#include <cstdlib>
#include <stacktrace>

#include "raft/base/check.h"

#include "raft/base/format_once.h"

#ifdef COORD_FORMATTER
COORD_FORMATTER;
#endif

namespace coord {

std::string_view to_string(ErrorCode code) {
  switch (code) {
    case ErrorCode::kInternal:
      return "internal";
    case ErrorCode::kInvalidArgument:
      return "invalidArgument";
    case ErrorCode::kEmptyKey:
      return "emptyKey";
    case ErrorCode::kReversedRange:
      return "reversedRange";
    case ErrorCode::kZeroTtl:
      return "zeroTtl";
    case ErrorCode::kKeyTooLarge:
      return "keyTooLarge";
    case ErrorCode::kValueTooLarge:
      return "valueTooLarge";
    case ErrorCode::kRequestTooLarge:
      return "requestTooLarge";
    case ErrorCode::kTooManyOperations:
      return "tooManyOperations";
    case ErrorCode::kReservedKey:
      return "reservedKey";
    case ErrorCode::kFutureRevision:
      return "futureRevision";
    case ErrorCode::kCompacted:
      return "compacted";
    case ErrorCode::kUnsupported:
      return "unsupported";
    case ErrorCode::kLeaseNotFound:
      return "leaseNotFound";
    case ErrorCode::kLeaseExists:
      return "leaseExists";
    case ErrorCode::kSessionExpired:
      return "sessionExpired";
    case ErrorCode::kReplyDiscarded:
      return "replyDiscarded";
    case ErrorCode::kLockNotFound:
      return "lockNotFound";
    case ErrorCode::kLockNotHeld:
      return "lockNotHeld";
    case ErrorCode::kLockBusy:
      return "lockBusy";
    case ErrorCode::kLockCancelled:
      return "lockCancelled";
    case ErrorCode::kStaleToken:
      return "staleToken";
    case ErrorCode::kLockModeMismatch:
      return "lockModeMismatch";
    case ErrorCode::kNoLeaderElected:
      return "noLeaderElected";
    case ErrorCode::kNotANumber:
      return "notANumber";
    case ErrorCode::kNumberOverflow:
      return "numberOverflow";
    case ErrorCode::kMemberNotFound:
      return "memberNotFound";
    case ErrorCode::kMemberExists:
      return "memberExists";
    case ErrorCode::kUserNotFound:
      return "userNotFound";
    case ErrorCode::kUserExists:
      return "userExists";
    case ErrorCode::kRoleNotFound:
      return "roleNotFound";
    case ErrorCode::kRoleExists:
      return "roleExists";
    case ErrorCode::kKeyNotFound:
      return "keyNotFound";
    case ErrorCode::kNotLeader:
      return "notLeader";
    case ErrorCode::kNoQuorum:
      return "noQuorum";
    case ErrorCode::kDeadlineExceeded:
      return "deadlineExceeded";
    case ErrorCode::kOverloaded:
      return "overloaded";
    case ErrorCode::kShuttingDown:
      return "shuttingDown";
    case ErrorCode::kStorageFull:
      return "storageFull";
    case ErrorCode::kUnreachable:
      return "unreachable";
    case ErrorCode::kConnectionLost:
      return "connectionLost";
    case ErrorCode::kCancelled:
      return "cancelled";
    case ErrorCode::kChangeInFlight:
      return "changeInFlight";
    case ErrorCode::kNotCaughtUp:
      return "notCaughtUp";
    case ErrorCode::kWouldLoseQuorum:
      return "wouldLoseQuorum";
    case ErrorCode::kQuotaExceeded:
      return "quotaExceeded";
    case ErrorCode::kPermissionDenied:
      return "permissionDenied";
    case ErrorCode::kUnauthenticated:
      return "unauthenticated";
    case ErrorCode::kWrongCluster:
      return "wrongCluster";
    case ErrorCode::kWrongMember:
      return "wrongMember";
    case ErrorCode::kMemberRemoved:
      return "memberRemoved";
    case ErrorCode::kWrongIncarnation:
      return "wrongIncarnation";
    case ErrorCode::kTls:
      return "tls";
    case ErrorCode::kRunFailed:
      return "runFailed";
    case ErrorCode::kIo:
      return "io";
    case ErrorCode::kCorrupt:
      return "corrupt";
    case ErrorCode::kInUse:
      return "inUse";
  }
  return "internal";
}

std::string_view to_string(Outcome outcome) {
  switch (outcome) {
    case Outcome::kNotApplied:
      return "notApplied";
    case Outcome::kApplied:
      return "applied";
    case Outcome::kUnknown:
      return "unknown";
  }
  return "unknown";
}

std::string_view overload_name(ErrorCause cause) {
  static constexpr std::array kNames = {
      "logins",      "connections",    "client_memory",   "large_requests",
      "rate",        "read_barrier",   "small_reads",     "large_reads",
      "listings",    "response_size",  "write_estimates", "writes",
      "leader",      "earlier_writes", "prefix_usage",    "disk",
      "bulk_writes", "proposals",      "session_replies", "applying",
      "locks",       "watches",        "administration"};
  constexpr auto kFirst = static_cast<std::size_t>(kFirstOverloadCause);
  static_assert(kFirst + kNames.size() - 1 ==
                static_cast<std::size_t>(ErrorCause::kAdministration));
  const std::size_t index = static_cast<std::size_t>(cause) - kFirst;
  return index < kNames.size() ? kNames[index] : "";
}

void check_failed(const char* file, int line, std::string_view what, std::string_view details) {
  constexpr std::size_t kCallersMax = 16;
  std::fprintf(stderr, "%s:%d: CHECK failed: %.*s%s%.*s%s\n", file, line,
               static_cast<int>(what.size()), what.data(), details.empty() ? "" : " (",
               static_cast<int>(details.size()), details.data(), details.empty() ? "" : ")");
  std::fflush(stderr);  // first, because the trace allocates, and the heap may be damaged
  std::fputs(std::to_string(std::stacktrace::current(1, kCallersMax)).c_str(), stderr);
  // A stripped program has only addresses, which are random. Its headers are in its first page.
  std::fprintf(stderr, "the program is loaded at %#lx\n", ::getauxval(AT_PHDR) & ~0xfffUL);
  std::fflush(stderr);
  std::abort();
}

}  // namespace coord
