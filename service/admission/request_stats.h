// Latencies by operation, errors by code and cause, and the log of slow requests.
//
// Loop thread.
#pragma once

#include <array>
#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "raft/base/duration_histogram.h"
#include "raft/base/error.h"

namespace coord::service {

enum class Operation : std::uint8_t {
  kGet,  // of a key or a range
  kHistory,
  kPut,
  kDelete,
  kCompareAndSwap,
  kTxn,
  kLeaseGrant,
  kLeaseRevoke,
  kLeaseRenew,
  kLeaseRead,
  kLockAcquire,  // until it is granted or queued; also a campaign
  kLockRelease,  // also cancel and break
  kProclaim,
  kLockRead,
  kGroup,  // all but the wait for an assignment
};
inline constexpr std::size_t kOperations = static_cast<std::size_t>(Operation::kGroup) + 1;
// "get", "compare_and_swap"
std::string_view to_string(Operation operation);

// The stages of a request.
enum class Stage : std::uint8_t {
  kServing,
  kFindingLeader,
  kForwarded,
  kQueued,  // behind large requests, or behind the connection's earlier writes
  kCommitting,
  kReadBarrier,
};
inline constexpr std::size_t kStages = static_cast<std::size_t>(Stage::kReadBarrier) + 1;

class RequestStats final {
 public:
  struct Options {
    Duration slow{0};  // zero: log nothing
    std::function<void(const std::string&)> log = {};
  };
  RequestStats(Options options, std::function<Instant()> now);

  void count_error(const Error& error);
  // A request has left a queue unserved: at its deadline, or because its client gave up. A short
  // wait does not count.
  void count_timeout(ErrorCause queue, Duration waited);
  void count_failed_writes(std::size_t count) { failed_writes_ += count; }

  // Of the requests that clients sent to this member.
  const DurationHistogram& latency(Operation operation) const {
    return latencies_[static_cast<std::size_t>(operation)];
  }
  // Calls, writes and reads that this member rejected or could not complete.
  const std::map<ErrorCode, std::uint64_t>& errors() const { return errors_; }
  struct OfCause {
    std::uint64_t refused = 0;
    std::uint64_t timed_out = 0;
    // The timeouts since the queue last had under ten in a minute, and when it last reached ten.
    std::uint64_t in_series = 0;
    Instant newest = {};
  };
  // Has every cause of kOverloaded.
  const std::map<ErrorCause, OfCause>& causes() const { return causes_; }
  // Appends one for each queue in which many requests time out.
  void add_warnings(std::vector<std::string>& warnings) const;
  std::uint64_t slow_requests() const { return slow_requests_; }
  // Writes of this member's clients that were not committed in time, or found no leader.
  std::uint64_t failed_writes() const { return failed_writes_; }

 private:
  friend class RequestTimer;
  // At most one line per second is logged, because a stall makes every request slow.
  bool may_log(Instant now);

  const Options options_;
  const std::function<Instant()> now_;
  std::array<DurationHistogram, kOperations> latencies_ = {};
  std::map<ErrorCode, std::uint64_t> errors_;
  std::map<ErrorCause, OfCause> causes_;
  std::uint64_t slow_requests_ = 0;
  std::uint64_t failed_writes_ = 0;
  std::uint64_t unlogged_ = 0;
  std::optional<Instant> logged_at_;
};

// Times one call until it is destroyed, so that a call that its client abandons is counted too.
class RequestTimer final {
 public:
  // `client` names the caller in the log, and must outlive the timer.
  RequestTimer(RequestStats& stats, const std::string& client);
  ~RequestTimer();
  RequestTimer(const RequestTimer&) = delete;
  RequestTimer& operator=(const RequestTimer&) = delete;

  // Each operation of the call is recorded with the call's latency. Without any, nothing is.
  void add(Operation operation, std::uint32_t count = 1) {
    operations_[static_cast<std::size_t>(operation)] += count;
  }
  void enter(Stage stage);

 private:
  std::string describe(Duration total) const;

  RequestStats& stats_;
  const std::string& client_;
  const Instant started_;
  Instant entered_;
  Stage stage_ = Stage::kServing;
  std::array<Duration, kStages> spent_ = {};
  std::array<std::uint32_t, kOperations> operations_ = {};
};

}  // namespace coord::service
