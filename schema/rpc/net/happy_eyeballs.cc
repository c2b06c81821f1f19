#include "schema/rpc/net/happy_eyeballs.h"

#include <algorithm>
#include <string>
#include <utility>

namespace coord::rpc {

namespace {

constexpr kj::Duration kAttemptDelay = 250 * kj::MILLISECONDS;
constexpr kj::Duration kAllBegunWithin = 600 * kj::MILLISECONDS;

kj::Duration attempt_delay(std::size_t addresses) {
  const auto gaps = static_cast<std::int64_t>(std::max<std::size_t>(addresses, 2) - 1);
  return std::min(kAttemptDelay, kAllBegunWithin / gaps);
}

// The state of the concurrent connection attempts.
class Race {
 public:
  explicit Race(ConnectOne connect) : connect_(kj::mv(connect)) {}

  void begin(const SocketAddress& address) {
    ++in_flight_;
    attempts_.push_back(
        kj::evalNow([&] { return connect_(address); })
            .then([this](kj::Own<kj::AsyncIoStream> stream) { won(kj::mv(stream)); },
                  [this, address](kj::Exception&& why) { lost(address, why); })
            .eagerlyEvaluate(nullptr));
  }
  // Resolves when an attempt succeeds or fails.
  kj::Promise<void> next_outcome() {
    auto next_outcome = kj::newPromiseAndFulfiller<void>();
    outcome_ = kj::mv(next_outcome.fulfiller);
    return kj::mv(next_outcome.promise);
  }

  bool is_won() const { return winner_.get() != nullptr; }
  bool is_lost() const { return in_flight_ == 0; }
  kj::Own<kj::AsyncIoStream> take_winner() { return kj::mv(winner_); }
  // "Connection refused (10.0.0.1:4701, 10.0.0.2:4701); No route to host ([fd00::1]:4701)"
  kj::Exception failure() const {
    std::string all;
    for (const auto& [cause, addresses] : failures_) {
      all += (all.empty() ? "" : "; ") + cause + " (" + addresses + ")";
    }
    return kj::Exception(kj::Exception::Type::DISCONNECTED, __FILE__, __LINE__,
                         kj::str(all.c_str()));
  }

 private:
  void won(kj::Own<kj::AsyncIoStream> stream) {
    if (!is_won()) winner_ = kj::mv(stream);
    notify();
  }
  void lost(const SocketAddress& address, const kj::Exception& why) {
    --in_flight_;
    const std::string cause = why.getDescription().cStr();
    const auto same = std::find_if(failures_.begin(), failures_.end(),
                                   [&](const auto& failure) { return failure.first == cause; });
    if (same == failures_.end()) {
      failures_.emplace_back(cause, address.to_string());
    } else {
      same->second += ", " + address.to_string();
    }
    notify();
  }
  void notify() {
    if (outcome_.get() != nullptr) outcome_->fulfill();
  }

  ConnectOne connect_;
  std::size_t in_flight_ = 0;
  kj::Own<kj::AsyncIoStream> winner_;
  std::vector<std::pair<std::string, std::string>> failures_;  // causes and addresses, in order
  kj::Own<kj::PromiseFulfiller<void>> outcome_;
  std::vector<kj::Promise<void>> attempts_;  // destroyed first: they refer to the other fields
};

}  // namespace

std::vector<SocketAddress> interleave_families(const std::vector<SocketAddress>& addresses) {
  std::vector<SocketAddress> rest = addresses;
  std::vector<SocketAddress> result;
  while (!rest.empty()) {
    auto next = std::find_if(rest.begin(), rest.end(), [&](const SocketAddress& address) {
      return result.empty() || address.family() != result.back().family();
    });
    if (next == rest.end()) next = rest.begin();
    result.push_back(*next);
    rest.erase(next);
  }
  return result;
}

Task<kj::Own<kj::AsyncIoStream>> connect_to_any(kj::Timer& timer,
                                                std::vector<SocketAddress> addresses,
                                                ConnectOne connect) {
  const kj::Duration delay = attempt_delay(addresses.size());
  Race race(kj::mv(connect));
  auto next = addresses.begin();
  while (!race.is_won()) {
    auto next_outcome = race.next_outcome();
    if (next != addresses.end()) {
      race.begin(*next++);
      if (next != addresses.end())
        next_outcome = next_outcome.exclusiveJoin(timer.afterDelay(delay));
    } else if (race.is_lost()) {
      kj::throwFatalException(race.failure());
    }
    co_await kj::mv(next_outcome);
  }
  co_return race.take_winner();
}

}  // namespace coord::rpc
