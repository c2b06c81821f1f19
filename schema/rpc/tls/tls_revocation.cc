// TlsContext::close_untrusted() of tls.h: checks open connections against a changed CA file.
#include <fmt/format.h>

#include <chrono>
#include <utility>

#include "schema/rpc/tls/tls_impl.h"

namespace coord::rpc {

namespace {

// A connection must fail two checks, because a file that is half written can be valid.
constexpr auto kTrustCheckInterval = 3 * kj::SECONDS;
constexpr std::chrono::microseconds kTrustCheckSlice{300};

}  // namespace

kj::Promise<void> TlsContext::close_untrusted(kj::Timer& timer) {
  if (impl_->files.ca.empty()) return kj::NEVER_DONE;
  impl_->sessions = std::make_shared<WatchedSessions>();
  return impl_->close_untrusted(timer).promise();
}

Task<void> TlsContext::Impl::close_untrusted(kj::Timer& timer) {
  for (std::uint64_t checked = reloads;;) {
    co_await timer.afterDelay(kTrustCheckInterval);
    const std::uint64_t current = reloads;
    if (checked == current) continue;
    const bool settled = co_await check_sessions(timer);
    if (settled) checked = current;
  }
}

// Returns false if a session needs another check.
Task<bool> TlsContext::Impl::check_sessions(kj::Timer& timer) {
  bool settled = true;
  std::size_t closed = 0;
  auto slice_began = std::chrono::steady_clock::now();
  for (std::uint64_t id = 0;;) {
    if (std::chrono::steady_clock::now() - slice_began > kTrustCheckSlice) {
      co_await timer.afterDelay(1 * kj::MILLISECONDS);
      slice_began = std::chrono::steady_clock::now();
    }
    const auto next = sessions->upper_bound(id);
    if (next == sessions->end()) break;
    id = next->first;
    WatchedSession& session = next->second;
    if (session.verified_at == reloads) continue;
    if (session.chain && vouches_for_peer(material, *session.chain)) {
      session.verified_at = reloads;
      session.suspect = false;
    } else if (session.chain && std::exchange(session.suspect, true)) {
      sessions->extract(next).mapped().close();
      ++closed;
    } else {
      settled = false;
    }
  }
  if (closed > 0) {
    log.warn(fmt::format("closed the connections whose CA is no longer in {}: {}",
                         files.ca.string(), closed));
  }
  co_return settled;
}

}  // namespace coord::rpc
