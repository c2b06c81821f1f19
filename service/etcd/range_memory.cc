#include "service/etcd/range_memory.h"

#include <fmt/format.h>

#include <utility>

namespace coord::service::etcd {

namespace {

constexpr std::size_t kCountsRemembered = 256;
// Fewer keys are cheap to count again.
constexpr std::uint64_t kCountRememberedMin = 64;

constexpr KnownError kTooManyLargeRanges{
    Code::kResourceExhausted,
    "too many large ranges are being read from this member: try again, or set a limit"};

CallStatus response_too_large(std::size_t bytes_max) {
  return {Code::kResourceExhausted,
          fmt::format("the response would take more than {} MiB: set a limit, and read the range "
                      "in pages",
                      bytes_max / limits::kMiB)};
}

}  // namespace

rpc::Task<CallStatus> RangeMemory::Share::resize(std::size_t bytes) {
  const Limits& allowed = memory_.limits_;
  if (bytes > allowed.response_bytes_max) co_return response_too_large(allowed.response_bytes_max);
  if (oversized_ != nullptr) co_return CallStatus();
  std::size_t pooled = bytes;
  if (memory_.pooled_bytes_ - pooled_bytes_ + bytes > allowed.pool_bytes) {
    if (memory_.oversized_.waiters() >= allowed.waiting_max) co_return kTooManyLargeRanges;
    auto timeout = memory_.timer_.afterDelay(to_kj(allowed.wait_max)).then([] {
      return rpc::FifoMutex::Guard();
    });
    auto locking = memory_.oversized_.lock().exclusiveJoin(kj::mv(timeout));
    oversized_ = co_await kj::mv(locking);
    if (oversized_ == nullptr) co_return kTooManyLargeRanges;
    pooled = 0;
  }
  memory_.pooled_bytes_ = memory_.pooled_bytes_ - pooled_bytes_ + pooled;
  pooled_bytes_ = pooled;
  co_return CallStatus();
}

void RememberedCounts::remember(Scope scope, std::string key, std::uint64_t following) {
  if (following < kCountRememberedMin || count_from(scope, key)) return;
  if (entries_.size() == kCountsRemembered) entries_.pop_back();
  entries_.push_front({std::move(scope), std::move(key), following});
}

std::optional<std::uint64_t> RememberedCounts::count_from(const Scope& scope,
                                                          std::string_view begin) const {
  for (const Entry& entry : entries_) {
    if (entry.scope != scope || !begin.starts_with(entry.key)) continue;
    if (begin.size() == entry.key.size()) return entry.following + 1;
    if (begin.size() == entry.key.size() + 1 && begin.back() == '\0') return entry.following;
  }
  return std::nullopt;
}

}  // namespace coord::service::etcd
