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
  // Monotonic: as of this turn of the loop, and at this very moment.
  std::function<Instant()> now;
  std::function<Instant()> clock;
  std::function<Instant()> boot_clock = clock;  // see Clock
  // In ms since 1970, for people only.
  std::function<std::uint64_t()> wall_ms;
  std::function<std::uint64_t()> random;
  // The longest turn of the loop since that was last asked.
  std::function<Duration()> longest_turn;
  Worker::Post post;
  // In place of threads; null: there are threads.
  Worker::Run run = {};
  // Ends the process: its disk has failed, or its data must not be used any more.
  std::function<void(const Error&)> die;
};

MemberEnvironment real_environment(rpc::Loop& loop);

}  // namespace coord::service
