// What a member takes from outside its own code: a network, the time, chance, threads. The real
// ones in coordd, simulated ones in a simulation.
#pragma once

#include <kj/async-io.h>
#include <kj/timer.h>

#include <cstdint>
#include <functional>

#include "raft/base/error.h"
#include "raft/base/types.h"
#include "schema/rpc/loop.h"
#include "service/store/worker.h"

namespace coord::service {

struct MemberEnvironment {
  kj::Network& network;
  kj::Timer& timer;
  // Monotonic time: `now` is cached per loop turn, `clock` reads the clock.
  std::function<Instant()> now;
  std::function<Instant()> clock;
  std::function<Instant()> boot_clock = clock;  // see Clock
  // Milliseconds since 1970, for display only.
  std::function<std::uint64_t()> wall_ms;
  std::function<std::uint64_t()> random;
  // The longest loop turn since the previous call.
  std::function<Duration()> longest_turn;
  Worker::Post post;
  // Runs background jobs in place of threads; null: use threads.
  Worker::Run run = {};
  // Exits the process after a disk failure, or when the data is unusable.
  std::function<void(const Error&)> die;
};

MemberEnvironment real_environment(rpc::Loop& loop);

}  // namespace coord::service
