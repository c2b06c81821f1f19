#include "service/auth/login_throttle.h"

#include <arpa/inet.h>
#include <fmt/format.h>
#include <netinet/in.h>

#include <algorithm>
#include <cstdint>
#include <cstring>
#include <string>
#include <utility>

#include "raft/base/text.h"

namespace coord::service {

namespace {

struct FailureLimit {
  std::int64_t burst;
  Duration interval;
};
constexpr std::size_t kPairLimit = 0;
constexpr std::size_t kUserLimit = 2;
constexpr std::array<FailureLimit, 3> kFailureLimits = {
    {{5, seconds(2)}, {30, seconds(1)}, {30, seconds(1)}}};
constexpr std::size_t kBucketsPerLimit = 16 * 1024;
constexpr std::size_t kThrottleKeyBytes = 16;
// How long after its last failure an address is subject to the user's limit.
constexpr Duration kSuspectFor = std::chrono::minutes(5);

// One machine usually controls a whole /64.
std::string network_of(std::string_view host) {
  std::string text(host);
  if (text.starts_with('[') && text.ends_with(']')) text = text.substr(1, text.size() - 2);
  in6_addr address{};
  if (inet_pton(AF_INET6, text.c_str(), &address) != 1 || IN6_IS_ADDR_V4MAPPED(&address)) {
    return text;
  }
  return {reinterpret_cast<const char*>(&address), sizeof(address) / 2};
}

}  // namespace

LoginThrottle::LoginThrottle(std::function<Instant()> now, RandomSource random)
    : now_(std::move(now)), random_(std::move(random)) {}

Result<LoginThrottle::Attempt> LoginThrottle::admit(Source source) {
  if (full_at_.empty()) {
    key_ = random_secret(random_, kThrottleKeyBytes);
    full_at_.resize(kFailureLimits.size() * kBucketsPerLimit);
  }
  const std::string network = network_of(source.host);
  const std::array<std::string, 3> names = {
      fmt::format("{}:{}{}", network.size(), network, source.user), network,
      std::string(source.user)};
  const Instant now = now_();
  Attempt attempt{};
  Duration wait{0};
  for (std::size_t i = 0; i < attempt.size(); ++i) {
    std::size_t hash = 0;
    std::memcpy(&hash, keyed_digest(key_, names[i]).data(), sizeof(hash));
    attempt[i] = i * kBucketsPerLimit + hash % kBucketsPerLimit;
    const auto& pair = full_at_[attempt[kPairLimit]];
    if (i == kUserLimit && (!pair || *pair + kSuspectFor <= now)) continue;
    const auto [burst, interval] = kFailureLimits[i];
    wait = std::max(wait, full_at_[attempt[i]].value_or(now) - (burst - 1) * interval - now);
  }
  if (wait == Duration::zero()) return attempt;
  const auto retry_after = std::chrono::ceil<milliseconds>(wait);
  return make_overload(ErrorCause::kLogins, retry_after, "too many failed logins: try again in {}",
                       format_duration(retry_after));
}

void LoginThrottle::charge(const Attempt& attempt) {
  const Instant now = now_();
  for (std::size_t i = 0; i < attempt.size(); ++i) {
    const auto [burst, interval] = kFailureLimits[i];
    auto& full_at = full_at_[attempt[i]];
    // Attempts that are exempt from a bucket must not drive it into debt.
    full_at = std::min(std::max(full_at.value_or(now), now) + interval, now + burst * interval);
  }
}

void LoginThrottle::refund(const Attempt& attempt) {
  const Instant now = now_();
  for (std::size_t i = 0; i < attempt.size(); ++i) {
    auto& full_at = full_at_[attempt[i]];
    if (full_at) *full_at -= kFailureLimits[i].interval;
    if (full_at && *full_at <= now) full_at.reset();
  }
}

}  // namespace coord::service
