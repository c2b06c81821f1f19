// LongPolls: the waiting calls of one lock's waiter or holder, or of one worker. I/O thread.
#pragma once

#include <algorithm>
#include <functional>

#include "client/lib/sessions.h"

namespace coord::internal {

struct LongPolls {
  // Up to this TTL, renewals notice a hung member soon enough, and a poll beside them can be
  // longer.
  static constexpr milliseconds kProvingTtlMax{30'000};
  static constexpr milliseconds kProvenPollMax{60'000};
  // It lasts this multiple of the claim's age, so that a young claim relies least on renewals.
  static constexpr int kProvenPollPerAge = 4;

  Calls& calls;
  Sessions& sessions;
  Environment& environment;
  const LiveSession& session;
  // Sends one call that waits for so long.
  std::function<kj::Promise<Status>(Attempt, milliseconds)> poll;
  Instant until = Instant::max();
  Duration length_max = kProvenPollMax;
  Instant began = environment.clock();

  // Waits for `wait`, or longer on a connection that renewals prove alive.
  rpc::Task<Status> next(milliseconds wait, Duration attempt_timeout, Duration timeout) {
    Duration length =
        std::min<Duration>(kProvenPollPerAge * (environment.clock() - began), length_max);
    const Send send = [&](Attempt attempt) {
      return poll(attempt,
                  std::chrono::ceil<milliseconds>(std::min(length, until - environment.clock())));
    };
    if (const auto proven = sessions.proven();
        proven != nullptr && length > wait && session.ttl <= kProvingTtlMax) {
      auto doubted = sessions.while_proven(*proven, session).promise().then([] { return false; });
      auto once = calls.attempt_once(*proven, environment.clock() + length + timeout, send);
      const bool answered = co_await proven->calls.wrap(std::move(once).promise())
                                .then([](const Status& status) { return status.ok(); },
                                      [](kj::Exception&&) { return false; })
                                .exclusiveJoin(kj::mv(doubted));
      if (answered) co_return Status();
      if (session.ended.load()) co_return session.status(environment.clock());
    }
    length = wait;
    co_return co_await calls.retry(
        {.deadline = environment.clock() + timeout, .attempt_timeout = attempt_timeout}, send);
  }
};

}  // namespace coord::internal
