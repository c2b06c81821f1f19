#include "service/admission/request_stats.h"

#include <fmt/format.h>

#include <utility>
#include <vector>

namespace coord::service {

namespace {

constexpr std::array<std::string_view, kOperations> kOperationNames = {
    "get",          "history",      "put",          "delete",      "compare_and_swap",
    "txn",          "lease_grant",  "lease_revoke", "lease_renew", "lease_read",
    "lock_acquire", "lock_release", "proclaim",     "lock_read",   "group"};
constexpr std::array<std::string_view, kStages> kStageNames = {
    "serving", "finding the leader", "at the leader", "queued", "committing", "read barrier"};

constexpr Duration kCountedWaitMin = milliseconds(100);
constexpr Duration kSeriesGap = seconds(60);
constexpr std::uint64_t kManyTimeouts = 10;

std::int64_t whole_ms(Duration duration) {
  return std::chrono::duration_cast<milliseconds>(duration).count();
}

}  // namespace

std::string_view to_string(Operation operation) {
  return kOperationNames.at(static_cast<std::size_t>(operation));
}

RequestStats::RequestStats(Options options, std::function<Instant()> now)
    : options_(std::move(options)), now_(std::move(now)) {
  for (auto i = static_cast<int>(kFirstOverloadCause); !overload_name(ErrorCause(i)).empty(); ++i)
    causes_.try_emplace(ErrorCause(i));
}

void RequestStats::count_error(const Error& error) {
  ++errors_[error.code];
  if (causes_.contains(error.cause)) ++causes_[error.cause].refused;
}

void RequestStats::count_timeout(ErrorCause queue, Duration waited) {
  if (waited < kCountedWaitMin) return;
  OfCause& counts = causes_.at(queue);
  if (now_() - counts.newest > kSeriesGap) counts.in_series = 0;
  if (++counts.in_series == 1 || counts.in_series % kManyTimeouts == 0) counts.newest = now_();
  ++counts.timed_out;
}

void RequestStats::add_warnings(std::vector<std::string>& warnings) const {
  for (const auto& [queue, counts] : causes_) {
    if (counts.in_series < kManyTimeouts || now_() - counts.newest > kSeriesGap) continue;
    warnings.push_back(
        fmt::format("{} requests have timed out in the queue {:?}: coordctl top shows the load",
                    counts.in_series, overload_name(queue)));
  }
}

bool RequestStats::may_log(Instant now) {
  if (logged_at_ && now - *logged_at_ < seconds(1)) return false;
  logged_at_ = now;
  return true;
}

RequestTimer::RequestTimer(RequestStats& stats, const std::string& client)
    : stats_(stats), client_(client), started_(stats.now_()), entered_(started_) {}

RequestTimer::~RequestTimer() {
  enter(stage_);
  const Duration total = entered_ - started_;
  bool any = false;
  for (std::size_t i = 0; i < kOperations; ++i) {
    if (operations_[i] == 0) continue;
    any = true;
    stats_.latencies_[i].record(total, operations_[i]);
  }
  const Duration slow = stats_.options_.slow;
  if (!any || slow == Duration::zero() || total < slow) return;
  ++stats_.slow_requests_;
  if (!stats_.may_log(entered_)) {
    ++stats_.unlogged_;
    return;
  }
  const std::uint64_t unlogged = std::exchange(stats_.unlogged_, 0);
  stats_.options_.log(describe(total) +
                      (unlogged == 0 ? "" : fmt::format("; {} more since the last", unlogged)));
}

void RequestTimer::enter(Stage stage) {
  const Instant now = stats_.now_();
  spent_[static_cast<std::size_t>(std::exchange(stage_, stage))] +=
      now - std::exchange(entered_, now);
}

std::string RequestTimer::describe(Duration total) const {
  std::vector<std::string> operations;
  for (std::size_t i = 0; i < kOperations; ++i) {
    if (operations_[i] == 0) continue;
    operations.push_back(operations_[i] == 1
                             ? std::string(kOperationNames[i])
                             : fmt::format("{} x {}", operations_[i], kOperationNames[i]));
  }
  std::vector<std::string> parts;
  for (std::size_t i = 0; i < kStages; ++i) {
    if (whole_ms(spent_[i]) == 0) continue;
    parts.push_back(fmt::format("{} {} ms", kStageNames[i], whole_ms(spent_[i])));
  }
  return fmt::format("slow request from {}: {} took {} ms ({})", client_,
                     fmt::join(operations, ", "), whole_ms(total), fmt::join(parts, ", "));
}

}  // namespace coord::service
